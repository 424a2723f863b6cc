//! Lines that a failed write has cut off. The gate writes such a line again, and then nothing is missing.
//!
//! The whole line usually comes next. After a rotation it is in another file, which may be read earlier or later.

/// Maximum number of fragments that wait for their whole line. Further ones count as broken.
const MAX_FRAGMENTS: usize = 10_000;
/// Maximum number of a fragment's bytes that are kept and compared.
const MAX_KEPT_BYTES: usize = 1_024;

/// The text with which a gate begins each line, up to the source.
const BEFORE_SOURCE: &str = r#"{"specversion":"1.0","type":"weir.usage","source":""#;
const BEFORE_ID: &str = r#"","id":""#;

/// The name of a file, and the number of a line in it.
pub(super) type Place<'f> = (&'f str, u64);

struct Fragment<'f> {
    place: Place<'f>,
    text: String,
    /// The source and the id of its whole line, if they are known.
    identity: Option<(String, u64)>,
}

#[derive(Default)]
pub(super) struct Fragments<'f> {
    /// Those since the last whole record.
    recent: Vec<Fragment<'f>>,
    earlier: Vec<Fragment<'f>>,
    /// The source and the id of the last whole record.
    last: (String, u64),
    /// The number of fragments whose whole line was found.
    rewritten: u64,
}

impl<'f> Fragments<'f> {
    /// Keeps a fragment. Returns false if there is no room.
    pub(super) fn keep(&mut self, place: Place<'f>, text: &str) -> bool {
        if self.recent.len() + self.earlier.len() == MAX_FRAGMENTS {
            return false;
        }
        let text = &text[..text.floor_char_boundary(MAX_KEPT_BYTES)];
        let identity = identity(text).or_else(|| self.successor(text));
        self.recent.push(Fragment {
            place,
            text: text.to_owned(),
            identity: identity.map(|(source, id)| (source.to_owned(), id)),
        });
        true
    }

    /// Returns the source and the id that follow the last record, if a fragment without an id fits them.
    fn successor(&self, text: &str) -> Option<(&str, u64)> {
        let (source, id) = (&*self.last.0, self.last.1.checked_add(1)?);
        let start = format!("{BEFORE_SOURCE}{source}{BEFORE_ID}{id}");
        (start.len() <= MAX_KEPT_BYTES && start.starts_with(text)).then_some((source, id))
    }

    /// Notes a whole record, which may complete the fragments directly before it.
    pub(super) fn note_record(&mut self, line: &str, source: &str, id: u64) {
        source.clone_into(&mut self.last.0);
        self.last.1 = id;
        for fragment in self.recent.drain(..) {
            // The first line of a new process also begins like the last one of a killed process.
            if line.starts_with(&fragment.text) && (id > 1 || fragment.text.contains(source)) {
                self.rewritten += 1;
            } else {
                self.earlier.push(fragment);
            }
        }
    }

    pub(super) fn end_file(&mut self) {
        self.earlier.append(&mut self.recent);
        self.last = Default::default();
    }

    /// Returns the number of fragments with a whole line in any file, and the places of the others.
    pub(super) fn finish(self, was_read: impl Fn(&str, u64) -> bool) -> (u64, Vec<Place<'f>>) {
        let mut rewritten = self.rewritten;
        let mut broken = Vec::new();
        for fragment in self.earlier {
            match fragment.identity {
                Some((source, id)) if was_read(&source, id) => rewritten += 1,
                _ => broken.push(fragment.place),
            }
        }
        (rewritten, broken)
    }
}

fn identity(text: &str) -> Option<(&str, u64)> {
    let (source, rest) = text.strip_prefix(BEFORE_SOURCE)?.split_once(BEFORE_ID)?;
    Some((source, rest.split_once('"')?.0.parse().ok()?))
}

/// Divides a line in which `cat` has joined the cut-off end of one file with the first record of the next.
pub(super) fn split_joined(line: &[u8]) -> Option<[&[u8]; 2]> {
    let start = BEFORE_SOURCE.as_bytes();
    let position = line.windows(start.len()).rposition(|part| part == start)?;
    let is_joined = position > 0 && line.starts_with(&start[..position.min(start.len())]);
    is_joined.then(|| line.split_at(position).into())
}
