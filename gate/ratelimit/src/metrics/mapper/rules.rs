//! The rules that turn a dotted name into a series of Prometheus.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
    time::Duration,
};

use regex_lite::{Captures, Regex};

/// A reference to a `*` of a glob. As in a regular expression, `$1_a` is one unknown reference.
static REFERENCE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$\{?(\w+)\}?").expect("the pattern is valid"));

/// The type of a metric in statsd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MetricType {
    Counter,
    Gauge,
    Timer,
}

#[derive(Debug)]
pub(super) enum Pattern {
    /// The parts of a whole name. `*` stands for any one part.
    Glob(Vec<String>),
    /// An expression that matches anywhere in a name.
    Regex(Regex),
}

/// One entry of `mappings`. Its name and the values of its labels may refer to parts of the pattern.
#[derive(Debug)]
pub(super) struct Rule {
    pub pattern: Pattern,
    pub metric_type: Option<MetricType>,
    pub drops: bool,
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub style: Arc<Style>,
}

/// The presentation of a series, besides its name and labels.
#[derive(Debug)]
pub(super) struct Style {
    /// The help text, escaped for the text format.
    pub help: String,
    /// The factor for all values. It is finite and above zero.
    pub scale: f64,
    pub observer: Observer,
}

/// The form of a timer in Prometheus.
#[derive(Clone, Debug)]
pub(super) enum Observer {
    /// A histogram with these ascending bounds.
    Histogram(Vec<f64>),
    /// A summary with quantiles of the calls within `max_age`.
    Summary {
        quantiles: Vec<f64>,
        max_age: Duration,
    },
}

/// The result of the rules for one metric.
#[derive(Clone, Debug)]
pub(super) enum Mapping {
    Series(Arc<Series>),
    Dropped,
    Unmatched,
}

impl Mapping {
    pub(super) fn is_same_series(&self, other: &Self) -> bool {
        matches!((self, other), (Self::Series(a), Self::Series(b)) if a.name == b.name && a.labels == b.labels)
    }
}

/// A series with a valid name, and with labels in the order of their names.
#[derive(Debug)]
pub(super) struct Series {
    pub name: String,
    pub labels: Vec<(String, String)>,
    pub style: Arc<Style>,
}

impl Series {
    pub(super) fn labels(&self) -> Vec<(&str, &str)> {
        let labels = self.labels.iter();
        labels.map(|(name, value)| (&**name, &**value)).collect()
    }
}

/// All rules of a file, in the order in which they are tried.
#[derive(Debug)]
pub(super) struct Rules {
    ordered: Vec<Rule>,
    default_style: Arc<Style>,
}

impl Rules {
    /// Puts globs before regular expressions. With `specific_first`, a word in a glob comes before a `*`.
    pub(super) fn new(mut ordered: Vec<Rule>, specific_first: bool, default_style: Style) -> Self {
        ordered.sort_by_cached_key(|rule| match &rule.pattern {
            Pattern::Glob(parts) if specific_first => {
                (0, parts.iter().map(|part| part == "*").collect())
            }
            Pattern::Glob(_) => (0, Vec::new()),
            Pattern::Regex(_) => (1, Vec::new()),
        });
        Self {
            ordered,
            default_style: Arc::new(default_style),
        }
    }

    /// Applies the first rule that matches.
    pub(super) fn apply(&self, name: &str, metric_type: MetricType) -> Option<Mapping> {
        let parts: Vec<&str> = name.split('.').collect();
        self.ordered
            .iter()
            .filter(|rule| rule.metric_type.is_none_or(|only| only == metric_type))
            .find_map(|rule| rule.apply(name, &parts))
    }

    /// Returns a series for a metric that no rule matches.
    pub(super) fn unmatched(&self, name: &str, labels: Vec<(String, String)>) -> Arc<Series> {
        Arc::new(Series {
            name: escaped(name),
            labels,
            style: self.default_style.clone(),
        })
    }
}

impl Rule {
    fn apply(&self, name: &str, parts: &[&str]) -> Option<Mapping> {
        Some(match &self.pattern {
            Pattern::Glob(glob) => {
                let stars = stars(glob, parts)?;
                let star = |reference: &Captures<'_>| {
                    let number = reference[1].parse::<usize>().ok();
                    let star = number.and_then(|number| stars.get(number.checked_sub(1)?));
                    star.copied().unwrap_or_default()
                };
                self.mapping(|template| REFERENCE.replace_all(template, star).into_owned())
            }
            Pattern::Regex(regex) => {
                let groups = regex.captures(name)?;
                self.mapping(|template| {
                    let mut text = String::new();
                    groups.expand(template, &mut text);
                    text
                })
            }
        })
    }

    fn mapping(&self, expand: impl Fn(&str) -> String) -> Mapping {
        let name = escaped(&expand(&self.name));
        if self.drops || name.is_empty() {
            return Mapping::Dropped;
        }
        let labels = self.labels.iter();
        let labels = labels.map(|(label, value)| (label.clone(), expand(value)));
        Mapping::Series(Arc::new(Series {
            name,
            // For Prometheus an empty label is an absent one, so such series have to be added up.
            labels: labels.filter(|(_, value)| !value.is_empty()).collect(),
            style: self.style.clone(),
        }))
    }
}

/// Returns the part of the name for each `*`, if the glob matches.
fn stars<'n>(glob: &[String], parts: &[&'n str]) -> Option<Vec<&'n str>> {
    let pairs = || glob.iter().zip(parts);
    let matches =
        glob.len() == parts.len() && pairs().all(|(word, part)| word == "*" || word == part);
    let stars = pairs().filter(|(word, _)| *word == "*");
    matches.then(|| stars.map(|(_, part)| *part).collect())
}

/// Replaces each character that Prometheus refuses in a name, and each run of hyphens, by `_`.
pub(super) fn escaped(name: &str) -> String {
    let mut result = String::with_capacity(name.len());
    if name.starts_with(|first: char| first.is_ascii_digit()) {
        result.push('_');
    }
    for (index, letter) in name.char_indices() {
        if letter.is_ascii_alphanumeric() {
            result.push(letter);
        } else if letter != '-' || !name[..index].ends_with('-') {
            result.push('_');
        }
    }
    result
}
