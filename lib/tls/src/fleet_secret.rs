//! The secret of a fleet, and all that is derived from it.

use std::{
    fmt, io, iter,
    path::{Path, PathBuf},
};

use aws_lc_rs::hkdf::{HKDF_SHA256, Prk, Salt};
use weir_system::random_number;

use crate::{
    error::{MIN_SECRET_CHARACTERS, SecretError, TlsError},
    pem::read,
};

/// The salt of HKDF. Hosts of all releases must agree on it and on the labels below.
const SALT: &[u8] = b"weir fleet secret";
const AUTHORITY_LABEL: &str = "certificate authority";
const FINGERPRINT_LABEL: &str = "fingerprint";
/// Followed by the name of the fleet.
const PASSWORD_LABEL: &str = "zookeeper password for ";
/// Length of a fingerprint, before it is written in hex.
const FINGERPRINT_BYTES: usize = 8;

/// The one or two lines of a secret file. A host signs with the first and trusts both. Neither is ever printed.
#[derive(Clone)]
pub struct FleetSecret {
    pub(crate) first: Line,
    second: Option<Line>,
}

/// One secret, as the key of HKDF.
#[derive(Clone)]
pub(crate) struct Line(Prk);

impl FleetSecret {
    /// The file that is used if none is named.
    pub const DEFAULT_PATH: &str = "/etc/weir/fleet.secret";
    /// The environment variable that names the file.
    pub const VARIABLE: &str = "WEIR_SECRET_FILE";
    /// The name in the certificate of an operator who has the secret.
    pub const OPERATOR: &str = "holder of the secret";
    /// Minimum length of a line. A file with a shorter one is refused.
    pub const MIN_CHARACTERS: usize = MIN_SECRET_CHARACTERS;

    /// Returns the content of a new secret file: 32 random bytes in hex.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn generate() -> io::Result<String> {
        Ok(format!(
            "{:032x}{:032x}\n",
            random_number()?,
            random_number()?
        ))
    }

    /// Reads the named file, or else the default one. Returns `None` if none is named and the default one does not
    /// exist.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the file and the error.
    pub fn find(named: Option<&Path>) -> Result<Option<Self>, TlsError> {
        match Self::read(named.unwrap_or(Path::new(Self::DEFAULT_PATH))) {
            Err(TlsError::Unreadable { source, .. })
                if named.is_none() && source.kind() == io::ErrorKind::NotFound =>
            {
                Ok(None)
            }
            found => found.map(Some),
        }
    }

    /// Reads a secret file.
    ///
    /// # Errors
    ///
    /// [`TlsError`] names the file and the error.
    pub fn read(path: &Path) -> Result<Self, TlsError> {
        Self::parse(&read(path)?).map_err(|source| TlsError::FleetSecret {
            path: PathBuf::from(path),
            source,
        })
    }

    /// Reads the content of a secret file. Empty lines and white space around a line are ignored.
    ///
    /// # Errors
    ///
    /// [`SecretError`], which never quotes the content.
    pub fn parse(content: &[u8]) -> Result<Self, SecretError> {
        let text = str::from_utf8(content).map_err(|_| SecretError::Encoding)?;
        let mut lines = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            // Files that are joined with `cat` have a byte order mark on each line.
            let line = line.trim_start_matches('\u{feff}').trim();
            match line.chars().count() {
                0 => {}
                _ if line.contains('\0') => return Err(SecretError::Encoding),
                _ if line.starts_with('#') => return Err(SecretError::Comment(number)),
                found @ ..Self::MIN_CHARACTERS => {
                    return Err(SecretError::Short {
                        line: number,
                        found,
                    });
                }
                _ => lines.push(line),
            }
        }
        let (first, second) = match lines[..] {
            [] => return Err(SecretError::Empty),
            [first] => (first, None),
            [first, second] => (first, (first != second).then_some(second)),
            _ => return Err(SecretError::TooManyLines(lines.len())),
        };
        Ok(Self {
            first: Line::new(first.as_bytes()),
            second: second.map(|second| Line::new(second.as_bytes())),
        })
    }

    /// Returns a secret of any length. It equals a file with this one line.
    #[must_use]
    pub fn of_text(text: &str) -> Self {
        Self {
            first: Line::new(text.as_bytes()),
            second: None,
        }
    }

    /// Returns a public name for each line. Hosts compare these.
    #[must_use]
    pub fn fingerprints(&self) -> Vec<String> {
        self.lines().map(Line::fingerprint).collect()
    }

    /// Returns ZooKeeper's password of a fleet for each line. It reveals neither the secret nor another fleet's password.
    #[must_use]
    pub fn zookeeper_passwords(&self, fleet: &str) -> Vec<String> {
        let label = format!("{PASSWORD_LABEL}{fleet}");
        let password = |line: &Line| hex::encode(line.derive(&label));
        self.lines().map(password).collect()
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = &Line> {
        iter::once(&self.first).chain(&self.second)
    }
}

impl fmt::Debug for FleetSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FleetSecret")
            .field("fingerprints", &self.fingerprints())
            .finish()
    }
}

impl Line {
    fn new(secret: &[u8]) -> Self {
        Self(Salt::new(HKDF_SHA256, SALT).extract(secret))
    }

    fn derive(&self, label: &str) -> [u8; 32] {
        let mut output = [0; 32];
        self.0
            .expand(&[label.as_bytes()], HKDF_SHA256)
            .and_then(|key| key.fill(&mut output))
            .expect("the output has the length of a hash");
        output
    }

    pub(crate) fn fingerprint(&self) -> String {
        hex::encode(&self.derive(FINGERPRINT_LABEL)[..FINGERPRINT_BYTES])
    }

    /// Returns the seed of the authority's Ed25519 key.
    pub(crate) fn authority_seed(&self) -> [u8; 32] {
        self.derive(AUTHORITY_LABEL)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    const SECRET: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

    fn fingerprints(text: &str) -> Result<Vec<String>, SecretError> {
        FleetSecret::parse(text.as_bytes()).map(|secret| secret.fingerprints())
    }

    /// A change of these values would split every fleet during an upgrade. They come from `openssl kdf`.
    #[test]
    fn the_derivation_is_fixed() {
        let secret = FleetSecret::of_text(SECRET);
        assert_eq!(secret.fingerprints(), ["cf6408ce4888e1ab"]);
        assert_eq!(
            secret.zookeeper_passwords("edge"),
            ["f91c02e0be20f28cb9fd2abcc7764a238c23126a7179f8a5c166107625a74822"]
        );
        assert_eq!(
            hex::encode(secret.first.authority_seed()),
            "d0f551efd689eaaf10e8ae4c2342501797db71efde0a55561266f98b3263c77f"
        );
        assert!(!format!("{secret:?}").contains(&SECRET[..8]));
    }

    #[test]
    fn new_secrets_differ_and_are_valid() {
        let [one, other] = [(); 2].map(|()| FleetSecret::generate().unwrap());
        assert_eq!(hex::decode(one.trim()).unwrap().len(), 32);
        assert_ne!(fingerprints(&one).unwrap(), fingerprints(&other).unwrap());
    }

    #[test]
    fn unusable_files_are_refused() {
        let short = |line, found| SecretError::Short { line, found };
        for (text, error) in [
            (String::new(), SecretError::Empty),
            (" \r\n\n".to_owned(), SecretError::Empty),
            (SECRET[..31].to_owned(), short(1, 31)),
            (format!("{SECRET}\n\nabc"), short(3, 3)),
            (format!("# {SECRET}\n{SECRET}"), SecretError::Comment(1)),
            (SECRET.replace('1', "\0"), SecretError::Encoding),
            (
                format!("{SECRET}\n").repeat(3),
                SecretError::TooManyLines(3),
            ),
        ] {
            assert_eq!(fingerprints(&text), Err(error));
        }
        let error = FleetSecret::find(Some(Path::new("/absent/fleet.secret"))).unwrap_err();
        assert!(
            error.to_string().contains("/absent/fleet.secret"),
            "{error}"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn white_space_and_line_ends_change_no_secret(
            lines in prop::collection::btree_set("[0-9a-zA-Z+/=]{32,80}", 1..=2),
            before in "\u{feff}?[ \t]{0,3}",
            after in "[ \t]{0,3}(\r?\n){1,3}",
        ) {
            let text: String = lines.iter().flat_map(|line| [&before, line, &after]).cloned().collect();
            let expected = lines.iter().flat_map(|line| FleetSecret::of_text(line).fingerprints());
            prop_assert_eq!(fingerprints(&text), Ok(expected.collect()));
        }

        #[test]
        fn only_long_lines_are_accepted(content in prop::collection::vec(0..128_u8, 0..80)) {
            let is_accepted = FleetSecret::parse(&content).is_ok();
            prop_assert!(!is_accepted || content.trim_ascii().len() >= FleetSecret::MIN_CHARACTERS);
        }
    }
}
