//! Servers, clients and the gate in a trial's sandbox. Their files are in the working directory.

use std::{
    env, fs,
    net::{Ipv4Addr, SocketAddr, TcpStream},
    path::Path,
    process::Command,
    thread,
};

use weir_testkit::{GateLauncher, Process, Ran, http, wait_until};

/// The gate's port for clients.
pub(crate) const GATE: u16 = 8080;
/// The port of the first service.
pub(crate) const SERVICE: u16 = 9000;
const ADMIN: u16 = 9601;
/// The name of the gate's requests file.
pub(crate) const REQUESTS: &str = "edge.toml";

pub(crate) fn address(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Returns the command of a line whose words are separated by spaces.
pub(crate) fn command(line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words);
    command
}

/// Starts a server, and waits until it listens. `PORT` in the line stands for the port.
pub(crate) fn serve(line: &str, port: u16) -> Process {
    serve_with(&mut command(&line.replace("PORT", &port.to_string())), port)
}

/// Starts a server, and waits until it listens on a port.
pub(crate) fn serve_with(command: &mut Command, port: u16) -> Process {
    let log = format!("server-{port}.log");
    let mut server = Process::spawn_appending(command, Path::new(&log));
    wait_until(&format!("{command:?} listens"), || {
        assert_eq!(server.exit_status(), None, "{command:?} has ended");
        TcpStream::connect(address(port)).is_ok()
    });
    server
}

/// Runs a client that must succeed, and returns its output. `PORT` in the line stands for the port.
pub(crate) fn client(line: &str, port: u16) -> String {
    let line = line.replace("PORT", &port.to_string());
    let ran = Ran::of(&mut command(&line));
    assert!(
        ran.code == Some(0),
        "`{line}` has failed:\n{}",
        ran.printed()
    );
    ran.output
}

/// Runs a client at the service and at the gate. It must succeed and print the same at both.
pub(crate) fn compare(line: &str) {
    let [direct, gated] = thread::scope(|scope| {
        let clients = [SERVICE, GATE].map(|port| scope.spawn(move || client(line, port)));
        clients.map(|client| client.join().expect("the client succeeds"))
    });
    assert!(!direct.is_empty(), "`{line}` has printed nothing");
    assert!(
        direct == gated,
        "`{line}` without the gate:\n{direct}\nWith the gate:\n{gated}"
    );
    print!("{gated}");
}

/// Starts a gate with a requests file and further keys of its gate file, and waits until it is ready.
pub(crate) fn gate(requests: &str, settings: &[(&str, &str)]) -> Process {
    let directory = env::current_dir().expect("a working directory");
    fs::write(REQUESTS, requests).expect("a requests file");
    let mut launcher = GateLauncher::new(&directory, address(GATE), address(ADMIN));
    launcher.set_variable("XDG_RUNTIME_DIR", "/run");
    launcher.set_path("requests", &directory.join(REQUESTS));
    launcher.set_path("log.access", &directory.join("access.log"));
    for (key, value) in settings {
        launcher.set(key, value);
    }
    let mut gate = launcher.start(&[]);
    wait_until("the gate is ready", || {
        assert_eq!(gate.exit_status(), None, "the gate has ended");
        http::get(address(ADMIN), "/readyz", "").is_ok_and(|response| response.status == 200)
    });
    gate
}
