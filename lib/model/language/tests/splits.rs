//! Tests of the arms of packet limits.

use std::{net::IpAddr, ops::Range};

use weir_language::{
    Scope,
    splits::{base, with_splits},
};
use weir_model::{
    Policy,
    experiment::{Assignment, Seeds},
    policy::Split,
};

fn limit(name: &str, rate: u32, more: &str) -> String {
    format!("[[limit]]\nname = \"{name}\"\nrate = \"{rate} packets/s\"\n{more}\n")
}

fn keyed(name: &str, rate: u32) -> String {
    limit(name, rate, "per = {}")
}

fn document(limits: &[String]) -> String {
    format!("version = 1\n{}", limits.concat())
}

fn split(name: &str, layer: Range<u16>) -> Split {
    let seeds = Seeds {
        layer: u64::MAX - 1,
        arm: 0x5ec2_e75e_c2e7,
        group: 3,
    };
    Split {
        experiment: name.to_owned(),
        id: 7,
        stage: 1,
        is_warming_up: false,
        arm_names: vec!["now".to_owned(), "new".to_owned()],
        assignment: Assignment {
            layer,
            ..Assignment::new(name, None, seeds, vec![0..4_000, 5_000..9_000])
        },
    }
}

fn policy(in_force: &[String], splits: &[(Split, &[String])]) -> Result<Policy, String> {
    let splits = splits.iter();
    let splits = splits.map(|(split, limits)| (split.clone(), vec![document(limits)]));
    let stored = with_splits(
        Scope::Fleet,
        &document(in_force),
        &splits.collect::<Vec<_>>(),
    )?;
    assert_eq!(base(&stored), document(in_force));
    let checked = weir_language::check(&stored);
    assert!(Scope::Fleet.draft(&stored).outcome.value.is_none());
    Ok(checked.into_result().unwrap())
}

fn sources() -> impl Iterator<Item = IpAddr> {
    (0..2_000_u32).map(|number| (0x0a00_0000 + number).to_be_bytes().into())
}

/// Returns the names of the limits that apply to a source.
fn applying(policy: &Policy, source: IpAddr) -> Vec<&str> {
    let limits = policy.limits.iter().filter(|limit| {
        let arms = limit.matches.arms.as_ref();
        arms.is_none_or(|arms| arms.include(source))
    });
    limits.map(|limit| limit.name.as_str()).collect()
}

#[test]
fn an_arm_changes_adds_and_removes_limits_for_its_sources_only() {
    let in_force = [keyed("changed", 10), keyed("removed", 10), keyed("same", 5)];
    let new = [keyed("same", 5), keyed("changed", 20), keyed("added", 10)];
    let split = split("a", 0..10_000);
    let running = policy(&in_force, &[(split.clone(), &new)]).unwrap();
    assert_eq!(running.splits(), std::slice::from_ref(&split));
    assert!(!format!("{running:?}").contains(&split.assignment.seeds.arm.to_string()));
    let warm_up = Split {
        is_warming_up: true,
        ..split.clone()
    };
    let warming_up = policy(&in_force, &[(warm_up, &new)]).unwrap();
    let mut in_new_arm = 0;
    for source in sources() {
        let mut expected = ["changed", "removed", "same"];
        assert_eq!(applying(&warming_up, source), expected);
        if split.arm_of(source) == Some(1) {
            expected = ["same", "changed@a.new", "added@a.new"];
            in_new_arm += 1;
        }
        assert_eq!(applying(&running, source), expected);
    }
    assert!((720..880).contains(&in_new_arm), "{in_new_arm}");
}

#[test]
fn experiments_of_one_layer_may_change_the_same_limit() {
    let (a, b) = ([keyed("login", 20)], [keyed("login", 30)]);
    let splits: [(Split, &[String]); 2] =
        [(split("a", 0..5_000), &a), (split("b", 5_000..9_000), &b)];
    let policy = policy(&[keyed("login", 10)], &splits).unwrap();
    let mut seen: Vec<_> = sources().map(|source| applying(&policy, source)).collect();
    seen.sort_unstable();
    seen.dedup();
    assert_eq!(seen, [["login"], ["login@a.new"], ["login@b.new"]]);
}

#[test]
fn a_unit_contains_whole_keys() {
    let wide = limit("login", 10, "per = { source_v4 = 24, source_v6 = 128 }");
    let splits: [(Split, &[String]); 1] = [(split("a", 0..10_000), &[keyed("login", 10)])];
    let policy = policy(&[wide], &splits).unwrap();
    let split = &policy.splits()[0].assignment;
    assert_eq!((split.source.length_v4, split.source.length_v6), (24, 64));
    let first = split.assign_address(sources().next().unwrap());
    assert!(
        sources()
            .take(256)
            .all(|one| split.assign_address(one) == first)
    );
}

#[test]
fn arms_that_cannot_be_enforced_are_refused_with_the_cause() {
    let refused = |in_force: &[String], splits: &[(Split, &[String])], cause: &str| {
        let error = policy(in_force, splits).unwrap_err();
        assert!(error.contains(cause), "{error}");
    };
    let whole = |name| split(name, 0..10_000);
    let (now, new) = ([keyed("login", 10)], [keyed("login", 20)]);
    refused(&now, &[(whole("a"), &now)], "no packet limit differs");
    let aggregate = [limit("login", 10_000, "")];
    refused(&now, &[(whole("a"), &aggregate)], "needs turns");
    let by_destination = [limit("login", 20, "per = { destination_v4 = 32 }")];
    refused(
        &now,
        &[(whole("a"), &by_destination)],
        "counts by destination",
    );
    let fleet = ["[fleet]\nmax_members = 3\n".to_owned(), keyed("login", 20)];
    refused(&now, &[(whole("a"), &fleet)], "[fleet]");
    let both: [(Split, &[String]); 2] = [(whole("a"), &new), (whole("b"), &new)];
    refused(&now, &both, "a and b both change the limit \"login\"");
    let wide = [limit("login", 20, "per = { source_v4 = 24 }")];
    let both: [(Split, &[String]); 2] = [(split("a", 0..10), &new), (split("b", 10..20), &wide)];
    refused(&now, &both, "prefixes of different lengths");
    let five: Vec<_> = (0..5).map(|n| (split("a", n..n + 1), &new[..])).collect();
    refused(&now, &five, "at most 4 experiments");
    let many = |rate| -> Vec<_> { (0..17).map(|n| keyed(&format!("l{n}"), rate)).collect() };
    refused(&many(10), &[(whole("a"), &many(20))], "34 limits apply");
}

#[test]
fn limits_that_ban_or_prefer_known_sources_have_no_arms() {
    let banning = |rate| limit("a", rate, "per = {}\nban_for = \"5min\"");
    let preferring = |rate| limit("a", rate, "prefer = \"known\"");
    for (in_force, new, key) in [
        (keyed("a", 10), banning(10), "ban_for"),
        (banning(10), keyed("a", 10), "ban_for"),
        (banning(10), banning(20), "ban_for"),
        (preferring(10), preferring(20), "prefer"),
    ] {
        let error = policy(&[in_force], &[(split("a", 0..10_000), &[new])]).unwrap_err();
        assert!(error.starts_with(&format!("\"a\" has `{key}`")), "{error}");
    }
}

#[test]
fn arms_apply_to_the_default_management_unless_the_limits_in_force_spare_it() {
    let ssh = |rate| limit("ssh", rate, "per = {}\nproto = \"tcp\"\nports = [22]");
    let applies = |in_force: &str| {
        let arms = [(split("faster", 0..10_000), vec![document(&[ssh(200)])])];
        let stored = with_splits(Scope::Fleet, in_force, &arms).unwrap();
        weir_language::parse(&stored)
            .unwrap()
            .fleet
            .limits_default_management
    };
    assert!(applies(
        &Scope::Fleet.draft(&document(&[ssh(100)])).document
    ));
    assert!(applies(&document(&[keyed("web", 100)])));
    assert!(!applies(&document(&[ssh(100)])));
}
