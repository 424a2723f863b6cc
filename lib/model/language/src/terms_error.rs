//! Errors and warnings about the terms of a limit.

use thiserror::Error;
use weir_model::{
    amount::{Units, UnitsPerSecond},
    change::decimal,
    policy::Cost,
};

use crate::{
    problem::Severity,
    quantity::{Fraction, counted},
};

/// The key to which an error or a warning refers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TermsKey {
    Rate,
    Burst,
    Floor,
    Per,
    Promise,
    Excess,
    OnExpiry,
}

/// A reason why terms cannot be enforced. Token counts are in the unit of `cost`, and `least` is the smallest
/// burst.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum TermsError {
    #[error("a rate of zero")]
    RateZero,
    #[error("the rate is above the largest, {}/s", counted(UnitsPerSecond::MAX.0, *cost))]
    RateTooLarge { cost: Cost },
    #[error("the burst is above the largest, {}", counted(Units::MAX.0, *cost))]
    BurstTooLarge { cost: Cost },
    #[error(
        "a burst of {} never admits {}",
        counted(*found, *cost),
        largest(*least, *cost)
    )]
    BurstTooSmall { found: u64, least: u64, cost: Cost },
    #[error("the burst is out of proportion: the rate needs years to fill it")]
    BurstOutOfProportion,
    #[error(
        "the floors of {members} members add up to {percent} % of the rate, expected at most 100 %"
    )]
    FloorsOverRate { members: u32, percent: u64 },
    #[error(
        "the burst cannot be divided between {members} members with at least {} each, so none can \
         have a floor",
        counted(*least, *cost)
    )]
    FloorWithoutBurst {
        members: u32,
        least: u64,
        cost: Cost,
    },
    #[error("a local limit has no floor: every host enforces all of it by itself")]
    FloorOfLocal,
    #[error("a keyed limit has no floor: every host enforces its keys by itself")]
    FloorOfKeyed,
    #[error("a floor with on_expiry \"closed\", which reserves nothing")]
    FloorOfClosed,
    #[error("a local limit has no lease that could expire")]
    ExpiryOfLocal,
    #[error("`keep` is the only `on_expiry` of a keyed limit")]
    ExpiryOfKeyed,
    #[error("`excess` belongs to the promise \"elastic\"")]
    ExcessWithoutElastic { is_keyed: bool },
    #[error("an excess of less than a millionth")]
    ExcessZero,
    #[error("the rate of one key is above the largest, {}/s", counted(*most, *cost))]
    KeyTooFast { most: u64, cost: Cost },
    #[error(
        "the rate needs {}.{} hours to fill the burst of one key, expected at most 19.5 hours",
        tenths_of_hours / 10,
        tenths_of_hours % 10
    )]
    KeyTooSlow { tenths_of_hours: u64 },
    #[error(
        "with \"strict\" each of {members} members gives a key 1/{} of the burst, less than {}",
        2 * u64::from(*members),
        largest(*least, *cost)
    )]
    KeyShareTooSmall {
        members: u32,
        least: u64,
        cost: Cost,
    },
}

impl TermsError {
    pub(super) const fn key(&self) -> TermsKey {
        match self {
            Self::RateZero | Self::RateTooLarge { .. } | Self::KeyTooFast { .. } => TermsKey::Rate,
            Self::BurstTooLarge { .. }
            | Self::BurstTooSmall { .. }
            | Self::BurstOutOfProportion
            | Self::KeyTooSlow { .. }
            | Self::KeyShareTooSmall { .. } => TermsKey::Burst,
            Self::FloorsOverRate { .. }
            | Self::FloorWithoutBurst { .. }
            | Self::FloorOfLocal
            | Self::FloorOfKeyed
            | Self::FloorOfClosed => TermsKey::Floor,
            Self::ExpiryOfLocal | Self::ExpiryOfKeyed => TermsKey::OnExpiry,
            Self::ExcessWithoutElastic { .. } | Self::ExcessZero => TermsKey::Excess,
        }
    }

    /// Returns a suggestion for the user.
    pub(super) fn suggestion(&self) -> String {
        match self {
            Self::RateZero => {
                String::from("to drop all that matches, write `block = true` instead")
            }
            Self::RateTooLarge { .. } => String::from("lower the rate"),
            Self::BurstTooLarge { .. } | Self::BurstOutOfProportion => {
                String::from("lower the burst")
            }
            Self::BurstTooSmall { least, cost, .. } => {
                format!("write `burst = \"{}\"` or more", counted(*least, *cost))
            }
            Self::FloorsOverRate { members, .. } => format!(
                "write at most \"{}%\", or lower max_members",
                percent_per_member(*members)
            ),
            Self::FloorWithoutBurst {
                members,
                least,
                cost,
            } => format!(
                "write `burst = \"{}\"` or more, or remove the floor",
                counted(u64::from(*members) * least, *cost)
            ),
            Self::FloorOfClosed => {
                String::from("remove the floor, or write `on_expiry = \"floor\"`")
            }
            Self::ExcessWithoutElastic { is_keyed: true } => {
                String::from("remove it, or write `promise = \"elastic\"`")
            }
            Self::ExcessZero => String::from("write `promise = \"strict\"` instead"),
            Self::FloorOfLocal
            | Self::FloorOfKeyed
            | Self::ExpiryOfLocal
            | Self::ExcessWithoutElastic { is_keyed: false } => String::from("remove it"),
            Self::ExpiryOfKeyed => String::from("remove it, or write `on_expiry = \"keep\"`"),
            Self::KeyTooFast { .. } => {
                String::from("lower the rate, or remove `per`: an aggregate limit can be faster")
            }
            Self::KeyTooSlow { .. } => {
                String::from("lower the burst or raise the rate; an aggregate limit can be slower")
            }
            Self::KeyShareTooSmall {
                members,
                least,
                cost,
            } => format!(
                "write `burst = \"{}\"` or more, or `promise = \"elastic\"`",
                counted(2 * u64::from(*members) * least, *cost)
            ),
        }
    }
}

/// A warning or a note about valid terms.
#[derive(Clone, Debug, PartialEq, Error)]
pub(super) enum TermsWarning {
    #[error(
        "a burst of {} cannot be divided between {members} members with at least {} each, so no member \
         has a floor, and a host without a grant admits nothing",
        counted(*burst_tokens, *cost),
        counted(*least, *cost)
    )]
    NoFloors {
        burst_tokens: u64,
        members: u32,
        least: u64,
        cost: Cost,
    },
    #[error(
        "the floors of {members} members reserve {percent} % of the rate, which idle members leave \
         unused"
    )]
    Stranded { members: u32, percent: u64 },
    #[error(
        "on_expiry \"open\": a host whose lease has ended admits everything, which violates the \
         guarantee meanwhile"
    )]
    Open,
    #[error(
        "\"elastic\": at most {} above rate and burst over any period, {percent} % of one second's \
         rate, even after failures; while there is a leader it is paid back within {repaid_within_s} s",
        counted(*tokens, *cost)
    )]
    Lends {
        tokens: u64,
        percent: f64,
        repaid_within_s: u32,
        cost: Cost,
    },
    #[error("the excess of one second's rate is less than {}: \"elastic\" has no effect", largest_of(*cost))]
    LendsNothing { cost: Cost },
    #[error(
        "\"elastic\": until the leader merges a key, a few ticks after it first exceeds the rate, each \
         host gives it the whole rate; from then on it gets the rate and {percent} %, and a packet for \
         each of {members} members, over all hosts"
    )]
    Unmerged { percent: f64, members: u32 },
    #[error(
        "\"strict\" gives a key 1/{} of the limit on each host: {} {unit}/s, and a burst of {} {unit}; \
         a key with more traffic also gets up to half of the limit, on the hosts that need it",
        2 * u64::from(*members),
        decimal(*rate),
        decimal(*burst),
        unit = cost.name()
    )]
    KeyShare {
        members: u32,
        rate: f64,
        burst: f64,
        cost: Cost,
    },
    #[error("a frame of more than {bytes} bytes costs more than the burst, and is always dropped")]
    NoJumboFrames { bytes: u64, enough: u64 },
}

impl TermsWarning {
    pub(super) const fn key(&self) -> TermsKey {
        match self {
            Self::NoFloors { .. } => TermsKey::Rate,
            Self::Stranded { .. } => TermsKey::Floor,
            Self::Open => TermsKey::OnExpiry,
            Self::Lends { .. } | Self::LendsNothing { .. } | Self::Unmerged { .. } => {
                TermsKey::Promise
            }
            Self::KeyShare { .. } => TermsKey::Per,
            Self::NoJumboFrames { .. } => TermsKey::Burst,
        }
    }

    pub(super) const fn severity(&self) -> Severity {
        match self {
            Self::NoFloors { .. }
            | Self::Stranded { .. }
            | Self::Open
            | Self::LendsNothing { .. } => Severity::Warning,
            Self::Lends { .. }
            | Self::Unmerged { .. }
            | Self::KeyShare { .. }
            | Self::NoJumboFrames { .. } => Severity::Note,
        }
    }

    pub(super) fn suggestion(&self) -> Option<String> {
        match self {
            Self::Unmerged { .. } => Some(String::from(
                "`promise = \"strict\"` never gives a key more than the rate over all hosts",
            )),
            Self::NoFloors {
                members,
                least,
                cost,
                ..
            } => Some(format!(
                "write `burst = \"{}\"` or more, or lower `max_members`",
                counted(u64::from(*members) * least, *cost)
            )),
            Self::LendsNothing { .. } => {
                Some(String::from("write \"strict\", or a larger `excess`"))
            }
            Self::NoJumboFrames { enough, .. } => Some(format!(
                "for jumbo frames write `burst = \"{}\"` or more",
                counted(*enough, Cost::Bits)
            )),
            _ => None,
        }
    }
}

/// Returns the name of the packet that every burst has to admit.
const fn largest_of(cost: Cost) -> &'static str {
    match cost {
        Cost::Packets => "a packet",
        Cost::Bits => "the largest packet",
        Cost::Connections => "a connection",
    }
}

/// Describes the largest packet that every burst has to admit, with its cost.
fn largest(least: u64, cost: Cost) -> String {
    match cost {
        Cost::Packets | Cost::Bits => format!("the largest packet, {}", counted(least, cost)),
        Cost::Connections => counted(least, cost),
    }
}

pub(super) fn percent_of_all(share: Fraction, members: u32) -> u64 {
    let percent = u128::from(share.numerator) * u128::from(members) * 100;
    u64::try_from(percent.div_ceil(u128::from(share.denominator))).unwrap_or(u64::MAX)
}

/// Returns the largest percentage, with four decimals, that each of `members` can have.
fn percent_per_member(members: u32) -> String {
    let millionths = 100 * 10_000 / u64::from(members);
    let text = format!("{}.{:04}", millionths / 10_000, millionths % 10_000);
    text.trim_end_matches('0').trim_end_matches('.').into()
}
