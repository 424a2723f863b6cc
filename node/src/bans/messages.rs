//! The checks of requests about bans, and the content of their replies.

use std::{collections::BTreeSet, time::Duration};

use tonic::Status;
use weir_coord::zookeeper::{
    Ban,
    table::{ChangeError, Outcome},
};
use weir_model::{
    ban::{MAX_DURATION, MIN_DURATION, banned_prefix, covering},
    prefix::Prefix,
};
use weir_proto::{
    admin::v1,
    bans::{MAX_BANS, check_label, split_listed_origin},
};

use super::{InForce, Protection, store::Changed};
use crate::regions::bans::Regions;

/// Checks all entries of a request. The error names the first invalid one.
pub(super) fn check_all<Entry, T>(
    entries: Vec<Entry>,
    check: impl Fn(Entry) -> Result<T, String>,
) -> Result<Vec<T>, Status> {
    if entries.len() > MAX_BANS {
        return Err(Status::invalid_argument(format!(
            "the request has {} entries, expected at most {MAX_BANS}",
            entries.len()
        )));
    }
    let check = |(entry, number)| {
        check(entry).map_err(|reason| Status::invalid_argument(format!("entry {number}: {reason}")))
    };
    entries.into_iter().zip(1_usize..).map(check).collect()
}

/// Checks a ban that begins now.
pub(super) fn check_ban(new: v1::NewBan, default_origin: &str, now_ms: u64) -> Result<Ban, String> {
    let duration = Duration::from_millis(new.duration_ms);
    if !(MIN_DURATION..=MAX_DURATION).contains(&duration) {
        return Err(format!(
            "the duration is {duration:?}, expected {MIN_DURATION:?} to {MAX_DURATION:?}"
        ));
    }
    Ok(Ban {
        prefix: check_prefix(&new.prefix)?,
        origin: match new.origin.is_empty() {
            true => default_origin.to_owned(),
            false => checked_label("origin", new.origin)?,
        },
        ends_at_ms: now_ms + new.duration_ms,
        reason: checked_label("reason", new.reason)?,
        copied_from: None,
    })
}

/// Checks the bans to remove, and returns their prefix and their origin.
pub(super) fn check_selector(bans: v1::BanSelector) -> Result<(Prefix, Option<String>), String> {
    let origin = bans
        .origin
        .map(|origin| match split_listed_origin(&origin) {
            Some(_) => Ok(origin),
            None => checked_label("origin", origin),
        });
    Ok((check_prefix(&bans.prefix)?, origin.transpose()?))
}

fn check_prefix(text: &str) -> Result<Prefix, String> {
    let prefix = text.parse::<Prefix>().map_err(|error| error.to_string())?;
    banned_prefix(prefix).map_err(|error| error.to_string())
}

fn checked_label(name: &str, label: String) -> Result<String, String> {
    check_label(&label).map_err(|error| format!("the {name} is invalid: {error}"))?;
    Ok(label)
}

/// The bans of a request, without the protected ones.
#[derive(Default)]
pub(super) struct Admitted {
    /// Each ban with its position in the request.
    pub(super) bans: Vec<(u32, Ban)>,
    pub(super) protected: Vec<v1::ProtectedPrefix>,
}

impl Admitted {
    pub(super) fn new(bans: Vec<Ban>, protection: &Protection) -> Self {
        let mut admitted = Self::default();
        for (ban, position) in bans.into_iter().zip(0..) {
            if let Some(protected) = protection.of(ban.prefix) {
                admitted.protected.push(v1::ProtectedPrefix {
                    position,
                    protected_by: protected.to_string(),
                });
            } else {
                admitted.bans.push((position, ban));
            }
        }
        admitted
    }
}

/// Sums up the changes that have failed; `None` if there are none.
pub(super) fn failure(results: &[Changed]) -> Option<v1::BanFailure> {
    let errors = || results.iter().filter_map(|result| result.as_ref().err());
    let is_unknown = |error: &&ChangeError| matches!(error, ChangeError::Unknown(_));
    let unknown = errors().filter(is_unknown).count();
    Some(v1::BanFailure {
        message: errors().next()?.to_string(),
        unknown: unknown as u64,
        unchanged: (errors().count() - unknown) as u64,
    })
}

/// Returns the bans that these changes have removed.
pub(super) fn removed(results: &[Changed]) -> impl Iterator<Item = &Ban> {
    results.iter().flat_map(|result| match result {
        Ok(Outcome::Removed(bans)) => bans.as_slice(),
        _ => &[],
    })
}

impl InForce {
    /// Returns the name of this fleet's region; `None` outside a world.
    pub(super) fn region(&self) -> Option<&str> {
        self.regions.as_ref().and_then(Regions::own_name)
    }

    /// Returns the origin as operators see it, which is the same in all regions of a world.
    pub(super) fn listed_origin(&self, ban: &Ban) -> String {
        match ban.region().or_else(|| self.region()) {
            Some(region) => format!("{region}/{}", ban.written_origin()),
            None => ban.origin.clone(),
        }
    }

    pub(super) fn describe(&self, ban: &Ban, now_ms: u64) -> v1::Ban {
        v1::Ban {
            prefix: ban.prefix.to_string(),
            origin: self.listed_origin(ban),
            reason: ban.reason.clone(),
            left_ms: ban.ends_at_ms.saturating_sub(now_ms),
            ends_at_ms: ban.ends_at_ms,
            protected_by: self.protection.of(ban.prefix).map(|one| one.to_string()),
        }
    }

    /// Describes the bans that cover any of these prefixes, each once. For one prefix the narrowest is first.
    pub(crate) fn describe_covering(&self, prefixes: &[Prefix], now_ms: u64) -> Vec<v1::Ban> {
        let mut seen = BTreeSet::new();
        let wider = prefixes.iter().copied().flat_map(covering);
        let bans = wider.flat_map(|prefix| self.stored.rows_of(&prefix, now_ms));
        bans.filter(|ban| seen.insert((ban.prefix, &ban.origin)))
            .map(|ban| self.describe(ban, now_ms))
            .collect()
    }

    /// Describes all bans, by prefix and origin.
    pub(super) fn describe_all(&self, now_ms: u64) -> Vec<v1::Ban> {
        let mut bans = Vec::from_iter(self.stored.rows(now_ms));
        let own = self.region();
        bans.sort_by_cached_key(|ban| (ban.prefix, ban.region().or(own), ban.written_origin()));
        Vec::from_iter(bans.into_iter().map(|ban| self.describe(ban, now_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_normalised_or_refused() {
        let check = |prefix: &str, duration_ms, origin: &str, reason: &str| {
            let new = v1::NewBan {
                prefix: prefix.to_owned(),
                duration_ms,
                origin: origin.to_owned(),
                reason: reason.to_owned(),
            };
            check_ban(new, "edge-1", 7)
        };
        let ban = check("2001:db8::7", 1_000, "", "scanner").unwrap();
        assert_eq!(ban.prefix.to_string(), "2001:db8::/64");
        assert_eq!((&*ban.origin, ban.ends_at_ms), ("edge-1", 1_007));
        for (checked, expected) in [
            (check("10.0.0.0/8", 1_000, "", ""), "too wide"),
            (check("example.org", 1_000, "", ""), "not an IPv4"),
            (check("10.0.0.1", 999, "", ""), "duration"),
            (check("10.0.0.1", u64::MAX, "", ""), "duration"),
            (check("10.0.0.1", 1_000, "a\nb", ""), "origin"),
            (check("10.0.0.1", 1_000, "", &"a".repeat(65)), "reason"),
        ] {
            assert!(checked.unwrap_err().contains(expected), "{expected}");
        }
        assert!(check_all(vec![(); MAX_BANS], Ok).is_ok());
        assert!(check_all(vec![(); MAX_BANS + 1], Ok).is_err());
    }
}
