//! Compiles the limits of a policy into rules. Their addresses are in [`crate::prefixes`].

use std::collections::BTreeMap;

use weir_abi::{Cost, KeyLine, OnExpiry, PortRange, Prepayment, Protocol, Rule, maps};
use weir_bucket::key_seed;
use weir_model::{
    LimitId, Policy, Revision,
    policy::{self, Fragments, KeyAddress, Limit, Mode, Promise, Replies},
    prefix::Prefix,
};

use crate::{
    error::DataplaneError,
    splits::{alternatives, with_arms},
};

/// Properties of a data plane that affect the compiled policy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    /// Number of slots for limits.
    pub(crate) slots: u32,
    /// See [`maps::KEY_SEED`].
    pub(crate) key_seed: u64,
    /// True if strict keyed limits get this host's unleased share; otherwise they only have leases.
    pub(crate) has_unleased_share: bool,
    /// True if those with `keep` get it in any case.
    pub(crate) keeps_key_shares: bool,
    /// Number of CPUs that the host may have.
    pub(crate) cpus: u32,
}

/// A compiled policy. Limits are referred to by their index in `rules`.
#[derive(Debug, Default)]
pub(crate) struct Tables {
    /// Identity, revision and rule of each limit. The rules have no source set yet.
    pub(crate) rules: Vec<(LimitId, Revision, Rule)>,
    /// The [alternative](Rule::alternative) of each limit that has one.
    pub(crate) alternatives: BTreeMap<usize, usize>,
}

/// Compiles a policy.
///
/// # Errors
///
/// If it does not fit into the maps; the error contains the limits' names.
pub(crate) fn compile(policy: &Policy, capacity: Capacity) -> Result<Tables, DataplaneError> {
    check_slots(policy, capacity.slots)?;
    let rules = policy
        .limits
        .iter()
        .map(|limit| {
            let rule = with_arms(rule(limit, capacity)?, limit.matches.arms.as_ref());
            Ok((limit.id, limit.revision, rule))
        })
        .collect::<Result<_, DataplaneError>>()?;
    Ok(Tables {
        rules,
        alternatives: alternatives(policy),
    })
}

/// Returns an error unless this number of slots has room for two policies of this size.
pub(crate) fn check_slots(policy: &Policy, slots: u32) -> Result<(), DataplaneError> {
    bounded("limits", policy.limits.len(), slots as usize / 2)
}

pub(crate) fn bounded(what: &'static str, found: usize, most: usize) -> Result<(), DataplaneError> {
    if found <= most {
        return Ok(());
    }
    Err(DataplaneError::TooLarge { what, found, most })
}

fn rule(limit: &Limit, capacity: Capacity) -> Result<Rule, DataplaneError> {
    let (ports, port_ranges) = ranges(limit, &limit.matches.ports)?;
    let (source_ports, source_port_ranges) = ranges(limit, &limit.matches.source_ports)?;
    Ok(Rule {
        limit: limit.id.0,
        // At most `Limit::MAX_OVERHEAD_BYTES`.
        overhead_bytes: limit.overhead_bytes as u16,
        protocol: limit
            .matches
            .protocol
            .number()
            .unwrap_or(Protocol::Any as u8),
        cost: match limit.cost {
            policy::Cost::Packets => Cost::Packets,
            policy::Cost::Bits => Cost::Bits,
            policy::Cost::Connections => Cost::Connections,
        } as u8,
        fraction_bits: limit.scale.fraction_bits,
        shadow: u8::from(limit.mode == Mode::Shadow),
        on_expiry: match limit.on_expiry {
            // The daemon installs a kept share in place of the floor.
            policy::OnExpiry::Floor | policy::OnExpiry::Keep => OnExpiry::Floor,
            policy::OnExpiry::Closed => OnExpiry::Closed,
            policy::OnExpiry::Open => OnExpiry::Open,
        } as u8,
        tcp_flags: [limit.matches.tcp_flags.mask, limit.matches.tcp_flags.value],
        fragments_only: u8::from(limit.matches.fragments == Fragments::Only),
        quic: u8::from(limit.quic),
        passes_replies: u8::from(limit.matches.replies == Replies::Pass),
        has_icmp_types: u8::from(!limit.matches.icmp_types.is_empty()),
        icmp_types: [
            (limit.matches.icmp_types.iter().filter_map(|kind| kind.v4)).collect(),
            (limit.matches.icmp_types.iter().filter_map(|kind| kind.v6)).collect(),
        ],
        has_lengths: u8::from(limit.matches.length.is_some()),
        lengths: (limit.matches.length).map_or([0; 2], |length| [length.shortest, length.longest]),
        port_ranges,
        source_port_ranges,
        ports,
        source_ports,
        prepayment: prepayment(limit, capacity.cpus),
        membership_end_ns: if limit.needs_membership() {
            u64::MAX
        } else {
            0
        },
        ..keyed(limit, capacity)
    })
}

/// Returns the amounts that a CPU may charge in advance to the bucket of an aggregate limit.
///
/// All CPUs together hold at most one part in 256 of the burst, and of the tokens of a tenth of a
/// second. A new grant replaces these tokens, about ten times a second at most.
fn prepayment(limit: &Limit, cpus: u32) -> Prepayment {
    /// Maximum number of packets between two clock readings of a CPU.
    const PACKETS: u64 = 64;
    const USUAL_BITS: u64 = 1_518 * 8;
    const MIN_SHIFT: u32 = 8;
    if limit.per.is_some() {
        return Prepayment::default();
    }
    let tokens = match limit.cost {
        policy::Cost::Packets | policy::Cost::Connections => PACKETS,
        policy::Cost::Bits => PACKETS * USUAL_BITS,
    };
    let cpu_bits = cpus.next_power_of_two().ilog2();
    let gained = (limit.budget.rate.0 / 10).max(1);
    let times = limit.budget.burst.0.div_ceil(gained).max(1);
    let prepayment = Prepayment {
        units: tokens.saturating_mul(1 << limit.scale.fraction_bits),
        burst_shift: MIN_SHIFT + cpu_bits + times.next_power_of_two().ilog2(),
        cpu_bits,
    };
    if prepayment.share(limit.budget.burst.0) == 0 {
        return Prepayment::default();
    }
    prepayment
}

/// Returns port ranges in the form of a rule, and their number.
fn ranges(
    limit: &Limit,
    ranges: &[policy::PortRange],
) -> Result<([PortRange; maps::PORT_RANGES_PER_RULE], u8), DataplaneError> {
    if ranges.len() > maps::PORT_RANGES_PER_RULE {
        return Err(DataplaneError::TooManyPortRanges {
            limit: limit.name.clone(),
            found: ranges.len(),
            most: maps::PORT_RANGES_PER_RULE,
        });
    }
    let mut ports = [PortRange::default(); maps::PORT_RANGES_PER_RULE];
    for (place, range) in ports.iter_mut().zip(ranges) {
        *place = PortRange {
            first: range.first,
            last: range.last,
        };
    }
    Ok((ports, ranges.len() as u8))
}

/// Returns the part of a rule for keys, or for the known sources of an aggregate limit.
fn keyed(limit: &Limit, capacity: Capacity) -> Rule {
    let (Some(key), Some(amount)) = (limit.per, limit.key_amount()) else {
        return Rule {
            prefers_known: u8::from(limit.prefers_known),
            key_seed: known_seed(capacity.key_seed, limit.id),
            ..Rule::default()
        };
    };
    let token_interval = TokenInterval::of(amount, limit.scale);
    let smallest = token_interval.cost_ns(limit.smallest_burst.0 >> limit.scale.fraction_bits);
    // The debt that a full bucket allows: the cost of its packets, each rounded up.
    let tokens = amount.burst.0 >> limit.scale.fraction_bits;
    let burst = match limit.cost {
        policy::Cost::Packets | policy::Cost::Connections => {
            tokens.saturating_mul(token_interval.cost_ns(1))
        }
        policy::Cost::Bits => token_interval.cost_ns(tokens),
    };
    let is_given = capacity.has_unleased_share
        || limit.promise != Promise::Strict
        || (capacity.keeps_key_shares && limit.is_kept());
    let mask6 = u128::MAX.unbounded_shl(128 - u32::from(key.length_v6));
    let mask6 = mask6.to_be_bytes();
    let revision = limit.revision.regardless_of_scale();
    Rule {
        keyed: 1,
        by_destination: u8::from(key.address == KeyAddress::Destination),
        hot_alone: u32::from(limit.promise == Promise::Elastic),
        key_shift: token_interval.shift,
        key_interval: token_interval.interval,
        // With this burst, no packet ever fits.
        key_burst_ns: if is_given {
            burst.max(smallest).min(KeyLine::MAX_DEBT_NS)
        } else {
            0
        },
        key_seed: weir_bucket::key_seed(capacity.key_seed, limit.id.0, u64::from(revision.0)),
        key_mask4: u32::MAX
            .unbounded_shl(32 - u32::from(key.length_v4))
            .to_be(),
        key_mask6: std::array::from_fn(|word| {
            let bytes = &mask6[4 * word..4 * word + 4];
            u32::from_ne_bytes(bytes.try_into().expect("four bytes"))
        }),
        ..Rule::default()
    }
}

/// The time between two tokens at a given rate.
struct TokenInterval {
    /// Nanoseconds per token, times 2^`shift`, rounded up so that no key is ever too fast.
    interval: u64,
    shift: u8,
}

impl TokenInterval {
    /// A packet costs less than 2^20 tokens, so its product with an interval of this size fits into a word.
    const INTERVAL_BITS: u32 = 43;
    const MAX_SHIFT: u32 = 32;

    fn of(amount: weir_model::Amount, scale: weir_model::Scale) -> Self {
        const NANOS: u128 = 1_000_000_000;
        let rate = u128::from(amount.rate.0.max(1));
        let token = NANOS << scale.fraction_bits;
        let whole = token.div_ceil(rate);
        let bits = u128::BITS - whole.leading_zeros();
        let shift = Self::INTERVAL_BITS
            .saturating_sub(bits)
            .min(Self::MAX_SHIFT);
        let saturated = |wide: u128| u64::try_from(wide).unwrap_or(u64::MAX);
        Self {
            interval: saturated((token << shift).div_ceil(rate)),
            shift: shift as u8,
        }
    }

    fn cost_ns(&self, tokens: u64) -> u64 {
        let cost = (u128::from(tokens) * u128::from(self.interval)).div_ceil(1 << self.shift);
        u64::try_from(cost).unwrap_or(u64::MAX)
    }
}

/// Returns the prefixes that contain all IPv4 and all IPv6 addresses.
pub(crate) fn all_addresses() -> [Prefix; 2] {
    use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
    [
        IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    ]
    .map(|address| Prefix::containing(address, 0).expect("0 bits fit any address"))
}

/// Adds to each prefix the values of all prefixes that contain it.
pub(crate) fn flatten<T: Clone>(own: BTreeMap<Prefix, Vec<T>>) -> BTreeMap<Prefix, Vec<T>> {
    // In sorted order, prefixes nest like brackets: `open` has those that contain the current one.
    let mut open: Vec<(Prefix, Vec<T>)> = Vec::new();
    let flat = own.into_iter().map(|(prefix, mut all)| {
        while open.pop_if(|(outer, _)| !outer.contains(prefix)).is_some() {}
        if let Some((_, around)) = open.last() {
            all.extend_from_slice(around);
        }
        open.push((prefix, all.clone()));
        (prefix, all)
    });
    flat.collect()
}

#[cfg(test)]
mod tests;

/// Returns the seed for the hashes of a limit's known sources. They outlast a change of the limit's revision.
pub(crate) const fn known_seed(table_seed: u64, limit: LimitId) -> u64 {
    key_seed(table_seed, limit.0, 0)
}
