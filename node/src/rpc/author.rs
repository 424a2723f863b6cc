//! The author of a change, as stored with it.

use tonic::{Request, Status};
use weir_coord::zookeeper::{Author, Origin};
use weir_proto::admin::v1;
use weir_tls::{FleetSecret, Identity, Peer};

use super::permission::is_forwarded;

/// The name of an operator who has none.
const NAMELESS: &str = "an operator";

/// Replaces the author that a request names by the one to store; see [`request_author`].
pub(crate) fn set_author<T>(
    request: &mut Request<T>,
    field: impl Fn(&mut T) -> &mut Option<v1::Author>,
) -> Result<(), Status> {
    let named = field(request.get_mut()).take();
    let author = request_author(request, named, is_forwarded(request))?;
    *field(request.get_mut()) = author;
    Ok(())
}

/// Returns the author of a request. The name in a certificate takes precedence over the name in the request. If
/// a node forwards a request, the name that it gives counts.
///
/// # Errors
///
/// If a name is not valid.
fn request_author<T>(
    request: &Request<T>,
    named: Option<v1::Author>,
    is_forwarded: bool,
) -> Result<Option<v1::Author>, Status> {
    let named = named
        .map(|named| match named.certified {
            true => Author::certified(&named.name),
            false => Author::claimed(&named.name),
        })
        .transpose()
        .map_err(|error| Status::out_of_range(error.to_string()))?;
    let peer = request.extensions().get::<Peer>();
    let identity = peer.and_then(|peer| peer.identity);
    let author = match (peer, identity) {
        (_, Some(identity)) if identity.node.is_some() && is_forwarded => named,
        // A holder of the secret could certify any name.
        (Some(peer), Some(identity)) if peer.name.as_deref() != Some(FleetSecret::OPERATOR) => {
            Some(of_certificate(peer, identity))
        }
        _ => named.and_then(|named| Author::claimed(named.name()).ok()),
    };
    Ok(author.as_ref().map(to_proto))
}

/// Returns the certificate's name, or a description if it has no printable name.
fn of_certificate(peer: &Peer, identity: Identity) -> Author {
    let name = peer.name.as_deref().map(Author::certified);
    if let Some(Ok(author)) = name {
        return author;
    }
    let id = identity.node.map(|node| format!("node {node}"));
    let what = id.as_deref().unwrap_or(NAMELESS);
    Author::certified(what).expect("a UUID is short and printable")
}

/// Converts an author for a reply.
pub(crate) fn to_proto(author: &Author) -> v1::Author {
    v1::Author {
        name: author.name().to_owned(),
        certified: author.is_certified(),
    }
}

/// Converts an author from a request. [`request_author`] has checked the name.
pub(crate) fn from_proto(author: v1::Author) -> Option<Author> {
    match author.certified {
        true => Author::certified(&author.name).ok(),
        false => Author::claimed(&author.name).ok(),
    }
}

/// Returns the metadata that is stored with an operator's version.
pub(crate) fn origin(author: Option<v1::Author>) -> Origin {
    Origin {
        author: author.and_then(from_proto),
        ..Origin::default()
    }
}

/// Returns the author of a rollback. One without a name still tells it from the end of a trial.
pub(super) fn of_rollback(author: Option<v1::Author>) -> Option<Author> {
    let nameless = || Author::claimed(NAMELESS).ok();
    author.and_then(from_proto).or_else(nameless)
}

/// Returns a request whose certificate has the role `read`.
#[cfg(test)]
pub(crate) fn by_reader<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(Peer {
        address: ([192, 0, 2, 1], 7946).into(),
        identity: Some(Identity {
            role: Some(weir_tls::Role::Read),
            ..Identity::default()
        }),
        name: None,
    });
    request
}

#[cfg(test)]
mod tests {
    use tonic::Code;
    use weir_model::NodeId;
    use weir_tls::Role;

    use super::*;

    fn named(name: &str, certified: bool) -> Option<v1::Author> {
        let name = name.to_owned();
        Some(v1::Author { name, certified })
    }

    fn by(identity: Option<Identity>, name: Option<&str>) -> Request<()> {
        let mut request = Request::new(());
        request.extensions_mut().insert(Peer {
            address: ([192, 0, 2, 1], 7946).into(),
            identity,
            name: name.map(Into::into),
        });
        request
    }

    fn operator() -> Option<Identity> {
        let role = Some(Role::Operate);
        Some(Identity {
            role,
            ..Identity::default()
        })
    }

    fn node() -> Option<Identity> {
        let node = Some(NodeId::from_u128(7));
        Some(Identity {
            node,
            ..Identity::default()
        })
    }

    #[test]
    fn the_name_in_a_certificate_takes_precedence() {
        let request = by(operator(), Some("ada"));
        for claimed in [None, named("root", false), named("root", true)] {
            assert_eq!(
                request_author(&request, claimed, false).unwrap(),
                named("ada", true)
            );
        }
        let claimed = named("root", true);
        let author = request_author(&request, claimed, true).unwrap();
        assert_eq!(author, named("ada", true), "only nodes forward requests");
        let nameless = request_author(&by(operator(), None), None, false).unwrap();
        assert_eq!(nameless, named("an operator", true));
        let unseen = request_author(&by(operator(), Some("ada\n")), None, false).unwrap();
        assert_eq!(unseen, named("an operator", true));
    }

    #[test]
    fn clients_cannot_claim_to_be_certified() {
        let claimed = named("root@edge-1", true);
        let expected = named("root@edge-1", false);
        for request in [Request::new(()), by(None, None)] {
            for is_forwarded in [false, true] {
                let author = request_author(&request, claimed.clone(), is_forwarded).unwrap();
                assert_eq!(author, expected, "{is_forwarded}");
            }
        }
        assert_eq!(
            request_author(&Request::new(()), None, false).unwrap(),
            None
        );
    }

    #[test]
    fn forwarded_requests_keep_their_author() {
        let request = by(node(), Some("edge-1"));
        for author in [None, named("ada", true), named("ada@laptop", false)] {
            assert_eq!(
                request_author(&request, author.clone(), true).unwrap(),
                author
            );
        }
        let own = request_author(&request, named("ada", true), false).unwrap();
        assert_eq!(own, named("edge-1", true), "its own request");
    }

    #[test]
    fn invalid_names_are_refused() {
        for name in ["", "a\nb", "a\u{202e}b", &"a".repeat(200)] {
            let refused = request_author(&Request::new(()), named(name, false), false);
            assert_eq!(refused.unwrap_err().code(), Code::OutOfRange, "{name:?}");
        }
    }
}
