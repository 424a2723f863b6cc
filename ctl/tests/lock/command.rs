//! The command's run: exclusion, signals, exit codes, and restarts of the daemon.

use std::{
    fs,
    process::{Command, Stdio},
};

use nix::sys::signal::Signal;
use weir_testkit::wait_until;

use super::fleet::{Fleet, Holder, text};

/// Returns the number that the command printed after the lock's name.
fn fence(said: &str) -> u64 {
    let number = said.strip_prefix("backup ").map(str::trim);
    let number = number.and_then(|number| number.parse().ok());
    number.unwrap_or_else(|| panic!("no fence in {said:?}"))
}

#[test]
fn the_command_runs_on_one_host_at_a_time() {
    const PRINT: &str = "echo $WEIR_LOCK $WEIR_LOCK_FENCE; exit 3";
    let fleet = Fleet::start();
    let print = ["lock", "backup", "--", "sh", "-c", PRINT];
    let run = fleet.ran("one", &print);
    assert_eq!(run.status.code(), Some(3), "{}", text(&run.stderr));
    let first = fence(&text(&run.stdout));

    // A daemon that the command starts holds the lock too.
    let (begun, go_on) = (fleet.file("begun"), fleet.file("go-on"));
    let script = format!(
        "(setsid sh -c 'touch {}; until test -e {}; do sleep 0.05; done' &)",
        begun.display(),
        go_on.display()
    );
    let mut holder = fleet.weir("one", &["lock", "backup", "--", "sh", "-c", &script]);
    let mut holder = holder.spawn().expect("the command runs");
    wait_until("the daemon runs", || begun.exists());
    let busy = fleet.ran("two", &["lock", "backup", "--no-wait", "--", "true"]);
    assert_eq!(busy.status.code(), Some(75), "{}", text(&busy.stderr));
    let limits = ["--wait", "5s", "--if-busy", "0", "--", "false"];
    let quiet = fleet.ran("two", &[&["lock", "backup"], &limits[..]].concat());
    assert_eq!(quiet.status.code(), Some(0));
    let listed = text(&fleet.ran("two", &["locks"]).stdout);
    assert!(
        listed.contains("backup") && listed.contains("one"),
        "{listed}"
    );

    let waiting = fleet.weir("two", &print).stdout(Stdio::piped()).spawn();
    fs::write(go_on, "").expect("a file");
    assert_eq!(holder.wait().expect("it ends").code(), Some(0));
    let waited = waiting.expect("the command runs").wait_with_output();
    assert!(fence(&text(&waited.expect("it ends").stdout)) > first);
}

#[test]
fn a_lost_lock_stops_the_command() {
    let fleet = Fleet::start();
    let (begun, told) = (fleet.file("begun"), fleet.file("told"));
    let script = format!(
        "trap 'touch {}' TERM; touch {}; while :; do sleep 0.1; done",
        told.display(),
        begun.display()
    );
    let run = ["lock", "job", "--kill-after", "1s", "--", "sh", "-c"];
    let run = [&run[..], &[&script]].concat();
    let start = || {
        let _ = (fs::remove_file(&begun), fs::remove_file(&told));
        let holder = fleet.weir("one", &run).spawn().expect("the command runs");
        wait_until("it runs", || begun.exists());
        holder
    };
    let mut holder = start();
    let asked = fleet.ran("two", &["unlock", "job"]);
    assert_eq!(text(&asked.stdout), "asked one to let go\n");
    assert_eq!(holder.wait().expect("it ends").code(), Some(74));
    assert!(told.exists(), "SIGTERM comes before SIGKILL");
    let again = fleet.ran("two", &["lock", "job", "--no-wait", "--", "true"]);
    assert_eq!(again.status.code(), Some(0), "{}", text(&again.stderr));

    let mut holder = start();
    fleet.zookeeper.pause().expect("it runs");
    assert_eq!(holder.wait().expect("it ends").code(), Some(74));
    assert!(told.exists());
    fleet.zookeeper.resume().expect("it is paused");
}

/// ZooKeeper keeps the session of a daemon that ends.
#[test]
fn the_command_ends_before_the_lock_of_a_stopped_daemon_is_free() {
    let mut fleet = Fleet::start();
    let begun = fleet.file("begun");
    let script = format!("touch {}; sleep 60", begun.display());
    let run = ["lock", "job", "--", "sh", "-c", &script];
    let mut holder = fleet.weir("one", &run).spawn().expect("the command runs");
    wait_until("it runs", || begun.exists());
    fleet.stop("one");
    let next = fleet.ran("two", &["lock", "job", "--", "true"]);
    assert_eq!(next.status.code(), Some(0), "{}", text(&next.stderr));
    let ended = holder.try_wait().expect("a status");
    assert_eq!(ended.map(|status| status.code()), Some(Some(74)));
}

#[test]
fn exit_codes_tell_why_a_command_did_not_run() {
    let fleet = Fleet::start();
    let code = |arguments: &[&str]| fleet.ran("one", arguments).status.code();
    assert_eq!(code(&["lock", "a/b", "--", "true"]), Some(2));
    assert_eq!(code(&["lock", "a"]), Some(2));
    assert_eq!(code(&["lock", "a", "--", "/no/program"]), Some(127));
    let text_file = fleet.file("text").display().to_string();
    fs::write(&text_file, "").expect("a file");
    assert_eq!(code(&["lock", "a", "--", &text_file]), Some(126));
    let killed = ["lock", "a", "--", "sh", "-c", "kill -9 $$"];
    assert_eq!(code(&killed), Some(137));
    assert_eq!(
        code(&["lock", "a", "--", "sh", "-c", "kill -34 $$"]),
        Some(162)
    );
    let long = ["lock", "a", "--kill-after", "60s", "--", "true"];
    let long = fleet.ran("one", &long);
    assert_eq!(long.status.code(), Some(2));
    let advice = text(&long.stderr);
    assert!(advice.contains("write `--kill-after 6s`"), "{advice}");
    let outside = fleet.ran("one", &["lock", "/jobs/report", "--", "true"]);
    assert_eq!(outside.status.code(), Some(2));
    let advice = text(&outside.stderr);
    assert!(
        advice.contains("add `paths = [\"/jobs\"]` to `[locks]`"),
        "{advice}"
    );
    assert_eq!(code(&["lock", "a", "--slots", "0", "--", "true"]), Some(2));
    assert_eq!(
        code(&["lock", "a", "--slots", "1001", "--", "true"]),
        Some(2)
    );
    assert_eq!(
        code(&["lock", "a", "--at-most", "1h", "--", "true"]),
        Some(2)
    );
    assert_eq!(
        code(&["lock", "a", "--keep", "--at-most", "1s", "--", "true"]),
        Some(2)
    );
    fs::remove_file(fleet.file("one/node.sock")).expect("a socket");
    assert_eq!(
        code(&["lock", "a", "--drain", "--", "true"]),
        Some(69),
        "no operators' socket"
    );
    assert_eq!(code(&["unlock", "a"]), Some(1));
    let absent = fleet.ran("three", &["lock", "a", "--", "true"]);
    assert_eq!(absent.status.code(), Some(69), "{}", text(&absent.stderr));
}

#[test]
fn nothing_runs_without_zookeeper() {
    let mut fleet = Fleet::start();
    assert_eq!(fleet.code("one", &["lock", "job", "--", "true"]), Some(0));
    fleet.zookeeper.kill();
    let ran = fleet.file("ran").display().to_string();
    // The first host has a session, the second has none.
    for host in ["one", "two"] {
        for limit in [
            &["--wait", "1s"][..],
            &["--timeout", "1s"],
            &["--no-wait", "--timeout", "1s"],
        ] {
            let run = [&["lock", "job"], limit, &["--", "touch", &ran]].concat();
            assert_eq!(fleet.code(host, &run), Some(69), "{host} {limit:?}");
        }
    }
    assert!(!fleet.file("ran").exists());
}

/// One command holds the lock, and one waits, while their daemon restarts.
#[test]
fn commands_do_not_notice_a_restart_of_the_daemon() {
    let mut fleet = Fleet::start();
    let mut holder = fleet.holder("one", &["job", "--once", "today", "--kill-after", "100ms"]);
    let waiting = ["lock", "job", "--once", "today", "--", "false"];
    let mut waiting = fleet
        .weir("one", &waiting)
        .spawn()
        .expect("the command runs");
    wait_until("the second command waits", || {
        fleet.places("job").len() == 2
    });
    let before = fleet.places("job").remove(0);
    let mut witness = fleet.holder("one", &["witness"]);

    fleet.stop("one");
    witness.kill();
    fleet.boot("one");
    wait_until("the old session has ended", || {
        fleet.places("witness").is_empty()
    });
    let after = fleet.places("job").remove(0);
    assert_eq!(
        (&after["holder"], &after["fence"]),
        (&before["holder"], &before["fence"])
    );
    assert_eq!(holder.finish(), Some(0));
    assert_eq!(
        waiting.wait().expect("it ends").code(),
        Some(0),
        "the job is done"
    );
}

#[test]
fn slots_admit_several_commands_without_a_fence() {
    let fleet = Fleet::start();
    let mut first = fleet.holder("one", &["job", "--slots", "2"]);
    let unfenced = [
        "lock",
        "job",
        "--no-wait",
        "--",
        "sh",
        "-c",
        "test -z \"$WEIR_LOCK_FENCE\"",
    ];
    let run = fleet
        .weir("two", &unfenced)
        .env("WEIR_LOCK_FENCE", "7")
        .status();
    assert_eq!(run.expect("it runs").code(), Some(0));
    let mut second = fleet.holder("two", &["job"]);
    assert_eq!(fleet.code("one", &unfenced), Some(75));
    let other = fleet.ran("one", &["lock", "job", "--slots", "3", "--", "true"]);
    assert_eq!(other.status.code(), Some(2));
    assert!(
        text(&other.stderr).contains("`--slots 2`"),
        "{}",
        text(&other.stderr)
    );

    assert_eq!(fleet.code("one", &["unlock", "job", "three"]), Some(1));
    assert_eq!(fleet.code("one", &["unlock", "job", "two"]), Some(0));
    assert_eq!(second.wait(), Some(74));
    for slots in [&[][..], &["--slots", "2"]] {
        let once = [&["lock", "job", "--once", "today"], slots, &["--", "true"]].concat();
        assert_eq!(fleet.code("two", &once), Some(2));
    }
    assert_eq!(first.finish(), Some(0));
}

#[test]
fn signals_are_passed_on_except_a_hangup_under_nohup() {
    let fleet = Fleet::start();
    let weir = fleet.weir(
        "one",
        &["lock", "job", "--", "sh", "-c", "echo held; exec cat"],
    );
    let start = |wrapper: &[&str]| {
        // Without a terminal, which would be the sender of SIGINT.
        let mut command = Command::new("setsid");
        command.args(["env", "--default-signal"]).args(wrapper);
        Holder::start(command.arg(weir.get_program()).args(weir.get_args())).0
    };
    for signal in [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM] {
        let mut holder = start(&[]);
        holder.signal(signal);
        assert_eq!(holder.wait(), Some(128 + signal as i32));
    }
    let mut holder = start(&["nohup"]);
    holder.signal(Signal::SIGHUP);
    holder.signal(Signal::SIGTERM);
    assert_eq!(holder.wait(), Some(128 + Signal::SIGTERM as i32));
}
