//! A host whose disk is full while policies, floors or its membership change, and which then restarts.

use std::{fs, os::unix::fs::symlink};

use weir_model::message::{Propose, Row, Timestamp};

use super::*;

/// Makes every write to the state file fail.
fn fill_disk(directory: &Path) {
    let next = directory.join("state/node.json.next");
    let _ = fs::remove_file(&next);
    symlink("/dev/full", next).unwrap();
}

fn empty_disk(directory: &Path) {
    fs::remove_file(directory.join("state/node.json.next")).unwrap();
}

/// Opens the state file, as a daemon does when it starts.
fn reopen(directory: &Path) -> StateFile {
    StateFile::open(&directory.join("state"), NODE, "test").unwrap()
}

/// Returns the version that a daemon would activate if it started now, without ZooKeeper.
fn remembered(directory: &Path) -> PolicyVersion {
    reopen(directory)
        .policy()
        .map_or(PolicyVersion(0), |(version, _)| version)
}

/// Returns a policy with one strict keyed limit, of which the host enforces an unleased share.
fn per_source(rate: u32) -> String {
    format!(
        "version = 1\n[fleet]\nmax_members = 2\n[[limit]]\nname = \"sources\"\n\
         rate = \"{rate} packets/s\"\nper = {{ source_v4 = 32, source_v6 = 64 }}\npromise = \"strict\"\n"
    )
}

/// Proposes nothing of the limit `sources`, not even a floor. Returns true if the host acknowledges.
fn acknowledges(enforcement: &mut Enforcement, policy: PolicyVersion, generation: u64) -> bool {
    let position = position(generation);
    let propose = ToNode::Propose(Propose {
        position,
        leader: NodeId::from_u128(1),
        policy,
        replaced: None,
        anchor: Timestamp {
            incarnation: Incarnation(1),
            at: weir_loader::now(),
        },
        lease: Duration::from_secs(2),
        membership: None,
        period: None,
        rows: std::iter::once(Row {
            limit: LimitId::of("sources"),
            ..Row::default()
        })
        .collect(),
        hot: None,
        register: None,
    });
    let mut holds = false;
    enforcement.receive(propose, |reply| {
        holds |= matches!(reply, FromNode::Ack(ack) if ack.holds && ack.position == position);
    });
    holds
}

/// If the host acknowledged the lower limit and then restarted with the previous policy, it would exceed the
/// limit.
/// Guarantee 1.
#[test]
fn a_policy_that_cannot_be_saved_is_neither_prepared_nor_acknowledged() {
    on_host(|directory, mut enforcement| {
        let [one, two] = [PolicyVersion(1), PolicyVersion(2)];
        activate(&mut enforcement, one, &per_source(4_000));
        start_incarnation(&mut enforcement, 1);
        let prepared = |enforcement: &Enforcement| enforcement.follower().unwrap().prepared();

        fill_disk(directory);
        prepare(&mut enforcement, two, &per_source(100));
        enforcement.retry_persisting();
        assert_eq!(
            prepared(&enforcement),
            one,
            "it could not save the next one"
        );
        activate(&mut enforcement, two, &per_source(100));
        assert_eq!(
            enforcement.policy_version(),
            one,
            "ZooKeeper reports it as active"
        );
        empty_disk(directory);
        enforcement.retry_persisting();
        assert_eq!(prepared(&enforcement), two);

        fill_disk(directory);
        assert!(!acknowledges(&mut enforcement, two, 1));
        empty_disk(directory);
        assert_eq!(remembered(directory), one);
        assert_eq!(enforcement.policy_version(), one);
        enforcement.retry_persisting();
        assert!(acknowledges(&mut enforcement, two, 2));
        assert_eq!(remembered(directory), two);
    });
}

/// ZooKeeper reports the second policy as active, which the host could not save. By then the third one is
/// prepared, and a leader activates it.
#[test]
fn a_newer_policy_stays_prepared_and_active() {
    on_host(|directory, mut enforcement| {
        let [one, two, three] = [1, 2, 3].map(PolicyVersion);
        activate(&mut enforcement, one, &per_source(4_000));
        start_incarnation(&mut enforcement, 1);
        prepare(&mut enforcement, three, &per_source(100));
        activate(&mut enforcement, two, &per_source(200));
        let prepared = enforcement.follower().unwrap().prepared();
        assert_eq!(prepared, three, "the next version, not the former one");

        let four = PolicyVersion(4);
        fill_disk(directory);
        activate(&mut enforcement, three, &per_source(100));
        empty_disk(directory);
        prepare(&mut enforcement, four, &per_source(50));
        assert!(acknowledges(&mut enforcement, four, 1));
        let later = weir_loader::now() + Duration::from_secs(60);
        let retried = enforcement
            .limits
            .retry_policy(&mut enforcement.host, later);
        assert!(!retried);
        assert_eq!(enforcement.policy_version(), four);
    });
}

const FIRST: PolicyVersion = PolicyVersion(1);

/// Makes the host a member with the floor of an aggregate limit, and returns that limit.
fn member_with_floor(enforcement: &mut Enforcement) -> Limit {
    activate(enforcement, FIRST, &document(&[("sources", "4000", "")]));
    start_incarnation(enforcement, 1);
    become_member(enforcement);
    let limit = enforcement.policy().unwrap().policy.limits[0].clone();
    install(enforcement, &[Grant::floor(limit.id, limit.floor)]);
    assert_ne!(enforcement.held_of(&limit).floor, Amount::ZERO);
    limit
}

/// After an acknowledgement the leader gives the floor to others, while a restart would restore it here.
/// Guarantee 1.
#[test]
fn a_lower_floor_is_acknowledged_once_it_is_saved() {
    on_host(|directory, mut enforcement| {
        let limit = member_with_floor(&mut enforcement);
        fill_disk(directory);
        assert!(!acknowledges(&mut enforcement, FIRST, 1));
        let floor = enforcement.held_of(&limit).floor;
        assert_eq!(floor, Amount::ZERO, "the kernel does not wait for the disk");
        enforcement.retry_persisting();
        assert!(!acknowledges(&mut enforcement, FIRST, 2));

        empty_disk(directory);
        enforcement.retry_persisting();
        assert!(acknowledges(&mut enforcement, FIRST, 3));
        assert_eq!(reopen(directory).floors()[&limit.id].amount, Amount::ZERO);
    });
}

/// The daemon restarts with the former floor on its disk, and gets the proposal again before it reads the roster.
/// Guarantee 1.
#[test]
fn an_acknowledged_floor_is_not_restored_by_the_roster() {
    on_host(|directory, mut enforcement| {
        let limit = member_with_floor(&mut enforcement);
        fill_disk(directory);
        acknowledges(&mut enforcement, FIRST, 1);
        empty_disk(directory);

        let dataplane = enforcement.host.dataplane;
        let mut enforcement = Enforcement::new(NODE, dataplane, reopen(directory));
        start_incarnation(&mut enforcement, 2);
        assert!(acknowledges(&mut enforcement, FIRST, 2));
        become_member(&mut enforcement);
        assert_eq!(enforcement.held_of(&limit).floor, Amount::ZERO);
    });
}

/// A full disk must not cost a host its leases if a restart would only restore too little.
#[test]
fn a_larger_floor_that_cannot_be_saved_holds_nothing_back() {
    on_host(|directory, mut enforcement| {
        let text = document(&[("raised", "4000", "")]);
        activate(&mut enforcement, FIRST, &text);
        start_incarnation(&mut enforcement, 1);
        become_member(&mut enforcement);
        let limit = enforcement.policy().unwrap().policy.limits[0].clone();
        fill_disk(directory);
        install(&mut enforcement, &[Grant::floor(limit.id, limit.floor)]);
        assert!(acknowledges(&mut enforcement, FIRST, 1));
        assert_eq!(enforcement.held_of(&limit).floor, limit.floor);
    });
}

/// The host may have been removed while it had no power. Its disk fills right after its first start, and the
/// second start finds a policy in the kernel, as a member's restart would.
/// Guarantee 1.
#[test]
fn a_reboot_ends_the_saved_membership_even_if_the_disk_fills() {
    on_host(|directory, enforcement| {
        let mut before = reopen(directory);
        before.set_policy(FIRST, &per_source(4_000)).unwrap();
        before.set_member(true);
        let path = directory.join("state/node.json");
        let mut state: serde_json::Value =
            serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        state["boot_id"] = "an earlier boot".into();
        fs::write(&path, state.to_string()).unwrap();

        let state_file = reopen(directory);
        fill_disk(directory);
        let first = Enforcement::new(NODE, enforcement.host.dataplane, state_file);
        assert_eq!(first.policy_version(), FIRST);
        assert!(!first.dataplane().unwrap().has_unleased_share());
        empty_disk(directory);
        let second = Enforcement::new(NODE, first.host.dataplane, reopen(directory));
        assert!(!second.dataplane().unwrap().has_unleased_share());
    });
}
