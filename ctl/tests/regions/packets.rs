//! The portions of packet limits, on every path that stores a revision.

use std::{fs, thread};

use tonic::transport::Endpoint;
use weir_proto::{
    admin::v1::{self, admin_client::AdminClient, backups_client::BackupsClient},
    backup::WORLD_RECORD,
};
use weir_testkit::{Ran, World, wait_until};

const EXPERIMENT: &str = r#"version = 1
[experiment]
name = "tighter"
unit = "source"
length = "1d"
warm_up = "0s"
[[arm]]
name = "now"
[[arm]]
name = "new"
limit = { each = { rate = "400 packets/s" } }
[decide]
metric = "reconnects"
least = "1%"
"#;

const REQUESTS: &str = r#"version = 1
[[auth]]
name = "partners"
api_keys = { header = "x-api-key" }
[[service]]
name = "orders"
endpoints = ["http://127.0.0.1:9"]
[[route]]
name = "orders"
auth = "partners"
path = "/"
service = "orders"
"#;

/// Returns a file whose worldwide limit has `rate` packets a second for each per cent.
fn limits(rate: u32) -> String {
    format!(
        "version = 2\n[[limit]]\nname = \"web\"\nproto = \"udp\"\nscope = \"world\"\nrate = \"{rate}00 packets/s\"\n\
         burst = \"1000 packets\"\n[[limit]]\nname = \"each\"\nproto = \"tcp\"\nper = {{}}\nrate = \"500 packets/s\"\n"
    )
}

fn weir(world: &World, region: &str, words: &str) -> Ran {
    world.weir(region, &Vec::from_iter(words.split(' ')))
}

fn budget(world: &World, region: &str) -> Option<u32> {
    let metrics = world.node(region).page("/metrics")?;
    metrics.lines().find_map(|line| {
        line.strip_prefix("weir_fleet_budget{limit=\"web\"} ")?
            .parse()
            .ok()
    })
}

#[track_caller]
fn wait_for_budgets(world: &World, budgets: [u32; 3]) {
    wait_until(&format!("the budgets are {budgets:?}"), || {
        World::PORTIONS.map(|(region, _)| budget(world, region)) == budgets.map(Some)
    });
}

/// Divides 75 % between `us` and `eu`.
fn portions(world: &World, us: u32) -> String {
    world.file("us", &[("us", us), ("eu", 75 - us), ("ap", 25)])
}

#[test]
fn every_revision_has_the_present_portion() {
    let mut world = World::start();
    world
        .apply(
            "eu",
            &limits(10).replace("1000 packets\"", "3 packets\""),
            &[],
        )
        .fails_with("burst = \"4 packets\"");
    world.apply("us", &limits(10), &[]).text();
    world
        .apply("us", &limits(100), &[])
        .expect(0, &["1000 packets/s", "10000 packets/s"]);
    wait_for_budgets(&world, [4_000, 3_500, 2_500]);

    // A rollback passes over the revision of the new portion.
    world.apply("us", &portions(&world, 50), &[]).text();
    wait_for_budgets(&world, [5_000, 2_500, 2_500]);
    weir(&world, "us", "rollback").text();
    wait_for_budgets(&world, [500, 250, 250]);
    weir(&world, "us", "history").expect(0, &["weir regions"]);

    // No region takes places that another one uses in a trial.
    world
        .apply("us", &limits(100), &["--confirm-within", "10min"])
        .text();
    world.apply("us", &portions(&world, 20), &[]);
    for region in ["us", "eu"] {
        world.wait_for_status(region, "to be confirmed: `weir confirm` keeps it");
    }
    wait_for_budgets(&world, [5_000, 2_500, 2_500]);
    weir(&world, "eu", "confirm --region us").expect(0, &["ap      current"]);
    wait_for_budgets(&world, [2_000, 5_500, 2_500]);

    // A trial without worldwide limits delays no portion, and the revision before it has the older one.
    let regional = limits(7).replace("world", "fleet");
    world
        .apply("us", &regional, &["--confirm-within", "10min"])
        .text();
    world.apply("us", &portions(&world, 10), &[]).text();
    world.wait_until_settled();
    wait_for_budgets(&world, [700; 3]);
    world.expire_trial("us");
    wait_for_budgets(&world, [1_000, 6_500, 2_500]);

    Ran::with_input(
        world.node("us").weir(&["experiment", "start", "-"]),
        EXPERIMENT,
    )
    .text();
    assert_eq!(budget(&world, "us"), Some(1_000));
    world.apply("us", &portions(&world, 30), &[]).text();
    wait_for_budgets(&world, [3_000, 4_500, 2_500]);
    assert!(weir(&world, "us", "status").printed().contains("each@"));
    weir(&world, "us", "experiment adopt tighter new").text();
    assert_eq!(budget(&world, "us"), Some(3_000));

    // A new leader cannot know that a silent member has no interfaces.
    world.add_node("eu");
    world.nodes_mut("eu")[1].stop();
    world.node_mut("eu").stop();
    world.node_mut("eu").restart();
    wait_until("eu lowers its portion", || {
        world.apply("us", &portions(&world, 35), &[]);
        budget(&world, "eu") == Some(4_000)
    });
    world.wait_for_status("us", "eu-2 may still enforce");
    assert_eq!(budget(&world, "us"), Some(3_000));
    weir(&world, "eu", "remove eu-2 --powered-off").text();
    wait_for_budgets(&world, [3_500, 4_000, 2_500]);

    world.zookeeper.restart_empty().unwrap();
    wait_until("the portions change again", || {
        world.apply("us", &portions(&world, 40), &[]).code == Some(0)
    });
    wait_for_budgets(&world, [4_000, 3_500, 2_500]);
}

#[test]
fn a_new_portion_does_not_fail_an_apply_that_is_under_way() {
    let world = World::start();
    world.apply("us", &limits(10), &[]).text();
    // The check of this list outlasts the arrival of the portion.
    let list = world.path("long.list");
    fs::write(&list, "2001:db8:1:2:3:4:5:6\n".repeat(1_000_000)).unwrap();
    let slow = format!("{}except_file = {list:?}\n", limits(100));
    let address = world.node("us").address();
    let applying = thread::spawn(move || apply_unchecked(address, slow));
    world.apply("us", &portions(&world, 30), &[]).text();
    applying.join().unwrap();
    wait_for_budgets(&world, [3_000, 4_500, 2_500]);
}

/// Sends a limits file at once. `weir apply` would first check its lists too.
#[tokio::main(flavor = "current_thread")]
async fn apply_unchecked(address: String, document: String) {
    let request = v1::ApplyRequest {
        document,
        ..Default::default()
    };
    let node = Endpoint::from_shared(address).unwrap().connect().await;
    AdminClient::new(node.unwrap())
        .apply(request)
        .await
        .unwrap();
}

#[test]
fn the_status_names_a_raised_portion_that_the_limits_lack() {
    let world = World::start();
    world.apply("us", &limits(10), &[]).text();
    let trial = ["--region", "eu", "--confirm-within", "10min"];
    world.apply("eu", &limits(100), &trial).text();
    world.apply("us", &portions(&world, 30), &[]).text();
    world.wait_for_status("us", "its packet limits keep 35 % until their trial ends");
    wait_for_budgets(&world, [300, 3_500, 250]);

    weir(&world, "eu", "rollback --region eu").text();
    wait_for_budgets(&world, [300, 450, 250]);
    world.apply("us", &limits(100), &[]).text();
    world.wait_for_good_status("us");
}

#[test]
fn a_removed_region_is_added_again_only_when_it_has_given_up_its_portion() {
    let world = World::start();
    let trial = ["--region", "ap", "--confirm-within", "10min"];
    world.apply("ap", &limits(10), &trial).text();
    let pair = world.file("us", &[("us", 50), ("eu", 50)]);
    world.apply("us", &pair, &[]).text();
    world.wait_for_status("us", "`weir --region ap rollback` ends it");
    let all = portions(&world, 40);
    world
        .apply("us", &all, &[])
        .fails_with("ap has not yet given up its former portion");

    weir(&world, "ap", "rollback --region ap").text();
    world.wait_until_settled();
    world.apply("us", &all, &[]).expect(0, &["ap is added"]);
}

/// Sends a backup with this record, as a file with a valid checksum would. Returns the node's refusal.
#[tokio::main(flavor = "current_thread")]
async fn refusal_of(world: &World, record: String) -> String {
    let entry = v1::Znode {
        path: WORLD_RECORD.to_owned(),
        data: record.into_bytes(),
        ..Default::default()
    };
    let backup = v1::Backup {
        fleet: "eu".to_owned(),
        total: 1,
        znodes: vec![entry],
        taken_at_ms: 0,
    };
    let request = v1::RestoreRequest {
        part: Some(backup),
        ..Default::default()
    };
    let node = Endpoint::from_shared(world.node("eu").address()).unwrap();
    let mut client = BackupsClient::new(node.connect().await.unwrap());
    client
        .restore(tokio_stream::once(request))
        .await
        .unwrap_err()
        .message()
        .to_owned()
}

#[test]
fn a_restore_brings_back_the_record_and_no_portion() {
    let mut world = World::start();
    world.apply("us", &limits(10), &[]).text();
    world.apply("us", REQUESTS, &[]).text();
    weir(&world, "us", "key add partners acme").text();
    let file = |region: &str| world.path(region).display().to_string();
    let [of_us, of_eu] = ["us", "eu"].map(file);
    world.weir("us", &["backup", &of_us]).text();
    world.weir("eu", &["backup", &of_eu]).text();
    assert!(fs::read_to_string(&of_eu).unwrap().contains(WORLD_RECORD));
    weir(&world, "us", "key revoke partners acme").text();
    let has_key = |world: &World| {
        weir(world, "eu", "key list --region eu")
            .text()
            .contains("acme")
    };
    world.apply("us", &portions(&world, 60), &[]).text();
    world.apply("us", &limits(100), &[]).text();
    wait_for_budgets(&world, [6_000, 1_500, 2_500]);

    world
        .weir("eu", &["restore", &of_eu, "--force"])
        .expect(0, &["that it has from us"]);
    assert_eq!(budget(&world, "eu"), Some(1_500));
    assert!(!has_key(&world));

    let record = world.saved_state("eu")["news"]["record"].to_string();
    for bad in [record[1..].to_owned(), record.replace("\"ap\"", "\"eu\"")] {
        assert!(refusal_of(&world, bad).contains("is malformed"));
    }

    // An empty fleet gets the identity, and then the portion and the files of today.
    world.cut("eu");
    world.rebuild("eu");
    world.weir("eu", &["restore", &of_eu]).expect(
        0,
        &["the record of the world", "other regions have confirmed"],
    );
    assert_eq!(budget(&world, "eu"), Some(0));
    assert!(has_key(&world));
    world.heal("eu");
    wait_until("the key is revoked again", || !has_key(&world));
    wait_for_budgets(&world, [6_000, 1_500, 2_500]);

    world.weir("us", &["restore", &of_us, "--force"]).text();
    wait_for_budgets(&world, [600, 150, 250]);

    // With working links, the restore competes with the copy from the source.
    world.rebuild("eu");
    world.weir("eu", &["restore", &of_eu]).text();
    wait_for_budgets(&world, [600, 150, 250]);

    // A fleet with a file of its own keeps its identity.
    world.rebuild("eu");
    world.apply("eu", &limits(100), &[]).text();
    world
        .weir("eu", &["restore", &of_eu])
        .expect(1, &["would add the record", "nothing was changed"]);
    assert_eq!(budget(&world, "eu"), Some(10_000));
    world
        .weir("eu", &["restore", &of_eu, "--force"])
        .expect(0, &["--powered-off eu"]);
    assert_eq!(budget(&world, "eu"), Some(0));

    world
        .apply(
            "eu",
            &world.file("us", &[("us", 50), ("ap", 50)]),
            &["--force"],
        )
        .text();
    wait_for_budgets(&world, [600, 1_000, 250]);
    world
        .weir("eu", &["restore", &of_eu])
        .expect(0, &["the fleet has everything"]);
    let backup = weir(&world, "eu", "backup -").text();
    assert!(!backup.contains(WORLD_RECORD), "{backup}");
}
