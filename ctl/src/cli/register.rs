//! The command line of `weir register`.

use std::{ffi::OsString, time::Duration};

use clap::Args;
use weir_language::quantity;
use weir_proto::registration::MAX_LIFETIME;

/// The shortest lifetime of a registration.
const MIN_LIFETIME: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  weir register orders --port 8080 -- ./orders-server\n  \
                  weir register orders --port 8080                    until interrupted\n  \
                  curl -fs localhost:8080/healthz && weir register orders --port 8080 --once --lifetime 90s\n\n\
                  A command is registered as soon as it listens on the port. On a signal it is removed first, \
                  and gets the signal 2 s later. The exit code is the command's."
)]
pub(crate) struct RegisterArguments {
    /// The service's name. The znode lies in its `registry` of the requests file, or else in /services/NAME.
    #[arg(value_name = "NAME")]
    pub(crate) name: String,
    /// The service's port.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: u16,
    /// The name or address at which other hosts reach the service [default: that of `[grpc] advertise`].
    #[arg(long)]
    pub(crate) host: Option<String>,
    /// Time after which the registration ends unless it is renewed, 1s to 1 day.
    #[arg(long, default_value = "10s", value_parser = lifetime, value_name = "DURATION")]
    pub(crate) lifetime: Duration,
    /// Register or renew once, and exit.
    #[arg(long, conflicts_with_all = ["remove", "command"])]
    pub(crate) once: bool,
    /// Remove the registration, and exit.
    #[arg(long, conflicts_with = "command")]
    pub(crate) remove: bool,
    /// The service's program and its arguments, without a shell.
    #[arg(value_name = "COMMAND", last = true)]
    pub(crate) command: Vec<OsString>,
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let time = quantity::duration(text).map_err(|complaint| complaint.to_string())?;
    let is_valid = (MIN_LIFETIME..=MAX_LIFETIME).contains(&time);
    is_valid
        .then_some(time)
        .ok_or_else(|| "expected 1s to 1 day".to_owned())
}
