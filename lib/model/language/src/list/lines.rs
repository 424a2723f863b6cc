//! Lists with an entry on each line, and the errors of a file that is something else.

use weir_model::prefix::Prefix;

use super::{MAX_LIST_PREFIXES, columns, error_at, ipset::Sets, too_long};
use crate::problem::{Diagnostic, Problem};

/// Maximum number of invalid lines to report. A further problem says that there are more.
const MAX_REPORTED_LINES: usize = 5;
/// Maximum number of letters that a message repeats from a file that is no list.
const MAX_QUOTED_LETTERS: usize = 40;
/// The beginnings of the lines in Tor's list of exits that have no address.
const TOR_FIELDS: [&str; 5] = [
    "ExitNode ",
    "Published ",
    "LastStatus ",
    "Downloaded ",
    "@type ",
];
/// The beginnings of files of gzip, zip, bzip2, xz and zstd, after decoding.
const COMPRESSED: [&str; 5] = ["\x1f?", "PK\x03\x04", "BZh", "?7zXZ", "(?/?"];

/// The content of the lines so far.
#[derive(Default)]
struct Content<'t> {
    prefixes: Vec<Prefix>,
    sets: Sets<'t>,
    has_comment: bool,
}

/// Returns the prefixes of all lines.
pub(super) fn read(text: &str) -> Result<Vec<Prefix>, Vec<Problem>> {
    let whole = |diagnostic| Vec::from([error_at(1, diagnostic)]);
    if let Some(diagnostic) = other_format(text.trim_ascii_start()) {
        return Err(whole(diagnostic));
    }
    let mut content = Content::default();
    let mut problems = Vec::new();
    let mut first_invalid = None;
    for (number, line) in (1_u32..).zip(text.lines()) {
        let line = line.trim_ascii();
        if let Err(diagnostic) = content.add(line) {
            first_invalid.get_or_insert((number, line));
            if problems.len() == MAX_REPORTED_LINES {
                let more = "this line is invalid too, and the rest of the list was not read";
                problems.push(error_at(number, Diagnostic::new(more)));
                break;
            }
            problems.push(error_at(number, diagnostic));
        }
        if content.entries() > MAX_LIST_PREFIXES {
            return Err(whole(too_long()));
        }
    }
    let has_entries = content.entries() > 0;
    match first_invalid {
        Some((number, line)) if !has_entries && !columns::begins_like_address(line) => {
            Err(Vec::from([error_at(number, no_list(line))]))
        }
        Some(_) => Err(problems),
        None if !has_entries && !content.has_comment => {
            Err(whole(Diagnostic::new("the list has no prefix").suggest(
                "write one on each line, or a comment such as `# none` if it should be empty",
            )))
        }
        None => content.sets.add_to(content.prefixes).map_err(whole),
    }
}

/// Passes each prefix and each invalid line to `each`. Returns the prefixes of sets, which belong to no single line.
pub(super) fn visit(
    text: &str,
    mut each: impl FnMut(u32, Result<Prefix, Diagnostic>),
) -> Result<Vec<Prefix>, Problem> {
    if let Some(diagnostic) = other_format(text.trim_ascii_start()) {
        return Err(error_at(1, diagnostic));
    }
    let mut content = Content::default();
    let mut invalid = 0;
    for (number, line) in (1..).zip(text.lines()) {
        let known = content.prefixes.len();
        if let Err(diagnostic) = content.add(line.trim_ascii()) {
            invalid += 1;
            each(number, Err(diagnostic));
        }
        if content.entries() + invalid > MAX_LIST_PREFIXES {
            return Err(error_at(1, too_long()));
        }
        for prefix in &content.prefixes[known..] {
            each(number, Ok(*prefix));
        }
    }
    let of_sets = content.sets.add_to(Vec::new());
    of_sets.map_err(|diagnostic| error_at(1, diagnostic))
}

impl<'t> Content<'t> {
    fn add(&mut self, line: &'t str) -> Result<(), Diagnostic> {
        match line.as_bytes() {
            [b'#' | b';', ..] | [b'/', b'/', ..] => {
                self.has_comment = true;
                Ok(())
            }
            [b'0'..=b'9', ..] => columns::read(line, &mut self.prefixes),
            // The line is empty, or is a spreadsheet's empty row.
            bytes if bytes.iter().all(|byte| *byte == b',') => Ok(()),
            _ => self.add_with_keyword(line),
        }
    }

    fn add_with_keyword(&mut self, line: &'t str) -> Result<(), Diagnostic> {
        if let Some(rest) = line.strip_prefix("add ") {
            self.sets.add(rest)
        } else if let Some(rest) = line.strip_prefix("create ") {
            self.sets.create(rest)
        } else if TOR_FIELDS.iter().any(|field| line.starts_with(field)) {
            Ok(())
        } else {
            let line = line.strip_prefix("ExitAddress ").unwrap_or(line);
            columns::read(line, &mut self.prefixes)
        }
    }

    fn entries(&self) -> usize {
        self.prefixes.len() + self.sets.entries()
    }
}

/// Describes a file that begins like a compressed one or a web page.
fn other_format(start: &str) -> Option<Diagnostic> {
    if COMPRESSED.iter().any(|magic| start.starts_with(magic)) {
        return Some(Diagnostic::new("the file is compressed").suggest("unpack it"));
    }
    start.starts_with('<').then(|| {
        Diagnostic::new("the file is a web page or XML, not a list of prefixes")
            .suggest("download the list itself; `curl --fail --location` does not save error pages")
    })
}

/// Describes a file that has no valid entry by its first invalid line.
fn no_list(line: &str) -> Diagnostic {
    let start: String = line.chars().take(MAX_QUOTED_LETTERS).collect();
    let start = start.escape_debug();
    Diagnostic::new(format!(
        "the file is not a list of prefixes: it begins with \"{start}\""
    ))
    .suggest("check the download; each line must begin with a prefix, a range, or `#`")
}
