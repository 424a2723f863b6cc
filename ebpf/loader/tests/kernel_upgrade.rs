//! Changes between layouts of maps: wherever a handover is interrupted, nothing is spent twice, counted twice,
//! or lost.
//! Guarantee 5.

use std::{fs, mem::offset_of, net::IpAddr, os::unix::process::ExitStatusExt as _};

use aya::maps::{Array, Map, MapData};
use weir_abi::{LimitSlot, maps};
use weir_loader::{GrantRequest, LoadError, LoadOptions, Step};
use weir_model::{
    Amount, Limit, LimitId, Nanos, Policy, Scale,
    policy::{Key, OnExpiry, Promise},
};

use crate::kernel_support::{
    TestHost, Wire, amount, frames, ip, policy, udp_limit,
    upgrade::{self, Build, Counted, Loaded, VERSION},
    wait_for,
};

const SMALL: Build = Build::current(128, 1 << 14);
const LARGE: Build = Build::current(256, 1 << 16);
const LATER: Build = Build::other(128, 1 << 14);

/// Number of limits whose tokens only change through packets. It needs more than one call of the install
/// program.
const EXACT: u8 = 40;
const TOKENS: u64 = 3;
/// Few enough that two sources share a slot of these tables only once in a million runs.
const SOURCES: u8 = 6;
/// Tokens of each source. Refilling them takes a quarter of an hour.
const OF_SOURCE: u64 = 6;
/// The last two bytes of a destination.
type Place = [u8; 2];
/// The network of the exact limits, each with one address.
const EXACT_NET: u8 = 1;
/// The destination of a limit that fails open.
const OPEN: Place = [2, 1];
const LEASED: Place = [2, 2];
/// The destination of the keyed limit.
const KEYED: Place = [2, 3];
const LOCAL: Place = [2, 4];
const UNFUNDED: Place = [2, 5];
/// A destination without limits.
const FREE: Place = [9, 9];

fn exact(index: u8) -> String {
    format!("exact-{index}")
}

fn at(name: &str, place: Place) -> Limit {
    let [net, host] = place;
    udp_limit(name, &[&format!("198.18.{net}.{host}/32")], &[])
}

fn the_policy() -> Policy {
    let mut limits: Vec<Limit> = (0..EXACT)
        .map(|index| at(&exact(index), [EXACT_NET, index]))
        .collect();
    let mut open = at("open", OPEN);
    open.on_expiry = OnExpiry::Open;
    let mut keyed = at("keyed", KEYED);
    keyed.promise = Promise::Local;
    keyed.per = Some(Key::default());
    keyed.scale = Scale { fraction_bits: 10 };
    keyed.budget = amount(1, OF_SOURCE << 10);
    keyed.floor = keyed.budget;
    keyed.smallest_burst = weir_model::Units(1 << 10);
    limits.extend([open, at("leased", LEASED), keyed]);
    policy(limits)
}

fn from_to(source: u8, place: Place) -> Vec<u8> {
    let source: IpAddr = [198, 18, 7, source].into();
    let destination = [198, 18, place[0], place[1]].into();
    frames::udp(source, destination, (4_000, 53), 60)
}

fn to(place: Place) -> Vec<u8> {
    from_to(0, place)
}

fn to_exact(index: u8) -> Vec<u8> {
    to([EXACT_NET, index])
}

fn from_source(source: u8) -> Vec<u8> {
    from_to(source, KEYED)
}

/// Activates the policy, fills the exact buckets, and spends one token of each.
fn begin(host: &TestHost, build: Build) -> Spent {
    let mut loaded = build.load(&build.options(host, None)).unwrap();
    loaded.activate(&the_policy());
    let mut grants: Vec<GrantRequest> = (0..EXACT)
        .map(|index| grant(&exact(index), amount(1 << 40, TOKENS), Nanos::NEVER))
        .collect();
    install(&mut loaded, &grants);
    for grant in &mut grants {
        // The tokens stay, and no new ones arrive.
        grant.amount.rate = amount(0, 0).rate;
    }
    let leased = GrantRequest {
        floor: amount(3, 2),
        ..grant(
            "leased",
            amount(1_000, 100),
            Nanos(weir_loader::now().0 + 600_000_000_000),
        )
    };
    let ended = grant(
        "open",
        amount(1_000, 100),
        Nanos(weir_loader::now().0 + 1_000_000),
    );
    grants.extend([leased, ended]);
    install(&mut loaded, &grants);
    wait_for("the end of a grant", || {
        weir_loader::now().0 > ended.expires.0
    });
    let mut spent = Spent {
        held: loaded.held("leased"),
        ..Spent::default()
    };
    spent.spend(&loaded, 1);
    assert_eq!(spent.exact, [1; EXACT as usize]);
    assert_eq!(spent.keyed, [1; SOURCES as usize]);
    spent
}

fn grant(limit: &str, amount: Amount, expires: Nanos) -> GrantRequest {
    GrantRequest {
        limit: LimitId::of(limit),
        amount,
        floor: Amount::ZERO,
        expires,
    }
}

fn install(loaded: &mut Loaded, grants: &[GrantRequest]) {
    use weir_other_loader as other;
    match loaded {
        Loaded::Own(dataplane) => drop(dataplane.install(grants).unwrap()),
        Loaded::Other(dataplane) => {
            let grants: Vec<_> = grants
                .iter()
                .map(|grant| other::GrantRequest {
                    limit: grant.limit,
                    amount: grant.amount,
                    floor: grant.floor,
                    expires: grant.expires,
                })
                .collect();
            drop(dataplane.install(&grants).unwrap());
        }
    }
}

/// The packets that have passed so far.
#[derive(Debug, Default)]
struct Spent {
    frames: u64,
    offered: u64,
    offered_by_source: u64,
    exact: Vec<u64>,
    keyed: Vec<u64>,
    held: String,
}

impl Spent {
    /// Sends some packets to each bucket through the loaded program.
    fn spend(&mut self, loaded: &Loaded, packets: u64) {
        self.exact.resize(EXACT as usize, 0);
        self.keyed.resize(SOURCES as usize, 0);
        for _ in 0..packets {
            for index in 0..EXACT {
                let passed = loaded.passes(&to_exact(index));
                self.exact[index as usize] += u64::from(passed);
            }
            for source in 0..SOURCES {
                let passed = loaded.passes(&from_source(source));
                self.keyed[source as usize] += u64::from(passed);
            }
        }
        self.offered += packets;
        self.offered_by_source += packets * u64::from(SOURCES);
        self.frames += packets * (u64::from(EXACT) + u64::from(SOURCES));
    }

    /// Sends one packet to each bucket through the attached program, whichever that is. Returns true if the
    /// limit that fails open let one pass.
    fn spend_on_wire(&mut self, far: &Wire, near: &Wire) -> bool {
        for index in 0..EXACT {
            far.send(&to_exact(index));
        }
        for source in 0..SOURCES {
            far.send(&from_source(source));
        }
        far.send(&to(OPEN));
        // Packets arrive in order, so this one is the last.
        far.send(&to(FREE));
        let mut failed_open = false;
        let mut is_last = false;
        wait_for("the last packet", || {
            while let Some(frame) = near.receive() {
                match [frame[32], frame[33]] {
                    [EXACT_NET, index] => self.exact[usize::from(index)] += 1,
                    KEYED => self.keyed[usize::from(frame[29])] += 1,
                    OPEN => failed_open = true,
                    place => is_last = place == FREE,
                }
            }
            is_last
        });
        self.offered += 1;
        self.offered_by_source += u64::from(SOURCES);
        self.frames += u64::from(EXACT) + u64::from(SOURCES) + 2;
        failed_open
    }

    /// Spends all remaining tokens, and checks their number.
    fn check(mut self, loaded: &Loaded, what: &str) {
        assert_eq!(loaded.active_policy(), VERSION, "{what}");
        self.spend(loaded, TOKENS + OF_SOURCE);
        assert_eq!(self.exact, [TOKENS; EXACT as usize], "{what}");
        assert_eq!(self.keyed, [OF_SOURCE; SOURCES as usize], "{what}");
        assert_eq!(loaded.received(), self.frames, "{what}");
        let counted = Counted {
            offered: self.offered,
            passed: TOKENS,
        };
        for index in 0..EXACT {
            assert_eq!(loaded.counted(&exact(index)), counted, "{what}");
        }
        let keyed = Counted {
            offered: self.offered_by_source,
            passed: OF_SOURCE * u64::from(SOURCES),
        };
        assert_eq!(loaded.counted("keyed"), keyed, "{what}");
        assert_eq!(loaded.held("leased"), self.held, "{what}");
        assert!(loaded.passes(&to(OPEN)), "{what}");
    }
}

/// Returns the directories of the group.
fn layouts(host: &TestHost) -> Vec<String> {
    let entries = fs::read_dir(host.bpffs().join("weir/test")).unwrap();
    let mut names: Vec<_> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort_unstable();
    names
}

#[test]
fn an_upgrade_keeps_all_state() {
    for (from, to) in [(SMALL, LATER), (LATER, LARGE), (LARGE, SMALL)] {
        TestHost::run(|host| {
            host.wire("near", "far");
            let (far, near) = (Wire::open("far"), Wire::open("near"));
            let mut spent = begin(host, from);
            let loaded = to.load(&to.options(host, Some(the_policy()))).unwrap();
            assert_eq!(layouts(host), [to.layout()]);
            assert!(spent.spend_on_wire(&far, &near));
            spent.check(&loaded, &format!("{from:?} to {to:?}"));
        });
    }
}

/// Runs the other process of these tests.
#[test]
#[ignore = "started by the others"]
fn another_process() {
    upgrade::be_started(the_policy());
}

fn killed_after(step: Step, from: Build, to: Build, next: Build) {
    let what = format!("{from:?} to {to:?}, killed after {step:?}, then {next:?}");
    TestHost::run(|host| {
        host.wire("near", "far");
        let (far, near) = (Wire::open("far"), Wire::open("near"));
        let mut spent = begin(host, from);
        let options = to.options(host, Some(the_policy()));
        let mut child = upgrade::start(module_path!(), &options, to, Some(step));
        drop(child.stdin.take());
        let status = child.wait().unwrap();
        // A shared table is not copied.
        let is_reached = step != Step::Keys || from.key_slots != to.key_slots;
        assert_eq!(
            status.signal(),
            is_reached.then_some(libc::SIGKILL),
            "{what}"
        );

        // The active program spends existing tokens, or none.
        let failed_open = spent.spend_on_wire(&far, &near);
        if matches!(step, Step::FirstLink | Step::Links) {
            assert!(!failed_open, "{what}");
            assert_eq!(spent.exact, [1; EXACT as usize], "{what}");
        }
        let loaded = next.load(&next.options(host, Some(the_policy()))).unwrap();
        assert_eq!(layouts(host), [next.layout()], "{what}");
        assert!(spent.spend_on_wire(&far, &near), "{what}");
        spent.check(&loaded, &what);
    });
}

#[test]
fn an_interrupted_handover_is_finished() {
    for step in Step::ALL {
        killed_after(step, SMALL, LATER, LATER);
    }
}

#[test]
fn an_interrupted_handover_to_other_sizes_is_finished() {
    for step in Step::ALL {
        killed_after(step, LARGE, SMALL, SMALL);
    }
}

#[test]
fn the_former_version_finishes_a_handover() {
    for step in Step::ALL {
        killed_after(step, SMALL, LATER, SMALL);
    }
}

#[test]
fn a_third_version_finishes_a_handover() {
    for step in Step::ALL {
        killed_after(step, SMALL, LARGE, LATER);
    }
}

#[test]
fn another_version_needs_the_saved_policy() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let mut spent = begin(host, LATER);
        let error = weir_loader::load(&SMALL.options(host, None)).unwrap_err();
        assert!(matches!(error, LoadError::UnknownPolicy { .. }), "{error}");
        assert!(error.to_string().contains("--detach"), "{error}");
        let small = LoadOptions {
            sizes: weir_loader::Sizes {
                limit_slots: 64,
                key_slots: SMALL.key_slots,
                ..weir_loader::Sizes::default()
            },
            ..SMALL.options(host, Some(the_policy()))
        };
        let error = weir_loader::load(&small).unwrap_err();
        assert!(matches!(error, LoadError::PolicyRefused { .. }), "{error}");
        // Nothing has changed.
        let (far, near) = (Wire::open("far"), Wire::open("near"));
        assert_eq!(layouts(host), [LATER.layout()]);
        assert!(spent.spend_on_wire(&far, &near));
        let loaded = LATER.load(&LATER.options(host, None)).unwrap();
        spent.check(&loaded, "the later version again");
    });
}

#[test]
fn new_sizes_need_the_saved_policy() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let spent = begin(host, SMALL);
        let loaded = LARGE.load(&LARGE.options(host, None)).unwrap();
        assert_eq!(layouts(host), [SMALL.layout()]);
        spent.check(&loaded, "sizes as they were");
    });
}

#[test]
fn an_incomplete_layout_is_left_alone() {
    for missing in ["install", "COUNTERS", "KEYS", "weir_xdp"] {
        TestHost::run(|host| {
            host.wire("near", "far");
            let mut spent = begin(host, SMALL);
            let layout = host.bpffs().join("weir/test").join(SMALL.layout());
            fs::remove_file(layout.join(missing)).unwrap();
            let error = weir_loader::load(&LARGE.options(host, Some(the_policy()))).unwrap_err();
            assert!(matches!(error, LoadError::CannotTakeOver { .. }), "{error}");
            assert!(error.to_string().contains(missing), "{error}");
            assert_eq!(layouts(host), [SMALL.layout()]);
            let (far, near) = (Wire::open("far"), Wire::open("near"));
            spent.spend_on_wire(&far, &near);
            assert_eq!(spent.exact, [2; EXACT as usize]);
            // The remedy in the message works.
            weir_loader::detach(&host.bpffs(), "test").unwrap();
            LARGE.load(&LARGE.options(host, None)).unwrap();
        });
    }
}

#[test]
fn a_refusing_interface_does_not_undo_the_handover() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let mut spent = begin(host, SMALL);
        let mut options = LATER.options(host, Some(the_policy()));
        options.interfaces = crate::kernel_support::named(&["near", "lo"]);
        let loaded = LATER.load(&options).unwrap();
        assert_eq!(layouts(host), [LATER.layout()]);
        let (far, near) = (Wire::open("far"), Wire::open("near"));
        assert!(spent.spend_on_wire(&far, &near));
        spent.check(&loaded, "beside a refusal");
    });
}

#[test]
fn an_upgrade_can_change_the_mode_too() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let spent = begin(host, SMALL);
        let mut options = LARGE.options(host, Some(the_policy()));
        options.mode = weir_loader::AttachMode::Generic;
        let mut dataplane = host.load(&options).unwrap();
        let state = dataplane.take_coverage().unwrap().states().remove(0);
        assert_eq!(state.hook, weir_loader::Hook::Generic, "{}", state.reason);
        spent.check(&Loaded::Own(dataplane), "in another mode");
    });
}

#[test]
fn limits_without_old_state_start_empty() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let spent = begin(host, SMALL);
        let mut limits: Vec<Limit> = the_policy().limits.to_vec();
        let mut local = at("local", LOCAL);
        local.promise = Promise::Local;
        local.budget = amount(1 << 30, 5);
        limits.extend([local, at("unfunded", UNFUNDED)]);
        let extended = policy(limits);
        let mut loaded = LARGE
            .load(&LARGE.options(host, Some(extended.clone())))
            .unwrap();
        // The local limit gets its grant when the daemon activates its policy.
        assert!(!loaded.passes(&to(LOCAL)));
        loaded.activate(&extended);
        wait_for("a grant", || loaded.passes(&to(LOCAL)));
        assert!(!loaded.passes(&to(UNFUNDED)));
        assert!(
            loaded.held("unfunded").contains("Nanos(0)"),
            "{}",
            loaded.held("unfunded")
        );
        drop(spent);
    });
}

#[test]
fn a_missing_interface_does_not_prevent_an_upgrade() {
    TestHost::run(|host| {
        host.wire("near", "far");
        begin(host, SMALL);
        ip(&["link", "del", "near"]);
        host.wire("near", "far");
        LATER
            .load(&LATER.options(host, Some(the_policy())))
            .unwrap();
        assert_eq!(layouts(host), [LATER.layout()]);
        let (far, near) = (Wire::open("far"), Wire::open("near"));
        far.send(&to(FREE));
        wait_for("a packet", || near.receive().is_some());
    });
}

/// Some versions with layout 4 give a slot to another limit without clearing its `max_reserve`.
#[test]
fn a_stale_reserve_from_a_downgrade_closes_no_limit() {
    const WORDS: usize = size_of::<LimitSlot>() / size_of::<u64>();
    const PACKET: u64 = 1 << 20;
    let mut small = at("small", LOCAL);
    small.promise = Promise::Local;
    small.scale = Scale { fraction_bits: 20 };
    small.budget = amount(1_000_000 * PACKET, PACKET);
    let small = policy([small]);
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = SMALL.options(host, Some(small.clone()));
        let mut loaded = SMALL.load(&options).unwrap();
        loaded.activate(&small);
        wait_for("a token", || loaded.passes(&to(LOCAL)));

        let group = host.bpffs().join("weir/test");
        let pinned = MapData::from_pin(group.join(SMALL.layout()).join(maps::LIMITS));
        let mut slots = Array::<_, [u64; WORDS]>::try_from(Map::Array(pinned.unwrap())).unwrap();
        let mut slot = slots.get(&0, 0).unwrap();
        slot[offset_of!(LimitSlot, max_reserve) / size_of::<u64>()] = 64;
        slots.set(0, &slot, 0).unwrap();
        assert!((0..1_000).all(|_| !loaded.passes(&to(LOCAL))));
        drop(loaded);
        let older = format!("v4-{}-{}", SMALL.limit_slots, SMALL.key_slots);
        fs::rename(group.join(SMALL.layout()), group.join(older)).unwrap();

        let mut loaded = SMALL.load(&options).unwrap();
        loaded.activate(&small);
        wait_for("a token after the upgrade", || loaded.passes(&to(LOCAL)));
    });
}
