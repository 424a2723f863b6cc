//! Replacements for the document that `weir apply` stores: the author's text with its defaults, in plain spellings.
//!
//! Release 0.8.0 needs the plain spellings. A region of that release rewrites the document that it copies, and applies it
//! again and again unless the result equals the original.

use std::{cell::RefCell, ops::Range};

/// Replacements in a text that preserve its meaning.
#[derive(Default)]
pub(super) struct Rewrites {
    changes: RefCell<Vec<(Range<usize>, String)>>,
}

/// A text after its replacements.
pub(super) struct RewriteResult {
    pub(super) text: String,
    /// The added lines of `text`, starting at 1, in ascending order.
    pub(super) added_lines: Vec<u32>,
}

impl Rewrites {
    /// Replaces these bytes by `text`. Replacements may be adjacent but must not overlap.
    pub(super) fn replace(&self, bytes: Range<usize>, text: String) {
        self.changes.borrow_mut().push((bytes, text));
    }

    pub(super) fn applied_to(&self, original: &str) -> RewriteResult {
        let mut changes = self.changes.borrow().clone();
        changes.sort_by_key(|(bytes, _)| (bytes.start, bytes.end));
        let mut text = String::with_capacity(original.len());
        let mut added_lines = Vec::new();
        let (mut copied, mut line) = (0, 1);
        for (bytes, replacement) in changes {
            let before = &original[copied..bytes.start];
            line += newlines(before);
            text.push_str(before);
            for _ in 0..newlines(&replacement) {
                added_lines.push(line);
                line += 1;
            }
            text.push_str(&replacement);
            copied = bytes.end;
        }
        text.push_str(&original[copied..]);
        RewriteResult { text, added_lines }
    }
}

fn newlines(text: &str) -> u32 {
    text.bytes().map(|byte| u32::from(byte == b'\n')).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacements_keep_the_rest_of_a_text() {
        let rewrites = Rewrites::default();
        // A value becomes a list, and its element changes too.
        rewrites.replace(7..7, "]".into());
        rewrites.replace(4..7, "\"b\"".into());
        rewrites.replace(4..4, "[".into());
        rewrites.replace(13..13, "x = 1\n".into());
        let rewritten = rewrites.applied_to("a = 'b' # b\n\ny = 2\n");
        assert_eq!(rewritten.text, "a = [\"b\"] # b\n\nx = 1\ny = 2\n");
        assert_eq!(rewritten.added_lines, [3]);
    }
}
