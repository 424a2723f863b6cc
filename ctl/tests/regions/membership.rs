//! Regions files: founding, joining, changing and leaving a world.

use std::{fs, os::unix::fs::PermissionsExt as _};

use weir_testkit::{Node, Ran, World, wait_until};

fn limits(rate: u32) -> String {
    format!(
        "version = 2\n[[limit]]\nname = \"web\"\nproto = \"tcp\"\nports = [443]\nrate = \"{rate} packets/s\"\n"
    )
}

/// Returns the per cent that a region may use; `None` outside a world.
fn held(world: &World, region: &str) -> Option<u32> {
    let state = world.saved_state(region);
    Some(
        u128::from_str_radix(state["portion"]["places"].as_str()?, 16)
            .unwrap()
            .count_ones(),
    )
}

#[test]
fn a_fleet_joins_only_by_its_own_operator() {
    let mut world = World::unjoined_with_certificates();
    let file = world.file("us", &World::PORTIONS);
    world
        .apply("eu", &file, &[])
        .fails_with("us belongs to no world");
    let pair = world.file("us", &[("us", 50), ("eu", 50)]);
    world
        .apply("ap", &pair, &[])
        .fails_with("does not name this fleet, ap");
    let mut plain = Node::prepare(&world.zookeeper.connect_string(), "plain", "");
    let settings = fs::read_to_string(plain.path("node.toml")).unwrap();
    fs::write(
        plain.path("node.toml"),
        format!("insecure = true\n{settings}"),
    )
    .unwrap();
    plain.restart();
    plain.wait_until_ready();
    fs::write(
        plain.path("regions.toml"),
        file.replace("\"us\"", "\"test\""),
    )
    .unwrap();
    Ran::of(plain.weir(&["apply"]).arg(plain.path("regions.toml")))
        .fails_with("this node is insecure");

    world
        .apply("us", &file, &["--powered-off", "us"])
        .fails_with("no region of a world with us responds");

    world.apply("us", &limits(9_000), &[]).text();
    world.apply("eu", &limits(7_000), &[]).text();

    // The first file may be corrected until another region has joined.
    world
        .apply("eu", &world.file("eu", &World::PORTIONS), &[])
        .text();
    world.apply("us", &pair, &[]).text();
    world
        .apply("us", &file, &[])
        .expect(0, &["us becomes the source of the world, with 40 %"]);
    world.wait_for_status("us", "not joined");
    world.wait_for_status("us", "belongs to eu of another world");
    world.apply("us", &limits(8_000), &[]).text();
    check_other_authority(&world, plain, &file.replace("\"ap\"", "\"test\""));
    assert_eq!(held(&world, "ap"), None);

    world
        .apply("eu", &pair, &[])
        .fails_with("the portion of eu changes from 35 % to 50 %");
    world
        .apply("eu", &file, &[])
        .expect(1, &["limits file", "--force"]);
    assert_eq!(world.saved_state("eu")["news"]["record"]["source"], "eu");
    world.apply("eu", &file, &["--force"]).text();
    world.apply("ap", &file, &[]).text();
    world.wait_until_settled();
    assert_eq!(
        World::PORTIONS.map(|(region, _)| held(&world, region)),
        [40, 35, 25].map(Some)
    );

    let wrong = file.replace(
        &world.address("ap").to_string(),
        &world.node("eu").grpc.to_string(),
    );
    world.apply("us", &wrong, &[]);
    world.wait_for_status("us", "belongs to eu, expected ap");
    let direct = file.replace(
        &world.address("ap").to_string(),
        &world.node("ap").grpc.to_string(),
    );
    world.apply("ap", &direct, &[]).text();
    world.wait_until_settled();

    // A fleet from a backup has the region's identity, but the `nodes` lead to the original.
    let backup = world.path("ap.backup").display().to_string();
    world.weir("ap", &["backup", &backup]).text();
    let _original = world.rebuild("ap");
    world.weir("ap", &["restore", &backup]).text();
    world.wait_for_status("ap", "no portion until us, eu have reached it");
    wait_until("the record is saved", || held(&world, "ap").is_some());
    assert_eq!(held(&world, "ap"), Some(0));
}

/// Lets a node with a certificate of another CA try to join, which no repetition can help.
fn check_other_authority(world: &World, mut node: Node, file: &str) {
    let id = node.id.to_string();
    world.certify(&["ca", "--out", "other"]);
    world.certify(&["node", "test", "--id", &id, "--ca-dir", "other"]);
    let [ca, certificate, key] = ["both.pem", "test.pem", "test.key"].map(|name| world.path(name));
    // It trusts the world's CA too, so the refusal follows the handshake.
    let authorities = ["ca.pem", "other/ca.pem"].map(|name| fs::read(world.path(name)).unwrap());
    fs::write(&ca, authorities.concat()).unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    let tls = format!(
        "[grpc.tls]\nca_file = {ca:?}\ncertificate_file = {certificate:?}\nkey_file = {key:?}\n"
    );
    let settings = fs::read_to_string(node.path("node.toml")).unwrap();
    fs::write(node.path("node.toml"), settings + &tls).unwrap();
    node.restart();
    node.wait_until_ready();
    let direct = file.replace(
        &world.address("us").to_string(),
        &world.node("us").grpc.to_string(),
    );
    let refused = Ran::with_input(node.weir(&["apply", "-"]), &direct);
    refused.expect(1, &["it refuses the certificate of this host"]);
    assert!(!refused.errors.contains("try again"), "{}", refused.errors);
}

#[test]
fn portions_change_and_a_region_leaves() {
    let mut world = World::start();
    world.add_node("eu");
    let shifted = world.file("us", &[("us", 20), ("eu", 35), ("ap", 45)]);
    world.cut("eu");
    world
        .apply("ap", &shifted, &[])
        .expect(1, &["eu is unreachable", "--powered-off eu"]);
    world.heal("eu");
    world
        .apply("ap", &shifted, &["--powered-off", "eu"])
        .fails_with("eu still responds");
    world
        .apply("ap", &shifted, &[])
        .expect(0, &["from 25 % to 45 %", "next window"]);
    world.wait_until_settled();
    assert_eq!([held(&world, "us"), held(&world, "ap")], [20, 45].map(Some));

    let znodes = world.znodes("ap");
    world.node_mut("ap").kill();
    znodes.delete(&["/world"]);
    world.node_mut("ap").restart();
    wait_until("the record is stored again", || {
        znodes.read("/world").is_some()
    });
    world.wait_until_settled();

    let misspelt = shifted.replace("\"ap\"", "\"pa\"");
    world
        .apply("ap", &misspelt, &["--force"])
        .fails_with("does not name this fleet");
    let pair = world.file("us", &[("us", 50), ("eu", 50)]);
    world
        .apply("ap", &pair, &[])
        .fails_with("apply the file in another one");
    world.apply("eu", &pair, &[]).expect(0, &["ap is removed"]);
    world.wait_until_settled();
    wait_until("the removed region has no portion", || {
        held(&world, "ap") == Some(0)
    });
    world
        .apply("ap", &limits(7_000), &[])
        .expect(0, &["the change reaches no other region"]);
    world.apply("ap", &pair, &[]).fails_with("--force");
    world
        .apply("ap", &pair, &["--force"])
        .expect(0, &["act like \"fleet\""]);
    wait_until("it is outside the world", || held(&world, "ap").is_none());

    world.apply("us", &shifted, &[]).expect(0, &["ap is added"]);
    assert_eq!(held(&world, "ap"), None);
    world
        .apply("ap", &shifted, &["--force"])
        .expect(0, &["next window"]);
    world.wait_until_settled();
}

#[test]
fn lost_regions_are_replaced_only_when_powered_off() {
    let mut world = World::start();
    let file = world.file("us", &World::PORTIONS);
    world.apply("us", &limits(9_000), &[]).text();
    world.rebuild("ap");
    world
        .apply("ap", &file, &[])
        .fails_with("another fleet has joined as ap");
    world.wait_for_status("us", "--powered-off ap");
    world.apply("ap", &file, &["--powered-off", "ap"]).text();
    world.wait_until_settled();
    world.wait_for_good_status("ap");

    world.rebuild("us");
    world
        .apply("us", &file, &[])
        .fails_with("another fleet has joined as us");
    world
        .apply("us", &file, &["--powered-off", "us"])
        .expect(1, &["limits file", "--force"]);
    let moved = world.file("eu", &World::PORTIONS);
    world
        .apply("eu", &moved, &[])
        .fails_with("--powered-off us");
    world
        .apply("ap", &moved, &["--powered-off", "us"])
        .fails_with("in that new source");
    world.cut("ap");
    world
        .apply("eu", &moved, &["--powered-off", "us"])
        .expect(1, &["ap is unreachable", "--force"]);
    world.heal("ap");
    world
        .apply("eu", &moved, &["--powered-off", "us"])
        .expect(0, &["from us to eu"]);
    world.apply("us", &moved, &[]).text();
    world.wait_until_settled();
    world.apply("ap", &limits(5_000), &[]).text();

    // A source that runs hands over by itself.
    world.apply("ap", &file, &[]).expect(0, &["from eu to us"]);
    world.wait_until_settled();
    world.apply("eu", &limits(6_000), &[]).text();

    // A source that has left by itself returns with the changes that it has made meanwhile.
    world
        .apply("us", &file, &["--force", "--leave"])
        .expect(0, &["may still count on us"]);
    world.apply("us", &limits(4_000), &[]).text();
    world.apply("us", &file, &["--force"]).text();
    world.wait_for_good_status("ap");
}

#[test]
fn a_removed_source_founds_no_second_world() {
    let world = World::start();
    let former = world.file("us", &World::PORTIONS);
    let pair = world.file("eu", &[("eu", 50), ("ap", 50)]);
    world
        .apply("eu", &pair, &[])
        .expect(0, &["us is removed", "accepts API keys that are revoked"]);
    world.wait_until_settled();
    let is_refused = |cause| {
        for flags in [&[][..], &["--dry-run"], &["--force"]] {
            world.apply("us", &former, flags).fails_with(cause);
        }
    };
    is_refused("would change the world of eu");
    world.cut("us");
    is_refused("us is no region of the world of eu");
    assert_eq!(held(&world, "us"), Some(0));
    world.heal("us");
    world.apply("us", &pair, &[]).fails_with("To bring it back");
    world
        .apply("eu", &former, &[])
        .fails_with("keep `source = \"eu\"`");

    world
        .apply("eu", &world.file("eu", &World::PORTIONS), &[])
        .text();
    wait_until("the status only asks it to join", || {
        let status = world.weir("us", &["status"]).printed();
        status.contains("region us: it has not joined") && !status.contains("--leave")
    });
    world.apply("us", &former, &["--force", "--leave"]).text();
    is_refused("would change the world of eu");
}
