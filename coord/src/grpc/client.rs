//! The stream from a node to the leader.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, interval, sleep, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Streaming,
    transport::{Channel, Endpoint},
};
use tracing::{debug, info, warn};
use weir_coord_core::report_filter::ReportFilter;
use weir_model::{
    NodeId,
    message::{FromNode, ToNode},
};
use weir_proto::coordination::{
    MAX_STREAM_BYTES,
    stream::{ProposeDecoder, ReportEncoder},
    v1::{self, coordination_client::CoordinationClient},
};
use weir_tls::{Expected, Security, explain};

use super::capacity::{INBOX_CAPACITY, OUTBOX_CAPACITY};

/// Time limit of a connection attempt, as a multiple of the silence: half a lease. With TLS it takes two round trips.
const CONNECT_TIMEOUT_FACTOR: u32 = 2;
/// The least such limit.
const MIN_CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of attempts within that limit.
const MAX_ATTEMPTS: u32 = 10;
/// The least time after which another attempt begins beside the last one. After an outage TCP repeats a lost
/// packet only after a second, and a lease lasts two.
const NEXT_ATTEMPT_DELAY: Duration = Duration::from_millis(100);
/// Time limit for the answer to a ping. A peer that exceeds it may have lost power.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// The pause between two attempts. A lease lasts many of them.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Number of failures in a row after which a warning is logged. A leader that begins or ends
/// refuses a few times.
const FAILURES_BEFORE_WARNING: u32 = 20;

/// Upper limit for the growing pause between reconnections to a silent leader, as a multiple of the
/// silence.
const MAX_SILENCE_FACTOR: u32 = 16;

/// The stream to the leader. A task keeps it open while the leader's address is known.
#[derive(Debug)]
pub struct LeaderLink {
    leader: watch::Sender<Option<LeaderEndpoint>>,
    outgoing: watch::Sender<Option<Outbox>>,
    incoming: mpsc::Receiver<ToNode>,
    failure: watch::Receiver<Option<String>>,
}

/// Identity and address (`host:port`) of the leader.
type LeaderEndpoint = (NodeId, String);

type Outbox = mpsc::Sender<FromNode>;

impl LeaderLink {
    /// Starts the task, which ends when the link is dropped.
    ///
    /// If the leader sends nothing for `silence`, a second stream is opened, and replaces the first
    /// as soon as it is connected.
    #[must_use]
    pub fn spawn(silence: Duration) -> Self {
        Self::secured(silence, Security::Plain)
    }

    /// Starts the task like [`LeaderLink::spawn`], but connects only to a peer that can prove to be
    /// the leader.
    #[must_use]
    pub fn secured(silence: Duration, security: Security) -> Self {
        let (leader, leaders) = watch::channel(None);
        let (outgoing, _) = watch::channel(None);
        let (inbox, incoming) = mpsc::channel(INBOX_CAPACITY);
        let (failures, failure) = watch::channel(None);
        let ends = StreamEnds {
            failures,
            outgoing: outgoing.clone(),
            inbox,
            silence,
            security,
        };
        tokio::spawn(keep_attached(leaders, ends));
        Self {
            leader,
            outgoing,
            incoming,
            failure,
        }
    }

    /// Sets the leader and its address, `host:port`. Ends a stream to another one.
    pub fn follow(&self, leader: Option<(NodeId, String)>) {
        self.leader.send_if_modified(|current| {
            let changed = *current != leader;
            *current = leader;
            changed
        });
    }

    /// Sends a message to the leader. Drops it if there is no stream or its queue is full.
    pub fn send(&self, message: FromNode) {
        if let Some(outbox) = &*self.outgoing.borrow()
            && outbox.try_send(message).is_err()
        {
            debug!("dropped a message to the leader: its stream is closed or slow");
        }
    }

    /// Returns the reason why the last attempt to open a stream failed, unless one has succeeded since.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.failure.borrow().clone()
    }

    /// Returns the next message of the leader.
    pub async fn receive(&mut self) -> Option<ToNode> {
        self.incoming.recv().await
    }
}

/// The task's ends of the channels to the protocol.
struct StreamEnds {
    outgoing: watch::Sender<Option<Outbox>>,
    inbox: mpsc::Sender<ToNode>,
    failures: watch::Sender<Option<String>>,
    silence: Duration,
    security: Security,
}

async fn keep_attached(mut leaders: watch::Receiver<Option<LeaderEndpoint>>, ends: StreamEnds) {
    let mut failures = 0_u32;
    loop {
        let Some(leader) = leaders.borrow_and_update().clone() else {
            if leaders.changed().await.is_err() {
                return;
            }
            continue;
        };
        tokio::select! {
            changed = leaders.changed() => {
                if changed.is_err() {
                    return;
                }
                failures = 0;
            }
            (was_attached, reason) = ends.attach(&leader) => {
                failures = if was_attached { 1 } else { failures.saturating_add(1) };
                if failures == FAILURES_BEFORE_WARNING {
                    warn!(
                        leader = %leader.1,
                        reason,
                        "cannot reach the leader at its address (`[grpc] advertise` in its configuration)"
                    );
                } else {
                    debug!(leader = %leader.1, reason, "not attached to the leader");
                }
                ends.outgoing.send_replace(None);
                sleep(RETRY_PAUSE).await;
            }
        }
        ends.outgoing.send_replace(None);
    }
}

impl StreamEnds {
    /// Opens a stream, and records the reason of a failure.
    async fn open(&self, leader: &LeaderEndpoint) -> Result<OpenStream, String> {
        let limit = MIN_CONNECT_TIMEOUT.max(self.silence * CONNECT_TIMEOUT_FACTOR);
        let opened = open(leader, &self.security, limit).await;
        let failure = opened
            .as_ref()
            .err()
            .map(|reason| format!("{}: {reason}", leader.1));
        self.failures.send_replace(failure);
        opened
    }

    /// Holds a stream until it ends. Returns whether it was ever open, and the reason for its end.
    async fn attach(&self, leader: &LeaderEndpoint) -> (bool, String) {
        let address = &leader.1;
        let mut attached = match self.open(leader).await {
            Ok(attached) => attached,
            Err(reason) => return (false, reason),
        };
        let mut silence = self.silence;
        loop {
            info!(leader = %address, "attached to the leader");
            let OpenStream { outbox, stream } = attached;
            self.outgoing.send_replace(Some(outbox));
            let begin = Instant::now();
            let heard = watch::Sender::new(begin);
            attached = tokio::select! {
                reason = self.listen(stream, &heard) => return (true, reason),
                other = open_replacement(leader, self, silence, heard.subscribe()) => other,
            };
            // TCP repeats packets that were lost in an outage only after growing pauses, in the end
            // of seconds.
            debug!(leader = %address, "replaced a silent stream");
            // The leader never answers a non-member, so back off.
            silence = if *heard.borrow() > begin {
                self.silence
            } else {
                (silence * 2).min(self.silence * MAX_SILENCE_FACTOR)
            };
        }
    }

    /// Passes on the leader's messages until the stream ends. Returns the reason for its end.
    async fn listen(
        &self,
        mut stream: Streaming<v1::ToNode>,
        heard: &watch::Sender<Instant>,
    ) -> String {
        let mut decoder = ProposeDecoder::default();
        while let Some(message) = stream.next().await {
            heard.send_replace(Instant::now());
            let wire = match message {
                Ok(wire) => wire,
                Err(status) => return status.to_string(),
            };
            match decoder.decode(wire) {
                Ok(message) => {
                    if self.inbox.try_send(message).is_err() {
                        debug!("dropped a message of the leader: the inbox is full");
                    }
                }
                Err(error) => return error.to_string(),
            }
        }
        "the leader ended the stream".to_owned()
    }
}

/// Opens another stream once the current one is silent, and retries until one is open.
async fn open_replacement(
    leader: &LeaderEndpoint,
    ends: &StreamEnds,
    silence: Duration,
    mut heard: watch::Receiver<Instant>,
) -> OpenStream {
    loop {
        let last = *heard.borrow_and_update();
        sleep_until(last + silence).await;
        if heard.has_changed().unwrap_or(false) {
            continue;
        }
        tokio::select! {
            Ok(()) = heard.changed() => {}
            opened = ends.open(leader) => match opened {
                Ok(attached) => return attached,
                Err(reason) => {
                    debug!(leader = %leader.1, %reason, "the leader is silent");
                    sleep(RETRY_PAUSE).await;
                }
            },
        }
    }
}

/// An open stream.
struct OpenStream {
    outbox: Outbox,
    stream: Streaming<v1::ToNode>,
}

/// Opens a stream, or returns the reason of the failure.
async fn open(
    (leader, address): &LeaderEndpoint,
    security: &Security,
    limit: Duration,
) -> Result<OpenStream, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| error.to_string())?
        .connect_timeout(limit)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .tcp_nodelay(true);
    let channel = match timeout(limit, connect(&endpoint, security, *leader, limit)).await {
        Ok(Ok(channel)) => channel,
        Ok(Err(error)) => return Err(explain(&error)),
        Err(_) => return Err(format!("no connection within {limit:?}")),
    };
    let mut client = CoordinationClient::new(channel)
        .max_decoding_message_size(MAX_STREAM_BYTES)
        .max_encoding_message_size(MAX_STREAM_BYTES);
    let (outbox, messages) = mpsc::channel(OUTBOX_CAPACITY);
    // Messages are shortened and encoded when they leave the queue, so a dropped message never
    // counts as part of the stream.
    let mut report_filter = ReportFilter::default();
    let mut encoder = ReportEncoder::default();
    let encoded = ReceiverStream::new(messages).map(move |message| {
        encoder.encode(match message {
            FromNode::Report(report) => FromNode::Report(report_filter.drop_predicted_rows(report)),
            other => other,
        })
    });
    let attached = client.attach(encoded).await;
    Ok(OpenStream {
        outbox,
        stream: attached
            .map_err(|status| status.message().to_owned())?
            .into_inner(),
    })
}

/// Returns the first connection of several overlapping attempts. At most [`MAX_ATTEMPTS`] begin within
/// `limit`. A refused connection ends them all.
async fn connect(
    endpoint: &Endpoint,
    security: &Security,
    leader: NodeId,
    limit: Duration,
) -> Result<Channel, tonic::transport::Error> {
    let expected = Expected::Node(leader);
    let mut attempts = FuturesUnordered::new();
    let mut next = interval(NEXT_ATTEMPT_DELAY.max(limit / MAX_ATTEMPTS));
    loop {
        tokio::select! {
            _ = next.tick() => attempts.push(weir_tls::connect(endpoint, security, expected)),
            Some(connected) = attempts.next() => return connected,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_refused_connection_ends_all_attempts() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        drop(listener);
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let anybody = NodeId::from_u128(1);
        let limit = Duration::from_millis(500);
        let connecting = connect(&endpoint, &Security::Plain, anybody, limit);
        let refused = timeout(limit, connecting).await;
        assert!(refused.expect("an answer, not a timeout").is_err());
    }
}
