//! Spellings of a path that some server may read as that path.

use weir_reference::rng::Rng;

/// Texts in place of a slash. `public` is an open path below a guarded one.
#[rustfmt::skip]
const SLASHES: &[&str] = &[
    "//", "///", "%2F", "%2f", "/%2F", "%2F/", "%252F", "\\", "%5C", ";v=1/", "/;v=1/", "%3B/",
    "/./", "/%2e/", "/.%2F", "/.;/", "/x/../", "/x//../", "/x/%2E%2e/", "/x/.%2e/", "/x%2F..%2F",
    "/x/..%2f", "/x%2Fy/../", "/x/%252e%252e/", "/x/..;/", "/x\\..\\", "/../", "/public/../",
    "/public//../", "/public%2F..%2F", "/public%2F", "/public;v=1/", "/Public/", "/%70ublic/",
    "//public/", "%2Fpublic/", "/./public/", "/x/../public/",
];
/// Texts after the path.
#[rustfmt::skip]
const ENDINGS: &[&str] = &[
    "/", "//", "/.", "/..", "/../..", "/%2e%2e", "/..%2F..", "%2F", ";v=1", ".", "%20", "%09", "%0A",
    "%00", "?", "?/../x", "%3F", "#", "#/../x", "\\#", "%23",
];
/// A random spelling has at most this number of changes.
const MAX_CHANGES: usize = 3;

/// Returns the path with each form of its first letter and each text in place of its first and its last
/// slash, and its parent with each ending.
pub(super) fn simple(path: &str) -> Vec<String> {
    let (parent, name) = path.rsplit_once('/').expect("a path");
    let first = SLASHES.iter().map(|slash| path.replacen('/', slash, 1));
    let last = SLASHES.iter().map(|slash| format!("{parent}{slash}{name}"));
    let ended = ENDINGS.iter().map(|ending| format!("{parent}{ending}"));
    let letters = forms(path.as_bytes()[1]).map(|letter| format!("/{letter}{}", &path[2..]));
    letters
        .into_iter()
        .chain(first)
        .chain(last)
        .chain(ended)
        .collect()
}

/// Returns the path with some random changes.
pub(super) fn random(path: &str, rng: &mut Rng) -> String {
    let mut pieces: Vec<String> = path.chars().map(String::from).collect();
    let (slashes, letters): (Vec<_>, Vec<_>) = (0..path.len()).partition(|&at| pieces[at] == "/");
    for _ in 0..=rng.index(MAX_CHANGES) {
        match rng.below(5) {
            0 => pieces.push(pick(ENDINGS, rng).to_owned()),
            1 | 2 => pieces[pick(&slashes, rng)] = pick(SLASHES, rng).to_owned(),
            _ => {
                let at = pick(&letters, rng);
                pieces[at] = pick(&forms(path.as_bytes()[at]), rng);
            }
        }
    }
    pieces.concat()
}

/// Returns a letter as a capital, escaped, as an escaped capital, and escaped twice.
fn forms(letter: u8) -> [String; 4] {
    let capital = letter.to_ascii_uppercase();
    [
        char::from(capital).into(),
        format!("%{letter:02x}"),
        format!("%{capital:02X}"),
        format!("%25{letter:02x}"),
    ]
}

pub(super) fn pick<T: Clone>(choices: &[T], rng: &mut Rng) -> T {
    choices[rng.index(choices.len())].clone()
}
