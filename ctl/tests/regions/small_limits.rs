//! The messages about worldwide limits that are too small for the portions, and about changes of `scope`.

use std::fs;

use weir_testkit::World;

use crate::requests::support::{weir_in, with_file};

const REGIONS: &str = include_str!("../../../lib/model/language/tests/fixtures/regions.toml");

const REQUESTS: &str = "version = 2
[[action]]
name = 'text'
[[limit]]
name = 'texts'
actions = 'text'
per = 'customer'
quota = '2 requests/day'
scope = 'world'
[[route]]
name = 'export'
path = '/'
respond.status = 200
cost = 20
[[limit]]
name = 'site'
rate = '100 requests/s'
scope = 'world'
";

const PACKETS: &str = "version = 2
[[limit]]
name = 'dns'
proto = 'udp'
rate = '9k packets/s'
burst = '1 packet'
scope = 'world'
";

const SMALL_QUOTA: &str = "warning: limit \"texts\" has a quota of 2,";
const SMALL_OVERRIDE: &str = "a quota of 1 for \"acme\"";

#[test]
fn check_takes_the_portions_from_a_regions_file_among_its_files() {
    let directory = tempfile::tempdir().unwrap();
    let costly = REQUESTS.replace("cost = 20", "cost = 75");
    for (name, text) in [
        ("world", REGIONS),
        ("edge", REQUESTS),
        ("costly", &costly),
        ("roomy", &format!("{REQUESTS}burst = '133 requests'")),
        ("narrow", &format!("{REQUESTS}burst = '60 requests'")),
        ("limits", PACKETS),
    ] {
        fs::write(directory.path().join(name), text).unwrap();
    }
    let check = |files: &str| weir_in(directory.path(), &format!("check {files}"));

    check("world edge").expect(
        0,
        &["35 %", "world: ok", "edge:8:9: ", SMALL_QUOTA, "edge: ok"],
    );
    let busy = [
        "edge:17:8: note",
        "of which ap can hold less",
        "`burst = \"133 requests\"`",
    ];
    check("world edge").expect(0, &busy);
    assert!(!check("world roomy").printed().contains("a busy key"));
    let both = [
        "warning: limit \"site\"",
        "for other regions, write `burst = \"133 requests\"`",
    ];
    check("world narrow").expect(0, &both);
    check("costly world").expect(1, &["costly:17:8: error", "`burst = \"300 requests\"`"]);
    check("world limits").expect(1, &["limits:6:9: error", "`burst = \"4 packets\"`"]);
    check("world world").expect(2, &["a second regions file"]);

    check("costly").expect(0, &["costly:9:9: note", "costly:17:8: warning", "need 150"]);
    check("limits").expect(
        0,
        &[
            "limits:7:9: note",
            "limits:6:9: warning",
            "worldwide limits and of their floors: dns",
        ],
    );

    let report: serde_json::Value = check("world edge --json").text().parse().unwrap();
    assert_eq!(report["ok"], true);
    assert_eq!(report["files"][0]["regions"][1]["portion"], 35);
    assert_eq!(report["files"][1]["limits"][0]["scope"], "world");
}

#[test]
fn commands_in_a_world_name_small_limits_and_changed_scopes() {
    let world = World::start();
    let costly = REQUESTS.replace("cost = 20", "cost = 75");
    for flags in [&[][..], &["--dry-run"], &["--region", "eu"]] {
        world
            .apply("eu", &costly, flags)
            .expect(1, &["`burst = \"300 requests\"`"]);
    }
    world.apply("eu", REQUESTS, &[]).expect(0, &[SMALL_QUOTA]);
    let set = ["customer", "set", "acme", "--limit", "texts=1 request/day"];
    world.weir("eu", &set).expect(0, &[SMALL_OVERRIDE]);
    world
        .apply("eu", REQUESTS, &["--dry-run"])
        .expect(0, &[SMALL_OVERRIDE]);
    let sheet = "customer,limit,quota\nbolt,texts,7 requests/day\ncask,texts,2 requests/day\n";
    let imported = with_file(world.node("eu"), "customer import -", sheet);
    imported.expect(0, &["a quota of 2 for \"cask\""]);
    assert!(!imported.printed().contains("a quota of 7"));
    let uneven = world.file("us", &[("us", 55), ("eu", 35), ("ap", 10)]);
    world
        .apply("eu", &uneven, &["--dry-run"])
        .expect(0, &["a quota of 7 for \"bolt\""]);
    let apart = REQUESTS.replace("world", "fleet");
    for flags in [&[][..], &["--region", "ap"]] {
        world
            .apply("eu", &apart, flags)
            .expect(1, &["because its `scope`", "--force"]);
    }
    world.apply("eu", &apart, &["--force"]).expect(
        0,
        &["scope: world → fleet", "new counters, because its `scope`"],
    );
    world
        .weir("eu", &["rollback", "--document", "requests"])
        .expect(0, &[SMALL_QUOTA, SMALL_OVERRIDE]);

    world
        .apply("eu", PACKETS, &[])
        .expect(1, &["`burst = \"4 packets\"`"]);
    for (file, name) in [(&*costly, "site"), (PACKETS, "dns")] {
        let last = &file[file.rfind("[[limit]]").unwrap()..];
        let copies = (0..63).map(|number| {
let own = match name {
"dns" => format!("to = ['192.0.2.{number}']\n"),
_ => format!("routes = 'r{number}'\n[[route]]\nname = 'r{number}'\npath = '/{number}'\nrespond.status = 200\ncost = 75\n"),
};
last.replace(name, &format!("{name}-{number}")) + &own
});
        world
            .apply("eu", &format!("{file}{}", String::from_iter(copies)), &[])
            .expect(1, &["`burst = ", "further errors"]);
    }
    let packets = PACKETS.replace("1 packet", "4 packets");
    world.apply("eu", &packets, &[]).text();
    world
        .apply("eu", &packets.replace("world", "fleet"), &["--dry-run"])
        .expect(0, &["scope: world → fleet", "gets the whole rate"]);

    world
        .apply("us", &uneven, &[])
        .expect(1, &["`burst = \"10 packets\"`"]);
}

#[test]
fn a_fleet_with_a_worldwide_quota_needs_force_to_enter_a_world() {
    let world = World::unjoined();
    let file = world.file("us", &World::PORTIONS);
    for region in ["us", "eu"] {
        world.apply(region, REQUESTS, &[]).text();
        world
            .apply(region, &file, &[])
            .expect(1, &["has in texts are dropped", "--force"]);
        world.apply(region, &file, &["--force"]).text();
    }
}
