//! Runs the limiter's corpus of frames in the kernel, and checks verdicts, reasons and counts.

use std::path::Path;

use weir_abi::{Reason, Totals};
use weir_loader::{AttachMode, Dataplane};
use weir_model::{
    Cost, Limit, Nanos, PolicyVersion,
    policy::{Fragments, PortRange, Protocol, TcpFlags},
};

use crate::{
    corpus::{Fixture, LIMITS, read_all},
    kernel_support::{TestHost, can_run_at_tc, limit, policy, udp_limit},
};

/// Minimum length of a frame in a test run: an Ethernet header.
const SHORTEST: usize = 14;
/// The length of a frame with an MTU of 9,000.
const JUMBO: usize = 9_014;

fn frames() -> Vec<Fixture> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../limiter/tests/corpus");
    let mut frames = read_all(&corpus);
    frames.retain(|frame| frame.bytes.len() >= SHORTEST);
    frames
}

/// Returns the limit that a fixture refers to. No grants are installed, so all buckets are empty.
fn limit_for(name: &str) -> Limit {
    let mut named = limit(name);
    match name {
        "dns" => named = udp_limit(name, &[], &[(53, 53)]),
        "web" => {
            named.matches.protocol = Protocol::Tcp;
            named.matches.ports = vec![PortRange {
                first: 443,
                last: 443,
            }];
        }
        "syn" => named.cost = Cost::Connections,
        "quic" => {
            named.cost = Cost::Connections;
            named.quic = true;
        }
        "icmp" => named.matches.protocol = Protocol::Icmp,
        "reset" => {
            const RESET: u8 = 0x04;
            named.matches.protocol = Protocol::Tcp;
            named.matches.tcp_flags = TcpFlags {
                mask: RESET,
                value: RESET,
            };
        }
        "fragments" => named.matches.fragments = Fragments::Only,
        "all" => {}
        other => panic!("no limit {other}"),
    }
    named
}

/// Longer than the memory for fragments, and long enough to refill all buckets.
const PAUSE: u64 = 100_000_000_000;

/// Returns the only reason that the kernel counted for a frame, independent of earlier frames.
fn reason(
    dataplane: &mut Dataplane,
    frame: &Fixture,
    run: impl FnOnce(&Dataplane) -> bool,
) -> Reason {
    let before = dataplane.counters().unwrap().totals;
    let now = (1 << 40) + before.received.packets * PAUSE;
    dataplane.set_test_clock(Nanos(now)).unwrap();
    let passes = run(dataplane);
    let after = dataplane.counters().unwrap().totals;
    let counted = |totals: &Totals, reason: Reason| totals.by_reason[reason as usize];
    let since = |reason: &Reason| {
        let (now, then) = (counted(&after, *reason), counted(&before, *reason));
        now.packets - then.packets == 1 && now.bytes - then.bytes == frame.bytes.len() as u64
    };
    let mut reasons = Reason::ALL.iter().filter(|reason| since(reason));
    let reason = *reasons.next().unwrap();
    assert_eq!(reasons.next(), None, "{}", frame.name);
    assert_eq!(after.received.packets, before.received.packets + 1);
    assert_eq!(passes, reason.passes(), "{}", frame.name);
    reason
}

#[test]
fn the_kernel_handles_the_corpus_correctly() {
    check_corpus(AttachMode::Native, &frames());
}

#[test]
fn the_tc_hook_handles_the_corpus_correctly() {
    let mut frames = frames();
    frames.retain(|frame| can_run_at_tc(&frame.bytes));
    TestHost::run(|host| {
        // Up to Linux 6.18, a test run at tc takes less than a page. `kernel_tc` sends jumbo frames over a link.
        if let Err(error) = host.load_detached_in(AttachMode::Tc).run_frame(&[0; JUMBO]) {
            println!("this kernel cannot run a jumbo frame: {error}");
            frames.retain(|frame| frame.bytes.len() < JUMBO);
        }
    });
    check_corpus(AttachMode::Tc, &frames);
}

fn check_corpus(mode: AttachMode, frames: &[Fixture]) {
    TestHost::run(|host| {
        let mut dataplane = host.load_detached_in(mode);
        for (version, name) in (1..).zip(["all"].iter().chain(&LIMITS)) {
            let policy = policy([limit_for(name)]);
            dataplane.activate(&policy, PolicyVersion(version)).unwrap();
            for frame in frames {
                let run = |dataplane: &Dataplane| dataplane.run_frame(&frame.bytes).unwrap();
                let reason = reason(&mut dataplane, frame, run);
                let applies = *name == "all" || frame.limits.iter().any(|limit| limit == name);
                let expected = match frame.reason.as_str() {
                    "over_limit" if !applies => &frame.unmatched,
                    other => other,
                };
                assert_eq!(reason.name(), expected, "{} under {name}", frame.name);
                assert!(*name != "all" || reason.passes() == frame.passes);
            }
        }
    });
}

/// Some drivers store the end of a frame, or all of it, where programs cannot read it directly.
#[test]
fn scattered_frames_get_the_same_verdict() {
    TestHost::run(|host| {
        let mut dataplane = host.load_detached();
        let frames = frames();
        if let Err(error) = dataplane.run_scattered_frame(&frames[0].bytes, 0) {
            println!("this kernel cannot run it: {error}");
            return;
        }
        for (version, name) in (1..).zip(["all", "quic"]) {
            let policy = policy([limit_for(name)]);
            dataplane.activate(&policy, PolicyVersion(version)).unwrap();
            for frame in &frames {
                let whole = |dataplane: &Dataplane| dataplane.run_frame(&frame.bytes).unwrap();
                let expected = reason(&mut dataplane, frame, whole);
                let length = frame.bytes.len() as u32;
                for linear in (0..length.min(160)).chain([length - 1]) {
                    let run = |dataplane: &Dataplane| {
                        dataplane.run_scattered_frame(&frame.bytes, linear).unwrap()
                    };
                    let reason = reason(&mut dataplane, frame, run);
                    assert_eq!(reason, expected, "{}, {linear} bytes", frame.name);
                }
            }
        }
    });
}
