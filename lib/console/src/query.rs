//! The choices of a reader, which the page's URL holds, and the rows that they select.

use axum::http::Uri;
use maud::{Markup, html};
use percent_encoding::percent_decode_str;
use weir_model::prefix::Prefix;

/// Maximum length of a filter, in characters. The rest is ignored.
const MAX_FILTER_CHARS: usize = 200;
/// Maximum number of rows of a table. The filter finds the others.
pub(crate) const MAX_ROWS: usize = 50;

/// Returns the decoded value of a parameter; empty if the URL lacks it.
pub(crate) fn parameter(uri: &Uri, name: &str) -> String {
    let mut pairs = uri.query().unwrap_or_default().split('&');
    let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    percent_decode_str(&value.unwrap_or_default().replace('+', " "))
        .decode_utf8_lossy()
        .into_owned()
}

/// A text that rows must contain, in any case.
#[derive(Clone, Debug, Default)]
pub struct Filter(pub(crate) String);

impl Filter {
    pub(crate) fn of(uri: &Uri) -> Self {
        Self(
            parameter(uri, "q")
                .trim()
                .to_lowercase()
                .chars()
                .take(MAX_FILTER_CHARS)
                .collect(),
        )
    }

    pub(crate) fn matches(&self, texts: &[&str]) -> bool {
        self.0.is_empty()
            || texts
                .iter()
                .any(|text| text.to_lowercase().contains(&self.0))
    }

    /// Returns true if a ban has the text, or overlaps the address or the network that the filter names.
    #[must_use]
    pub fn matches_ban(&self, prefix: Prefix, origin: &str, reason: &str) -> bool {
        self.0.is_empty()
            || match self.0.parse() {
                Ok(wanted) => prefix.overlaps(wanted),
                Err(_) => self.matches(&[&prefix.to_string(), origin, reason]),
            }
    }

    pub(crate) fn input(&self, label: &str) -> Markup {
        html! {
            input #search type="search" name="q" value=(self.0) placeholder=(label) aria-label=(label)
                maxlength=(MAX_FILTER_CHARS) autocomplete="off" spellcheck="false";
        }
    }
}

/// The first of the rows that match a filter.
#[derive(Debug)]
pub struct Listing<T> {
    pub(crate) rows: Vec<T>,
    pub(crate) matched: usize,
    /// True if the host cannot read all rows from ZooKeeper now.
    pub is_stale: bool,
}

impl<T> Listing<T> {
    /// Describes as many of the matching entries as a page shows.
    pub fn new<E>(entries: Vec<E>, describe: impl FnMut(E) -> T) -> Self {
        Self {
            matched: entries.len(),
            rows: entries.into_iter().take(MAX_ROWS).map(describe).collect(),
            is_stale: false,
        }
    }

    /// Adds entries of another kind, as far as the page has room.
    pub fn append(&mut self, rows: Vec<T>) {
        self.matched += rows.len();
        self.rows.extend(rows);
        self.rows.truncate(MAX_ROWS);
    }
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::*;

    #[test]
    fn a_parameter_is_read_as_a_browser_has_written_it() {
        for seed in 0..1_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let text = String::from_iter(
                (0..random.usize(..12))
                    .filter_map(|_| random.choice(['q', '=', '&', '+', ' ', '%', '2', 'ü', '\n'])),
            );
            let written = utf8_percent_encode(&text, NON_ALPHANUMERIC)
                .to_string()
                .replace("%20", "+");
            let uri = format!("/?qq=%&x=q%3D1&q={written}&y").parse().unwrap();
            assert_eq!(parameter(&uri, "q"), text, "seed {seed}");
        }
    }
}
