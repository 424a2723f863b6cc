//! The text of a key: a new one, or one from standard input.

use anyhow::{anyhow, ensure};
use aws_lc_rs::{digest, rand};

use crate::source::Source;

/// The start of every new key, by which scanners for leaked secrets can find it.
pub(super) const PREFIX: &str = "weir_";
/// Random bytes in a key. Nobody can search that many values, so a fast hash is enough.
const SECRET_BYTES: usize = 24;
/// Maximum size of an existing key. A longer one is refused.
pub(super) const MAX_INPUT_BYTES: u64 = 4_096;
/// A shorter key is stored with a warning.
pub(super) const MIN_SAFE_BYTES: usize = 20;
/// Length from which messages leave out a name that could be a key.
const MIN_HIDDEN_BYTES: usize = 8;
/// Maximum length of a plain word in a name. A longer one could be a key.
const MAX_WORD_BYTES: usize = 12;
/// The texts that dashboards show in place of a part of a key, in lower case.
const MASKS: [&str; 6] = ["***", "...", "…", "•", "xxxxxxxx", "redacted"];

pub(super) fn generate() -> anyhow::Result<String> {
    let mut secret = [0; SECRET_BYTES];
    rand::fill(&mut secret).map_err(|_| anyhow!("the system has no random numbers"))?;
    Ok(PREFIX.to_owned() + &secret.map(|byte| format!("{byte:02x}")).concat())
}

/// Returns true if a text has the form of a key from [`generate`].
pub(crate) fn is_generated(text: &str) -> bool {
    text.strip_prefix(PREFIX).is_some_and(|digits| {
        digits.len() == 2 * SECRET_BYTES && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// Returns true unless a name is short, or has plain words like `send-sms`. Imported keys have any form.
pub(crate) fn could_be_key(name: &str) -> bool {
    let is_plain = |word: &str| {
        word.len() <= MAX_WORD_BYTES && word.bytes().all(|byte| byte.is_ascii_lowercase())
    };
    name.len() >= MIN_HIDDEN_BYTES && !name.split('-').all(is_plain)
}

/// Returns true for a text such as `sk_live_****abcd`.
pub(super) fn is_masked(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    MASKS.iter().any(|mask| text.contains(mask))
}

/// Reads a key from standard input. No message contains it.
pub(super) fn read() -> anyhow::Result<String> {
    let input = Source::StandardInput.read(MAX_INPUT_BYTES)?;
    let key = input.trim();
    ensure!(
        is_key(key),
        "expected one key on standard input, in printable ASCII without blanks"
    );
    if key.len() < MIN_SAFE_BYTES {
        eprintln!(
            "weir: warning: a key of fewer than {MIN_SAFE_BYTES} characters may be guessed from its hash"
        );
    }
    Ok(key.to_owned())
}

/// Returns true if clients can send this text in every place of a key.
pub(super) fn is_key(text: &str) -> bool {
    (1..=MAX_INPUT_BYTES).contains(&(text.len() as u64))
        && text.bytes().all(|byte| byte.is_ascii_graphic())
}

pub(super) fn hash(key: &str) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, key.as_bytes()).as_ref());
    hash
}
