//! Documents, API keys and overrides on their way from the source to the other regions.

use std::{
    fs, io,
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    process::Command,
    thread,
};

use serde_json::{Value, json};
use weir_testkit::{
    Node, Ran, World, pretend_reboot, program, shifted_clock, wait_for_median, wait_until,
};

use crate::requests::support::{
    Answers as _, add_key, document, gate_beside, service, weir, with_file,
};

const LOST: &str = "make another region the source";

fn run(world: &World, region: &str, words: &str) -> Ran {
    weir(world.node(region), words)
}

fn limits(rate: u32) -> String {
    format!(
        "version = 1\n[[limit]]\nname = \"dns\"\nrate = \"{rate}M packets/s\"\nscope = \"world\"\n"
    )
}

fn requests(mark: &str) -> String {
    document(([127, 0, 0, 1], 9).into(), mark)
}

/// Returns true if a file is in force in a region.
fn has(world: &World, region: &str, file: &str) -> bool {
    let ran = with_file(
        world.node(region),
        &format!("diff - --json --region {region}"),
        file,
    );
    ran.code == Some(0) && ran.json()["changes"] == json!([])
}

fn latest(world: &World, region: &str, document: &str) -> Value {
    run(
        world,
        region,
        &format!("history --json --document {document} --region {region}"),
    )
    .json()["versions"][0]
        .take()
}

/// Returns the listings of a region's own API keys and overrides.
fn records(world: &World, region: &str) -> String {
    ["key", "customer"]
        .map(|command| {
            run(
                world,
                region,
                &format!("{command} list --json --region {region}"),
            )
            .output
        })
        .concat()
}

#[track_caller]
fn wait_for_gauge(world: &World, region: &str, value: u8) {
    wait_until(&format!("the gauge of {region} is {value}"), || {
        let page = world.node("us").page("/metrics").unwrap_or_default();
        page.contains(&format!(
            "\nweir_region_documents_current{{region={region:?}}} {value}\n"
        ))
    });
}

#[test]
fn changes_reach_all_regions() {
    let mut world = World::start();
    keys_and_overrides_reach_a_gate_also_after_a_cut(&world);
    a_command_fails_if_it_cannot_ask_the_regions(&world);
    trials_run_in_each_region(&world);
    a_regional_file_stays_until_the_next_version(&mut world);
}

#[test]
fn a_leader_with_a_wrong_clock_takes_overrides_and_passes_bans_on() {
    let mut world = World::start();
    with_file(world.node("us"), "apply -", &requests("first")).text();
    world.node_mut("eu").restart_with(shifted_clock(2 * 86_400));
    world.node("eu").wait_until_ready();
    world.add_node("eu");
    world.add_node("eu");
    let [wrong, right, _] = world.nodes("eu") else {
        panic!("the region has three nodes");
    };
    wait_until("the first node knows that its clock is wrong", || {
        let ran = weir(wrong, "ban 198.51.100.1 --for 1s");
        ran.errors.contains("ahead of the fleet's")
    });
    wait_until("it leads", || {
        let page = wrong.page("/metrics").unwrap_or_default();
        page.contains("\nweir_is_leader 1")
    });
    weir(right, "ban 198.51.100.2 --for 1h").text();
    run(
        &world,
        "us",
        "customer set partners/acme --suspend --for 1h",
    );
    wait_until("eu has the override", || {
        let listed = weir(wrong, "customer list --region eu");
        listed.output.contains("partners/acme")
    });
    wait_until("us has the ban", || {
        run(&world, "us", "bans").output.contains("198.51.100.2")
    });

    // Alone after a boot it has no median, and must not leave the ban out of the table that it sends.
    let state = wrong.path("state");
    wait_for_median(&state);
    world.nodes_mut("eu").iter_mut().for_each(Node::kill);
    pretend_reboot(&state);
    world.node_mut("eu").restart_with(shifted_clock(2 * 86_400));
    for later in ["198.51.100.3", "198.51.100.4"] {
        wait_until("eu stores a further ban", || {
            let ran = run(&world, "eu", &format!("ban {later} --for 1h"));
            ran.printed().contains(&format!("banned {later}"))
        });
        wait_until("us has that ban", || {
            run(&world, "us", "bans").output.contains(later)
        });
    }
    run(&world, "us", "bans").expect(0, &["198.51.100.2"]);
}

fn keys_and_overrides_reach_a_gate_also_after_a_cut(world: &World) {
    let gate = gate_beside(world.node("ap"));
    let applied = with_file(
        world.node("eu"),
        "apply - --json",
        &document(service(), "first"),
    )
    .json();
    for (index, (name, _)) in World::PORTIONS.into_iter().enumerate() {
        assert_eq!(applied["regions"][index]["name"], name);
        assert_eq!(applied["regions"][index]["state"], "current");
    }
    assert!(
        latest(world, "ap", "requests")["author"]
            .to_string()
            .contains("ada@")
    );
    let key = add_key(world.node("eu"), "acme");
    gate.answers("/closed", &key, "200 acme");
    run(world, "eu", "customer set partners/acme --suspend").expect(0, &["ap      current"]);
    gate.answers("/closed", &key, "403");
    run(world, "us", "customer unset partners/acme --all").text();
    gate.answers("/closed", &key, "200 acme");
    let rows =
        String::from_iter((0..500).map(|number| format!("partners,c{number},key-{number:032}\n")));
    with_file(
        world.node("eu"),
        "key import -",
        &format!("auth,customer,key\n{rows}"),
    )
    .expect(0, &["ap      current"]);
    assert_eq!(records(world, "ap"), records(world, "us"));

    // The commands ran in `eu`. The source counts from the last report that it has received itself.
    world.wait_for_good_status("us");
    world.cut("ap");
    run(world, "eu", "key revoke partners acme").expect(
        1,
        &["ap is unreachable", "by itself", "accepts each revoked key"],
    );
    let added = run(world, "us", "key add partners late");
    added.expect(1, &["eu      current", "ap      unreachable"]);
    world.wait_for_status("us", "2 behind");
    wait_for_gauge(world, "ap", 0);
    world.heal("ap");
    gate.answers("/closed", added.output.trim(), "200 late");
    gate.answers("/closed", &key, "401");
    world.wait_until_settled();
}

fn a_command_fails_if_it_cannot_ask_the_regions(world: &World) {
    let socket = world.path("once.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    let node = UnixStream::connect(world.node("us").path("node.sock")).unwrap();
    thread::spawn(move || {
        let (client, _) = listener.accept().unwrap();
        drop(listener);
        thread::scope(|scope| {
            scope.spawn(|| io::copy(&mut &node, &mut &client));
            let _ = io::copy(&mut &client, &mut &node);
            node.shutdown(Shutdown::Both)
        })
    });
    let mut weir = Command::new(program("weir"));
    weir.env("WEIR_ADDRESS", format!("unix:{}", socket.display()));
    Ran::of(weir.args(["key", "add", "partners", "once"]))
        .expect(1, &["weir_", "the regions cannot be asked"]);
}

fn trials_run_in_each_region(world: &World) {
    for (kind, files) in [
        ("packets", [1, 2].map(limits)),
        ("requests", ["1", "2"].map(requests)),
    ] {
        for (file, end) in files.iter().zip(["confirm", "rollback"]) {
            world.apply("eu", file, &["--confirm-within", "1h"]).text();
            assert!(has(world, "ap", file));
            assert!(latest(world, "ap", kind)["confirm_within_ms"].is_u64());
            run(world, "eu", &format!("{end} --document {kind}")).expect(0, &["ap      current"]);
            assert!(has(world, "ap", &files[0]));
            wait_until("the trial has ended", || {
                latest(world, "ap", kind)["confirm_within_ms"].is_null()
            });
        }
    }

    world
        .apply("us", &limits(3), &["--confirm-within", "1h"])
        .text();
    world.cut("ap");
    world.expire_trial("ap");
    wait_until("the file is undone", || has(world, "ap", &limits(1)));
    world.heal("ap");
    world.wait_until_settled();
    add_key(world.node("us"), "linked");
    world.wait_for_status("us", "trial undone");
    run(world, "us", "confirm").text();
    assert!(has(world, "ap", &limits(3)));
}

fn a_regional_file_stays_until_the_next_version(world: &mut World) {
    assert!(
        !world
            .apply("us", &limits(4), &["--region", "eu"])
            .text()
            .contains("REGION")
    );
    world.wait_for_status("us", "own file");
    let revision = latest(world, "us", "packets")["version"].take();
    world
        .apply(
            "us",
            &world.file("us", &[("us", 30), ("eu", 35), ("ap", 35)]),
            &[],
        )
        .text();
    world.wait_until_settled();
    assert_ne!(latest(world, "us", "packets")["version"], revision);
    world.znodes("eu").delete(&["/world"]);
    world.node_mut("eu").stop();
    world.node_mut("eu").restart();
    world.wait_until_settled();
    add_key(world.node("us"), "restarted");
    wait_for_gauge(world, "eu", 0);
    assert!(has(world, "eu", &limits(4)));
    world.apply("us", &limits(3), &[]).text();
    assert!(has(world, "eu", &limits(3)));
    wait_for_gauge(world, "eu", 1);

    let slower = requests("1").replace("auth = []", "auth = []\ntimeout = \"9s\"");
    world
        .apply("eu", &slower, &["--to", "10%"])
        .expect(0, &["only in the region eu"]);
    let name = run(world, "eu", "experiment --json").json()["experiments"][0]["name"].take();
    world
        .weir("eu", &["experiment", "adopt", name.as_str().unwrap()])
        .expect(0, &["only in the region eu"]);
    wait_for_gauge(world, "eu", 0);
}

#[test]
fn a_source_that_has_lost_data_empties_no_other_region() {
    const DATA: [&str; 3] = ["/requests", "/api-keys", "/customers"];
    let mut world = World::start();
    let us = world.znodes("us");
    let older_record = us.read("/world").unwrap();
    world.apply("us", &requests("first"), &[]).text();
    add_key(world.node("us"), "acme");
    run(&world, "us", "customer set partners/acme --suspend").text();

    // The node has its copies, so nothing is lost.
    us.delete(&DATA);
    add_key(world.node("us"), "second");
    run(&world, "us", "customer set partners/second --suspend").text();
    world.apply("us", &requests("second"), &[]).text();
    let backup = world.path("backup").display().to_string();
    world.weir("us", &["backup", &backup]).text();
    run(&world, "us", "key revoke partners acme").text();
    let has_id = |region: &str| world.znodes(region).read("/revoked-keys").is_some();
    wait_until(
        "a region that could become the source remembers the key",
        || has_id("eu"),
    );
    let kept = records(&world, "us");

    // The source notices the first loss itself. After the second, only the other regions have the last editions.
    for loses_editions in [false, true] {
        world.node_mut("us").stop();
        us.delete(&DATA);
        fs::remove_file(world.node("us").path("state/requests.json")).unwrap();
        if loses_editions {
            us.write("/world", &older_record);
            fs::remove_file(world.node("us").path("state/world.json")).unwrap();
        }
        world.node_mut("us").restart();
        world.wait_until_settled();
        if loses_editions {
            world.apply("us", &requests("anew"), &[]).fails_with(LOST);
        } else {
            world.weir("us", &["restore", &backup]).expect(0, &[LOST]);
        }
        run(&world, "us", "key add partners anew").fails_with(LOST);
        world.wait_for_status("eu", "lost changes of the API keys");
        assert_eq!(records(&world, "eu"), kept);
        assert!(has(&world, "eu", &requests("second")));
    }

    world.weir("us", &["restore", &backup, "--force"]).text();
    let restored = records(&world, "us");
    assert_ne!(restored, kept);
    wait_until("the restore has reached a region", || {
        records(&world, "eu") == restored
    });
    wait_for_gauge(&world, "eu", 1);
    wait_for_gauge(&world, "ap", 1);

    // An older table of overrides counts within a fleet whose nodes lack their copies, but not in the world.
    world.node_mut("us").stop();
    for shard in us.children("/customers") {
        us.delete(&[&format!("/customers/{shard}")]);
    }
    fs::remove_file(world.node("us").path("state/requests.json")).unwrap();
    world.node_mut("us").restart();
    world.wait_until_settled();
    world.wait_for_status("eu", "lost changes of the overrides");
    world
        .apply("eu", &world.file("eu", &World::PORTIONS), &["--force"])
        .text();
    wait_until("the former source has caught up", || {
        records(&world, "us") == restored
    });
}
