//! The keys that `weir apply` adds to the author's text before it stores the document.

use std::cell::RefCell;

/// Texts to insert, each with its byte offset.
#[derive(Default)]
pub(super) struct Additions(RefCell<Vec<(usize, String)>>);

/// A text with its additions.
pub(super) struct Completed {
    pub(super) text: String,
    /// The added lines of `text`, starting at 1, in ascending order.
    pub(super) added_lines: Vec<u32>,
}

impl Additions {
    /// Inserts `text` before this byte, and after earlier additions at the same byte.
    pub(super) fn insert(&self, byte: usize, text: String) {
        self.0.borrow_mut().push((byte, text));
    }

    pub(super) fn applied_to(&self, original: &str) -> Completed {
        let mut additions = self.0.borrow().clone();
        additions.sort_by_key(|(byte, _)| *byte);
        let mut text = String::with_capacity(original.len());
        let mut added_lines = Vec::new();
        let (mut copied, mut line) = (0, 1);
        for (byte, addition) in additions {
            let before = &original[copied..byte];
            line += newlines(before);
            text.push_str(before);
            for _ in 0..newlines(&addition) {
                added_lines.push(line);
                line += 1;
            }
            text.push_str(&addition);
            copied = byte;
        }
        text.push_str(&original[copied..]);
        Completed { text, added_lines }
    }
}

fn newlines(text: &str) -> u32 {
    text.bytes().map(|byte| u32::from(byte == b'\n')).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn additions_keep_the_rest_of_a_text() {
        let additions = Additions::default();
        additions.insert(13, "x = 1\n".into());
        additions.insert(0, "w = 0\n".into());
        let completed = additions.applied_to("a = 'b' # b\n\ny = 2\n");
        assert_eq!(completed.text, "w = 0\na = 'b' # b\n\nx = 1\ny = 2\n");
        assert_eq!(completed.added_lines, [1, 4]);
    }
}
