//! Text files that git tracks or would add.

use std::{collections::BTreeMap, fs};

use anyhow::Result;

use crate::shell;

/// Texts by path.
#[derive(Debug, Default)]
pub(super) struct Files(pub BTreeMap<String, String>);

impl Files {
    /// Reads all files. Git still lists deleted files before the commit; they are skipped, and so are binary
    /// ones.
    pub(super) fn tracked() -> Result<Self> {
        let texts = shell::listed_files()?.into_iter().filter_map(|path| {
            let text = fs::read_to_string(shell::root().join(&path)).ok()?;
            Some((path, text))
        });
        Ok(Self(texts.collect()))
    }

    /// Returns the text of a file; empty if there is none.
    pub(super) fn text(&self, path: &str) -> &str {
        self.0.get(path).map_or("", String::as_str)
    }
}

#[cfg(test)]
impl<const N: usize> From<[(&str, &str); N]> for Files {
    fn from(files: [(&str, &str); N]) -> Self {
        Self(
            files
                .map(|(path, text)| (path.to_owned(), text.to_owned()))
                .into(),
        )
    }
}
