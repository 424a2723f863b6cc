//! The version that a daemon registers with: `0.8.0+8cd2a4ac51f0`.

/// Number of digits by which a commit is shown.
const DIGITS: usize = 12;

/// The first digits of a commit, followed by zero bytes if there are fewer.
#[derive(Clone, Copy, Debug)]
pub struct Commit([u8; DIGITS]);

impl Commit {
    /// Returns the commit in the last line of one of Git's logs, where it is the second word. Call it in a constant,
    /// so that the log does not become part of the program.
    #[must_use]
    pub const fn last_in(log: &[u8]) -> Self {
        let mut at = log.len().saturating_sub(1);
        while at > 0 && log[at - 1] != b'\n' {
            at -= 1;
        }
        while at < log.len() && log[at] != b' ' {
            at += 1;
        }
        let mut digits = [0; DIGITS];
        let mut count = 0;
        while count < DIGITS && at + 1 < log.len() && log[at + 1].is_ascii_hexdigit() {
            at += 1;
            digits[count] = log[at];
            count += 1;
        }
        Self(digits)
    }

    /// Returns the package's version, with the commit if it is known.
    #[must_use]
    pub fn version(self) -> String {
        let version = env!("CARGO_PKG_VERSION");
        match String::from_utf8_lossy(&self.0).trim_end_matches('\0') {
            "" => version.to_owned(),
            commit => format!("{version}+{commit}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(log: &[u8]) -> String {
        let version = Commit::last_in(log).version();
        version.split('+').nth(1).unwrap_or_default().to_owned()
    }

    #[test]
    fn the_commit_is_the_second_word_of_the_last_line() {
        assert_eq!(commit(b""), "");
        assert_eq!(commit(b"0 5a90e3a8"), "5a90e3a8");
        let log =
            b"00 11 Ada <a@b> 1 +0000\tclone\n11 0123456789abcdef Ada <a@b> 2 +0000\tcommit: a b\n";
        assert_eq!(commit(log), "0123456789ab");
        for seed in 0..2_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let log = Vec::from_iter(
                (0..random.usize(..40)).map(|_| b"0a \n\x1b\xff"[random.usize(..6)]),
            );
            assert!(
                commit(&log).bytes().all(|byte| byte.is_ascii_hexdigit()),
                "seed {seed}"
            );
        }
    }
}
