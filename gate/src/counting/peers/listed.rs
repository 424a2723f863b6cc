//! The start of a server that finds the others in a list.

use std::time::Duration;

use tokio::{
    net::TcpListener,
    task::{AbortHandle, JoinSet},
    time::timeout,
};
use weir_tls::Security;

use super::{
    addresses::{self, Names},
    dialer::Dialer,
    link::Links,
};
use crate::counting::settings::{Settings, StartError};

/// Maximum time that a starting server waits for the rows of the servers that it has reached.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The time in which an earlier process that shares the listener has to accept this one's link.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_millis(300);

/// Links this server to those that are reachable, and keeps the links. Returns the task that accepts links.
pub(crate) async fn join(
    settings: &Settings,
    mut names: Names,
    shared: Option<TcpListener>,
    (links, security): (Links, Security),
    tasks: &mut JoinSet<()>,
) -> Result<AbortHandle, StartError> {
    let addresses = names.resolve().await;
    let mut dialer = Dialer::new(links.clone(), security.clone());
    let listener = match shared {
        Some(listener) => {
            // While this process accepts nothing, its own address leads to the earlier one.
            let _ = timeout(PREDECESSOR_TIMEOUT, dialer.dial_missing(&addresses)).await;
            listener
        }
        None => addresses::listen(settings.listen, &addresses, names.first_port()).await?,
    };
    // Listen first: of two servers that start together, at least one reaches the other.
    let accepting = tasks.spawn(links.clone().serve(listener, security));
    dialer.dial_missing(&addresses).await;
    let has_rows = links.hub().wait_until(JOIN_TIMEOUT, |engine, _| {
        dialer.members().all(|member| engine.has_rows_of(member))
    });
    has_rows.await;
    tasks.spawn(dialer.run(names));
    Ok(accepting)
}
