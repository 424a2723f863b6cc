//! Compares compiled tables with a linear search through the policy.

use std::net::IpAddr;

use proptest::prelude::*;
use weir_model::{
    Amount, Cost, Scale, Units,
    policy::{Match, PortRange, Promise},
};

use super::*;
use crate::prefixes::{Listed, Prefixes, Recipe};

const CAPACITY: Capacity = Capacity {
    slots: maps::DEFAULT_SLOTS as u32,
    key_seed: 1,
    has_unleased_share: true,
    cpus: 2,
    keeps_key_shares: false,
};

fn limit(name: &str, to: Vec<Prefix>, from: Vec<Prefix>) -> Limit {
    Limit {
        name: name.to_owned(),
        id: LimitId::of(name),
        revision: Revision(0),
        matches: Match {
            to,
            from,
            ..Match::default()
        },
        cost: Cost::Packets,
        scale: Scale::default(),
        budget: Amount::ZERO,
        floor: Amount::ZERO,
        smallest_burst: Units(1),
        promise: Promise::Strict,
        mode: Mode::Enforce,
        per: None,
        overhead_bytes: 0,
        quic: false,
        default_burst: None,
        is_exact: true,
        lacks_default_keep: false,
        excess: None,
        on_expiry: policy::OnExpiry::Floor,
        prefers_known: false,
        ban_for: None,
        is_worldwide: false,
        portion: None,
    }
}

fn policy(limits: Vec<Limit>) -> Policy {
    Policy {
        limits: limits.into(),
        ..Policy::default()
    }
}

/// Returns the addresses of a policy without lists, and the source set of each limit.
fn addresses_of(policy: &Policy) -> Result<(Prefixes, Vec<u8>), DataplaneError> {
    let (recipe, sets) = Recipe::of(policy, |_| Listed::default())?;
    Ok((Prefixes::build(recipe.into(), &[])?, sets))
}

/// Returns the entry of the longest matching prefix, as a trie does.
fn longest<T: Copy>(entries: &[(Prefix, T)], address: IpAddr) -> Option<T> {
    let host = host(address);
    let covering = entries.iter().filter(|(prefix, _)| prefix.contains(host));
    covering
        .max_by_key(|(prefix, _)| prefix.length())
        .map(|(_, value)| *value)
}

fn host(address: IpAddr) -> Prefix {
    Prefix::containing(address, if address.is_ipv4() { 32 } else { 128 }).unwrap()
}

/// Addresses with few random bits, so that prefixes nest and addresses match.
fn address() -> impl Strategy<Value = IpAddr> {
    (any::<bool>(), 0..32_u32).prop_map(|(v4, bits)| {
        if v4 {
            IpAddr::from((0xc000_0200 | bits << 3).to_be_bytes())
        } else {
            IpAddr::from((0x2001_0db8_u128 << 96 | u128::from(bits)).to_be_bytes())
        }
    })
}

fn prefix() -> impl Strategy<Value = Prefix> {
    let length = prop_oneof![Just(0_u8), 24..=32_u8, 120..=128_u8];
    (address(), length).prop_filter_map("longer than the address", |(address, length)| {
        Prefix::containing(address, length)
    })
}

fn limits() -> impl Strategy<Value = Vec<Limit>> {
    let prefixes = || prop::collection::vec(prefix(), 0..4);
    let one = (prefixes(), prefixes(), prefixes());
    prop::collection::vec(one, 0..=maps::RULES_PER_SERVICE).prop_map(|all| {
        let numbered = all.into_iter().enumerate();
        numbered
            .map(|(number, (to, from, except))| {
                let mut limit = limit(&format!("limit-{number}"), to, from);
                limit.matches.except = except;
                limit
            })
            .collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn an_address_has_the_limits_of_all_its_prefixes(
        limits in limits(),
        addresses in prop::collection::vec(address(), 20),
    ) {
        let policy = policy(limits);
        let (tables, sets) = addresses_of(&policy).unwrap();
        for address in addresses {
            let within = |prefixes: &[Prefix]| {
                prefixes.is_empty() || prefixes.iter().any(|one| one.contains(host(address)))
            };
            let found = longest(&tables.destinations.entries, address);
            let found = found.map_or(&[][..], |service| &tables.destinations.services[service as usize]);
            let expected: Vec<usize> = (0..policy.limits.len())
                .filter(|limit| within(&policy.limits[*limit].matches.to))
                .collect();
            prop_assert_eq!(found, &expected[..]);

            let [low, high] = longest(&tables.sources, address).unwrap_or_default();
            let bits = u64::from(low) | u64::from(high) << 32;
            for (limit, set) in policy.limits.iter().zip(&sets) {
                let is_in = match set {
                    0 => true,
                    set => bits >> (set - 1) & 1 == 1,
                };
                let Match { from, except, .. } = &limit.matches;
                let is_left_out = !except.is_empty() && within(except);
                prop_assert_eq!(is_in, within(from) && !is_left_out);
            }
        }
    }
}

#[test]
fn too_many_limits_for_an_address_are_refused() {
    let everywhere = |number| limit(&format!("limit-{number}"), Vec::new(), Vec::new());
    let mut limits: Vec<Limit> = (0..32).map(everywhere).collect();
    assert!(addresses_of(&policy(limits.clone())).is_ok());
    limits.push(limit(
        "one-more",
        vec!["192.0.2.0/24".parse().unwrap()],
        Vec::new(),
    ));
    let error = addresses_of(&policy(limits)).unwrap_err().to_string();
    assert!(
        error.contains("33 limits apply to 192.0.2.0/24, and at most 32 can"),
        "{error}"
    );
    assert!(
        error.contains("limit-0") && error.contains("one-more"),
        "{error}"
    );
}

#[test]
fn too_many_port_ranges_are_refused() {
    let mut many = limit("ports", Vec::new(), Vec::new());
    many.matches.ports = (0..33)
        .map(|number| PortRange {
            first: number * 10,
            last: number * 10 + 1,
        })
        .collect();
    let error = compile(&policy(vec![many]), CAPACITY)
        .unwrap_err()
        .to_string();
    assert!(error.contains("limit ports has 33 port ranges"), "{error}");
}

#[test]
fn policies_that_do_not_fit_are_refused() {
    let one_each = |number: u32| {
        let address = IpAddr::from((0x0a00_0000 + number).to_be_bytes());
        limit(
            &number.to_string(),
            vec![host(address)],
            vec![host(address)],
        )
    };
    let error = addresses_of(&policy((0..65).map(one_each).collect()))
        .unwrap_err()
        .to_string();
    assert_eq!(
        error,
        "the policy has 65 different source lists, and at most 64 fit"
    );
    let error = compile(&policy((0..4_097).map(one_each).collect()), CAPACITY)
        .unwrap_err()
        .to_string();
    assert_eq!(error, "the policy has 4097 limits, and at most 4096 fit");
}

#[test]
fn equal_lists_of_limits_share_a_service() {
    let to = (0..200_u32).map(|number| host(IpAddr::from((0x0a00_0000 + number).to_be_bytes())));
    let many = limit("many", to.collect(), Vec::new());
    let tables = addresses_of(&policy(vec![many])).unwrap().0.destinations;
    assert_eq!((tables.services.len(), tables.entries.len()), (1, 200));
}
