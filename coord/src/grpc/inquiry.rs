//! Questions to other nodes: whether they lost contact with the leader, and who it is.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{sync::mpsc, time::timeout};
use tonic::transport::{Channel, Endpoint};
use tracing::debug;
use uuid::Uuid;
use weir_coord_core::member::{LeaderAddress, Leadership, RecordsAge, VoterAnswer};
use weir_model::{NodeId, Term};
use weir_proto::coordination::v1::{
    self, coordination_client::CoordinationClient, suspect_response,
};
use weir_tls::{Expected, Security};

/// The least time limit for an answer; otherwise it is half a lease. A voter is asked again in every tick.
const MIN_ANSWER_TIMEOUT: Duration = Duration::from_millis(300);
/// Maximum number of open connections. Two sets of voters and a leader fit; beyond it all are closed.
const MAX_CONNECTIONS: usize = 16;
/// Capacity for answers. At most about twenty nodes are asked in a tick.
const ANSWER_CAPACITY: usize = 64;

/// Asks voters without waiting, and collects the answers.
#[derive(Debug)]
pub struct Inquiry {
    answers: mpsc::Receiver<VoterAnswer>,
    answer_sender: mpsc::Sender<VoterAnswer>,
    security: Security,
    timeout: Duration,
    /// The connections that have carried an answer. A further question then takes one round trip instead of three.
    connections: Connections,
}

type Connections = Arc<Mutex<BTreeMap<(NodeId, String), Channel>>>;

impl Default for Inquiry {
    fn default() -> Self {
        Self::secured(Security::Plain, Duration::ZERO)
    }
}

impl Inquiry {
    /// Creates an inquiry. With TLS, a peer must have the certificate of the voter that is asked.
    #[must_use]
    pub fn secured(security: Security, lease: Duration) -> Self {
        let (answer_sender, answers) = mpsc::channel(ANSWER_CAPACITY);
        Self {
            answers,
            answer_sender,
            security,
            timeout: MIN_ANSWER_TIMEOUT.max(lease / 2),
            connections: Connections::default(),
        }
    }

    /// Asks a voter at `address` (`host:port`) whether it has lost contact with the leader of
    /// `term`. Call it within a tokio runtime.
    pub fn ask(&self, voter: NodeId, address: String, term: Term) {
        let answer_sender = self.answer_sender.clone();
        let security = self.security.clone();
        let (limit, connections) = (self.timeout, self.connections.clone());
        tokio::spawn(async move {
            let lock = || connections.lock().unwrap_or_else(PoisonError::into_inner);
            let key = (voter, address);
            let known = lock().get(&key).cloned();
            let answered =
                timeout(limit, request_answer(voter, &key.1, term, &security, known)).await;
            let mut open = lock();
            if open.remove(&key).is_none() && open.len() >= MAX_CONNECTIONS {
                open.clear();
            }
            match answered {
                Ok(Ok((answer, channel))) => {
                    open.insert(key, channel);
                    let answer = VoterAnswer {
                        voter,
                        term,
                        suspects: answer.suspects,
                        leadership: answer.leadership.map(decode_leadership),
                        newest: newest_leader(answer),
                    };
                    // If the queue is full, there are enough answers.
                    let _ = answer_sender.try_send(answer);
                }
                Ok(Err(error)) => debug!(%voter, error, "a voter did not answer"),
                Err(_) => debug!(%voter, "a voter did not answer in time"),
            }
        });
    }

    /// Returns the next answer, if there is one.
    pub fn poll(&mut self) -> Option<VoterAnswer> {
        self.answers.try_recv().ok()
    }
}

pub(super) fn encode_leadership(leadership: Leadership) -> suspect_response::Leadership {
    match leadership {
        Leadership::Commits => suspect_response::Leadership::Commits(true),
        Leadership::Missing(known) => suspect_response::Leadership::Missing(v1::RecordsAge {
            voters_since: known.voters_since.map(|term| term.0),
            term: known.term.0,
            roster_version: known.roster_version,
        }),
    }
}

fn decode_leadership(wire: suspect_response::Leadership) -> Leadership {
    match wire {
        suspect_response::Leadership::Commits(_) => Leadership::Commits,
        suspect_response::Leadership::Missing(known) => Leadership::Missing(RecordsAge {
            voters_since: known.voters_since.map(Term),
            term: Term(known.term),
            roster_version: known.roster_version,
        }),
    }
}

fn newest_leader(answer: v1::SuspectResponse) -> Option<LeaderAddress> {
    let leader = Uuid::from_slice(&answer.newest_leader).ok()?;
    Some(LeaderAddress {
        term: Term(answer.newest_term),
        leader: NodeId(leader),
        address: answer.newest_address,
    })
}

async fn request_answer(
    voter: NodeId,
    address: &str,
    term: Term,
    security: &Security,
    known: Option<Channel>,
) -> Result<(v1::SuspectResponse, Channel), String> {
    let channel = match known {
        Some(channel) => channel,
        None => {
            let endpoint = Endpoint::from_shared(format!("http://{address}"))
                .map_err(|error| error.to_string())?
                .tcp_nodelay(true);
            let connected = weir_tls::connect(&endpoint, security, Expected::Node(voter)).await;
            connected.map_err(|error| error.to_string())?
        }
    };
    let request = v1::SuspectRequest { term: term.0 };
    let answer = CoordinationClient::new(channel.clone())
        .suspect(request)
        .await;
    let answer = answer.map_err(|status| status.to_string())?.into_inner();
    // In plain text the address may belong to another host by now. Its answer would count twice:
    // once for itself and once for the voter.
    match Uuid::from_slice(&answer.node) {
        Ok(node) if NodeId(node) == voter => Ok((answer, channel)),
        Ok(node) => Err(format!("{node} answers at its address")),
        Err(_) => Err("the answer does not name its node".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tonic::transport::Server;

    use super::{
        super::{AttachService, Streams, incoming},
        *,
    };

    const TERM: Term = Term(3);

    /// Starts a node that answers, and returns its address.
    async fn serve(streams: Streams) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        let (service, _) = AttachService::new(streams);
        let server = Server::builder().add_service(service);
        tokio::spawn(server.serve_with_incoming(incoming(listener, Security::Plain)));
        address
    }

    #[tokio::test]
    async fn another_node_at_a_voters_address_does_not_count_as_the_voter() {
        let [voter, other] = [1, 2].map(NodeId::from_u128);
        let streams = Streams::default();
        let address = serve(streams.clone()).await;
        let ask = async |node| {
            request_answer(node, &address, TERM, &Security::Plain, None)
                .await
                .map(|(answer, _)| answer)
        };
        for suspected in [Some(TERM), None] {
            streams.suspicion().set(other, suspected);
            let answer = ask(other).await.expect("the right node answers");
            assert_eq!(answer.suspects, suspected.is_some());
            assert_eq!(answer.node, other.0.into_bytes());
            let error = ask(voter).await.expect_err("another node answers");
            assert!(error.contains(&other.to_string()), "{error}");
        }
    }

    #[tokio::test]
    async fn a_node_without_a_term_gives_no_answer() {
        let address = serve(Streams::default()).await;
        let node = NodeId::from_u128(1);
        let asked = request_answer(node, &address, TERM, &Security::Plain, None).await;
        assert!(asked.is_err(), "{asked:?}");
    }
}
