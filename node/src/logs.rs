//! Sets up logs on standard error, filtered by `RUST_LOG`, and traces in builds that support them.

use std::{
    io::{self, IsTerminal as _, Write as _},
    path::Path,
};

use tracing_subscriber::{
    EnvFilter, Layer as _, fmt, layer::SubscriberExt as _, util::SubscriberInitExt as _,
};
use weir_language::Problem;

/// The default filter. Weir has its own messages for the warnings of ZooKeeper's client library.
const DEFAULT: &str = "info,zookeeper_client=error";

/// Starts logging. Call it once.
pub fn start() {
    let filter = filter(std::env::var(EnvFilter::DEFAULT_ENV).ok().as_deref());
    let text = fmt::layer()
        .with_writer(|| weir_logs::Stderr)
        .with_ansi(io::stderr().is_terminal())
        .with_target(false)
        .with_filter(filter);
    let subscriber = tracing_subscriber::registry();
    #[cfg(feature = "otlp")]
    let subscriber = subscriber.with(crate::traces::layer());
    subscriber.with(text).init();
}

/// The library takes an unknown word for a module, and would then hide even the errors of all others.
fn filter(variable: Option<&str>) -> EnvFilter {
    let directives = variable.map(|text| {
        if text.eq_ignore_ascii_case("warning") {
            "warn"
        } else {
            text
        }
    });
    directives
        .and_then(|text| EnvFilter::try_new(format!("error,{text}")).ok())
        .unwrap_or_else(|| DEFAULT.into())
}

/// Prints a problem of a file as compilers do. Unlike `eprintln`, it does not panic if the reader has gone.
pub fn print_problem(path: &Path, problem: &Problem) {
    let _ = writeln!(io::stderr(), "{}:{problem}", path.display());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_off_hides_errors() {
        for (variable, expected) in [
            ("debug", "debug"),
            ("warning", "warn"),
            ("verbose", "verbose=trace,error"),
            ("off", "off"),
        ] {
            assert_eq!(filter(Some(variable)).to_string(), expected);
        }
    }
}
