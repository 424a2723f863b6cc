//! The entrance of a route's requests to an experiment: their unit, and its arm.

use std::{net::IpAddr, sync::Arc};

use http::{HeaderMap, header::COOKIE};
use weir_model::{
    experiment::{Assigned, MAX_ARMS, Unit},
    requests::{Per, Route},
};

use super::live::Live;

/// A point on the path of a request at which units become known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    Arrived,
    Authenticated,
}

/// An experiment on one route.
#[derive(Clone)]
pub(crate) struct Entrance {
    pub(super) live: Arc<Live>,
    /// The position of the experiment in the overlay.
    pub(super) position: usize,
    /// The parts of the key, if that is the unit.
    pub(super) per: Vec<Per>,
    /// The route as each arm has it, if it has another service or timeout.
    pub(super) routes: [Option<Arc<Route>>; MAX_ARMS],
}

impl Entrance {
    pub(crate) fn moment(&self) -> Moment {
        if self.per.contains(&Per::Customer) {
            Moment::Authenticated
        } else {
            Moment::Arrived
        }
    }

    /// Returns the place of a request; `None` if it lacks the unit, or its unit takes no part.
    pub(crate) fn assign(
        &self,
        address: IpAddr,
        headers: &HeaderMap,
        key: impl FnOnce(&[Per]) -> String,
    ) -> Option<Assigned> {
        let record = &self.live.record;
        let value = match &record.experiment.unit {
            Unit::Source => return record.assignment.assign_address(address),
            Unit::Key => return record.assignment.assign_text(&key(&self.per)),
            Unit::Header(name) => headers.get(name)?.as_bytes(),
            Unit::Cookie(name) => cookie(headers, name)?,
        };
        let text = (!value.is_empty()).then(|| String::from_utf8_lossy(value))?;
        record.assignment.assign_text(&text)
    }
}

/// Returns the value of the first cookie with a name, without quotes around it.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a [u8]> {
    let lines = headers.get_all(COOKIE).into_iter();
    let mut pairs = lines.flat_map(|line| line.as_bytes().split(|&byte| byte == b';'));
    let value = pairs.find_map(|pair| {
        let rest = pair.trim_ascii().strip_prefix(name.as_bytes())?;
        Some(rest.trim_ascii().strip_prefix(b"=")?.trim_ascii())
    })?;
    Some(match value {
        [b'"', quoted @ .., b'"'] => quoted,
        _ => value,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_found_by_its_whole_name() {
        for (lines, expected) in [
            (&["id=a"][..], Some("a")),
            (&["x=1; id=a=b; id=c"], Some("a=b")),
            (&["x=1", "y=2;id = \"a\" "], Some("a")),
            (&["id=\""], Some("\"")),
            (&["ids=a; sid=b; ID=c; x=id=d; id"], None),
            (&[], None),
        ] {
            let headers = lines.iter().map(|line| (COOKIE, line.parse().unwrap()));
            let headers = HeaderMap::from_iter(headers);
            let expected = expected.map(str::as_bytes);
            assert_eq!(cookie(&headers, "id"), expected, "{lines:?}");
        }
    }
}
