//! The origin of a policy version: its author, who confirmed it, and the version that it restores.

use serde::{Deserialize, Serialize};
use thiserror::Error;
use weir_model::PolicyVersion;

/// Maximum length of an author's name in bytes.
pub const AUTHOR_BYTES_MAX: usize = 128;

/// The author of a change. It is informative; no decision depends on it.
///
/// A name has 1 to [`AUTHOR_BYTES_MAX`] bytes, and no character that controls a terminal or changes
/// the display of surrounding text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredAuthor", into = "StoredAuthor")]
pub struct Author {
    name: String,
    is_certified: bool,
}

/// The reason why an author's name is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AuthorError {
    /// Too short or too long.
    #[error("an author's name must have 1 to {AUTHOR_BYTES_MAX} bytes, not {0}")]
    Length(usize),
    /// Invisible characters.
    #[error("an author's name must not contain the control character {0:?}")]
    Control(char),
}

impl Author {
    /// Creates an author whose name comes from a certificate.
    ///
    /// # Errors
    ///
    /// [`AuthorError`].
    pub fn certified(name: &str) -> Result<Self, AuthorError> {
        Self::checked(name, true)
    }

    /// Creates an author from a name without proof.
    ///
    /// # Errors
    ///
    /// [`AuthorError`].
    pub fn claimed(name: &str) -> Result<Self, AuthorError> {
        Self::checked(name, false)
    }

    fn checked(name: &str, is_certified: bool) -> Result<Self, AuthorError> {
        if !(1..=AUTHOR_BYTES_MAX).contains(&name.len()) {
            return Err(AuthorError::Length(name.len()));
        }
        if let Some(found) = name.chars().find(|found| is_invisible(*found)) {
            return Err(AuthorError::Control(found));
        }
        Ok(Self {
            name: name.to_owned(),
            is_certified,
        })
    }

    /// Returns the name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns true if the name comes from a certificate.
    #[must_use]
    pub const fn is_certified(&self) -> bool {
        self.is_certified
    }
}

/// Returns true for control characters, and for Unicode characters that hide, join or reverse text:
/// those of Standard Annex 9, and most of the general category Cf.
fn is_invisible(found: char) -> bool {
    found.is_control()
        || matches!(
            found,
            '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}'
                | '\u{e0000}'..='\u{e007f}'
        )
}

/// The stored form of an author.
#[derive(Serialize, Deserialize)]
struct StoredAuthor {
    name: String,
    certified: bool,
}

impl TryFrom<StoredAuthor> for Author {
    type Error = AuthorError;

    fn try_from(stored: StoredAuthor) -> Result<Self, AuthorError> {
        Self::checked(&stored.name, stored.certified)
    }
}

impl From<Author> for StoredAuthor {
    fn from(author: Author) -> Self {
        Self {
            name: author.name,
            certified: author.is_certified,
        }
    }
}

/// The origin of a version. Unknown for versions that were stored before origins were recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The author. `None` if no name was given, or if an unconfirmed change was rolled back
    /// automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<Author>,
    /// The version whose document it repeats; 0 is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restores: Option<PolicyVersion>,
    /// The author of the confirmation. `None` without a finished trial, or if no name was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmed_by: Option<Author>,
    /// The time at which the version was first stored, in milliseconds since 1970, if its znode is younger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_stored_at_ms: Option<i64>,
    /// True if a node stored the version again, after ZooKeeper had lost it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_recovered: bool,
}

impl Origin {
    /// Returns the origin of a version that a node stores again.
    pub(super) fn recovered(first_stored_at_ms: Option<i64>) -> Self {
        Self {
            first_stored_at_ms,
            is_recovered: true,
            ..Self::default()
        }
    }

    pub(super) fn is_known(&self) -> bool {
        *self != Self::default()
    }

    /// Parses a stored origin. Returns an empty one if the data is invalid, since origins are only
    /// informative.
    pub(super) fn read(data: &[u8]) -> Self {
        serde_json::from_slice(data).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn author_names_are_short_and_visible() {
        for name in [
            "ada",
            "ada@laptop.example.net",
            "Åsa Öberg",
            &"a".repeat(128),
        ] {
            let author = Author::claimed(name).expect(name);
            assert_eq!((author.name(), author.is_certified()), (name, false));
        }
        assert_eq!(Author::claimed(""), Err(AuthorError::Length(0)));
        let long = "a".repeat(129);
        assert_eq!(Author::certified(&long), Err(AuthorError::Length(129)));
        for hidden in [
            '\n', '\0', '\x1b', '\u{7f}', '\u{9b}', '\u{202e}', '\u{200b}', '\u{2028}',
        ] {
            let name = format!("ada{hidden}root");
            assert_eq!(Author::certified(&name), Err(AuthorError::Control(hidden)));
        }
    }

    #[test]
    fn a_stored_origin_is_read_back() {
        let whole = Origin {
            author: Some(Author::certified("ada").expect("a name")),
            restores: Some(PolicyVersion(3)),
            confirmed_by: Some(Author::claimed("grace").expect("a name")),
            ..Origin::default()
        };
        let nothing = Origin::default();
        for origin in [&whole, &nothing] {
            let data = serde_json::to_vec(origin).expect("JSON");
            assert_eq!(Origin::read(&data), *origin);
        }
        assert!(whole.is_known() && !nothing.is_known());
        let text = serde_json::to_string(&whole).expect("JSON");
        let expected = concat!(
            r#"{"author":{"name":"ada","certified":true},"restores":3,"#,
            r#""confirmed_by":{"name":"grace","certified":false}}"#
        );
        assert_eq!(text, expected);
    }

    #[test]
    fn unknown_origin_records_are_read_as_far_as_possible() {
        for other in [
            "",
            "7",
            "[]",
            r#"{"author":{"name":"","certified":true}}"#,
            r#"{"author":{"name":"a\u001b[2J","certified":false}}"#,
            r#"{"restores":-1}"#,
        ] {
            assert_eq!(Origin::read(other.as_bytes()), Origin::default(), "{other}");
        }
        let later = br#"{"restores":2,"ticket":"A-1"}"#;
        assert_eq!(Origin::read(later).restores, Some(PolicyVersion(2)));
    }
}
