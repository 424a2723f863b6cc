//! Attaching programs: refusals, restarts, and cleaning up.

use std::{fs, path::Path};

use weir_abi::maps;
use weir_loader::{
    AttachMode, Clock, Condition, Cpus, GrantRequest, InstallOutcome, LoadError, LoadOptions,
    ManagementEntry, Preload, preload,
};
use weir_model::{LimitId, Nanos, PolicyVersion};

use crate::kernel_support::{
    TestHost, Wire, allow_list, amount, ip, limit, policy, program_id, stingy, udp, upgrade,
    wait_for,
};

/// Returns the files below a directory, without those that the kernel adds to each BPF file system.
fn tree(path: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(path) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for entry in entries {
        let path = entry.unwrap().path();
        if path
            .extension()
            .is_some_and(|extension| extension == "debug")
        {
            continue;
        }
        found.push(path.display().to_string());
        found.extend(tree(&path));
    }
    found
}

fn has_program(interface: &str) -> bool {
    let output = std::process::Command::new("ip")
        .args(["link", "show", interface])
        .output();
    String::from_utf8_lossy(&output.unwrap().stdout).contains("xdp")
}

#[test]
fn a_restart_reuses_pinned_state() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = host.options(&["near"]);
        let mut first = host.load(&options).unwrap();
        let mut leased = limit("leased");
        leased.budget = amount(1_000, 1_000);
        first
            .activate(&policy([stingy(7), leased]), PolicyVersion(42))
            .unwrap();
        let expires = Nanos(weir_loader::now().0 + 60_000_000_000);
        let request = GrantRequest {
            limit: LimitId::of("leased"),
            amount: amount(1_000, 1_000),
            floor: amount(3, 2),
            expires,
        };
        first.install(&[request]).unwrap();
        let far = Wire::open("far");
        far.send(&udp(53));
        wait_for("a packet", || {
            first.counters().unwrap().totals.received.packets == 1
        });
        let before = first.counters().unwrap();
        drop(first);

        // Limits are enforced without a daemon.
        assert!(has_program("near"));
        far.send(&udp(53));
        let mut second = host.load(&options).unwrap();
        wait_for("another packet", || {
            second.counters().unwrap().totals.received.packets == 2
        });
        assert_eq!(second.active_policy(), PolicyVersion(42));
        assert_eq!(second.limits().count(), before.limits.len());
        let held = second.held(LimitId::of("leased")).unwrap().unwrap();
        assert_eq!(held.amount, amount(1_000, 1_000));
        assert_eq!((held.floor, held.expires), (amount(3, 2), expires));
        // The limits are known before a policy is read again.
        let outcomes = second.install(&[request]).unwrap();
        assert!(matches!(
            outcomes[..],
            [InstallOutcome::Installed { renewed: true, .. }]
        ));
    });
}

#[test]
fn new_programs_keep_the_counters_that_were_made_for_other_cpus() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let mut options = host.options(&["near"]);
        options.cpus.possible = u32::from(u16::MAX);
        let first = host.load(&options).unwrap();
        Wire::open("far").send(&udp(53));
        wait_for("a packet", || {
            first.counters().unwrap().totals.received.packets == 1
        });
        drop(first);

        options.cpus = Cpus::of_this_host();
        // Another clock needs other programs, as another release does.
        options.clock = Clock::Test;
        let second = host.load(&options).unwrap();
        assert_eq!(second.counters().unwrap().totals.received.packets, 1);
    });
}

#[test]
fn a_second_daemon_is_refused_with_the_first_ones_process() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = host.options(&["near"]);
        let dataplane = host.load(&options).unwrap();
        let error = host.load(&options).unwrap_err();
        assert!(matches!(error, LoadError::AlreadyRunning { .. }), "{error}");
        let process = std::process::id().to_string();
        assert!(error.to_string().contains(&process), "{error}");
        assert!(matches!(
            weir_loader::detach(&options.bpffs, &options.group).unwrap_err(),
            LoadError::AlreadyRunning { .. }
        ));
        drop(dataplane);
        assert!(host.load(&options).is_ok());
    });
}

#[test]
fn programs_of_another_group_are_left_alone() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let others = LoadOptions {
            group: "others".to_owned(),
            ..host.options(&["near"])
        };
        drop(host.load(&others).unwrap());
        let error = host.load(&host.options(&["near"])).unwrap_err();
        assert!(matches!(error, LoadError::OtherGroup { .. }), "{error}");
        assert!(error.to_string().contains("in the group others"), "{error}");
        let left: Vec<_> = tree(&host.bpffs());
        assert!(left.iter().all(|path| !path.contains("/test")), "{left:?}");
        assert!(has_program("near"));
        let detached = weir_loader::detach(&others.bpffs, &others.group).unwrap();
        assert_eq!(detached, ["near"]);
    });
}

#[test]
fn a_program_with_hidden_pins_is_left_alone() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let others = LoadOptions {
            group: "others".to_owned(),
            ..host.options(&["far"])
        };
        let other = host.load(&others).unwrap();
        // The far end's program is attached to the near end without a link. Nothing of Weir is pinned for the
        // near end any more.
        let id = program_id("far");
        ip_attach(&id);
        drop(other);
        weir_loader::detach(&others.bpffs, &others.group).unwrap();
        let error = host.load(&host.options(&["near"])).unwrap_err();
        assert!(matches!(error, LoadError::HiddenPins { .. }), "{error}");
        let named = format!("near already has Weir's XDP program (id {id})");
        assert!(error.to_string().contains(&named), "{error}");
        assert_eq!(program_id("near"), id);
        // The remedy in the message works.
        ip(&["link", "set", "dev", "near", "xdp", "off"]);
        host.load(&host.options(&["near"])).unwrap();
    });
}

#[test]
fn a_refusing_interface_never_changes_another() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = host.options(&["near", "lo"]);
        let start = || {
            let states = host
                .load(&options)
                .unwrap()
                .take_coverage()
                .unwrap()
                .states();
            let conditions = Vec::from_iter(states.iter().map(|state| state.condition));
            assert_eq!(conditions, [Condition::Protected, Condition::Refused]);
            assert!(states[1].reason.contains("--xdp-mode auto"), "{states:?}");
            (link_id(&options.bpffs), program_id("near"))
        };
        let first = start();
        assert_eq!([start(), start()], [first.clone(), first]);
    });
}

/// Guarantee 5.
#[test]
fn a_restart_reuses_identical_programs() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let load = |management: &[ManagementEntry]| {
            let options = LoadOptions {
                management: management.to_vec(),
                ..host.options(&["near"])
            };
            let loaded = host.load(&options).unwrap();
            (program_id("near"), loaded)
        };
        let (first, mut dataplane) = load(&[]);
        let mut leased = limit("leased");
        leased.budget = amount(1_000, 1_000);
        dataplane
            .activate(&policy([leased]), PolicyVersion(1))
            .unwrap();
        drop(dataplane);

        // The programs are not verified again, and grants are installed through the existing one.
        let (second, mut dataplane) = load(&[]);
        assert_eq!(second, first);
        let request = GrantRequest {
            limit: LimitId::of("leased"),
            amount: amount(1_000, 1_000),
            floor: amount(0, 0),
            expires: Nanos(weir_loader::now().0 + 60_000_000_000),
        };
        let outcomes = dataplane.install(&[request]).unwrap();
        assert!(matches!(outcomes[..], [InstallOutcome::Installed { .. }]));
        drop(dataplane);

        // Another allow-list needs no other program.
        let (third, dataplane) = load(&allow_list(22));
        assert_eq!(third, second);
        drop(dataplane);
        assert_eq!(load(&allow_list(22)).0, third);

        // Pinning other programs makes the description invalid.
        let pins = host.bpffs().join("weir/test");
        let layout = fs::read_dir(pins).unwrap().next().unwrap().unwrap().path();
        fs::remove_file(layout.join("sweep")).unwrap();
        assert_ne!(load(&allow_list(22)).0, third);
    });
}

/// Guarantee 11.
#[test]
fn a_start_attaches_the_programs_that_were_loaded_beside_the_running_daemon() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = host.options(&["near"]);
        assert_eq!(preload(&options).unwrap(), Preload::Impossible);
        let running = host.load(&options).unwrap();
        let before = program_id("near");
        assert_eq!(preload(&options).unwrap(), Preload::Needless);

        // Without their description, the pinned programs are those of another version.
        let layout = fs::read_dir(host.bpffs().join("weir/test"))
            .unwrap()
            .next()
            .unwrap()
            .unwrap()
            .path();
        fs::remove_file(layout.join("loaded")).unwrap();
        assert_eq!(preload(&options).unwrap(), Preload::Done);
        let described = fs::read_link(layout.join("loaded")).unwrap();
        assert_eq!(program_id("near"), before);

        drop(running);
        let _next = host.load(&options).unwrap();
        assert_ne!(program_id("near"), before);
        assert_eq!(
            fs::read_link(layout.join("loaded")).unwrap(),
            described,
            "the start has loaded no program"
        );
    });
}

/// A program is not reused if a pinned map is no longer the one that it uses. Otherwise the daemon would write
/// to maps that the program does not read.
/// Guarantee 5.
#[test]
fn programs_with_other_maps_are_not_reused() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = host.options(&["near"]);
        let others = LoadOptions {
            group: "others".to_owned(),
            ..host.options(&["far"])
        };
        drop(host.load(&options).unwrap());
        drop(host.load(&others).unwrap());
        let layout = |group: &str| {
            let group = host.bpffs().join("weir").join(group);
            fs::read_dir(group).unwrap().next().unwrap().unwrap().path()
        };
        let (own, other) = (layout("test"), layout("others"));
        for (map, replacement) in [
            (maps::LIMITS, Some(other.join(maps::LIMITS))),
            (maps::SIDE, Some(other.join(maps::SIDE))),
            // Maps that only one program uses.
            (maps::RULES, Some(other.join(maps::RULES))),
            (maps::KEYS, None),
        ] {
            let before = program_id("near");
            drop(host.load(&options).unwrap());
            assert_eq!(program_id("near"), before, "before {map} was replaced");
            fs::remove_file(own.join(map)).unwrap();
            if let Some(replacement) = &replacement {
                fs::rename(replacement, own.join(map)).unwrap();
            }
            let mut dataplane = host.load(&options).unwrap();
            assert_ne!(program_id("near"), before, "{map} was replaced");
            // The program reads the maps that the daemon writes.
            let mut open = limit("open");
            open.budget = amount(1_000, 1_000);
            dataplane
                .activate(&policy([open, stingy(7)]), PolicyVersion(1))
                .unwrap();
            let request = GrantRequest {
                limit: LimitId::of("open"),
                amount: amount(1_000, 1_000),
                floor: amount(0, 0),
                expires: Nanos(weir_loader::now().0 + 60_000_000_000),
            };
            dataplane.install(&[request]).unwrap();
            let held = dataplane.held(LimitId::of("open")).unwrap().unwrap();
            assert_eq!(held.amount, amount(1_000, 1_000), "{map}");
        }
        let _ = weir_loader::detach(&options.bpffs, "others");
    });
}

#[test]
fn programs_are_removed_from_unconfigured_interfaces() {
    TestHost::run(|host| {
        host.wire("near", "far");
        drop(host.load(&host.options(&["near", "far"])).unwrap());
        assert!(has_program("far"));
        drop(host.load(&host.options(&["near"])).unwrap());
        assert!(has_program("near") && !has_program("far"));
    });
}

#[test]
fn an_unusable_mount_point_is_an_error() {
    TestHost::run(|host| {
        let file = host.bpffs();
        fs::write(&file, "").unwrap();
        let error = host.load(&host.options(&[])).unwrap_err();
        assert!(matches!(error, LoadError::BpfFileSystem { .. }), "{error}");
        let command = format!("mount -t bpf bpf {}", file.display());
        assert!(error.to_string().contains(&command), "{error}");
    });
}

#[test]
fn a_refused_interface_leaves_nothing() {
    TestHost::run(|host| {
        let error = host.load(&host.options(&["lo"])).unwrap_err();
        let LoadError::NativeRefused { interface, .. } = &error else {
            panic!("{error}")
        };
        assert_eq!(interface, "lo");
        assert!(
            error.to_string().contains("--xdp-mode auto") && error.needs_operator(),
            "{error}"
        );
        assert_eq!(tree(&host.bpffs()), [""; 0]);

        let generic = LoadOptions {
            mode: AttachMode::Generic,
            ..host.options(&["lo"])
        };
        drop(host.load(&generic).unwrap());
        assert!(has_program("lo"));
        // A mode that the interface refuses leaves it with limits.
        let state = host
            .load(&host.options(&["lo"]))
            .unwrap()
            .take_coverage()
            .unwrap()
            .states()
            .remove(0);
        assert!(
            state.condition == Condition::Protected && state.reason.contains("refuses"),
            "{state:?}"
        );
        assert_eq!(
            weir_loader::detach(&generic.bpffs, &generic.group).unwrap(),
            ["lo"]
        );
        assert!(!has_program("lo"));
    });
}

#[test]
fn a_missing_interface_is_reported_with_the_existing_ones() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let error = host.load(&host.options(&["eth7"])).unwrap_err();
        let text = error.to_string();
        assert!(text.contains("eth7") && text.contains("near"), "{text}");
        assert_eq!(tree(&host.bpffs()), [""; 0]);
    });
}

#[test]
fn a_recreated_interface_is_attached_again() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = host.options(&["near"]);
        drop(host.load(&options).unwrap());
        ip(&["link", "del", "near"]);
        host.wire("near", "far");
        assert!(!has_program("near"));
        drop(host.load(&options).unwrap());
        assert!(has_program("near"));
    });
}

#[test]
fn detaching_leaves_nothing() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = host.options(&["near"]);
        drop(host.load(&options).unwrap());
        assert!(!tree(&options.bpffs).is_empty());
        let detached = weir_loader::detach(&options.bpffs, &options.group).unwrap();
        assert_eq!(detached, ["near"]);
        assert!(!has_program("near"));
        assert_eq!(tree(&options.bpffs), [""; 0]);
        assert_eq!(
            weir_loader::detach(&options.bpffs, &options.group).unwrap(),
            [""; 0]
        );
    });
}

/// A damaged map is replaced together with the program, but the link stays.
#[test]
fn a_pinned_map_of_another_shape_is_replaced() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let in_force = policy([stingy(7)]);
        let options = LoadOptions {
            policy: Some((in_force.clone(), PolicyVersion(3))),
            ..host.options(&["near"])
        };
        let mut first = host.load(&options).unwrap();
        first.activate(&in_force, PolicyVersion(3)).unwrap();
        drop(first);
        let before = (link_id(&options.bpffs), program_id("near"));
        let layout =
            upgrade::Build::current(options.sizes.limit_slots, options.sizes.key_slots).layout();
        let layout = options.bpffs.join("weir/test").join(layout);
        let (map, other) = (layout.join("SIDE"), layout.join("POLICIES"));
        fs::remove_file(&map).unwrap();
        let output = std::process::Command::new("bpftool")
            .args([
                "map",
                "pin",
                "pinned",
                other.to_str().unwrap(),
                map.to_str().unwrap(),
            ])
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let second = host.load(&options).unwrap();
        assert_eq!(link_id(&options.bpffs), before.0);
        assert_ne!(program_id("near"), before.1);
        assert_eq!(second.active_policy(), PolicyVersion(3));
        drop(second);
        // The next start finds a valid state.
        let third = host.load(&options).unwrap();
        assert_eq!(third.active_policy(), PolicyVersion(3));
        assert_eq!(link_id(&options.bpffs), before.0);
    });
}

/// Returns the id of the only link that is pinned here.
fn link_id(bpffs: &Path) -> String {
    let link = tree(bpffs).into_iter().find(|path| path.contains("/link-"));
    let show = ["link", "show", "pinned", &link.unwrap()];
    let output = std::process::Command::new("bpftool").args(show).output();
    let text = String::from_utf8(output.unwrap().stdout).unwrap();
    text.split(':').next().unwrap().to_owned()
}

fn ip_attach(id: &str) {
    let output = std::process::Command::new("bpftool")
        .args(["net", "attach", "xdpdrv", "id", id, "dev", "near"])
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
