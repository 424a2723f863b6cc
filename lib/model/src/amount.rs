//! Rates and bursts as exact integers.
//!
//! A token is the unit that a limit counts: a packet, or a bit. Shares of a budget are rarely whole
//! tokens (1 % of "1 packet a minute" divided by 64 hosts), and floating point cannot guarantee
//! that the parts add up to at most the whole. So every amount of a limit is an integer number of
//! *units* of 2^-f tokens, where f comes from the limit's [`Scale`]. Sums are exact, and rounding
//! is always down.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// A number of units of 2^-f tokens, where f comes from the limit's [`Scale`]. At most
/// [`Units::MAX`].
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Units(pub u64);

impl Units {
    /// The largest burst: positions on the entitlement clock are compared by their wrapping
    /// difference, so a burst has to stay well below half of 2^64.
    pub const MAX: Self = Self(1 << 60);
}

/// Units per second. At most [`UnitsPerSecond::MAX`].
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct UnitsPerSecond(pub u64);

impl UnitsPerSecond {
    /// The largest rate: at 2^40 units a second the entitlement clock needs 97 days for the half
    /// turn after which a comparison would change sign.
    pub const MAX: Self = Self(1 << 40);
}

/// The fraction bits of a limit: one token is 2^`fraction_bits` units.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Scale {
    /// 0 to [`Scale::MAX_FRACTION_BITS`].
    pub fraction_bits: u8,
}

impl Scale {
    /// Maximum number of fraction bits; more would leave no room for the integer part of a token.
    pub const MAX_FRACTION_BITS: u8 = 46;

    /// Returns the finest scale at which `tokens` in each `period` and a burst of `burst_tokens`
    /// fit their bounds. `None` if they do not fit even as whole tokens.
    #[must_use]
    pub fn finest(tokens: u64, period: Duration, burst_tokens: u64) -> Option<Self> {
        (0..=Self::MAX_FRACTION_BITS)
            .rev()
            .map(|fraction_bits| Self { fraction_bits })
            .find(|scale| {
                scale.rate(tokens, period).is_some() && scale.units(burst_tokens).is_some()
            })
    }

    /// Converts `tokens` in each `period` to units per second, rounded down. `None` above
    /// [`UnitsPerSecond::MAX`] or for an empty period.
    #[must_use]
    pub fn rate(self, tokens: u64, period: Duration) -> Option<UnitsPerSecond> {
        let units = u128::from(tokens) << self.fraction_bits;
        let per_second = (units * 1_000_000_000).checked_div(period.as_nanos())?;
        let per_second = u64::try_from(per_second).ok()?;
        (per_second <= UnitsPerSecond::MAX.0).then_some(UnitsPerSecond(per_second))
    }

    /// Converts whole tokens to units. `None` above [`Units::MAX`].
    #[must_use]
    pub fn units(self, tokens: u64) -> Option<Units> {
        let units = u128::from(tokens) << self.fraction_bits;
        (units <= u128::from(Units::MAX.0)).then_some(Units(units as u64))
    }

    /// Converts a number of these units to other ones, rounded down and saturating.
    #[must_use]
    pub fn convert(self, units: u64, to: Self) -> u64 {
        let other = (u128::from(units) << to.fraction_bits) >> self.fraction_bits;
        u64::try_from(other).unwrap_or(u64::MAX)
    }

    /// Converts a rate to tokens per second for display in graphs, tables and metrics. Not for
    /// decisions.
    #[must_use]
    pub fn tokens_per_second(self, rate: UnitsPerSecond) -> f64 {
        rate.0 as f64 / (1_u64 << self.fraction_bits) as f64
    }

    /// Converts units to tokens for display in graphs, tables and metrics. Not for decisions.
    #[must_use]
    pub fn tokens(self, units: Units) -> f64 {
        units.0 as f64 / (1_u64 << self.fraction_bits) as f64
    }
}

/// A rate and a burst, in the units of one limit.
///
/// Budgets, grants, floors and envelopes are amounts. The two components are independent: an
/// envelope is the component-wise maximum of what a node may hold, so its rate and its burst may
/// come from different grants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Amount {
    /// Entitlement that accrues each second.
    pub rate: UnitsPerSecond,
    /// Entitlement that may be kept for later.
    pub burst: Units,
}

impl Amount {
    /// No rate and no burst.
    pub const ZERO: Self = Self {
        rate: UnitsPerSecond(0),
        burst: Units(0),
    };

    /// Returns the larger of each component.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self {
            rate: self.rate.max(other.rate),
            burst: self.burst.max(other.burst),
        }
    }

    /// Returns the smaller of each component.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        Self {
            rate: self.rate.min(other.rate),
            burst: self.burst.min(other.burst),
        }
    }

    /// Returns true if both components are at most those of `other`.
    #[must_use]
    pub fn fits(self, other: Self) -> bool {
        self.rate <= other.rate && self.burst <= other.burst
    }

    /// Returns the sum of each component, saturating. A saturated sum fits no budget.
    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        Self {
            rate: UnitsPerSecond(self.rate.0.saturating_add(other.rate.0)),
            burst: Units(self.burst.0.saturating_add(other.burst.0)),
        }
    }

    /// A bound that reaches this value in some units is treated as unlimited, since its true size
    /// could not be recovered from later units. It is eight times the largest valid amount, so no
    /// valid amount is mistaken for it, and smaller than the value to which messages round a bound.
    const UNBOUNDED: u64 = 1 << 63;

    /// Converts the amount to other units, rounded up: for upper bounds, which must not become too
    /// small.
    ///
    /// A value of 2⁶³ or more in either units becomes `u64::MAX` and stays so. A policy may make a
    /// limit ten million times smaller and the next policy may revert that, while a node still
    /// holds a grant of the first. Without this rule the second conversion would take the saturated
    /// value for the amount held.
    #[must_use]
    pub fn rescaled_up(self, from: Scale, to: Scale) -> Self {
        self.each(|units| {
            let other = (u128::from(units) << to.fraction_bits).div_ceil(1 << from.fraction_bits);
            let is_measurable = |units: &u64| *units < Self::UNBOUNDED;
            let other = u64::try_from(other).ok().filter(is_measurable);
            other.filter(|_| is_measurable(&units)).unwrap_or(u64::MAX)
        })
    }

    /// Converts the amount to other units, rounded down and saturating: for amounts that may be
    /// spent.
    #[must_use]
    pub fn rescaled_down(self, from: Scale, to: Scale) -> Self {
        self.each(|units| from.convert(units, to))
    }

    fn each(self, convert: impl Fn(u64) -> u64) -> Self {
        Self {
            rate: UnitsPerSecond(convert(self.rate.0)),
            burst: Units(convert(self.burst.0)),
        }
    }

    /// Returns the difference of each component, or zero where `other` is larger.
    #[must_use]
    pub fn saturating_sub(self, other: Self) -> Self {
        Self {
            rate: UnitsPerSecond(self.rate.0.saturating_sub(other.rate.0)),
            burst: Units(self.burst.0.saturating_sub(other.burst.0)),
        }
    }
}

const _: () = assert!(UnitsPerSecond::MAX.0 < Amount::UNBOUNDED >> 2);
const _: () = assert!(Units::MAX.0 < Amount::UNBOUNDED >> 2);

/// The tokens with which a limit's new bucket begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstTokens {
    /// The whole burst.
    Full,
    /// Those of its former bucket, which goes on admitting packets until the policies are switched.
    Copied,
    /// Those of its former bucket, which admits nothing from then on.
    Moved,
}

impl core::iter::Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::ZERO, Self::saturating_add)
    }
}
