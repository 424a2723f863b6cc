//! Clients of ZooKeeper, gates, backends and requests.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::Path,
    process::Command,
    sync::{Arc, OnceLock},
    thread,
    time::{Duration, Instant},
};

use weir_testkit::{GateLauncher, Process, free_port, http::Connection, program, wait_until};

const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/registry/clients");
const JARS: &str = "/usr/share/java/curator-x-discovery.jar:/usr/share/java/curator-recipes.jar:\
                    /usr/share/java/jackson-databind.jar";

/// Starts a client that uses Curator.
pub(crate) fn curator(servers: &str) -> Process {
    static COMPILED: OnceLock<String> = OnceLock::new();
    let classes = COMPILED.get_or_init(|| {
        let classes = concat!(env!("CARGO_TARGET_TMPDIR"), "/discovery");
        let sources = [
            "Discovery.java",
            "spring/ZookeeperInstance.java",
            "dubbo/ZookeeperInstance.java",
        ];
        let mut javac = Command::new("javac");
        javac
            .current_dir(CLIENTS)
            .args(["-J-XX:TieredStopAtLevel=1", "-cp", JARS, "-d", classes]);
        assert!(javac.args(sources).status().unwrap().success());
        format!("{classes}:{JARS}")
    });
    Process::spawn_piped(Command::new("java").args([
        "-XX:TieredStopAtLevel=1",
        "-cp",
        classes,
        "Discovery",
        servers,
    ]))
}

/// Starts a client that uses Kazoo.
pub(crate) fn kazoo(servers: &str) -> Process {
    let login = weir_testkit::login(weir_testkit::SECRET, "test");
    Process::spawn_piped(Command::new("/usr/bin/python3").args([
        &format!("{CLIENTS}/znodes.py"),
        servers,
        &login,
    ]))
}

/// Returns a requests file with the service `orders`, followed by `more`.
pub(crate) fn orders(source: &str, more: &str) -> String {
    format!(
        "version = 1\n[[route]]\nname = \"all\"\npath = \"/\"\nservice = \"orders\"\n\
         [[service]]\nname = \"orders\"\n{source}\n{more}"
    )
}

/// Returns the command `weir` for the node in this directory.
pub(crate) fn weir(directory: &Path) -> Command {
    let mut weir = Command::new(program("weir"));
    weir.arg("--address")
        .arg(format!("unix:{}", directory.join("node.sock").display()));
    weir
}

/// Applies a file through the node in this directory.
pub(crate) fn apply(directory: &Path, text: &str) {
    let file = directory.join("applied.toml");
    fs::write(&file, text).unwrap();
    wait_until("the file is applied", || {
        weir(directory)
            .arg("apply")
            .arg(&file)
            .status()
            .unwrap()
            .success()
    });
}

/// Starts the gate of the node in this directory. The words of `wrapper` are a command that starts it.
pub(crate) fn start_gate(wrapper: &[&str], directory: &Path, listen: SocketAddr) -> Process {
    let free_address = || SocketAddr::from((Ipv4Addr::LOCALHOST, free_port().unwrap()));
    let own = directory.join("gate");
    fs::create_dir_all(&own).unwrap();
    let mut launcher = GateLauncher::new(&own, listen, free_address());
    launcher.set_path("state_dir", &own);
    launcher.set_path("node.socket", &directory.join("gate.sock"));
    launcher.set_text("peers.listen", &free_address().to_string());
    launcher.set_variable("RUST_LOG", "warn");
    launcher.start(wrapper)
}

/// Answers each request with the listener's port. Returns the time of the first request, once there is one.
pub(crate) fn serve(listener: TcpListener) -> Arc<OnceLock<Instant>> {
    let first = Arc::new(OnceLock::new());
    let port = listener.local_addr().unwrap().port();
    let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n{port:05}");
    let noted = Arc::clone(&first);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (noted, answer) = (Arc::clone(&noted), answer.clone());
            thread::spawn(move || {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                for _end_of_head in lines.filter(String::is_empty) {
                    noted.get_or_init(Instant::now);
                    let _ = (&stream).write_all(answer.as_bytes());
                }
            });
        }
    });
    first
}

/// Sends a request, and returns the status and the body of the response.
pub(crate) fn request_on(connection: &mut Connection) -> io::Result<(u16, String)> {
    let response = connection.get("/", "")?;
    Ok((response.status, response.body))
}

/// Sends one request on a connection of its own.
pub(crate) fn get(server: SocketAddr, timeout: Duration) -> io::Result<(u16, String)> {
    request_on(&mut Connection::open(server, timeout)?)
}
