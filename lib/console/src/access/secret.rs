//! The secrets that clients show.

use std::fmt;

use weir_tls::SecretFile;

/// Minimum length of an access token.
pub const MIN_TOKEN_BYTES: usize = 16;

/// A secret, which is never printed.
#[derive(Clone)]
pub struct Secret(Source);

#[derive(Clone)]
enum Source {
    Text(String),
    File(SecretFile),
}

impl From<SecretFile> for Secret {
    fn from(file: SecretFile) -> Self {
        Self(Source::File(file))
    }
}

impl Secret {
    /// Creates a secret from a text.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(Source::Text(text.to_owned()))
    }

    /// Compares in a time that does not reveal the position of the first difference. It may reveal the length.
    pub(super) fn is(&self, claimed: &str) -> bool {
        match &self.0 {
            Source::Text(own) => is_same(own.as_bytes(), claimed.as_bytes()),
            Source::File(file) => {
                // HTTP removes the blanks around a header's value.
                let own = file.current();
                let mut forms = [own.as_str(), own.trim_ascii()]
                    .into_iter()
                    .filter(|form| form.len() >= MIN_TOKEN_BYTES);
                forms.any(|form| is_same(form.as_bytes(), claimed.as_bytes()))
            }
        }
    }
}

fn is_same(own: &[u8], claimed: &[u8]) -> bool {
    let pairs = own.iter().zip(claimed);
    let differences = pairs.fold(0, |all, (one, other)| {
        std::hint::black_box(all | (one ^ other))
    });
    own.len() == claimed.len() && std::hint::black_box(differences) == 0
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}
