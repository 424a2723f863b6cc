//! Compiles a policy into tables with the limits for each destination prefix.
//!
//! The kernel only looks up the longest matching prefix. So the entry of each prefix also lists the limits of
//! all prefixes that contain it. Sources work the same way.

use std::collections::{BTreeMap, BTreeSet};

use weir_abi::{
    Cost, KeyLine, OnExpiry, PolicyRecord, PortRange, Prepayment, Protocol, Rule, maps,
};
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
    /// Identity, revision and rule of each limit.
    pub(crate) rules: Vec<(LimitId, Revision, Rule)>,
    /// The [alternative](Rule::alternative) of each limit that has one.
    pub(crate) alternatives: BTreeMap<usize, usize>,
    /// The different lists of limits. A list with more than [`maps::SLOTS_PER_SERVICE`] limits continues in
    /// further entries behind all first parts.
    pub(crate) services: Vec<Vec<usize>>,
    /// The service of each destination prefix.
    pub(crate) destinations: Vec<(Prefix, usize)>,
    /// The source sets of each source prefix, as bits.
    pub(crate) sources: Vec<(Prefix, u64)>,
}

/// Compiles a policy.
///
/// # Errors
///
/// If it does not fit into the maps; the error contains the limits' names.
pub(crate) fn compile(policy: &Policy, capacity: Capacity) -> Result<Tables, DataplaneError> {
    bounded("limits", policy.limits.len(), capacity.slots as usize / 2)?;
    let (sets, set_of) = source_sets(policy);
    bounded("different source lists", sets.len(), maps::SOURCE_SETS)?;
    let rules = policy
        .limits
        .iter()
        .zip(set_of)
        .map(|(limit, source_set)| {
            let rule = Rule {
                source_set,
                ..with_arms(rule(limit, capacity)?, limit.matches.arms.as_ref())
            };
            Ok((limit.id, limit.revision, rule))
        })
        .collect::<Result<_, DataplaneError>>()?;
    let alternatives = alternatives(policy);
    let (services, destinations) = services(policy, &alternatives.values().copied().collect())?;
    let sources = sources(&sets);
    // The tries hold two policies during a switch.
    bounded(
        "destination prefixes",
        destinations.len(),
        maps::PREFIXES / 2,
    )?;
    bounded("source prefixes", sources.len(), maps::PREFIXES / 2)?;
    bounded("services", services.len(), maps::SERVICES_PER_SIDE)?;
    Ok(Tables {
        rules,
        alternatives,
        services,
        destinations,
        sources,
    })
}

fn bounded(what: &'static str, found: usize, most: usize) -> Result<(), DataplaneError> {
    if found <= most {
        return Ok(());
    }
    Err(DataplaneError::TooLarge { what, found, most })
}

/// The sources of a limit: those in `from`, or all addresses, without those in `except`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SourceSet<'p> {
    is_any: bool,
    from: &'p [Prefix],
    except: &'p [Prefix],
}

/// Returns the different source sets, and the set of each limit: 1 + its index, or 0 for any source.
fn source_sets(policy: &Policy) -> (Vec<SourceSet<'_>>, Vec<u8>) {
    let mut numbers = BTreeMap::new();
    let mut sets = Vec::new();
    let set_of = policy.limits.iter().map(|limit| {
        let set = SourceSet {
            is_any: limit.matches.is_from_any(),
            from: &limit.matches.from,
            except: &limit.matches.except,
        };
        if set.is_any && set.except.is_empty() {
            return 0;
        }
        *numbers.entry(set).or_insert_with(|| {
            sets.push(set);
            // If there are too many sets, the number is never used.
            sets.len() as u8
        })
    });
    let set_of = set_of.collect();
    (sets, set_of)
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

/// Returns the service that all destinations of an address family have, if there is one, so that packets need
/// no search.
pub(crate) fn known_services(destinations: &[(Prefix, usize)]) -> [u32; 2] {
    [true, false].map(|is_v4| {
        let of_family = |(prefix, _): &&(Prefix, usize)| prefix.address().is_ipv4() == is_v4;
        let mut own = destinations.iter().filter(of_family);
        match (own.next(), own.next()) {
            (None, _) => 0,
            (Some((prefix, number)), None) if prefix.length() == 0 => *number as u32 + 1,
            _ => PolicyRecord::SEARCH,
        }
    })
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

type Services = (Vec<Vec<usize>>, Vec<(Prefix, usize)>);

fn services(policy: &Policy, unlisted: &BTreeSet<usize>) -> Result<Services, DataplaneError> {
    let mut of_prefix: BTreeMap<Prefix, Vec<usize>> = BTreeMap::new();
    for (index, limit) in policy.limits.iter().enumerate() {
        if unlisted.contains(&index) {
            continue;
        }
        let to = if limit.matches.is_to_any() {
            all_addresses().to_vec()
        } else {
            limit.matches.to.clone()
        };
        for prefix in to {
            of_prefix.entry(prefix).or_default().push(index);
        }
    }
    let mut numbers: BTreeMap<Vec<usize>, usize> = BTreeMap::new();
    let mut services = Vec::new();
    let mut destinations = Vec::new();
    for (prefix, mut limits) in flatten(of_prefix) {
        limits.sort_unstable();
        limits.dedup();
        // Keyed limits are checked first: the last limit is charged at once, and all CPUs compete for the
        // buckets of aggregate limits.
        limits.sort_by_key(|limit| policy.limits[*limit].per.is_none());
        if limits.len() > maps::RULES_PER_SERVICE {
            return Err(DataplaneError::TooManyRules {
                prefix: prefix.to_string(),
                limits: limits
                    .iter()
                    .map(|limit| policy.limits[*limit].name.clone())
                    .collect(),
                most: maps::RULES_PER_SERVICE,
            });
        }
        let number = *numbers.entry(limits.clone()).or_insert_with(|| {
            let number = services.len();
            let rests = (0..limits.len()).step_by(maps::SLOTS_PER_SERVICE);
            services.extend(rests.map(|first| limits[first..].to_vec()));
            number
        });
        destinations.push((prefix, number));
    }
    Ok((services, destinations))
}

/// Returns the source sets of each source prefix, as bits.
fn sources(sets: &[SourceSet<'_>]) -> Vec<(Prefix, u64)> {
    let all_addresses = all_addresses();
    // Each prefix with the sets that contain it in `from`, and in `except`.
    let mut named: Vec<(Prefix, [u64; 2])> = Vec::new();
    for (number, set) in sets.iter().enumerate() {
        let from = if set.is_any { &all_addresses } else { set.from };
        named.extend(from.iter().map(|prefix| (*prefix, [1 << number, 0])));
        named.extend(set.except.iter().map(|prefix| (*prefix, [0, 1 << number])));
    }
    named.sort_unstable();
    // In sorted order, prefixes nest like brackets: `open` has those that contain the current one.
    let mut open: Vec<(Prefix, [u64; 2])> = Vec::new();
    let mut sources = Vec::with_capacity(named.len());
    for same in named.chunk_by(|(one, _), (other, _)| one == other) {
        let prefix = same[0].0;
        while open.pop_if(|(outer, _)| !outer.contains(prefix)).is_some() {}
        let around = open.last().map_or([0, 0], |(_, bits)| *bits);
        let bits = same.iter().fold(around, |[from, except], (_, own)| {
            [from | own[0], except | own[1]]
        });
        open.push((prefix, bits));
        sources.push((prefix, bits[0] & !bits[1]));
    }
    sources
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
