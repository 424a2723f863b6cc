//! `weir-node run` follows a limits file of version 2.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Stdio};

use weir_proto::admin::v1::{LimitsRequest, StatusRequest};

use crate::daemon_support::{Daemon, Host, ask};

/// Replaces the limits file with one that only root can read.
fn write(host: &Host, version: u32, rate: &str) {
    let text =
        format!("version = {version}\n[[limit]]\nname = \"a\"\nrate = \"{rate} packets/s\"\n");
    let next = host.path("limits.next");
    fs::write(&next, text).unwrap();
    fs::set_permissions(&next, fs::Permissions::from_mode(0o600)).unwrap();
    fs::rename(next, host.path("limits.toml")).unwrap();
}

/// Runs `limits.toml` on the host.
pub(crate) fn start(host: &Host) -> Daemon {
    let arguments = "run --iface eth0 --limits limits.toml --bpffs bpf --admin-socket node.sock";
    let mut command = host.command(&Vec::from_iter(arguments.split(' ')));
    command.current_dir(host.path(".")).stdin(Stdio::null());
    let daemon = host.start_command(command);
    daemon.wait_for_log("policy in force");
    daemon
}

fn rate(host: &Host) -> f64 {
    ask(host, async |mut client| {
        let reply = client.limits(LimitsRequest::default()).await.unwrap();
        reply.into_inner().limits[0].rate.round()
    })
}

/// Returns the problems of the files that the daemon has rejected.
fn rejected(host: &Host) -> Vec<String> {
    ask(host, async |mut client| {
        let reply = client.status(StatusRequest {}).await.unwrap().into_inner();
        reply
            .rejected_files
            .into_iter()
            .map(|file| file.problem)
            .collect()
    })
}

#[test]
fn changes_are_applied_and_a_broken_file_keeps_the_limits() {
    let host = Host::new();
    write(&host, 2, "100");
    let daemon = start(&host);
    write(&host, 2, "200");
    daemon.wait_for_log("revision 2 is in force");
    assert_eq!(rate(&host), 200.0);

    write(&host, 2, "fast");
    daemon.wait_for_log("limits.toml:4:8: error");
    daemon.wait_for_log("it has errors; the previous limits stay in force");
    assert!(rejected(&host)[0].contains("limits.toml:4:8: error"));
    fs::remove_file(host.path("limits.toml")).unwrap();
    daemon.wait_for_log("No such file");
    assert!(rejected(&host)[0].contains("No such file"));
    assert_eq!(rate(&host), 200.0);

    write(&host, 2, "300");
    daemon.wait_for_log("revision 3 is in force");
    assert_eq!(rejected(&host), [""; 0]);
    // A signal to the process group also reaches the child.
    for process in host.processes() {
        // SAFETY: the call has no pointers.
        unsafe { libc::kill(process.cast_signed(), libc::SIGHUP) };
    }
    daemon.wait_for_log("revision 4 is in force");
    assert_eq!(rate(&host), 300.0);
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &[]);
    assert!(!host.is_attached());
}

#[test]
fn user_signals_are_ignored() {
    let host = Host::new();
    write(&host, 2, "100");
    let daemon = start(&host);
    for process in host.processes() {
        for signal in [libc::SIGUSR1, libc::SIGUSR2] {
            // SAFETY: the call has no pointers.
            unsafe { libc::kill(process.cast_signed(), signal) };
        }
    }
    assert_eq!(rate(&host), 100.0);
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &[]);
}

#[test]
fn a_refused_file_is_applied_once_its_list_is_usable() {
    let host = Host::new();
    write(&host, 2, "100");
    let daemon = start(&host);
    let list = host.path("list.txt");
    let limit = "[[limit]]\nname = \"a\"\nrate = \"200 packets/s\"";
    let text = format!("version = 2\n{limit}\nfrom_file = {list:?}\n");
    fs::write(host.path("limits.toml"), text).unwrap();
    daemon.wait_for_log("list.txt cannot be read here");
    fs::write(&list, "nonsense\n").unwrap();
    daemon.wait_for_log("the file is not a list of prefixes");
    assert_eq!(rate(&host), 100.0);

    fs::write(&list, "198.51.100.0/24\n").unwrap();
    daemon.wait_for_log("revision 2 is in force");
    assert_eq!(rate(&host), 200.0);
}

#[test]
fn a_file_of_version_1_is_read_once() {
    let host = Host::new();
    write(&host, 1, "100");
    let daemon = start(&host);
    write(&host, 1, "200");
    // Statistics are printed after a second, which is many looks at a followed file.
    daemon.wait_for_log("offered");
    assert_eq!(rate(&host), 100.0);
}
