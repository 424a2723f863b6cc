//! The choice of the region in which an operator's call runs.

use tonic::Status;
use weir_proto::{
    admin::v1::{admin_server, backups_server, bans_server, experiments_server, requests_server},
    gate::v1::questions_server,
    regions::v1::regions_server,
};

/// The services whose calls can be passed to another region.
const OPERATORS_SERVICES: &[&str] = &[
    admin_server::SERVICE_NAME,
    backups_server::SERVICE_NAME,
    bans_server::SERVICE_NAME,
    experiments_server::SERVICE_NAME,
    questions_server::SERVICE_NAME,
    regions_server::SERVICE_NAME,
    requests_server::SERVICE_NAME,
];

/// The kind of an operator's call. All but the last belong to the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Apply,
    Confirm,
    Rollback,
    History,
    /// A change of API keys or overrides.
    ChangeRecords,
    /// A listing of them.
    ListRecords,
    Regional,
}

impl Method {
    /// Returns `None` unless the path is that of an operators' service.
    pub(super) fn of(path: &str) -> Option<Self> {
        let (service, method) = path.strip_prefix('/')?.split_once('/')?;
        if ![admin_server::SERVICE_NAME, requests_server::SERVICE_NAME].contains(&service) {
            return OPERATORS_SERVICES
                .contains(&service)
                .then_some(Self::Regional);
        }
        Some(match method {
            "Apply" => Self::Apply,
            "Confirm" => Self::Confirm,
            "Rollback" => Self::Rollback,
            "History" => Self::History,
            "AddKey" | "RevokeKeys" | "SetOverrides" | "UnsetOverrides" | "Import" => {
                Self::ChangeRecords
            }
            "ListKeys" | "ListOverrides" => Self::ListRecords,
            _ => Self::Regional,
        })
    }

    /// Adds a remedy to the error of a call from the region `own` that has not reached the source.
    pub(super) fn without_source(self, own: &str, error: &Status) -> Status {
        let remedy = match self {
            Self::Apply | Self::Confirm | Self::Rollback => {
                format!("in an emergency, `--region {own}` acts on this region alone")
            }
            Self::ChangeRecords => format!(
                "only it changes API keys and overrides; in an emergency, use `weir ban` or `weir apply FILE --region {own}`"
            ),
            Self::History | Self::ListRecords | Self::Regional => {
                format!("`--region {own}` shows the copy in this region")
            }
        };
        Status::new(
            error.code(),
            format!("{}; it is the source, and {remedy}", error.message()),
        )
    }
}

/// The last sender of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sender {
    Operator,
    /// A node that has chosen this region already, and forwards the call to its leader or to a member with a gate.
    Member,
    /// The relay of another region.
    Region,
}

/// An operator's call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call<'a> {
    pub(super) method: Method,
    pub(super) sender: Sender,
    /// The region that it names.
    pub(super) region: Option<&'a str>,
}

/// The place where a call runs.
#[derive(Debug)]
pub(super) enum Route {
    Here,
    /// Here if it is a dry run; otherwise it gets this error.
    DryRunHere(Status),
    Region(String),
    Source(String),
}

impl Call<'_> {
    /// Returns the route from the fleet `own`, which has a source if it is a region. A call is passed on at most once.
    pub(super) fn route(self, own: &str, source: Option<&str>) -> Result<Route, Status> {
        match (self.region, self.sender) {
            (Some(name), _) if name == own => {
                source.map_or(Ok(Route::Here), |source| self.in_named_region(own, source))
            }
            (Some(name), Sender::Operator) => Ok(Route::Region(name.to_owned())),
            (Some(name), _) => Err(Status::failed_precondition(format!(
                "a call for the region {name} has reached {own}"
            ))),
            (None, _) if self.method == Method::Regional || source == Some(own) => Ok(Route::Here),
            (None, Sender::Member) => Ok(Route::Here),
            (None, Sender::Operator) => {
                Ok(source.map_or(Route::Here, |source| Route::Source(source.to_owned())))
            }
            (None, Sender::Region) => Err(Status::unavailable(format!(
                "the source is changing, and {own} is not the source now"
            ))),
        }
    }

    fn in_named_region(self, own: &str, source: &str) -> Result<Route, Status> {
        let all_would_follow = || {
            Status::failed_precondition(format!(
                "{own} is the source, so all regions would follow; leave out --region, or name another region"
            ))
        };
        match self.method {
            Method::Apply if own == source => Ok(Route::DryRunHere(all_would_follow())),
            Method::Rollback if own == source => Err(all_would_follow()),
            Method::ChangeRecords if own != source => Err(Status::failed_precondition(format!(
                "{own} copies its API keys and overrides from the source {source}; leave out --region"
            ))),
            _ => Ok(Route::Here),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_passed_on_at_most_once() {
        use {
            Method::{Apply, ChangeRecords, Regional, Rollback},
            Sender::{Member, Operator, Region},
        };
        for (method, sender, region, source, expected) in [
            (Apply, Operator, None, None, "Ok(Here"),
            (Apply, Operator, Some("eu"), None, "Ok(Here"),
            (Apply, Operator, None, Some("us"), "Ok(Source"),
            (Apply, Member, None, Some("us"), "Ok(Here"),
            (Apply, Region, None, Some("eu"), "Ok(Here"),
            (Apply, Region, None, Some("us"), "Err"),
            (Apply, Region, None, None, "Err"),
            (Apply, Region, Some("eu"), Some("us"), "Ok(Here"),
            (Apply, Region, Some("eu"), Some("eu"), "Ok(DryRunHere"),
            (Rollback, Operator, Some("eu"), Some("eu"), "Err"),
            (ChangeRecords, Region, Some("eu"), Some("us"), "Err"),
            (Regional, Operator, None, Some("us"), "Ok(Here"),
            (Regional, Operator, Some("ap"), Some("us"), "Ok(Region"),
            (Regional, Member, Some("ap"), Some("us"), "Err"),
            (Regional, Region, Some("ap"), Some("us"), "Err"),
        ] {
            let call = Call {
                method,
                sender,
                region,
            };
            let route = format!("{:?}", call.route("eu", source));
            assert!(route.starts_with(expected), "{call:?}, {source:?}: {route}");
        }
    }

    #[test]
    fn all_calls_about_requests_but_one_belong_to_the_source() {
        let service = include_str!("../../../../proto/proto/weir/admin/v1/requests.proto");
        let names = service
            .lines()
            .filter_map(|line| Some(line.strip_prefix("  rpc ")?.split_once('(')?.0));
        let regional = names.filter(|name| {
            Method::of(&format!("/weir.admin.v1.Requests/{name}")) == Some(Method::Regional)
        });
        assert_eq!(Vec::from_iter(regional), ["Document"]);
    }

    #[test]
    fn services_for_nodes_have_no_route() {
        for path in [
            "/weir.regions.v1.Link/Join",
            "/weir.coordination.v1.Coordination/Attach",
            "/weir.gate.v1.Tunnel/Open",
            "/",
            "",
        ] {
            assert_eq!(Method::of(path), None, "{path}");
        }
    }
}
