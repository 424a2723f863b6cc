//! Connections by host name. Each address of the name gets its own attempt.

use std::{io, net::SocketAddr, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    net::{TcpStream, lookup_host},
    time::{Instant, sleep_until, timeout},
};

use crate::refusal::DialError;

/// Time after which the next address is tried in parallel. Hosts in other regions answer faster.
const NEXT_ADDRESS: Duration = Duration::from_millis(250);
/// Time limit for one address.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of addresses of a name that are tried.
const ADDRESSES_MAX: usize = 16;

/// Connects to the first address of a host that answers.
///
/// # Errors
///
/// [`DialError`] contains the reason for each address.
pub async fn dial(host: &str, port: u16) -> Result<TcpStream, DialError> {
    let unknown = |source| DialError::UnknownHost {
        host: host.to_owned(),
        source,
    };
    let found = lookup_host((host, port)).await.map_err(unknown)?;
    dial_addresses(found.take(ADDRESSES_MAX).collect()).await
}

/// Connects to the first of these addresses that answers.
///
/// # Errors
///
/// [`DialError`] contains the reason for each address.
pub async fn dial_addresses(addresses: Vec<SocketAddr>) -> Result<TcpStream, DialError> {
    let attempts = addresses.into_iter().map(|address| async move {
        let connected = match timeout(ADDRESS_TIMEOUT, TcpStream::connect(address)).await {
            Ok(connected) => connected,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        let stream = connected.map_err(|error| (address, error))?;
        stream.set_nodelay(true).map_err(|error| (address, error))?;
        Ok(stream)
    });
    first_of(attempts, NEXT_ADDRESS)
        .await
        .map_err(DialError::Unreachable)
}

/// Returns the first success of several overlapping attempts. The next one begins when one has
/// failed, or after `patience`.
///
/// # Errors
///
/// All failures, if there is no success.
pub async fn first_of<T, E, F>(
    attempts: impl IntoIterator<Item = F>,
    patience: Duration,
) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>>,
{
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut failures = Vec::new();
    let mut is_last = false;
    loop {
        match waiting.next() {
            Some(attempt) => running.push(attempt),
            None => is_last = true,
        }
        let next = Instant::now() + patience;
        tokio::select! {
            ended = running.next() => match ended {
                Some(Ok(success)) => return Ok(success),
                Some(Err(failure)) => failures.push(failure),
                None => return Err(failures),
            },
            () = sleep_until(next), if !is_last => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_answer_wins_and_a_hanging_attempt_does_not_block_others() {
        let attempt = |number: u32| async move {
            match number {
                0 => std::future::pending().await,
                1 => Err("refused"),
                number => Ok(number),
            }
        };
        let found = first_of((0..4).map(attempt), Duration::from_millis(1)).await;
        assert_eq!(found, Ok(2));
        let found = first_of([1, 1].map(attempt), Duration::from_secs(3_600)).await;
        assert_eq!(found, Err(vec!["refused"; 2]));
        let none = first_of([0; 0].map(attempt), Duration::ZERO).await;
        assert_eq!(none, Err(Vec::new()));
    }

    #[tokio::test]
    async fn errors_name_the_address_or_the_host() {
        let refused = dial("127.0.0.1", 1)
            .await
            .expect_err("nobody listens there");
        let refused = refused.to_string();
        assert!(
            refused.contains("127.0.0.1:1: the connection was refused"),
            "{refused}"
        );
        let unknown = dial("no-such-host.invalid", 1)
            .await
            .expect_err("no such host");
        let unknown = unknown.to_string();
        assert!(
            unknown.contains("unknown host no-such-host.invalid"),
            "{unknown}"
        );
    }
}
