//! `weir backup` and `weir restore`.

use std::{fs, os::unix::fs::PermissionsExt as _, thread, time::Duration};

use serde_json::{Value, json};
use weir_testkit::{Node, Options, Ran, Znodes, ZooKeeperServer, closed_pipe, wait_until};

use super::support::{
    Answers as _, Client, add_key, customers, document, gate_beside, lone_node, service, weir,
    with_file,
};
use crate::support::Daemon;

fn limits(rate: u32) -> String {
    format!("version = 1\n[[limit]]\nname = \"all\"\nrate = \"{rate}k packets/s\"\n")
}

fn history(node: &Node, document: &str) -> Value {
    weir(node, &format!("history --document {document} --json")).json()["versions"].take()
}

/// Returns the numbers in a history, latest first.
fn versions(node: &Node, document: &str) -> Vec<u64> {
    let history = history(node, document);
    let entries = history.as_array().unwrap().iter();
    entries
        .map(|entry| entry["version"].as_u64().unwrap())
        .collect()
}

#[test]
fn a_new_fleet_gets_everything_but_the_hosts_of_the_old_one() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [old, new] = ["", "/new"].map(|path| lone_node(&zookeeper, path));
    let service = service();
    let gate = gate_beside(&old);
    for rate in 1..=3 {
        with_file(&old, "apply -", &limits(rate)).text();
        with_file(&old, "apply -", &document(service, &rate.to_string())).text();
    }
    let key = add_key(&old, "acme");
    with_file(
        &old,
        "apply - --to 10%",
        &document(service, "3").replace("auth = []", "auth = []\ntimeout = \"9s\""),
    )
    .text();
    gate.answers("/closed", &key, "200 acme");
    let znodes = Znodes::connect(&zookeeper.connect_string());
    znodes.create(&[("/later", &b""[..]), ("/later/feature", b"\xff\0")]);
    wait_until("the partition table is stored", || {
        znodes.read("/partitions").is_some()
    });

    znodes.create(&[("/fence-base", "7000000000")]);
    let fence = |node| {
        weir(node, "lock job -- printenv WEIR_LOCK_FENCE")
            .text()
            .trim()
            .parse::<u64>()
            .unwrap()
    };
    let last_fence = fence(&old);
    let file = old.path("backup.json");
    fs::write(&file, "an earlier backup").unwrap();
    let [backup, restore] =
        ["backup", "restore"].map(|command| format!("{command} {}", file.display()));
    weir(&old, &backup).expect(0, &["contains secrets"]);
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let text = fs::read_to_string(&file).unwrap();
    assert!(
        text.contains("contains secrets")
            && text.contains("\"/partitions\"")
            && !text.contains(&key)
    );
    for left_out in ["/term", "/roster", "/live", "/election", "/locks"] {
        assert!(!text.contains(&format!("\"{left_out}")), "{left_out}");
    }
    weir(&old, &restore).expect(0, &["has everything"]);

    let restored = weir(&new, &format!("{restore} --json")).json();
    assert!(
        restored["steps"]
            .as_array()
            .unwrap()
            .iter()
            .all(|step| step["action"] == "add"),
        "{restored}"
    );
    assert_eq!(history(&new, "requests"), history(&old, "requests"));
    assert_eq!(versions(&new, "packets"), [3, 2, 1]);
    assert!(fence(&new) > last_fence && last_fence > 7_000_000_000);
    assert_eq!(
        with_file(&new, "diff - --json", &limits(3)).json()["changes"],
        json!([])
    );
    let [before, after] =
        [&old, &new].map(|node| weir(node, "experiment --json").json()["experiments"][0].take());
    assert_eq!(
        (&after["name"], &after["state"]),
        (&before["name"], &json!("running"))
    );
    let arm = format!(
        "experiment arm {} 192.0.2.1 --json",
        after["name"].as_str().unwrap()
    );
    assert_eq!(weir(&new, &arm).json(), weir(&old, &arm).json());
    let znodes = Znodes::connect(&format!("{}/new", zookeeper.connect_string()));
    assert_eq!(znodes.read("/later/feature").unwrap(), b"\xff\0");
    assert_eq!(znodes.children("/roster").len(), 1);
    gate_beside(&new).answers("/closed", &key, "200 acme");
    weir(&new, "rollback").expect(0, &["3000 packets/s → 2000 packets/s"]);
}

#[test]
fn a_running_fleet_keeps_its_newer_data_and_gets_its_history_back() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let service = service();
    let with_quota = |mark: &str| {
        let limit =
            "[[limit]]\nname = \"all\"\nroutes = [\"closed\"]\nquota = \"1000000 requests/month\"";
        format!("{}{limit}\npromise = \"strict\"\n", document(service, mark))
    };
    let gate = gate_beside(&node);
    for rate in 1..=2 {
        with_file(&node, "apply -", &limits(rate)).text();
        with_file(&node, "apply -", &with_quota(&rate.to_string())).text();
    }
    let [kept, revoked] = ["kept", "revoked"].map(|customer| add_key(&node, customer));
    let backup = weir(&node, "backup -").text();
    let unread = node.weir(&["backup", "-"]).stdout(closed_pipe()).output();
    let unread = unread.expect("weir runs");
    assert_eq!(
        (unread.status.code(), &*unread.stderr),
        (Some(141), &[][..])
    );
    with_file(&node, "apply -", &with_quota("3")).text();
    weir(&node, "key revoke partners revoked").text();
    let added = add_key(&node, "added");
    gate.answers("/closed", &added, "200 added");
    gate.answers("/open", "", "200 3");
    let left = || Client::connect(gate.proxy).unwrap().left("/closed", &kept);
    let (before, mut admitted) = (left(), 0);

    Znodes::below(&zookeeper.connect_string(), "/weir").delete(&["/test"]);
    let restored = thread::scope(|scope| {
        let restore = scope.spawn(|| with_file(&node, "restore - --timeout 60s", &backup));
        let mut client = Client::connect(gate.proxy).unwrap();
        loop {
            let is_last = restore.is_finished();
            let answers = [&kept, &added, &revoked].map(|key| client.get("/closed", key).unwrap());
            assert_eq!(answers, ["200 kept", "200 added", "401"]);
            admitted += 2;
            if is_last {
                return restore.join().unwrap();
            }
            thread::sleep(Duration::from_millis(5));
        }
    });
    restored.expect(
        0,
        &[
            "kept, as newer than the backup: revision 3",
            "partners/revoked",
        ],
    );
    assert_eq!(left(), before - admitted - 1);
    assert_eq!(versions(&node, "requests"), [3, 2, 1]);
    assert_eq!(versions(&node, "packets"), [2, 1]);
    assert!(history(&node, "packets")[0]["author"].is_object());
    assert_eq!(customers(&node), ["added", "kept"]);
    weir(&node, "rollback --document packets").expect(0, &["2000 packets/s → 1000 packets/s"]);
    weir(&node, "rollback --document requests").expect(0, &["x-mark = 3 → x-mark = 2"]);
}

#[test]
fn data_is_replaced_only_by_force_and_never_by_a_bad_file() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let node = lone_node(&zookeeper, "");
    let service = service();
    with_file(&node, "apply -", &limits(1)).text();
    with_file(&node, "apply -", &document(service, "first")).text();
    add_key(&node, "revoked");
    let backup = weir(&node, "backup -").text();
    with_file(&node, "apply -", &limits(2)).text();
    with_file(&node, "apply -", &document(service, "second")).text();
    weir(&node, "key revoke partners revoked").text();
    add_key(&node, "added");

    with_file(&node, "restore -", &backup).expect(
        1,
        &[
            "would replace revision 2 of the limits file",
            "rate: 2000 packets/s → 1000 packets/s",
            "would replace revision 2 of the requests file",
            "partners/revoked",
            "nothing was changed. --force",
        ],
    );
    for (bad, expected) in [
        (
            backup[..backup.len() / 2].to_owned(),
            "damaged: it is cut short",
        ),
        (backup.replace("first", "frist"), "damaged"),
        (
            backup.replace("\"version\": 2", "\"version\": 3"),
            "newer version of Weir",
        ),
        (limits(1), "a packet limits file, expected a backup"),
        ("{}".to_owned(), "not a file from `weir backup`"),
    ] {
        with_file(&node, "restore - --force", &bad).expect(1, &[expected, "nothing was changed"]);
    }
    let mut stranger = Node::start(
        &format!("{}/elsewhere", zookeeper.connect_string()),
        "stranger",
        "",
    );
    stranger.kill();
    let file = fs::read_to_string(stranger.path("node.toml")).unwrap();
    fs::write(
        stranger.path("node.toml"),
        file.replace("\"test\"", "\"other\""),
    )
    .unwrap();
    stranger.restart();
    stranger.wait_until_ready();
    with_file(&stranger, "restore - --force", &backup)
        .fails_with("a backup of another fleet, \"test\"");
    let unchanged = ["packets", "requests"].map(|document| versions(&node, document));
    assert_eq!(unchanged, [[2, 1], [2, 1]]);
    assert_eq!(customers(&node), ["added"]);

    with_file(&node, "restore - --force", &backup).text();
    let restored = ["packets", "requests"].map(|document| versions(&node, document));
    assert_eq!(restored, [[3, 2, 1], [3, 2, 1]]);
    assert_eq!(customers(&node), ["added", "revoked"]);
    with_file(&node, "restore -", &backup).expect(0, &["has everything"]);
    weir(&node, &format!("backup {}", node.path("state").display()))
        .fails_with("not a regular file");
}

#[test]
fn a_node_holds_a_backup_in_memory_once() {
    const REVISIONS: u32 = 30;
    let options = Options {
        heap_mib: 256,
        ..Options::default()
    };
    let zookeeper = ZooKeeperServer::start(options).unwrap();
    let node = lone_node(&zookeeper, "");
    for rate in 1..=REVISIONS {
        let file = format!("{}# {}\n", limits(rate), "x".repeat(950_000));
        with_file(&node, "apply -", &file).text();
    }
    let process = format!("/proc/{}", node.process_id());
    let peak_bytes = || {
        let status = fs::read_to_string(format!("{process}/status")).unwrap();
        let mut words = status
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:");
        1_024 * words.nth(1).unwrap().parse::<u64>().unwrap()
    };
    // This sets the peak to the present size.
    fs::write(format!("{process}/clear_refs"), "5").unwrap();
    let before = peak_bytes();
    let file = node.path("large.json");
    weir(&node, &format!("backup {} --timeout 60s", file.display())).text();
    weir(&node, &format!("restore {} --timeout 60s", file.display()))
        .expect(0, &["has everything"]);
    let size = fs::metadata(file).unwrap().len();
    let growth = peak_bytes() - before;
    assert!(size > 950_000 * u64::from(REVISIONS));
    assert!(growth < size * 7 / 4, "{growth} bytes for a file of {size}");
}

#[test]
fn an_older_daemon_is_named_and_no_file_is_written() {
    let daemon = Daemon::start();
    let file = daemon.file("backup.json", "an earlier backup");
    Ran::of(&mut daemon.weir(&["backup", &file])).fails_with("it is older than this `weir`");
    assert_eq!(fs::read_to_string(file).unwrap(), "an earlier backup");
}
