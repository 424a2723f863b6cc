//! Weir's additions to limits files, alone and together with the other keys.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use weir_gate_core::descriptors::Entry;
use weir_ratelimit::files::Loaded;

use super::{YEAR, expect, expect_all, overridden};
use crate::ratelimit::support::{Server, http, limits, request, until};

#[tokio::test]
async fn all_windows_of_a_descriptor_hold() {
    let file = limits(
        "- {key: k, <9>, descriptors: [{key: a, <4>}]}
         - {key: k, <2, unit_multiplier: 2, name: long>, descriptors: [{key: b, <5>}]}
         - {key: vip, rate_limit: {unlimited: true, replaces: [name: long]}}
         - {key: tie, <1>}
         - {key: tie, <0, unit_multiplier: 100>}
         - {key: tie, <1, unit_multiplier: 2>}
         - {key: q, quota_mode: true, <1>}
         - {key: q, quota_mode: true, <9, unit_multiplier: 2>}",
    );
    let cases = [
        ("k=1 none=1 k=2", "ok: ok 1/2, ok 0/-, ok 1/2"),
        ("k=1", "ok: ok 0/2"),
        ("k=1", "over: over 0/2"),
        ("k=1 vip=1", "ok: ok 5/9, ok 4294967295/-"),
        ("k=1,a=1 k=1,b=1", "ok: ok 3/4, ok 4/5"),
        // Of the windows that refuse, the status shows the last to end.
        ("tie=1 tie=1", "over: over 0/0, over 0/0"),
        // One window uses a quota up.
        ("q=1", "ok: ok 0/1"),
        ("q=1", "over: over 0/1"),
        ("q=1 q=2", "ok: over 0/1, ok 0/1"),
    ];
    let server = expect_all(Server::new(&file), &cases).await;
    for (name, hits) in [("total_hits", 5), ("within_limit", 4), ("over_limit", 1)] {
        let name = format!("ratelimit.service.rate_limit.edge.k.{name}");
        assert_eq!(server.metric(&name).await, hits, "{name}");
    }
    let mut refund = request("k=1");
    refund.hits_addend = 2;
    refund.descriptors[0].is_negative_hits = true;
    expect(&server, refund, "ok: ok 1/2").await;
    expect(&server, request("k=1 vip=1"), "ok: ok 6/9, ok 4294967295/-").await;
    expect(&server, overridden("tie=2", YEAR, None), "ok: ok 0/1").await;
}

#[tokio::test]
async fn an_added_window_leaves_the_counters_of_the_others() {
    let server = Server::new(&limits("- {key: k, <3>}"));
    let server = expect_all(server, &[("k=1", "ok: ok 2/3")]).await;
    server.write_limits(&limits(
        "- {key: k, <9, unit_multiplier: 2, burst: 7>}
         - {key: k, <3, unit_multiplier: 1>}",
    ));
    let listing = "\
        edge.k: unit=YEAR requests_per_unit=9 unit_multiplier=2 burst=7, shadow_mode: false, quota_mode: false\n\
        edge.k: unit=YEAR requests_per_unit=3, shadow_mode: false, quota_mode: false\n";
    until("both windows are listed", async || {
        http(server.debug, "/rlconfig", &[], "").await.unwrap().body == listing
    })
    .await;
    expect(&server, request("k=1"), "ok: ok 1/3").await;
}

#[tokio::test]
async fn a_shadow_window_does_not_hide_a_real_one() {
    let file = limits(
        "- {key: k, shadow_mode: true, <0, unit_multiplier: 100>}
         - {key: k, <1>}",
    );
    for stops in [false, true] {
        let server = Server::new(&file).with("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT", stops);
        expect_all(server, &[("k=1", "ok: ok 0/0"), ("k=1", "over: over 0/1")]).await;
    }
}

#[tokio::test]
async fn a_bucket_counts_no_refused_request() {
    let file = limits("- {key: k, <1, burst: 5>}\n- {key: zero, <0>}");
    for stops in [false, true] {
        let server = Server::new(&file).with("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT", stops);
        let server = server.start().await;
        for (descriptors, hits, expected) in [
            ("k=1", 6_i64, "over: over 0/1"),
            ("k=1", 2, "ok: ok 3/1"),
            ("k=1", 4, "over: over 0/1"),
            ("k=1 zero=1", 1, "over: ok 3/1, over 0/0"),
            ("k=1", 0, "ok: ok 3/1"),
            ("k=1", 3, "ok: ok 0/1"),
            ("k=1 zero=1", 1, "over: over 0/1, over 0/0"),
            ("k=1", 0, "over: over 0/1"),
            ("k=1", -1, "ok: ok 1/1"),
            ("k=1", -99, "ok: ok 5/1"),
        ] {
            let mut request = request(descriptors);
            request.descriptors[0].hits_addend = Some(hits.unsigned_abs());
            request.descriptors[0].is_negative_hits = hits < 0;
            expect(&server, request, expected).await;
        }
        let over = "ratelimit.service.rate_limit.edge.k.over_limit";
        assert_eq!(server.metric(over).await, 6 + 4 + 1);
    }
}

#[tokio::test]
async fn a_bucket_refills_before_its_unit_ends() {
    let server = Server::new(&limits("- {key: k, <300000000, burst: 1>}"))
        .start()
        .await;
    for _ in 0..3 {
        until("a token is there", async || {
            super::summary(&server.ask(request("k=1")).await.unwrap()).starts_with("ok")
        })
        .await;
    }
}

const PREFIXES: &str = "
    - {key: ip, <10>}
    - {key: ip, value: '192.*', <20>}
    - {key: ip, value: 192.0.2.0/24, match: prefix, <30>}
    - {key: ip, value: 192.0.2.128/25, match: prefix, <40>}
    - {key: ip, value: 192.0.2.7, <0>}
    - {key: ip, value: '2001:db8::/32', match: prefix, <50>, descriptors: [{key: user, <5>}]}
    - {key: ip, value: '2001:db8::7', <0>}
    - {key: ip, value: 198.51.100.0/24, match: prefix, share_threshold: true, <60>}
    - {key: ip, value: 203.0.113.0/24, <70>}";

#[tokio::test]
async fn the_longest_prefix_matches_after_the_exact_value() {
    let cases = [
        ("ip=192.0.2.0 ip=192.0.2.127", "ok: ok 29/30, ok 29/30"),
        ("ip=192.0.2.128 ip=192.0.3.0", "ok: ok 39/40, ok 19/20"),
        ("ip=192.0.2.7", "over: over 0/0"),
        ("ip=2001:db8::1 ip=2001:db9::1", "ok: ok 49/50, ok 9/10"),
        ("ip=198.51.100.1 ip=198.51.100.2", "ok: ok 59/60, ok 58/60"),
        // Envoy's `masked_remote_address` sends prefixes.
        ("ip=192.0.2.16/28 ip=192.0.2.0/23", "ok: ok 29/30, ok 19/20"),
        // Without `match` a value is text.
        ("ip=203.0.113.1 ip=203.0.113.0/24", "ok: ok 9/10, ok 69/70"),
        (
            "ip=text ip= other=192.0.2.1",
            "ok: ok 9/10, ok 9/10, ok 0/-",
        ),
    ];
    expect_all(Server::new(&limits(PREFIXES)), &cases).await;
}

#[tokio::test]
async fn another_spelling_of_an_address_gains_nothing_from_a_prefix() {
    let cases = [
        ("ip=192.0.2.1 ip=::ffff:c000:201", "ok: ok 29/30, ok 28/30"),
        ("ip=2001:db8::a,user=1", "ok: ok 4/5"),
        ("ip=2001:DB8:0::0A,user=1", "ok: ok 3/5"),
        ("ip=::ffff:192.0.2.7", "over: over 0/0"),
        ("ip=192.0.2.7/32", "over: over 0/0"),
        ("ip=2001:0db8::7", "over: over 0/0"),
        ("ip=192.0.2.07 ip=192.0.2.7:80", "ok: ok 19/20, ok 19/20"),
    ];
    expect_all(Server::new(&limits(PREFIXES)), &cases).await;
}

#[test]
fn a_prefix_matches_exactly_the_addresses_with_its_leading_bits() {
    for seed in 0..500 {
        let mut random = fastrand::Rng::with_seed(seed);
        let width = if random.bool() { 32 } else { 128 };
        let address = |bits: u128| match width {
            32 => IpAddr::from(Ipv4Addr::from((bits >> 96) as u32)),
            _ => Ipv6Addr::from(bits).into(),
        };
        let bits = random.u128(..);
        let length = random.u32(..=width);
        let first = address(bits & !u128::MAX.unbounded_shr(length));
        let file = limits(&format!(
            "- {{key: ip, value: '{first}/{length}', match: prefix}}"
        ));
        let loaded = Loaded::default().add("f", file.as_bytes(), false).unwrap();
        let flipped = random.u32(..width);
        let entry = Entry {
            key: "ip".to_owned(),
            value: address(bits ^ (1 << (127 - flipped))).to_string(),
        };
        let matched = loaded.limits.matched_entries("edge", &[entry]);
        assert_eq!(matched, Some((flipped >= length).into()), "seed {seed}");
    }
}

#[test]
fn errors_in_additions_have_their_line_and_remedy() {
    const DUPLICATE: &str = "duplicate descriptor composite key";
    let nine = (1..=9).map(|units| format!("- {{key: k, <1, unit_multiplier: {units}>}}\n"));
    let nine: String = nine.collect();
    #[rustfmt::skip]
    let cases = [
        ("- {key: k, <1, burst: 0>}", "a whole number from 1"),
        ("- {key: k, <1, unit_multiplier: -5>}", "a whole number from 1"),
        ("- {key: k, <0, burst: 1>}", "to refuse everything, remove `burst`"),
        ("- {key: k, <1, burst: 101>}", "100 years to refill"),
        ("- {key: k, <1, unit_multiplier: 100, burst: 4294967295>}", "100 years to refill"),
        ("- {key: k, <1, unit_multiplier: 4294967295>}", "longer than 100 years"),
        ("- {key: k, rate_limit: {unlimited: true, burst: 1}}", "cannot have `burst`"),
        ("- {key: k, rate_limit: {unlimited: true, unit_multiplier: 2}}", "cannot have `unit_multiplier`"),
        ("- {key: k, unit_multiplier: 5, <1>}", "move it to `rate_limit`"),
        ("- {key: k, <1, match: prefix>}", "move it to a descriptor"),
        ("- {key: k, match: regex}", "expected `prefix`"),
        ("- {key: k, match: prefix}", "needs a value such as"),
        ("- {key: k, match: prefix, value: /api}", "text is matched with `*`"),
        ("- {key: k, match: prefix, value: 192.0.2.1/24}", "did you mean 192.0.2.0/24?"),
        ("- {key: 'k*', match: prefix, value: '::/0'}", "a key without `*`"),
        ("- {key: k, match: prefix, value: '::/0'}\n- {key: k, match: prefix, value: '0::/0'}", "the same prefix"),
        ("- {key: k, match: prefix, value: '::/0', <1>}\n- {key: k, value: '::/0', <1, unit_multiplier: 2>}", DUPLICATE),
        ("- {key: k, <1>}\n- {key: k, <2>}", DUPLICATE),
        ("- {key: k, <1>}\n- {key: k, rate_limit: {unit: day, unit_multiplier: 365}}", DUPLICATE),
        ("- {key: k, <1>}\n- {key: k, rate_limit: {unlimited: true}}", DUPLICATE),
        ("- {key: k}\n- {key: k, <1>}", DUPLICATE),
        (&nine, "more than 8 windows"),
    ];
    for (descriptors, words) in cases {
        let file = limits(descriptors);
        let loaded = Loaded::default().add("f", file.as_bytes(), false);
        let error = loaded.map(drop).expect_err(descriptors).to_string();
        let place = format!("f:{}:", file.lines().count());
        assert!(
            error.starts_with(&place) && error.contains(words),
            "{error}"
        );
    }
}
