//! The lines of statsd and of DogStatsD, with their tags.

use std::{collections::BTreeMap, fmt::Write as _};

use regex_lite::{Captures, Regex};

/// The form of a line.
#[derive(Clone, Debug)]
pub(super) enum Dialect {
    /// statsd has no tags, so this text follows each name.
    Plain { tags: String },
    /// DogStatsD has these tags on each line, and those of the first mogrifier that matches.
    Datadog {
        tags: Vec<(String, String)>,
        mogrifiers: Vec<Mogrifier>,
    },
}

/// A rule that renames metrics for DogStatsD. `$1` in its name or in a tag's value is a group of the pattern.
#[derive(Clone, Debug)]
pub(super) struct Mogrifier {
    pub pattern: Regex,
    pub name: String,
    pub tags: BTreeMap<String, String>,
}

impl Dialect {
    /// Returns the line for a metric. `value` includes the type, as in `3|c`.
    pub(super) fn line(&self, name: &str, value: &str) -> String {
        let (common, mogrifiers) = match self {
            Self::Plain { tags } => return format!("{name}{tags}:{value}\n"),
            Self::Datadog { tags, mogrifiers } => (tags, mogrifiers),
        };
        let renamed = mogrifiers
            .iter()
            .find_map(|mogrifier| mogrifier.apply(name));
        let (name, own) = renamed.unwrap_or_else(|| (name.to_owned(), Vec::new()));
        let mut line = format!("{}:{value}", name.replace([':', '|', '\n'], "_"));
        for (index, (tag, value)) in common.iter().chain(&own).enumerate() {
            let separator = if index == 0 { "|#" } else { "," };
            // A value from a request must not begin another tag.
            let tag = format!("{tag}:{value}").replace([',', '|', '\n'], "_");
            let _ = write!(line, "{separator}{tag}");
        }
        line + "\n"
    }
}

impl Mogrifier {
    /// Returns the new name and the tags, if the pattern matches.
    fn apply(&self, name: &str) -> Option<(String, Vec<(String, String)>)> {
        let groups = self.pattern.captures(name)?;
        let tags = self.tags.iter();
        let tags = tags.map(|(tag, value)| (tag.clone(), expanded(value, &groups)));
        Some((expanded(&self.name, &groups), tags.collect()))
    }
}

/// Replaces each `$` and the number behind it by that group. Any other `$` stays.
fn expanded(template: &str, groups: &Captures<'_>) -> String {
    let mut pieces = template.split('$');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (digits, rest) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
        text.extend(match digits.parse() {
            Ok(number) if number < groups.len() => {
                [groups.get(number).map_or("", |group| group.as_str()), rest]
            }
            _ => ["$", piece],
        });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_replace_only_the_numbers_of_groups() {
        let groups = Regex::new(r"a(\$2)(b)?").unwrap().captures("a$2").unwrap();
        let pieces = [
            ("$0", "a$2"),
            ("$1", "$2"),
            ("$2", ""),
            ("$10", "$10"),
            ("${1}", "${1}"),
            ("$", "$"),
            ("_ä", "_ä"),
        ];
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let (template, expected): (String, String) =
                (0..5).filter_map(|_| random.choice(pieces)).unzip();
            assert_eq!(expanded(&template, &groups), expected, "seed {seed}");
        }
    }
}
