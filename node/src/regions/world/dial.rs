//! Connections to another region, and the check that they lead to the right one.

use std::{error::Error as StdError, io, iter::successors, net::SocketAddr, time::Duration};

use thiserror::Error;
use tokio::{
    net::lookup_host,
    time::{Instant, timeout},
};
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};
use weir_model::{
    FleetId,
    regions::{MAX_NODES, WorldNews},
};
use weir_proto::{
    WireError,
    regions::{
        fleet_from_wire,
        v1::{self, link_client::LinkClient},
    },
};
use weir_tls::{Expected, connect_over, dial_addresses, explain, first_of, probe};

use super::World;

/// Time limit for one exchange on an open connection.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for reaching any node of a region, which takes three round trips.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after which the next address is tried in parallel.
const NEXT_ADDRESS: Duration = Duration::from_millis(400);
/// Time between two pings on a connection with open calls.
const KEEP_ALIVE_PERIOD: Duration = Duration::from_secs(1);
/// Time after which a ping without a response ends the connection and its calls.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason why there is no link to a region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Error)]
pub(crate) enum LinkError {
    /// None of its nodes responds.
    #[error("{0}")]
    Down(String),
    /// No fleet has joined under its name.
    #[error("it has not joined; apply the regions file there")]
    NotJoined,
    /// Something else than the region responds, or TLS fails. An operator has to act.
    #[error("{0}")]
    Refused(String),
}

impl LinkError {
    /// Returns the error for a failed handshake.
    fn of_handshake(address: SocketAddr, error: &(dyn StdError + 'static)) -> Self {
        let reason = format!("{address}: {}", explain(error));
        // The errors of TLS have this kind.
        let is_tls = successors(Some(error), |&error| error.source())
            .filter_map(|error| error.downcast_ref::<io::Error>())
            .any(|error| error.kind() == io::ErrorKind::InvalidData);
        match is_tls {
            true => Self::Refused(reason),
            false => Self::Down(reason),
        }
    }

    /// Returns the code that tells a command if another attempt can help.
    pub(crate) const fn code(&self) -> Code {
        match self {
            Self::Down(_) => Code::Unavailable,
            Self::NotJoined | Self::Refused(_) => Code::FailedPrecondition,
        }
    }

    /// Returns the error for a command that needs this region.
    pub(crate) fn status(&self, region: &str) -> Status {
        Status::new(
            self.code(),
            format!("the region {region} is unreachable: {self}"),
        )
    }
}

/// A connection to a fleet with the expected name, and its last response.
#[derive(Clone, Debug)]
pub(crate) struct Contact {
    /// The channel never connects again, so it cannot come to lead elsewhere.
    pub(crate) channel: Channel,
    pub(crate) address: SocketAddr,
    /// The identity of the fleet and its news; `None` if it belongs to no world.
    pub(crate) world: Option<(FleetId, WorldNews)>,
    pub(super) condition: Option<v1::Condition>,
    pub(super) round_trip: Duration,
}

impl World {
    /// Connects to any of `nodes` that belongs to a fleet with this name, and passes `check`.
    pub(crate) async fn dial(
        &self,
        name: &str,
        nodes: &[String],
        check: impl Fn(&Contact) -> Result<(), LinkError>,
    ) -> Result<Contact, LinkError> {
        let check = &check;
        let deadline = Instant::now() + DIAL_TIMEOUT;
        let of_address = |address| async move {
            let contact = self.connect(name, address).await?;
            check(&contact).map(|()| contact)
        };
        let of_node = |node: String| async move {
            let attempt = async {
                let found = lookup_host(&node)
                    .await
                    .map_err(|error| LinkError::Down(format!("cannot resolve {node}: {error}")))?;
                any_of(found.take(MAX_NODES).map(of_address).collect()).await
            };
            let ended = tokio::time::timeout_at(deadline, attempt).await;
            ended.unwrap_or_else(|_| Err(LinkError::Down(format!("{node} does not respond"))))
        };
        any_of(nodes.iter().cloned().map(of_node).collect()).await
    }

    async fn connect(&self, name: &str, address: SocketAddr) -> Result<Contact, LinkError> {
        let stream = dial_addresses(vec![address])
            .await
            .map_err(|error| LinkError::Down(error.to_string()))?;
        let endpoint = Endpoint::from_static("http://region")
            .http2_keep_alive_interval(KEEP_ALIVE_PERIOD)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
        let connected =
            connect_over(stream, &endpoint, self.security(), Expected::OtherRegion).await;
        let contact = match connected {
            Ok(channel) => self.exchange(name, channel, address).await,
            Err(error) => Err(LinkError::of_handshake(address, &error)),
        };
        // The other node may have refused this one's certificate.
        if let Err(LinkError::Down(_)) = contact
            && let Ok(stream) = dial_addresses(vec![address]).await
            && let Err(error) = probe(stream, self.security(), Expected::OtherRegion).await
        {
            return Err(LinkError::of_handshake(address, &error));
        }
        contact
    }

    /// Sends this region's news over a connection, and checks the response.
    pub(super) async fn exchange(
        &self,
        name: &str,
        channel: Channel,
        address: SocketAddr,
    ) -> Result<Contact, LinkError> {
        let news = self
            .stored()
            .state
            .as_ref()
            .map(|state| state.news().into());
        let mut client = LinkClient::new(channel.clone());
        let start = Instant::now();
        let reply = match timeout(
            EXCHANGE_TIMEOUT,
            client.exchange(v1::ExchangeRequest { news }),
        )
        .await
        {
            Ok(Ok(reply)) => reply.into_inner(),
            Ok(Err(status)) => {
                return Err(LinkError::Down(format!("{address}: {}", status.message())));
            }
            Err(_) => return Err(LinkError::Down(format!("{address} does not respond"))),
        };
        if reply.region != name {
            let found = reply.region.escape_debug();
            return Err(LinkError::Refused(format!(
                "{address} belongs to {found}, expected {name}; correct its `nodes`"
            )));
        }
        let world = reply
            .news
            .map(|news| Ok((fleet_from_wire("fleet", &reply.fleet)?, news.try_into()?)));
        let malformed = |error: WireError| {
            LinkError::Refused(format!("{address} sent a malformed message: {error}"))
        };
        Ok(Contact {
            channel,
            address,
            world: world.transpose().map_err(malformed)?,
            condition: reply.condition,
            round_trip: start.elapsed(),
        })
    }
}

/// Returns the first success, or the most telling error. The first attempt is a random one, so that a bad node is not
/// chosen each time.
async fn any_of(
    mut attempts: Vec<impl Future<Output = Result<Contact, LinkError>>>,
) -> Result<Contact, LinkError> {
    let first = weir_system::random_id() as usize % attempts.len().max(1);
    attempts.rotate_left(first);
    let found = first_of(attempts, NEXT_ADDRESS).await;
    found.map_err(|errors| {
        errors
            .into_iter()
            .max()
            .unwrap_or_else(|| LinkError::Down("it has no address".to_owned()))
    })
}
