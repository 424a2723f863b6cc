//! The text format of Prometheus.

use std::fmt::{Display, Write as _};

use crate::counting::Metric;

/// A page of metrics, to which lines are appended.
pub(crate) struct Page<'a>(pub(crate) &'a mut String);

impl Page<'_> {
    /// Begins the samples of a `counter`, `gauge` or `histogram`.
    pub(crate) fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Adds the metrics of the counters.
    pub(crate) fn counting(&mut self, metrics: &[Metric]) {
        for family in metrics.chunk_by(|a, b| a.name == b.name) {
            let Metric { name, help, .. } = family[0];
            let is_counter = name.ends_with("_total");
            self.family(name, if is_counter { "counter" } else { "gauge" }, help);
            for metric in family {
                self.sample(name, metric.label.as_slice(), metric.value);
            }
        }
    }

    /// Adds a line. Values of labels must have no line breaks.
    pub(crate) fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        let labels = labels.iter().map(|(label, text)| {
            let text = text.replace('\\', "\\\\").replace('"', "\\\"");
            format!("{label}=\"{text}\"")
        });
        let _ = match labels.collect::<Vec<_>>().join(",").as_str() {
            "" => writeln!(self.0, "{name} {value}"),
            labels => writeln!(self.0, "{name}{{{labels}}} {value}"),
        };
    }
}
