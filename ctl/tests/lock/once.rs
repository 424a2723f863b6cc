//! Jobs that run once for the whole fleet.

use std::{collections::BTreeSet, fs, process::Child};

use super::fleet::Fleet;

#[test]
fn a_job_runs_until_it_has_succeeded_once() {
    let fleet = Fleet::start();
    let ran = fleet.file("ran");
    let run = |host: &str, key: &str, code: u8| {
        let script = format!("echo {host} >> {}; exit {code}", ran.display());
        let run = ["lock", "report", "--once", key, "--", "sh", "-c", &script];
        fleet.ran(host, &run).status.code()
    };
    assert_eq!(run("one", "2026-01-01 07:00", 1), Some(1));
    assert_eq!(run("two", "2026-01-01 07:00", 0), Some(0));
    assert_eq!(run("one", "2026-01-01 07:00", 3), Some(0), "it is done");
    assert_eq!(run("one", "2026-01-01 08:00", 0), Some(0));
    let mut other_job = fleet.holder("two", &["report"]);
    let done = [
        "lock",
        "report",
        "--once",
        "2026-01-01 07:00",
        "--no-wait",
        "--",
        "false",
    ];
    assert_eq!(fleet.code("one", &done), Some(0), "it needs no lock");
    assert_eq!(other_job.finish(), Some(0));
    let hosts = fs::read_to_string(&ran).expect("it ran");
    assert_eq!(hosts, "one\ntwo\none\n");
    assert_eq!(run("one", &"x".repeat(101), 0), Some(2));
}

/// Every host runs the same line of a crontab whenever its own clock shows a full hour.
#[test]
fn fifty_hosts_with_different_clocks_run_an_hourly_job_once_an_hour() {
    const HOSTS: u64 = 50;
    const HOUR: u64 = 3_600;
    let hosts: Vec<String> = (0..HOSTS).map(|host| format!("host{host}")).collect();
    let fleet = Fleet::start_many(&hosts);
    let ran = fleet.file("ran");
    let mut keys = BTreeSet::new();
    // In each round of half an hour, all hosts whose hour begins in it start together.
    for half_hour in 0..6 {
        let mut runs: Vec<Child> = Vec::new();
        for (host, ahead) in hosts
            .iter()
            .zip((0..).map(|host| host * HOUR / (HOSTS - 1)))
        {
            let clock = half_hour * HOUR / 2 + ahead;
            if clock % HOUR >= HOUR / 2 {
                continue;
            }
            let key = format!("2026-01-01-{:02}", clock / HOUR);
            let script = format!("echo {key} >> {}", ran.display());
            let run = ["lock", "report", "--once", &key, "--", "sh", "-c", &script];
            runs.push(fleet.weir(host, &run).spawn().expect("the command runs"));
            keys.insert(key);
        }
        for mut run in runs {
            assert_eq!(run.wait().expect("it ends").code(), Some(0));
        }
    }
    let ran = fs::read_to_string(ran).expect("it ran");
    let mut ran: Vec<&str> = ran.lines().collect();
    ran.sort_unstable();
    assert_eq!(ran, Vec::from_iter(&keys));
    assert_eq!(keys.len(), 4);
}
