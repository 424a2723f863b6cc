//! The connection for tasks that outlive sessions, with its reads and writes.

use std::time::Duration;

use futures::future::try_join_all;
use serde::de::DeserializeOwned;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};
use zookeeper_client::{Client, Error, MultiWriteResult, MultiWriter, Stat};

use super::{outcome::Failure, outcome::is_definite_no, path, store::if_present};

/// The pause before a failed read is repeated.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The current session, if there is one, and the state of its connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Link {
    pub(super) client: Option<Client>,
    pub(super) is_up: bool,
}

/// The node's session, for tasks outside the shell.
#[derive(Debug)]
pub(crate) struct SharedSession(pub(super) watch::Receiver<Link>);

impl SharedSession {
    /// Waits for a connected session. Returns `None` once the shell has ended.
    pub(crate) async fn client(&mut self) -> Option<Client> {
        let link = self.0.wait_for(|link| link.is_up).await.ok()?;
        link.client.clone()
    }

    /// Waits until the latest client has to be dropped: the session does not close before that.
    pub(crate) async fn changed(&mut self) {
        // An error means that the shell has ended, which the next call of `client` reports.
        let _ = self.0.changed().await;
    }
}

/// Access to the [`Link`] with a time limit for one operation.
#[derive(Clone, Debug)]
pub(super) struct Access {
    link: watch::Receiver<Link>,
    patience: Duration,
    by: Instant,
}

/// The path of a znode, with the data that only a certain transaction gives it; `None` if that deletes it.
pub(super) type Proof<'p> = (&'p str, Option<&'p [u8]>);

/// The reason of a failed read.
#[derive(Debug)]
pub(super) enum ReadFailure {
    /// A server's definite answer.
    Refused(Error),
    /// No server answered in time. Contains the last error, if any.
    Unanswered(Option<Error>),
}

impl Access {
    pub(super) fn new(link: &watch::Receiver<Link>, patience: Duration) -> Self {
        Self {
            link: link.clone(),
            patience,
            by: Instant::now() + patience,
        }
    }

    /// Waits for a connected session and returns its client. Requests are not sent on a lost
    /// connection, so they cannot pile up in the client.
    pub(super) async fn client(&mut self) -> Option<Client> {
        let up = timeout_at(self.by, self.link.wait_for(|link| link.is_up)).await;
        up.ok()?.ok()?.client.clone()
    }

    /// Repeats a read until a server answers, with a result or a refusal.
    pub(super) async fn read<T, F>(
        &mut self,
        operation: impl Fn(Client) -> F,
    ) -> Result<T, ReadFailure>
    where
        F: Future<Output = Result<T, Error>> + Send,
    {
        let mut last = None;
        loop {
            let Some(client) = self.client().await else {
                return Err(ReadFailure::Unanswered(last));
            };
            match timeout_at(self.by, operation(client)).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) if is_definite_no(&error) => {
                    return Err(ReadFailure::Refused(error));
                }
                Ok(Err(error)) => last = Some(error),
                Err(_) => return Err(ReadFailure::Unanswered(last)),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Reads data that includes every earlier write, also one with an unknown outcome. A plain read
    /// may be older, since a following server may lag behind.
    pub(super) async fn read_latest<T, F>(
        &mut self,
        operation: impl Fn(Client) -> F,
    ) -> Result<T, ReadFailure>
    where
        F: Future<Output = Result<T, Error>> + Send,
        T: Send,
    {
        self.read(|client| {
            let operation = operation(client.clone());
            async move {
                // A server executes a session's requests in order, so both need only one round trip.
                let synced = client.sync(path::TERM);
                let read = operation.await;
                synced.await.and(read)
            }
        })
        .await
    }

    /// Sends a transaction once. If no server answers in time, the outcome is unknown, and the
    /// transaction may still be applied later. Its checks have to make that safe.
    pub(super) async fn write(
        &mut self,
        operations: impl FnOnce(&mut MultiWriter<'_>) -> Result<(), Error>,
    ) -> Result<Vec<MultiWriteResult>, Failure> {
        let Some(client) = self.client().await else {
            return Err(Failure::Unknown(Error::ConnectionLoss));
        };
        let mut writer = client.new_multi_writer();
        operations(&mut writer).map_err(|reason| Failure::Refused { index: 0, reason })?;
        match timeout_at(self.by, writer.commit()).await {
            Ok(answer) => Ok(answer?),
            Err(_) => Err(Failure::Unknown(Error::Timeout)),
        }
    }

    /// Sends a transaction, and finds out its outcome if the reply is lost. That has a time limit of its own.
    ///
    /// A transaction whose `proofs` hold was applied, and has no results. Otherwise it is sent again, so its checks
    /// have to refuse a second application. The outcome stays unknown if no server answers, or another write came between.
    pub(super) async fn write_proven(
        &mut self,
        proofs: &[Proof<'_>],
        operations: impl Fn(&mut MultiWriter<'_>) -> Result<(), Error>,
    ) -> Result<Vec<MultiWriteResult>, Failure> {
        let error = match self.write(&operations).await {
            Err(Failure::Unknown(error)) => error,
            known => return known,
        };
        self.by = Instant::now() + self.patience;
        let mut is_applied = self.all_hold(proofs).await;
        if is_applied == Some(false) {
            if let Ok(results) = self.write(&operations).await {
                return Ok(results);
            }
            // The first one may have arrived late.
            is_applied = self.all_hold(proofs).await;
        }
        match is_applied {
            Some(true) => Ok(Vec::new()),
            Some(false) | None => Err(Failure::Unknown(error)),
        }
    }

    /// Returns `None` if the znodes cannot be read.
    async fn all_hold(&mut self, proofs: &[Proof<'_>]) -> Option<bool> {
        let read = |client: Client| async move {
            for (path, expected) in proofs {
                let found = if_present(client.get_data(path).await)?;
                if found.as_ref().map(|(data, _)| &data[..]) != *expected {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        self.read_latest(read).await.ok()
    }
}

/// Parses the JSON record of a znode.
///
/// # Errors
///
/// The parser's message.
pub(super) fn parse<T: DeserializeOwned>(data: &[u8]) -> Result<T, String> {
    serde_json::from_slice(data).map_err(|error| error.to_string())
}

/// Number of znodes that [`read_all`] reads in one round trip.
pub(super) const ZNODES_PER_ROUND_TRIP: usize = 2_048;

/// Returns the data of several znodes, in as few requests as the size limit of answers allows.
/// Missing znodes are left out. The result is not one snapshot.
pub(crate) async fn read_all(
    client: &Client,
    paths: &[String],
) -> Result<Vec<(Vec<u8>, Stat)>, Error> {
    /// Records are below 1 kB, and an answer may have 1 MB.
    const PER_REQUEST: usize = 256;
    let mut found = Vec::with_capacity(paths.len());
    for paths in paths.chunks(ZNODES_PER_ROUND_TRIP) {
        let mut requests = Vec::new();
        for paths in paths.chunks(PER_REQUEST) {
            let mut reader = client.new_multi_reader();
            for path in paths {
                reader.add_get_data(path)?;
            }
            requests.push(async move { reader.commit().await });
        }
        for result in try_join_all(requests).await?.into_iter().flatten() {
            match result {
                zookeeper_client::MultiReadResult::Data { data, stat } => found.push((data, stat)),
                zookeeper_client::MultiReadResult::Error { err: Error::NoNode } => {}
                zookeeper_client::MultiReadResult::Error { err } => return Err(err),
                _ => {}
            }
        }
    }
    Ok(found)
}
