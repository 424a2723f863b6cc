//! The log on standard error: text, or JSON with the field names of the reference server.

use std::{
    fmt,
    io::{self, IsTerminal as _},
};

use serde_json::{Map, Value};
use tracing::{Event, Level, Subscriber, field::Field};
use tracing_subscriber::{
    Layer as _,
    filter::Targets,
    fmt::{
        FmtContext, FormatEvent, FormatFields,
        format::Writer,
        layer,
        time::{FormatTime as _, SystemTime},
    },
    layer::SubscriberExt as _,
    registry::LookupSpan,
    util::SubscriberInitExt as _,
};

/// Settings of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logs {
    /// The most verbose level.
    pub level: Level,
    /// Write one JSON object for each line.
    pub is_json: bool,
}

impl Logs {
    /// Starts logging. Call it once, and keep the result until the program ends.
    pub fn start(self) -> weir_logs::Detached {
        // Libraries would log every frame of every call.
        let filter = Targets::new()
            .with_default(self.level.min(Level::WARN))
            .with_target("weir", self.level);
        let lines = layer().with_writer(|| weir_logs::Stderr).with_target(false);
        let lines = if self.is_json {
            lines.event_format(Json).boxed()
        } else {
            lines.with_ansi(io::stderr().is_terminal()).boxed()
        };
        let subscriber = tracing_subscriber::registry().with(lines);
        subscriber.with(filter).init();
        weir_logs::detach()
    }
}

struct Json;

impl<S, N> FormatEvent<S, N> for Json
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let level = match *event.metadata().level() {
            Level::WARN => "warning".to_owned(),
            other => other.as_str().to_ascii_lowercase(),
        };
        let mut line = Map::new();
        line.insert("@timestamp".to_owned(), time.into());
        line.insert("level".to_owned(), level.into());
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let name = match field.name() {
                "message" => "@message",
                other => other,
            };
            line.insert(name.to_owned(), format!("{value:?}").into());
        });
        writeln!(writer, "{}", Value::Object(line))
    }
}
