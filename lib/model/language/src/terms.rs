//! The terms of a limit, from which its amounts are computed.

use std::time::Duration;

use weir_model::policy::{Key, OnExpiry, PartsPerMillion, Promise};

use crate::{
    language::Scope,
    quantity::{Fraction, Rate},
};

/// The default excess of an elastic limit.
const DEFAULT_EXCESS: Fraction = Fraction {
    numerator: 10,
    denominator: 100,
};

/// The settings of a limit that determine its amounts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    pub(super) rate: Rate,
    /// The configured burst, in the tokens of `rate`.
    pub(super) burst_tokens: Option<u64>,
    /// The configured floor of each member.
    pub(super) floor: Option<Fraction>,
    pub(super) promise: Promise,
    pub(super) excess: Option<Fraction>,
    pub(super) per: Option<Key>,
    pub(super) on_expiry: Option<OnExpiry>,
    /// Zero unless `rate` counts bits.
    pub(super) overhead_bytes: u32,
    /// False unless `rate` counts connections.
    pub(super) quic: bool,
    pub(super) max_members: u32,
    pub(super) scope: Scope,
}

impl Terms {
    pub(super) fn is_leased(&self) -> bool {
        self.promise != Promise::Local && self.per.is_none()
    }

    /// Returns true if the host keeps the whole limit after its daemon has stopped: it shares the
    /// limit with no other host, and the file sets no `floor`, and no `on_expiry` but `keep`.
    pub(super) fn outlives_daemon(&self) -> bool {
        self.scope == Scope::OneHost
            && self.floor.is_none()
            && matches!(self.on_expiry, None | Some(OnExpiry::Keep))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.on_expiry == Some(OnExpiry::Closed)
    }

    /// Returns the excess of an elastic limit; `None` for other promises.
    pub(super) fn elastic_excess(&self) -> Option<PartsPerMillion> {
        let parts = self.excess.unwrap_or(DEFAULT_EXCESS).of(1_000_000);
        // At most a million, as a fraction is at most one.
        let parts = PartsPerMillion(u32::try_from(parts).unwrap_or(1_000_000));
        (self.promise == Promise::Elastic).then_some(parts)
    }

    /// Returns the tokens by which the burst of an elastic aggregate limit exceeds the configured
    /// burst.
    pub(super) fn elastic_tokens(&self) -> u64 {
        let per_second = u128::from(self.rate.tokens) * Duration::from_secs(1).as_nanos();
        let per_second = per_second / self.rate.period.as_nanos().max(1);
        let per_second = u64::try_from(per_second).unwrap_or(u64::MAX);
        let excess = self.elastic_excess().filter(|_| self.per.is_none());
        excess.map_or(0, |excess| excess.of(per_second))
    }

    /// Returns the tokens of the smallest valid burst.
    pub(super) fn least(&self) -> u64 {
        self.rate.cost.of_largest_packet(self.overhead_bytes)
    }
}
