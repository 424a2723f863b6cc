//! The text format of Prometheus.

use std::fmt::{Display, Write as _};

/// A page of metrics, to which lines are appended.
pub(crate) struct Page<'a>(pub(crate) &'a mut String);

impl Page<'_> {
    /// Begins the samples of a `counter`, `gauge` or `histogram`.
    pub(crate) fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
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
