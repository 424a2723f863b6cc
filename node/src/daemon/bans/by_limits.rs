//! The keys that this host bans, because their limit has `ban_for`.
//!
//! Like offenders, they are only in this host's kernel, where they last until their end also without the daemon.
//! A source address may be forged, so they never reach the store of bans.

use std::{collections::BTreeMap, time::Duration};

use tracing::info;
use weir_abi::maps;
use weir_model::{
    Limit, LimitId, Nanos, Policy,
    ban::covering,
    exposition::{Exposition, Kind},
    policy::Mode,
    prefix::Prefix,
};

use crate::{
    bans::Protection,
    daemon::observation::{Action, Excess},
};

/// Maximum number of these bans. Further keys are only limited.
const MAX_BANS: usize = 10_000;
/// These bans give way while the kernel has this many entries in all, so that an import of bans and new offenders
/// always find room in its maps.
const MAX_ENTRIES: usize = 125_000;
/// Maximum number of excesses that are logged one by one in a window. One more line counts the others.
const MAX_LOGGED: usize = 10;

const _: () = assert!(MAX_ENTRIES + 10_000 < maps::BANS);

/// The cause and the end of a ban.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LimitBan {
    /// `None` for a ban from before the daemon's start if several limits could have caused it: the kernel has no
    /// names.
    pub(super) limit: Option<LimitId>,
    pub(super) until: Nanos,
}

/// See the [module](self). Each method passes the ends that it changes to `set`; [`Nanos::ZERO`] lifts a ban.
///
/// Invariant: it has at most [`MAX_BANS`] bans.
#[derive(Debug, Default)]
pub(super) struct LimitBans {
    /// Some of them may have ended.
    bans: BTreeMap<Prefix, LimitBan>,
    /// The limits that could have caused the inherited bans, with their `ban_for` in the first policy.
    possible_causes: Option<BTreeMap<LimitId, Duration>>,
    /// The numbers of excesses, by [`Outcome`].
    outcomes: [u64; Outcome::ALL.len()],
}

/// The result of an excess.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Banned,
    Known,
    Protected,
    Shadow,
    TooMany,
}

impl Outcome {
    const ALL: [Self; 5] = [
        Self::Banned,
        Self::Known,
        Self::Protected,
        Self::Shadow,
        Self::TooMany,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Banned => "banned",
            Self::Known => "known",
            Self::Protected => "protected",
            Self::Shadow => "shadow",
            Self::TooMany => "too_many",
        }
    }

    const fn message(self) -> &'static str {
        match self {
            Self::Banned => "banned a heavy source",
            Self::Known => "did not ban a heavy source: it is known, and may be forged",
            Self::Protected => "did not ban a heavy source: `management` or `except` has it",
            Self::Shadow => "did not ban a heavy source: the limit is in shadow mode",
            Self::TooMany => "did not ban a heavy source: the host has too many bans",
        }
    }
}

impl LimitBans {
    /// Takes over the bans that an earlier daemon has left in the kernel.
    pub(super) fn inherit(held: impl Iterator<Item = (Prefix, Nanos)>) -> Self {
        let held = held.filter(|(_, until)| *until != Nanos::ZERO);
        let bans = held.map(|(prefix, until)| (prefix, LimitBan { limit: None, until }));
        Self {
            bans: bans.collect(),
            ..Self::default()
        }
    }

    /// Makes room for new bans. The loader removes ended entries from the kernel by itself.
    pub(super) fn forget_ended(&mut self, now: Nanos) {
        self.bans.retain(|_, ban| ban.until > now);
    }

    /// Lifts some bans if the kernel has too many `entries` of all kinds.
    pub(super) fn give_way(&mut self, entries: usize, mut set: impl FnMut(Prefix, Nanos)) {
        let lifted = std::iter::from_fn(|| self.bans.pop_last());
        for (prefix, _) in lifted.take(entries.saturating_sub(MAX_ENTRIES)) {
            set(prefix, Nanos::ZERO);
        }
    }

    /// Bans the keys of a window's excesses or prolongs their bans. The kernel has `entries` of all kinds.
    pub(super) fn add(
        &mut self,
        excesses: &[Excess],
        policy: &Policy,
        protection: &Protection,
        entries: usize,
        mut set: impl FnMut(Prefix, Nanos),
    ) {
        let most = MAX_BANS.min(self.bans.len() + MAX_ENTRIES.saturating_sub(entries));
        let mut news = 0_usize;
        for excess in excesses {
            let was_banned = self.bans.contains_key(&excess.key);
            let outcome = match excess.action {
                _ if protection.of(excess.key).is_some() => Outcome::Protected,
                Action::SpareKnown => Outcome::Known,
                Action::OnlyCount => Outcome::Shadow,
                Action::Ban(_) if !was_banned && self.bans.len() >= most => Outcome::TooMany,
                Action::Ban(until) => {
                    self.ban(excess, until, &mut set);
                    Outcome::Banned
                }
            };
            if !excess.is_new && (was_banned || outcome != Outcome::Banned) {
                continue;
            }
            self.outcomes[outcome as usize] += 1;
            news += 1;
            if news <= MAX_LOGGED {
                let limit = policy.limit(excess.limit).map(|limit| &*limit.name);
                info!(source = %excess.key, limit, "{}", outcome.message());
            }
        }
        if news > MAX_LOGGED {
            info!(count = news - MAX_LOGGED, "found further heavy sources");
        }
    }

    fn ban(&mut self, excess: &Excess, until: Nanos, set: impl FnOnce(Prefix, Nanos)) {
        // The longer one of two bans counts.
        let earlier = self.bans.get(&excess.key);
        if earlier.is_some_and(|ban| ban.until >= until) {
            return;
        }
        let limit = Some(excess.limit);
        self.bans.insert(excess.key, LimitBan { limit, until });
        set(excess.key, until);
    }

    /// Shortens each ban to the `ban_for` that its limit has now. Lifts it if the limit bans nobody any more. A ban
    /// without a known limit follows each limit that could have caused it, so it ends too early rather than too late.
    pub(super) fn set_policy(
        &mut self,
        policy: &Policy,
        now: Nanos,
        mut set: impl FnMut(Prefix, Nanos),
    ) {
        let ban_for = |limit: &Limit| limit.ban_for.filter(|_| limit.mode == Mode::Enforce);
        let banning = policy
            .limits
            .iter()
            .filter_map(|limit| Some((limit.id, ban_for(limit)?)));
        let causes = self
            .possible_causes
            .get_or_insert_with(|| banning.collect());
        let only_cause = causes.keys().next().filter(|_| causes.len() == 1).copied();
        let shortened = causes.iter().filter_map(|(id, earlier)| {
            let later = policy.limit(*id).and_then(ban_for);
            (later < Some(*earlier)).then_some(later)
        });
        let inherited = shortened.min().unwrap_or(causes.values().max().copied());
        self.bans.retain(|prefix, ban| {
            ban.limit = ban.limit.or(only_cause);
            let most = ban
                .limit
                .map_or(inherited, |id| policy.limit(id).and_then(ban_for));
            let latest = most.map_or(Nanos::ZERO, |most| now + most);
            if latest < ban.until {
                ban.until = latest;
                set(*prefix, latest);
            }
            most.is_some()
        });
    }

    /// Lifts some bans, and returns them.
    pub(super) fn lift(
        &mut self,
        is_selected: impl Fn(Prefix) -> bool,
        mut set: impl FnMut(Prefix, Nanos),
    ) -> Vec<(Prefix, LimitBan)> {
        let lifted = self.bans.extract_if(.., |prefix, _| is_selected(*prefix));
        lifted
            .inspect(|(prefix, _)| set(*prefix, Nanos::ZERO))
            .collect()
    }

    /// Returns the bans that have not ended, by prefix.
    pub(super) fn all(&self, now: Nanos) -> impl Iterator<Item = (Prefix, LimitBan)> {
        let bans = self.bans.iter().map(|(prefix, ban)| (*prefix, *ban));
        bans.filter(move |(_, ban)| ban.until > now)
    }

    /// Returns those that cover a prefix, the narrowest first.
    pub(super) fn covering(
        &self,
        prefix: Prefix,
        now: Nanos,
    ) -> impl Iterator<Item = (Prefix, LimitBan)> {
        let bans = covering(prefix).filter_map(|wider| Some((wider, *self.bans.get(&wider)?)));
        bans.filter(move |(_, ban)| ban.until > now)
    }

    pub(super) fn counts(&self, now: Nanos) -> LimitBanCounts {
        LimitBanCounts {
            current: self.all(now).count(),
            outcomes: self.outcomes,
        }
    }
}

/// Numbers for metrics.
#[derive(Clone, Copy, Debug)]
pub(super) struct LimitBanCounts {
    current: usize,
    outcomes: [u64; Outcome::ALL.len()],
}

impl LimitBanCounts {
    pub(super) fn write(&self, text: &mut Exposition) {
        text.gauge(
            "weir_heavy_sources_banned",
            "Keys that this host bans now because of ban_for.",
            self.current,
        );
        let mut found = text.family(
            "weir_heavy_sources_total",
            Kind::Counter,
            "Keys that have offered twice the rate of a limit with ban_for for 10 s, by outcome.",
        );
        for (outcome, count) in Outcome::ALL.into_iter().zip(self.outcomes) {
            found.sample(&[("outcome", outcome.name())], count);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::config::ManagementEntry;

    const SECOND: u64 = 1_000_000_000;

    /// Bans with the ends that they have passed to the kernel.
    #[derive(Default)]
    struct Host {
        bans: LimitBans,
        kernel: BTreeMap<Prefix, Nanos>,
        protection: Protection,
    }

    fn policy(more: &str) -> Policy {
        let text = format!(
            "version = 2\n[[limit]]\nname = \"clients\"\nper = {{ source_v4 = 24, source_v6 = 48 }}\n\
             promise = \"local\"\nrate = \"100 packets/s\"\n{more}"
        );
        weir_language::parse(&text).unwrap()
    }

    fn key(number: usize) -> Prefix {
        Prefix::containing(Ipv4Addr::from((number as u32) << 8).into(), 24).unwrap()
    }

    fn excess(key: Prefix, end_s: u64) -> Excess {
        Excess {
            key,
            limit: LimitId::of("clients"),
            is_new: true,
            action: Action::Ban(Nanos(end_s * SECOND)),
        }
    }

    fn writer(kernel: &mut BTreeMap<Prefix, Nanos>) -> impl FnMut(Prefix, Nanos) {
        |prefix, end| {
            match end {
                Nanos::ZERO => kernel.remove(&prefix),
                _ => kernel.insert(prefix, end),
            };
        }
    }

    impl Host {
        /// Adds excesses at a time, beside `others` entries of other kinds.
        fn add(&mut self, excesses: &[Excess], others: usize, now_s: u64) {
            let now = Nanos(now_s * SECOND);
            self.kernel.retain(|_, end| *end > now);
            let entries = self.kernel.len() + others;
            self.bans.forget_ended(now);
            self.bans.give_way(entries, writer(&mut self.kernel));
            let entries = self.kernel.len() + others;
            let set = writer(&mut self.kernel);
            self.bans
                .add(excesses, &policy(""), &self.protection, entries, set);
        }

        fn count(&self, outcome: Outcome) -> u64 {
            self.bans.outcomes[outcome as usize]
        }
    }

    #[test]
    fn only_unprotected_keys_are_banned() {
        let prefix = |text: &str| text.parse::<Prefix>().unwrap();
        let management = [ManagementEntry {
            ports: Vec::new(),
            protocols: Vec::new(),
            from: vec![prefix("192.0.2.7")],
        }];
        let mut host = Host {
            protection: Protection::new(&[prefix("198.18.0.0/15")], &management),
            ..Host::default()
        };
        let spared = |action| Excess {
            action,
            ..excess(key(1), 20)
        };
        let excesses = [
            excess(prefix("192.0.2.0/24"), 20),
            excess(prefix("198.18.7.0/24"), 20),
            excess(prefix("203.0.113.0/24"), 20),
            spared(Action::SpareKnown),
            spared(Action::OnlyCount),
        ];
        host.add(&excesses, 0, 10);
        let going_on = excesses.map(|excess| Excess {
            is_new: false,
            ..excess
        });
        host.add(&going_on, 0, 11);
        assert!(host.kernel.keys().eq([&prefix("203.0.113.0/24")]));
        assert_eq!(host.bans.outcomes, [1, 1, 2, 1, 0]);
        let covering = |now_s| {
            let bans = host
                .bans
                .covering(prefix("203.0.113.9"), Nanos(now_s * SECOND));
            bans.count()
        };
        assert_eq!([19, 20].map(covering), [1, 0]);
    }

    #[test]
    fn bans_are_bounded_and_give_way_to_others() {
        let mut host = Host::default();
        let excesses = Vec::from_iter((0..=MAX_BANS).map(|number| excess(key(number), 20)));
        host.add(&excesses, 104_096, 10);
        assert_eq!(host.kernel.len(), MAX_BANS);
        assert_eq!(host.count(Outcome::TooMany), 1);

        host.add(&[excess(key(0), 30), excess(key(0), 25)], 0, 11);
        assert_eq!(host.kernel[&key(0)], Nanos(30 * SECOND));
        host.add(&excesses, MAX_ENTRIES - 5, 12);
        assert_eq!(host.kernel.len(), 5);
        host.add(&[excess(key(MAX_BANS), 40)], MAX_ENTRIES - 5, 20);
        assert!(host.kernel.keys().eq([&key(0), &key(MAX_BANS)]));
    }

    #[test]
    fn a_policy_shortens_or_lifts_bans() {
        for (more, end_s) in [
            ("ban_for = \"1h\"", Some(600)),
            ("ban_for = \"1min\"", Some(70)),
            ("ban_for = \"1h\"\nmode = \"shadow\"", None),
            ("", None),
        ] {
            let mut host = Host::default();
            host.kernel.insert(key(1), Nanos(600 * SECOND));
            host.bans = LimitBans::inherit(host.kernel.clone().into_iter());
            host.add(&[excess(key(2), 600)], 0, 10);
            let now = Nanos(10 * SECOND);
            host.bans
                .set_policy(&policy(more), now, writer(&mut host.kernel));
            let ends = [1, 2].map(|number| Some(host.kernel.get(&key(number))?.0 / SECOND));
            assert_eq!(ends, [end_s; 2], "{more}");
            assert_eq!(host.bans.all(now).count(), host.kernel.len());
        }
    }

    #[test]
    fn an_inherited_ban_follows_each_limit_that_could_have_caused_it() {
        let beside_another = |more: &str| {
            policy(&format!(
                "{more}\n[[limit]]\nname = \"other\"\nper = {{}}\nrate = \"9 packets/s\"\nban_for = \"1h\""
            ))
        };
        let first = "ban_for = \"30min\"";
        let inherit = |policies: &[Policy]| {
            let mut kernel = BTreeMap::from([(key(1), Nanos(600 * SECOND))]);
            let mut bans = LimitBans::inherit(kernel.clone().into_iter());
            for policy in policies {
                bans.set_policy(policy, Nanos(10 * SECOND), writer(&mut kernel));
            }
            let limit = bans.bans.get(&key(1)).and_then(|ban| ban.limit);
            (kernel.get(&key(1)).map(|end| end.0 / SECOND), limit)
        };
        for (later, end_s) in [
            (first, Some(600)),
            ("ban_for = \"1min\"", Some(70)),
            ("ban_for = \"30min\"\nmode = \"shadow\"", None),
            ("", None),
        ] {
            let found = inherit(&[first, later].map(beside_another));
            assert_eq!(found, (end_s, None), "{later}");
        }
        let only = Some(LimitId::of("clients"));
        assert_eq!(inherit(&[policy(first)]), (Some(600), only));
    }
}
