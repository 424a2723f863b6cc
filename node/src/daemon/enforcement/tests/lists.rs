//! Lists are built beside the ticks, and only if they have changed.

use std::fs;

use super::*;

/// Returns a file that blocks the sources in `lists`, beside a limit with this rate.
fn blocking(rate: u32, lists: &[&Path]) -> String {
    let blocks = lists.iter().enumerate().map(|(number, list)| {
        format!("[[limit]]\nname = 'list-{number}'\nfrom_file = {list:?}\nblock = true\n")
    });
    format!(
        "version = 2\n[[limit]]\nname = 'web'\nproto = 'tcp'\nrate = '{rate} packets/s'\n{}",
        String::from_iter(blocks)
    )
}

/// Returns the sources from 198.18.0.1 to 198.18.0.9 whose packets are dropped, by their last byte.
fn blocked(enforcement: &Enforcement) -> Vec<u8> {
    const SOURCE_END: usize = 29;
    let is_dropped = |source: &u8| {
        let mut frame = udp_to([198, 18, 1, 1]);
        frame[SOURCE_END] = *source;
        !enforcement.dataplane().unwrap().run_frame(&frame).unwrap()
    };
    (1..=9).filter(is_dropped).collect()
}

/// Does the daemon's periodic work until the condition holds.
fn tick_until(
    enforcement: &mut Enforcement,
    what: &str,
    condition: impl Fn(&mut Enforcement) -> bool,
) {
    wait_until(what, || {
        enforcement.retry_persisting();
        enforcement.follow_lists();
        condition(enforcement)
    });
}

fn wait_for_mirror(enforcement: &mut Enforcement) {
    tick_until(enforcement, "both sides have the lists", |enforcement| {
        enforcement
            .dataplane_mut()
            .unwrap()
            .mirror_prefixes()
            .unwrap()
    });
}

/// Makes all writes of source prefixes fail.
fn refuse_sources(directory: &Path, enforcement: &mut Enforcement) {
    let pins = directory.join("bpf/weir").join(GROUP);
    let layout = fs::read_dir(pins).unwrap().next().unwrap().unwrap();
    enforcement
        .dataplane_mut()
        .unwrap()
        .refuse_sources(&layout.path());
}

#[test]
fn a_revision_with_other_lists_is_prepared_in_the_background() {
    on_host(|directory, mut enforcement| {
        let [first, second] = ["first.txt", "second.txt"].map(|name| directory.join(name));
        fs::write(&first, "198.18.0.1\n198.18.0.4/31\n").unwrap();
        fs::write(&second, "198.18.0.5\n198.18.0.7\n").unwrap();
        start_incarnation(&mut enforcement, 1);
        let mut before = Vec::new();
        let revisions: [(&[&Path], &[u8]); 5] = [
            (&[&first], &[1, 4, 5]),
            (&[&second, &first], &[1, 4, 5, 7]),
            (&[&second], &[5, 7]),
            (&[], &[]),
            (&[&first], &[1, 4, 5]),
        ];
        for (version, (lists, expected)) in (1..).map(PolicyVersion).zip(revisions) {
            let is_prepared =
                |host: &mut Enforcement| host.follower().unwrap().prepared() == version;
            prepare(&mut enforcement, version, &blocking(100, lists));
            assert!(!is_prepared(&mut enforcement), "revision {version}");
            tick_until(&mut enforcement, "the revision is prepared", is_prepared);
            assert_eq!(blocked(&enforcement), before);
            perform(&mut enforcement, Command::ActivatePolicy(version));
            assert_eq!(blocked(&enforcement), expected);
            wait_for_mirror(&mut enforcement);
            before = expected.to_vec();
        }
    });
}

#[test]
fn unchanged_lists_are_not_written_again() {
    on_host(|directory, mut enforcement| {
        let list = directory.join("list.txt");
        fs::write(&list, "198.18.0.2\n").unwrap();
        activate(&mut enforcement, PolicyVersion(1), &blocking(100, &[&list]));
        start_incarnation(&mut enforcement, 1);
        wait_for_mirror(&mut enforcement);
        refuse_sources(directory, &mut enforcement);

        for version in (2..5).map(PolicyVersion) {
            prepare(
                &mut enforcement,
                version,
                &blocking(100 * version.0 as u32, &[&list]),
            );
            perform(&mut enforcement, Command::ActivatePolicy(version));
            assert_eq!(enforcement.policy_version(), version);
            assert_eq!(blocked(&enforcement), [2]);
        }
    });
}

#[test]
fn an_edition_that_the_kernel_refuses_leaves_the_earlier_one_in_force() {
    on_host(|directory, mut enforcement| {
        let list = directory.join("list.txt");
        fs::write(&list, "198.18.0.2\n").unwrap();
        activate(&mut enforcement, PolicyVersion(1), &blocking(100, &[&list]));
        fs::write(&list, "198.18.0.3\n198.18.0.8\n").unwrap();
        tick_until(&mut enforcement, "the second edition is in force", |host| {
            blocked(host) == [3, 8]
        });
        wait_for_mirror(&mut enforcement);
        let accepted = enforcement.lists().report()[0].digest;

        refuse_sources(directory, &mut enforcement);
        fs::write(&list, "198.18.0.6\n").unwrap();
        tick_until(&mut enforcement, "the list has a fault", |host| {
            assert_eq!(blocked(host), [3, 8]);
            assert_eq!(host.lists().report()[0].digest, accepted);
            host.lists().report()[0].has_fault
        });

        // The failed write has not harmed the side that the next revision uses.
        activate(&mut enforcement, PolicyVersion(2), &blocking(200, &[&list]));
        assert_eq!(enforcement.policy_version(), PolicyVersion(2));
        assert_eq!(blocked(&enforcement), [3, 8]);
    });
}

#[test]
fn a_restarted_daemon_removes_what_its_predecessor_has_left_on_the_second_side() {
    on_host(|directory, mut enforcement| {
        let [first, second] = ["first.txt", "second.txt"].map(|name| directory.join(name));
        fs::write(&first, "198.18.0.1\n").unwrap();
        fs::write(&second, "198.18.0.2\n").unwrap();
        activate(
            &mut enforcement,
            PolicyVersion(1),
            &blocking(100, &[&first]),
        );
        let next = parsed(&enforcement, PolicyVersion(2), &blocking(100, &[&second]));
        wait_until("the lists are built", || {
            enforcement.stage_policy(&next).unwrap()
        });
        drop(enforcement);

        let dataplane = load(&LoadOptions {
            group: GROUP.to_owned(),
            ..LoadOptions::new(Interfaces::Named(Vec::new()), directory.join("bpf"))
        });
        let state_file = StateFile::open(&directory.join("state"), NODE, "test").unwrap();
        let restarted = Enforcement::new(NODE, Some(dataplane.unwrap()), state_file);
        assert_eq!(restarted.policy_version(), PolicyVersion(1));
        assert_eq!(blocked(&restarted), [1]);
    });
}
