//! A stream from the node, which is opened again whenever it ends.

use std::{convert::Infallible, path::PathBuf, time::Duration};

use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming, transport::Channel};

use crate::socket::connect;

/// The pause before the next attempt to reach the node.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// The gate's end of one stream.
pub trait Subscriber: Send {
    /// The open stream, with all that belongs to its connection.
    type Stream: Send;

    /// The time limit for connecting and opening, after which the attempt has failed.
    const OPEN_TIMEOUT: Option<Duration> = None;

    /// Opens the stream on a new connection.
    fn open(&mut self, node: Channel) -> impl Future<Output = Result<Self::Stream, Status>> + Send;

    /// Handles the stream until it ends.
    fn follow(&mut self, stream: Self::Stream) -> impl Future<Output = Result<(), Status>> + Send;

    /// Runs after every attempt. `new_failure` is its error, unless that only repeats the last one of this outage.
    fn disconnected(&mut self, new_failure: Option<&Status>) -> impl Future<Output = ()> + Send;
}

/// Keeps a subscriber connected to the node at `socket`.
pub async fn subscribe<S: Subscriber>(socket: PathBuf, mut subscriber: S) -> Infallible {
    let mut reported = None;
    loop {
        let opening = async {
            let node = connect(&socket).await?;
            Ok((subscriber.open(node.clone()).await?, node))
        };
        let opened = match S::OPEN_TIMEOUT {
            Some(limit) => within(limit, opening).await,
            None => opening.await,
        };
        let failure = match opened {
            // The connection stays open for as long as its stream.
            Ok((stream, _node)) => {
                reported = None;
                subscriber.follow(stream).await.err()
            }
            Err(status) => Some(status),
        };
        let reason = failure.as_ref().map(|status| status.message().to_owned());
        let new_failure = failure.filter(|_| reason != reported);
        reported = reason;
        subscriber.disconnected(new_failure.as_ref()).await;
        sleep(RECONNECT_PAUSE).await;
    }
}

/// Returns the next message of a stream that ends only with the node.
pub async fn next_message<M>(messages: &mut Streaming<M>) -> Result<M, Status> {
    let message = messages.message().await?;
    message.ok_or_else(|| Status::unavailable("it is stopping"))
}

/// Gives a call to the node a time limit.
pub async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    timeout(limit, call)
        .await
        .map_err(|_| Status::deadline_exceeded("no answer"))?
}

#[cfg(test)]
mod tests {
    use std::{future::pending, vec};

    use tokio::{net::UnixListener, sync::mpsc};

    use super::*;

    enum Attempt {
        Refused(&'static str),
        Hanging,
        Broken(&'static str),
        Ended,
    }

    struct Script {
        attempts: vec::IntoIter<Attempt>,
        reports: mpsc::Sender<Option<String>>,
    }

    impl Subscriber for Script {
        type Stream = Result<(), Status>;

        const OPEN_TIMEOUT: Option<Duration> = Some(Duration::from_secs(3));

        async fn open(&mut self, _: Channel) -> Result<Self::Stream, Status> {
            match self.attempts.next() {
                Some(Attempt::Refused(reason)) => Err(Status::unavailable(reason)),
                Some(Attempt::Broken(reason)) => Ok(Err(Status::unavailable(reason))),
                Some(Attempt::Ended) => Ok(Ok(())),
                Some(Attempt::Hanging) | None => pending().await,
            }
        }

        async fn follow(&mut self, end: Self::Stream) -> Result<(), Status> {
            end
        }

        async fn disconnected(&mut self, new_failure: Option<&Status>) {
            let reason = new_failure.map(|status| status.message().to_owned());
            self.reports.send(reason).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_failure_is_reported_once_in_each_outage() {
        let (attempts, expected): (Vec<_>, Vec<_>) = [
            (Attempt::Refused("a"), Some("a")),
            (Attempt::Refused("a"), None),
            (Attempt::Refused("b"), Some("b")),
            (Attempt::Broken("b"), Some("b")),
            (Attempt::Refused("b"), None),
            (Attempt::Ended, None),
            (Attempt::Refused("b"), Some("b")),
            (Attempt::Hanging, Some("no answer")),
        ]
        .into_iter()
        .unzip();
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("gate.sock");
        let _listener = UnixListener::bind(&socket).unwrap();
        let (reports, mut received) = mpsc::channel(1);
        let attempts = attempts.into_iter();
        tokio::spawn(subscribe(socket, Script { attempts, reports }));
        for (index, expected) in expected.into_iter().enumerate() {
            assert_eq!(
                received.recv().await.unwrap().as_deref(),
                expected,
                "attempt {index}"
            );
        }
    }
}
