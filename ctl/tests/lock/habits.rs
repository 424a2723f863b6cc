//! The habits of users of `flock` and Consul, of log rotation, and of jobs that start daemons.

use std::{fs, process::Command};

use weir_testkit::{Process, Ran, wait_until};

use super::fleet::Fleet;

#[test]
fn signals_reach_the_command_and_spare_its_helpers() {
    let fleet = Fleet::start();
    let signals = "USR1 USR2 ALRM PWR XCPU RTMIN+3";
    let script = format!(
        "sleep 600 & for s in {signals}; do trap \"echo got $s\" $s; done; echo ready; while kill -0 $!; do wait; done"
    );
    let mut job = Process::spawn(
        &mut fleet.weir("one", &["lock", "job", "--", "bash", "-c", &script]),
        &fleet.file("log"),
    );
    wait_until("the command runs", || job.log().contains("ready"));
    for signal in signals.split(' ') {
        Ran::of(Command::new("bash").args(["-c", &format!("kill -{signal} {}", job.id())])).text();
        wait_until(signal, || job.log().contains(&format!("got {signal}")));
    }
    job.signal(weir_testkit::Signal::SIGTERM);
    assert_eq!(job.wait().code(), Some(143));
}

#[test]
fn a_daemon_that_keeps_the_lock_is_named_and_close_frees_it() {
    let mut fleet = Fleet::start();
    fs::write(fleet.file("runs"), "").unwrap();
    let script = "setsid dash -c 'while test -e runs; do sleep 0.05; done; echo ended' & exit 3";
    let mut closed = Process::spawn(
        &mut fleet.weir("one", &["lock", "--close", "job", "-c", script]),
        &fleet.file("closed"),
    );
    assert_eq!(closed.wait().code(), Some(3));
    assert!(fleet.places("job").is_empty());

    let mut job = Process::spawn(
        &mut fleet.weir("one", &["lock", "job", "-c", script]),
        &fleet.file("log"),
    );
    wait_until("the job says why it waits", || {
        job.log().contains("until these processes end: ")
    });
    let is_named = |fleet: &Fleet| {
        Ran::of(&mut fleet.weir("two", &["locks"]))
            .text()
            .contains("and left dash (pid ")
    };
    wait_until("another host names the daemon", || is_named(&fleet));
    fleet.stop("one");
    fleet.boot("one");
    wait_until("it is named after a restart", || is_named(&fleet));
    fs::remove_file(fleet.file("runs")).unwrap();
    assert_eq!(job.wait().code(), Some(3));
    wait_until("the first daemon has lived until now", || {
        closed.log() == "ended\n"
    });
}

#[test]
fn the_options_of_flock_work_and_the_names_of_consul_get_advice() {
    let fleet = Fleet::start();
    let lock = |arguments: &[&str]| {
        Ran::of(
            fleet
                .weir("two", &["lock"])
                .args(arguments)
                .env_remove("SHELL"),
        )
    };
    lock(&["-w", "60", "job", "-c", "echo $WEIR_LOCK | tr j m"]).expect(0, &["mob"]);
    let mut holder = fleet.holder("one", &["job"]);
    lock(&["-xn", "job", "-c", "true"]).expect(75, &[]);
    lock(&["-w", "0.0", "-E", "1", "job", "--", "true"]).expect(1, &["not free"]);
    assert_eq!(holder.finish(), Some(0));
    lock(&["job", "-c", "true", "--", "true"]).expect(2, &[]);
    lock(&["service/web/leader", "-c", "true"]).expect(2, &["write `service.web.leader`"]);
}
