//! Prometheus' text format, written line by line.
//!
//! A registry keeps an object for each series and copies all of them to encode them. For the largest policy
//! that takes a gigabyte and ten seconds for a text of 50 megabytes. The format is simple:
//! <https://prometheus.io/docs/instrumenting/exposition_formats/#text-based-format>.

use alloc::string::{String, ToString};
use core::fmt::{Display, Write as _};

/// Units at the end of metric names. Other names have no unit.
const UNITS: [&str; 4] = ["bytes", "packets", "ratio", "seconds"];

/// A text to which one metric family after another is added. By default it has no `# UNIT` lines.
#[derive(Debug, Default)]
pub struct Exposition {
    text: String,
    has_units: bool,
}

/// The type of a metric family with one value for each set of labels.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A value that only grows.
    Counter,
    /// A value that goes up and down.
    Gauge,
}

impl Kind {
    /// Returns `Counter` for a name that ends in `_total`, and `Gauge` for any other.
    #[must_use]
    pub fn of_name(name: &str) -> Self {
        match name.ends_with("_total") {
            true => Self::Counter,
            false => Self::Gauge,
        }
    }
}

/// A metric family to which samples are added.
pub struct Family<'e> {
    text: &'e mut String,
    name: &'e str,
}

/// A family of histograms with the same buckets.
pub struct HistogramFamily<'e> {
    family: Family<'e>,
    bounds: &'e [f64],
}

/// A family of summaries.
pub struct SummaryFamily<'e>(Family<'e>);

impl Exposition {
    /// Returns an empty text in which families with a unit get the `# UNIT` line of OpenMetrics. That line is
    /// a comment in this format.
    #[must_use]
    pub const fn with_units() -> Self {
        Self {
            text: String::new(),
            has_units: true,
        }
    }

    /// Begins a family. Each name may be used once.
    pub fn family<'e>(&'e mut self, name: &'e str, kind: Kind, help: &str) -> Family<'e> {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
        };
        self.begin(name, kind, help)
    }

    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, Kind::Gauge, help).sample(&[], value);
    }

    /// Begins a family of histograms. `bounds` are the upper bounds of the buckets in ascending order, without
    /// `+Inf`.
    pub fn histogram<'e>(
        &'e mut self,
        name: &'e str,
        help: &str,
        bounds: &'e [f64],
    ) -> HistogramFamily<'e> {
        HistogramFamily {
            family: self.begin(name, "histogram", help),
            bounds,
        }
    }

    /// Begins a family of summaries.
    pub fn summary<'e>(&'e mut self, name: &'e str, help: &str) -> SummaryFamily<'e> {
        SummaryFamily(self.begin(name, "summary", help))
    }

    /// Returns the text.
    #[must_use]
    pub fn into_text(self) -> String {
        self.text
    }

    fn begin<'e>(&'e mut self, name: &'e str, kind: &str, help: &str) -> Family<'e> {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        if let Some(unit) = unit(name).filter(|_| self.has_units) {
            let _ = writeln!(self.text, "# UNIT {name} {unit}");
        }
        Family {
            text: &mut self.text,
            name,
        }
    }
}

/// Returns the last word of the name before `_total`, if it is a unit.
fn unit(name: &str) -> Option<&str> {
    let family = name.strip_suffix("_total").unwrap_or(name);
    family
        .rsplit('_')
        .next()
        .filter(|word| UNITS.contains(word))
}

impl Family<'_> {
    /// Adds a sample. Label names must be plain; values may be any text.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.line("", labels, None, &value);
    }

    /// Adds a line whose name ends in `suffix`. The bound of a bucket becomes the last label.
    fn line(
        &mut self,
        suffix: &str,
        labels: &[(&str, &str)],
        bound: Option<&str>,
        value: &dyn Display,
    ) {
        *self.text += self.name;
        *self.text += suffix;
        let bound = bound.map(|bound| ("le", bound));
        for (index, (label, content)) in labels.iter().copied().chain(bound).enumerate() {
            let before = if index == 0 { '{' } else { ',' };
            let _ = write!(self.text, "{before}{label}=\"");
            for character in content.chars() {
                match character {
                    '\\' => *self.text += "\\\\",
                    '"' => *self.text += "\\\"",
                    '\n' => *self.text += "\\n",
                    plain => self.text.push(plain),
                }
            }
            self.text.push('"');
        }
        let has_labels = !labels.is_empty() || bound.is_some();
        let end = if has_labels { "} " } else { " " };
        let _ = writeln!(self.text, "{end}{value}");
    }
}

impl HistogramFamily<'_> {
    /// Adds one histogram. `counts` has the observations of each bucket alone, and then those above the last
    /// bound. `sum` is the sum of all observed values.
    pub fn sample(&mut self, labels: &[(&str, &str)], counts: &[u64], sum: f64) {
        debug_assert_eq!(counts.len(), self.bounds.len() + 1);
        let bounds = self.bounds.iter().map(f64::to_string);
        let mut total = 0;
        for (bound, count) in bounds.chain(["+Inf".to_string()]).zip(counts) {
            total += count;
            self.family.line("_bucket", labels, Some(&bound), &total);
        }
        self.family.line("_sum", labels, None, &sum);
        self.family.line("_count", labels, None, &total);
    }
}

impl SummaryFamily<'_> {
    /// Adds one summary: each quantile with its value, and the number and the sum of all observed values.
    pub fn sample(
        &mut self,
        labels: &[(&str, &str)],
        quantiles: impl Iterator<Item = (f64, f64)>,
        count: u64,
        sum: f64,
    ) {
        for (quantile, value) in quantiles {
            let quantile = quantile.to_string();
            self.0
                .sample(&[labels, &[("quantile", &quantile)]].concat(), value);
        }
        self.0.line("_sum", labels, None, &sum);
        self.0.line("_count", labels, None, &count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_follow_the_text_format() {
        let mut text = Exposition::with_units();
        let mut packets = text.family("packets_total", Kind::Counter, "Packets.");
        packets.sample(&[("limit", "dns"), ("verdict", "passed")], 7_u64);
        packets.sample(&[("limit", "a\\b\"c\nd"), ("verdict", "dropped")], u64::MAX);
        text.gauge("load_ratio", "Load.", 0.25);
        text.gauge("is_leader", "1 if it leads.", 1_u64);
        assert_eq!(
            text.into_text(),
            "# HELP packets_total Packets.\n\
             # TYPE packets_total counter\n\
             # UNIT packets_total packets\n\
             packets_total{limit=\"dns\",verdict=\"passed\"} 7\n\
             packets_total{limit=\"a\\\\b\\\"c\\nd\",verdict=\"dropped\"} 18446744073709551615\n\
             # HELP load_ratio Load.\n\
             # TYPE load_ratio gauge\n\
             # UNIT load_ratio ratio\n\
             load_ratio 0.25\n\
             # HELP is_leader 1 if it leads.\n\
             # TYPE is_leader gauge\n\
             is_leader 1\n"
        );
    }

    #[test]
    fn histograms_have_cumulative_buckets_with_the_bound_as_last_label() {
        let mut text = Exposition::default();
        let mut waits = text.histogram("wait_seconds", "Waits.", &[0.00025, 5.0]);
        waits.sample(&[("route", "a")], &[2, 0, 1], 7.5);
        waits.sample(&[("route", "b")], &[0, 0, 0], 0.0);
        assert_eq!(
            text.into_text(),
            "# HELP wait_seconds Waits.\n\
             # TYPE wait_seconds histogram\n\
             wait_seconds_bucket{route=\"a\",le=\"0.00025\"} 2\n\
             wait_seconds_bucket{route=\"a\",le=\"5\"} 2\n\
             wait_seconds_bucket{route=\"a\",le=\"+Inf\"} 3\n\
             wait_seconds_sum{route=\"a\"} 7.5\n\
             wait_seconds_count{route=\"a\"} 3\n\
             wait_seconds_bucket{route=\"b\",le=\"0.00025\"} 0\n\
             wait_seconds_bucket{route=\"b\",le=\"5\"} 0\n\
             wait_seconds_bucket{route=\"b\",le=\"+Inf\"} 0\n\
             wait_seconds_sum{route=\"b\"} 0\n\
             wait_seconds_count{route=\"b\"} 0\n"
        );
    }

    #[test]
    fn histograms_without_labels_have_braces_only_in_buckets() {
        let mut text = Exposition::with_units();
        let mut waits = text.histogram("wait_seconds", "Waits.", &[0.5]);
        waits.sample(&[], &[1, 2], 3.25);
        assert_eq!(
            text.into_text(),
            "# HELP wait_seconds Waits.\n\
             # TYPE wait_seconds histogram\n\
             # UNIT wait_seconds seconds\n\
             wait_seconds_bucket{le=\"0.5\"} 1\n\
             wait_seconds_bucket{le=\"+Inf\"} 3\n\
             wait_seconds_sum 3.25\n\
             wait_seconds_count 3\n"
        );
    }

    #[test]
    fn names_of_counters_end_in_total() {
        assert!(matches!(Kind::of_name("keys_total"), Kind::Counter));
        assert!(matches!(Kind::of_name("total_keys"), Kind::Gauge));
    }
}
