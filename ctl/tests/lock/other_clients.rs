//! `weir lock` and the locks of Java and Python services exclude each other.

use std::{fs, process::Command};

use weir_testkit::Ran;

use super::fleet::{Fleet, Holder, text};

const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lock/clients");
const SHARED: &str = "/app/locks/job";
/// Milliseconds for a lock that is free, and for one that is not.
const LONG: &str = "60000";
const SHORT: &str = "500";

fn curator(fleet: &Fleet, arguments: &[&str]) -> Command {
    let mut java = Command::new("java");
    java.args([
        "-XX:TieredStopAtLevel=1",
        "-cp",
        "/usr/share/java/curator-recipes.jar",
    ]);
    java.arg(format!("{CLIENTS}/CuratorLock.java"));
    java.arg(fleet.zookeeper.connect_string()).args(arguments);
    java
}

fn kazoo(fleet: &Fleet, arguments: &[&str]) -> Command {
    let mut python = Command::new("/usr/bin/python3");
    python.arg(format!("{CLIENTS}/kazoo_lock.py"));
    python.arg(fleet.zookeeper.connect_string()).args(arguments);
    python.env("LOGIN", weir_testkit::login(weir_testkit::SECRET, "test"));
    python
}

/// Starts a client, and checks its answer.
fn started(mut client: Command, expected: &str) -> Holder {
    let (holder, answer) = Holder::start(&mut client);
    assert_eq!(answer.trim(), expected);
    holder
}

fn exclude_each_other(name: &str, path: &str, client: fn(&Fleet, &[&str]) -> Command) {
    let fleet = Fleet::start();
    let mut other = started(client(&fleet, &[path, "mutex", LONG]), "held");
    assert_eq!(
        fleet.code("one", &["lock", name, "--no-wait", "--", "true"]),
        Some(75)
    );
    assert_eq!(other.finish(), Some(0));

    let mut weir = fleet.holder("one", &[name]);
    started(client(&fleet, &[path, "mutex", SHORT]), "busy").finish();
    assert_eq!(weir.finish(), Some(0));
    assert_eq!(
        fleet.code("one", &["lock", name, "--keep", "--", "true"]),
        Some(0)
    );
    started(client(&fleet, &[path, "mutex", SHORT]), "busy").finish();
}

#[test]
fn curator_and_weir_exclude_each_other() {
    exclude_each_other(SHARED, SHARED, curator);
}

#[test]
fn kazoo_and_weir_exclude_each_other() {
    exclude_each_other("job", "/weir/test/named-locks/job", kazoo);
}

#[test]
fn curator_and_weir_share_the_slots_of_a_semaphore() {
    let fleet = Fleet::start();
    let mut other = started(curator(&fleet, &[SHARED, "two-slots", LONG]), "held");
    let as_mutex = fleet.ran("one", &["lock", SHARED, "--", "true"]);
    assert_eq!(as_mutex.status.code(), Some(2));
    assert!(
        text(&as_mutex.stderr).contains("--slots"),
        "{}",
        text(&as_mutex.stderr)
    );
    let mut weir = fleet.holder("one", &[SHARED, "--slots", "2"]);
    assert_eq!(
        fleet.code("two", &["lock", SHARED, "--no-wait", "--", "true"]),
        Some(75)
    );
    started(curator(&fleet, &[SHARED, "two-slots", SHORT]), "busy").finish();
    assert_eq!((other.finish(), weir.finish()), (Some(0), Some(0)));
}

/// Each client reads a number from a file, waits, and writes the next one. An overlap would lose a step.
#[test]
fn three_languages_count_without_a_lost_step() {
    const STEPS: usize = 20;
    let fleet = Fleet::start();
    let counter = fleet.file("counter");
    fs::write(&counter, "0").expect("a file");
    let (steps, file) = (STEPS.to_string(), counter.display().to_string());
    let arguments = [SHARED, "count", &steps, &file];
    let mut others = [curator, kazoo].map(|client| started(client(&fleet, &arguments), "ready"));
    others.iter_mut().for_each(Holder::end_input);
    let step = "n=$(cat counter); sleep 0.01; echo $((n + 1)) > counter";
    for _ in 0..STEPS {
        assert_eq!(
            fleet.code("one", &["lock", SHARED, "--", "sh", "-c", step]),
            Some(0)
        );
    }
    assert_eq!(others.map(|mut other| other.finish()), [Some(0); 2]);
    let count = fs::read_to_string(counter).expect("a file");
    assert_eq!(count.trim(), (3 * STEPS).to_string());
}

#[test]
fn the_manuals_client_of_the_socket_takes_a_lock() {
    let fleet = Fleet::start();
    let mut blocks = include_str!("../../../docs/guides/locks.md").split("```");
    let program = blocks
        .find_map(|block| block.strip_prefix("python\n# report.py"))
        .expect("the example");
    fs::write(fleet.file("report.py"), program.replace("/run/weir", "one")).expect("a file");
    let messages = concat!(env!("CARGO_MANIFEST_DIR"), "/../proto/proto/weir/locks/v1");
    let run = |program, arguments: &[&str]| {
        Ran::of(
            Command::new(program)
                .args(arguments)
                .current_dir(fleet.file("")),
        )
    };
    run("protoc", &["--python_out=.", "-I", messages, "locks.proto"]).text();
    let mut holder = fleet.holder("two", &["report"]);
    run("/usr/bin/python3", &["report.py"]).expect(1, &["ABORTED"]);
    assert_eq!(holder.finish(), Some(0));
    run("/usr/bin/python3", &["report.py"]).expect(0, &["step 2 with fence "]);
    assert!(fleet.places("report").is_empty());
}
