//! The program `ratelimit`: Envoy's rate limit service. Under the name `ratelimit_config_check`, or with
//! `-config_dir`, it checks limits files.

mod check;

use std::{env, fmt::Display, io, path::Path, process::ExitCode};

use tokio::signal::unix::{SignalKind, signal};
use tracing::warn;
use weir_gate::{
    counting::StartError,
    process::system,
    ratelimit::{self, ServeError, Settings},
};

/// HTTP/2 allocates often for each call, and this allocator is faster than the C library's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The exit status for a server that cannot start.
const FAILED: u8 = 1;
/// The exit status for a bad variable.
const WRONG_USAGE: u8 = 2;

fn main() -> ExitCode {
    let mut arguments = env::args_os();
    let program = arguments.next().unwrap_or_default();
    if Path::new(&program).ends_with(check::NAME) || arguments.len() > 0 {
        return check::run();
    }
    let environment = match ratelimit::from_environment(system::as_text(env::vars_os())) {
        Ok(environment) => environment,
        Err(error) => return fail(WRONG_USAGE, error),
    };
    environment.logs.start();
    if !environment.without_effect.is_empty() {
        let names = environment.without_effect.join(", ");
        warn!("these variables have no effect and can be removed: {names}");
    }
    for warning in &environment.warnings {
        warn!("{warning}");
    }
    system::allow_all_files();
    match serve(environment.settings) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(ServeError::Counting(error @ StartError::Peer(_)))) => {
            fail(WRONG_USAGE, format!("WEIR_PEERS: {error}"))
        }
        Ok(Err(ServeError::Counting(StartError::Tls(error)))) => {
            fail(WRONG_USAGE, format!("WEIR_PEERS_TLS_*: {error}"))
        }
        Ok(Err(error)) => fail(FAILED, error),
        Err(error) => fail(FAILED, format!("cannot start: {error}")),
    }
}

/// Serves until a signal. The outer error is one of threads or signals.
fn serve(settings: Settings) -> io::Result<Result<(), ServeError>> {
    let runtime = system::runtime()?;
    let served = runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let stop = async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
                _ = hangup.recv() => {}
            }
        };
        Ok(ratelimit::serve(settings, stop).await)
    });
    // A name lookup that hangs must not delay the exit.
    runtime.shutdown_background();
    served
}

fn fail(status: u8, message: impl Display) -> ExitCode {
    eprintln!("{message}");
    ExitCode::from(status)
}
