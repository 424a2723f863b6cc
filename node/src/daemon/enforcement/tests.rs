//! Enforcement while policies change, with a real kernel and state file.

#![allow(clippy::unwrap_used)]

mod full_disk;
mod lists;

use std::{collections::BTreeMap, ffi::CString, io, path::Path, thread, time::Duration};

use weir_coord_core::{follower::Command, host::SavedFloor, record::MemberRecord};
use weir_loader::{Interfaces, LoadOptions, detach, load};
use weir_model::{
    Amount, Generation, HotKey, Policy,
    message::{Commit, ProposalId, Propose, Timestamp},
    prefix::Prefix,
};
use weir_testkit::wait_until;

use super::*;
use crate::daemon::lists::listed_paths;

const GROUP: &str = "test";
const NODE: NodeId = NodeId::from_u128(7);
const LONG_LEASE: Duration = Duration::from_secs(3_600);

/// Removes the programs and unmounts their file system when it is dropped.
struct Host {
    directory: tempfile::TempDir,
}

impl Drop for Host {
    fn drop(&mut self) {
        let bpffs = self.directory.path().join("bpf");
        let _ = detach(&bpffs, GROUP);
        let path = CString::new(bpffs.to_str().unwrap_or_default()).unwrap_or_default();
        // SAFETY: the path ends with a zero byte.
        unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH) };
    }
}

/// Runs `test` on a host without interfaces, whose state is in the directory.
fn on_host(test: impl FnOnce(&Path, Enforcement) + Send) {
    thread::scope(|scope| {
        let on_host = scope.spawn(|| {
            // SAFETY: the call takes no pointers, and only this thread changes its namespace.
            let left = unsafe { libc::unshare(libc::CLONE_NEWNET) };
            let error = io::Error::last_os_error();
            assert_eq!(left, 0, "kernel tests need root: {error}");
            let host = Host {
                directory: tempfile::tempdir().unwrap(),
            };
            let directory = host.directory.path();
            let dataplane = load(&LoadOptions {
                group: GROUP.to_owned(),
                ..LoadOptions::new(Interfaces::Named(Vec::new()), directory.join("bpf"))
            });
            let state_file = StateFile::open(&directory.join("state"), NODE, "test").unwrap();
            test(
                directory,
                Enforcement::new(NODE, Some(dataplane.unwrap()), state_file),
            );
        });
        if let Err(panic) = on_host.join() {
            std::panic::resume_unwind(panic);
        }
    });
}

fn document(limits: &[(&str, &str, &str)]) -> String {
    let limits = limits.iter().map(|(name, rate, destinations)| {
        format!(
            "[[limit]]\nname = \"{name}\"\nrate = \"{rate} packets/s\"\nfloor = \"10%\"\n{destinations}\n"
        )
    });
    let limits: String = limits.collect();
    format!("version = 1\n[fleet]\nmax_members = 2\n{limits}")
}

fn parsed(enforcement: &Enforcement, version: PolicyVersion, text: &str) -> PolicyDocument {
    enforcement.parse(version, text).unwrap()
}

fn activate(enforcement: &mut Enforcement, version: PolicyVersion, text: &str) {
    let document = parsed(enforcement, version, text);
    if listed_paths(&document.policy).next().is_some() {
        wait_until("the lists are built", || {
            enforcement.stage_policy(&document).unwrap()
        });
    }
    enforcement.set_policy(document);
}

fn prepare(enforcement: &mut Enforcement, version: PolicyVersion, text: &str) {
    enforcement.prepare_policy(parsed(enforcement, version, text));
}

fn start_incarnation(enforcement: &mut Enforcement, incarnation: u64) {
    enforcement.update(HostUpdate::StartIncarnation {
        incarnation: Incarnation(incarnation),
        term: Term(1),
        abstention: Duration::ZERO,
    });
}

/// Makes the host a member whose saved floors are all reserved.
fn become_member(enforcement: &mut Enforcement) {
    let now = weir_loader::now();
    enforcement.limits.set_alone(&mut enforcement.host, now);
}

fn perform(enforcement: &mut Enforcement, command: Command) {
    let now = weir_loader::now();
    let sent = enforcement
        .limits
        .perform(command, &mut enforcement.host, now);
    assert_eq!(sent, None);
}

fn install(enforcement: &mut Enforcement, grants: &[Grant]) {
    let install = Command::Install {
        grants: grants.to_vec(),
        acknowledge: None,
    };
    perform(enforcement, install);
}

fn floors_of(policy: &Policy) -> BTreeMap<LimitId, SavedFloor> {
    let floor = |limit: &Limit| {
        let floor = SavedFloor {
            cost: limit.cost,
            scale: limit.scale,
            amount: limit.floor,
        };
        (limit.id, floor)
    };
    policy.limits.iter().map(floor).collect()
}

/// A policy changes the units of two limits. One has a lease, which is converted; the other has only its floor,
/// and gets a new, empty bucket.
#[test]
fn a_converted_lease_keeps_the_floors_of_other_limits() {
    on_host(|_, mut enforcement| {
        let before = document(&[("leased", "4000", ""), ("idle", "4000", "")]);
        let after = document(&[("leased", "2000", ""), ("idle", "2000", "")]);
        let [first, second] = [&before, &after].map(|text| weir_language::parse(text).unwrap());
        enforcement.host.state_file.set_floors(floors_of(&first));
        activate(&mut enforcement, PolicyVersion(1), &before);
        become_member(&mut enforcement);
        let [leased, idle] = ["leased", "idle"].map(LimitId::of);
        let lease = Grant {
            limit: leased,
            amount: first.limit(leased).unwrap().budget,
            floor: first.limit(leased).unwrap().floor,
            expires: weir_loader::now() + LONG_LEASE,
        };
        install(&mut enforcement, &[lease]);

        activate(&mut enforcement, PolicyVersion(2), &after);
        let carried = enforcement.held_of(second.limit(leased).unwrap());
        assert_eq!(carried.amount, second.limit(leased).unwrap().budget);
        assert_eq!(carried.expires, lease.expires);
        let floor = second.limit(idle).unwrap().floor;
        assert_ne!(floor, Amount::ZERO);
        let held = enforcement.held_of(second.limit(idle).unwrap());
        assert_eq!((held.floor, held.amount), (floor, floor));
        let remembered = enforcement.host.state_file.floors();
        assert_eq!(remembered, &floors_of(&second));
    });
}

/// The third document does not fit into the kernel, which has a part of it. A leader then activates the second
/// one, which was prepared before.
#[test]
fn a_prepared_policy_survives_a_failure_to_prepare_another() {
    on_host(|directory, mut enforcement| {
        let to = |network: &str| format!("to = [{network}]");
        let first = document(&[("one", "100", &to("\"198.18.1.0/24\""))]);
        let second = document(&[("two", "200", &to("\"198.18.2.0/24\""))]);
        let many: Vec<String> = (0..8)
            .map(|number| format!("\"198.18.{}.0/24\"", 100 + number))
            .collect();
        let third = format!("{}\nfrom = [\"0.0.0.0/0\"]", to(&many.join(",")));
        let third = document(&[("three", "300", &third)]);
        activate(&mut enforcement, PolicyVersion(1), &first);
        start_incarnation(&mut enforcement, 1);

        // Sources are written last, and only the third document has any.
        let pins = directory.join("bpf/weir").join(GROUP);
        let layout = std::fs::read_dir(pins).unwrap().next().unwrap().unwrap();
        enforcement
            .host
            .dataplane
            .as_mut()
            .unwrap()
            .refuse_sources(&layout.path());
        prepare(&mut enforcement, PolicyVersion(2), &second);
        assert_eq!(enforcement.follower().unwrap().prepared(), PolicyVersion(2));
        prepare(&mut enforcement, PolicyVersion(3), &third);
        assert_eq!(enforcement.follower().unwrap().prepared(), PolicyVersion(2));

        perform(&mut enforcement, Command::ActivatePolicy(PolicyVersion(2)));
        assert_eq!(enforcement.policy_version(), PolicyVersion(2));
        let known: Vec<LimitId> = enforcement.dataplane().unwrap().limits().collect();
        assert_eq!(known, [LimitId::of("two")]);
        // The limit has no grant, so its packets are dropped, and others pass.
        let passes = |network: u8| {
            let frame = udp_to([198, 18, network, 1]);
            enforcement.dataplane().unwrap().run_frame(&frame).unwrap()
        };
        assert!(!passes(2), "the active policy's limit applies");
        assert!(passes(1), "the previous policy's limit does not");
        assert!((100..108).all(passes), "the failed policy's limit does not");
    });
}

/// Only members have an unleased share of a strict keyed limit. A leaving member stops using it, and saves
/// that, before it acknowledges.
/// Guarantee 1.
#[test]
fn non_members_enforce_no_unleased_share() {
    on_host(|directory, mut enforcement| {
        let text = "version = 1\n[fleet]\nmax_members = 2\n[[limit]]\nname = \"sources\"\n\
                    per = {}\npromise = \"strict\"\nrate = \"400k packets/s\"\n[[limit]]\nname = \"elastic\"\n\
                    per = {}\npromise = \"elastic\"\nto = [\"198.18.2.0/24\"]\n\
                    rate = \"40 packets/s\"\n";
        let frame = udp_to([198, 18, 1, 1]);
        let passes =
            |enforcement: &Enforcement| enforcement.dataplane().unwrap().run_frame(&frame).unwrap();
        activate(&mut enforcement, PolicyVersion(1), text);
        start_incarnation(&mut enforcement, 1);
        assert!(!passes(&enforcement), "it is not a member yet");

        let record = MemberRecord {
            node: NODE,
            name: "node".to_owned(),
            weight: 1,
            floors: Vec::new(),
            is_drained: false,
            is_powered_off: false,
            membership_lease: None,
        };
        enforcement.update(HostUpdate::Member(Some(record.clone())));
        assert!(passes(&enforcement), "it is a member");

        let leaves = propose(1, Duration::ZERO);
        let mut answers = Vec::new();
        enforcement.receive(leaves, |answer| answers.push(answer));
        let acknowledges = |answer: &FromNode| matches!(answer, FromNode::Ack(ack) if ack.holds);
        assert!(answers.iter().any(acknowledges), "{answers:?}");
        assert!(!passes(&enforcement), "it gave its share up");
        // It is still in the roster, which is read once more.
        enforcement.update(HostUpdate::Member(Some(record.clone())));
        assert!(!passes(&enforcement));

        // The daemon restarts without ZooKeeper, and then with it.
        let dataplane = enforcement.host.dataplane;
        let state_file = StateFile::open(&directory.join("state"), NODE, "test").unwrap();
        let mut enforcement = Enforcement::new(NODE, dataplane, state_file);
        assert!(!passes(&enforcement));
        start_incarnation(&mut enforcement, 2);
        enforcement.update(HostUpdate::Member(Some(record.clone())));
        assert!(!passes(&enforcement));

        // The operator has cancelled the removal: another leader grants the host its share.
        enforcement.receive(propose(2, LONG_LEASE), |_| {});
        assert!(!passes(&enforcement), "not before the commit");
        enforcement.receive(
            ToNode::Commit(Commit {
                may_stop: false,
                borrowed: weir_model::policy::PartsPerMillion(0),
                position: position(2),
                boot_unix_ms: None,
            }),
            |_| {},
        );
        assert!(passes(&enforcement));
        let dataplane = enforcement.host.dataplane;
        let state_file = StateFile::open(&directory.join("state"), NODE, "test").unwrap();
        let mut enforcement = Enforcement::new(NODE, dataplane, state_file);
        assert!(passes(&enforcement), "a restarted member continues");
        enforcement.update(HostUpdate::Member(None));
        assert!(!passes(&enforcement));
    });
}

/// Guarantee 1, rule 21: the leader gives the share of a forgotten host to another one.
#[test]
fn the_kernel_ends_a_membership_lease_that_no_commit_renews() {
    on_host(|directory, mut enforcement| {
        let text = |rate: u32| {
            format!(
                "version = 1\n[fleet]\nmax_members = 2\n[[limit]]\nname = \"sources\"\nper = {{}}\n\
                 promise = \"strict\"\nto = [\"198.18.1.0/24\"]\nrate = \"{rate}k packets/s\"\n\
                 [[limit]]\nname = \"elastic\"\nper = {{}}\nto = [\"198.18.2.0/24\"]\nrate = \"400k packets/s\"\n"
            )
        };
        let passes = |enforcement: &Enforcement, network: u8| {
            let frame = udp_to([198, 18, network, 1]);
            enforcement.dataplane().unwrap().run_frame(&frame).unwrap()
        };
        let offer = |enforcement: &mut Enforcement, generation, membership| {
            let ToNode::Propose(propose) = propose(generation, LONG_LEASE) else {
                unreachable!("it returns a proposal");
            };
            let policy = enforcement.policy_version();
            let propose = Propose {
                policy,
                membership,
                ..propose
            };
            let mut holds = false;
            enforcement.receive(ToNode::Propose(propose), |answer| {
                holds |= matches!(answer, FromNode::Ack(ack) if ack.holds);
            });
            assert!(holds, "generation {generation}");
        };
        activate(&mut enforcement, PolicyVersion(1), &text(400));
        become_member(&mut enforcement);
        start_incarnation(&mut enforcement, 1);
        offer(&mut enforcement, 1, Some(LONG_LEASE));
        assert!(passes(&enforcement, 1));

        // A prepared policy gets the end too.
        prepare(&mut enforcement, PolicyVersion(2), &text(500));
        offer(&mut enforcement, 2, Some(Duration::ZERO));
        assert!(!passes(&enforcement, 1) && passes(&enforcement, 2));
        activate(&mut enforcement, PolicyVersion(2), &text(500));
        assert!(!passes(&enforcement, 1));

        let state_file = StateFile::open(&directory.join("state"), NODE, "test").unwrap();
        assert!(state_file.membership_end() <= weir_loader::now());
        let mut enforcement = Enforcement::new(NODE, enforcement.host.dataplane, state_file);
        assert!(!passes(&enforcement, 1), "a restart renews nothing");
        start_incarnation(&mut enforcement, 3);
        offer(&mut enforcement, 3, None);
        assert!(!passes(&enforcement, 1), "not before the commit");
        let commit = Commit {
            may_stop: false,
            borrowed: weir_model::policy::PartsPerMillion(0),
            position: position(3),
            boot_unix_ms: None,
        };
        enforcement.receive(ToNode::Commit(commit), |_| {});
        assert!(passes(&enforcement, 1));
    });
}

const fn position(generation: u64) -> ProposalId {
    ProposalId {
        term: Term(1),
        generation: Generation(generation),
    }
}

/// A policy with more possible members lowers each one's share of an elastic key's excess.
#[test]
fn hot_keys_get_the_floor_of_the_active_policy() {
    on_host(|_, mut enforcement| {
        let [before, after] = [2, 8].map(|members| {
            format!(
                "version = 1\n[fleet]\nmax_members = {members}\n[[limit]]\nname = \"each\"\nper = {{ source_v4 = 32, source_v6 = 64 }}\n\
                 rate = \"4000 packets/s\"\npromise = \"elastic\"\nexcess = \"10%\"\n"
            )
        });
        let [first, second] = [&before, &after].map(|text| weir_language::parse(text).unwrap());
        activate(&mut enforcement, PolicyVersion(1), &before);
        become_member(&mut enforcement);
        let each = first.limit(LimitId::of("each")).unwrap();
        let source = Prefix::containing([198, 18, 0, 1].into(), 32).unwrap();
        let key = HotKey::new(each, source);
        let [large, small] = [&first, &second].map(|policy| policy.hot_limit(&key).unwrap());
        assert!(small.floor != large.floor && small.floor.fits(large.floor));
        assert_eq!(small.revision, large.revision);
        assert_eq!(small.scale, large.scale);
        perform(&mut enforcement, Command::SetHotKeys(vec![key]));
        let lease = Grant {
            limit: key.id,
            amount: each.budget,
            floor: large.floor,
            expires: weir_loader::now() + LONG_LEASE,
        };
        install(&mut enforcement, &[lease]);
        assert_eq!(enforcement.held_of(&large), lease);

        activate(&mut enforcement, PolicyVersion(2), &after);
        let floor = small.floor;
        assert_eq!(enforcement.held_of(&small), Grant { floor, ..lease });
    });
}

fn propose(generation: u64, lease: Duration) -> ToNode {
    ToNode::Propose(Propose {
        position: position(generation),
        leader: NodeId::from_u128(8),
        policy: PolicyVersion(1),
        replaced: None,
        anchor: Timestamp {
            incarnation: Incarnation(generation),
            at: weir_loader::now(),
        },
        lease,
        membership: None,
        period: None,
        rows: weir_model::rows::Rows::default(),
        hot: Some(Vec::new()),
        register: None,
    })
}

/// Returns a UDP datagram without content.
fn udp_to(destination: [u8; 4]) -> Vec<u8> {
    let mut frame = vec![0x02; 12];
    frame.extend([0x08, 0x00]);
    frame.extend([0x45, 0, 0, 28, 0, 0, 0, 0, 64, 17, 0, 0]);
    frame.extend([198, 18, 0, 9]);
    frame.extend(destination);
    frame.extend([0x12, 0x34, 0x00, 0x35, 0, 8, 0, 0]);
    frame.resize(60, 0);
    frame
}

/// Also after the policy was written again for another reason.
#[test]
fn a_limit_follows_its_list() {
    on_host(|directory, mut enforcement| {
        let list = directory.join("list.txt");
        std::fs::write(&list, "198.18.0.9 # who sends").unwrap();
        let listed = format!("from_file = \"{}\"", list.display());
        activate(
            &mut enforcement,
            PolicyVersion(1),
            &document(&[("listed", "100", &listed)]),
        );
        // The limit has no grant, so it drops every packet that it matches.
        let passes = |enforcement: &Enforcement| {
            let frame = udp_to([198, 18, 1, 1]);
            enforcement.dataplane().unwrap().run_frame(&frame).unwrap()
        };
        assert!(!passes(&enforcement));
        assert!(!enforcement.dataplane().unwrap().has_unleased_share());
        become_member(&mut enforcement);
        assert!(enforcement.dataplane().unwrap().has_unleased_share() && !passes(&enforcement));

        std::fs::write(&list, "198.18.0.10\n").unwrap();
        let begin = std::time::Instant::now();
        while !passes(&enforcement) {
            enforcement.retry_persisting();
            enforcement.follow_lists();
            assert!(
                begin.elapsed() < Duration::from_secs(20),
                "the change was not applied"
            );
        }
    });
}

/// Members share the limits that a host alone has for itself, so the host holds nothing when it sends its first
/// report.
#[test]
fn a_host_gives_up_its_limits_before_it_joins_a_fleet() {
    const LIMITS: &str = "version = 1\n[[limit]]\nname = \"all\"\nrate = \"100 packets/s\"\n\
                          [[limit]]\nname = \"here\"\npromise = \"local\"\nrate = \"100 packets/s\"\n";
    for fleet in ["test", "another"] {
        on_host(|directory, enforcement| {
            let state_file =
                |fleet| StateFile::open(&directory.join("state"), NODE, fleet).unwrap();
            let dataplane = enforcement.host.dataplane;
            let mut alone = Enforcement::alone(NODE, dataplane, state_file("test"));
            become_member(&mut alone);
            activate(&mut alone, PolicyVersion(1), LIMITS);
            let limit = alone.policy().unwrap().policy.limits[0].clone();
            assert_eq!(limit.floor, limit.budget);
            let whole = Grant {
                expires: weir_loader::now() + LONG_LEASE,
                ..Grant::floor(limit.id, limit.budget)
            };
            install(&mut alone, &[whole]);

            let dataplane = alone.host.dataplane;
            let mut joining = Enforcement::new(NODE, dataplane, state_file(fleet));
            let held = |joining: &Enforcement, name| {
                let held = joining
                    .dataplane()
                    .unwrap()
                    .held(LimitId::of(name))
                    .unwrap();
                // An expired grant leaves the floor.
                held.map(|held| match held.expires > weir_loader::now() {
                    true => (held.amount, held.floor),
                    false => (held.floor, held.floor),
                })
            };
            let all = Some((limit.budget, limit.budget));
            assert_eq!(held(&joining, "all"), all, "ZooKeeper may be unreachable");
            start_incarnation(&mut joining, 2);
            assert!(joining.report().is_some());
            if fleet == "test" {
                let nothing = Some((Amount::ZERO, Amount::ZERO));
                assert_eq!(held(&joining, "all"), nothing);
                assert!(held(&joining, "here").is_some_and(|held| held.0 != Amount::ZERO));
            } else {
                assert_eq!(
                    joining.dataplane().unwrap().limits().count(),
                    0,
                    "the policy belonged to another fleet"
                );
            }
            assert!(!state_file(fleet).was_alone());
        });
    }
}
