//! Clients of ZooKeeper, gates, backends and requests.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Arc, OnceLock},
    thread,
    time::{Duration, Instant},
};

use weir_coord::testing::{free_port, program, wait_until};

use crate::daemon_support::PATIENCE;

const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/registry/clients");
const JARS: &str = "/usr/share/java/curator-x-discovery.jar:/usr/share/java/curator-recipes.jar:\
                    /usr/share/java/jackson-databind.jar";

/// A process that is killed when it is dropped.
pub(crate) struct Process(pub(crate) Child);

impl Process {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    pub(crate) fn curator(servers: &str) -> Self {
        static COMPILED: OnceLock<String> = OnceLock::new();
        let classes = COMPILED.get_or_init(|| {
            let classes = concat!(env!("CARGO_TARGET_TMPDIR"), "/discovery");
            let sources = [
                "Discovery.java",
                "spring/ZookeeperInstance.java",
                "dubbo/ZookeeperInstance.java",
            ];
            let mut javac = Command::new("javac");
            javac.current_dir(CLIENTS).args([
                "-J-XX:TieredStopAtLevel=1",
                "-cp",
                JARS,
                "-d",
                classes,
            ]);
            assert!(javac.args(sources).status().unwrap().success());
            format!("{classes}:{JARS}")
        });
        Self::client(Command::new("java").args([
            "-XX:TieredStopAtLevel=1",
            "-cp",
            classes,
            "Discovery",
            servers,
        ]))
    }

    pub(crate) fn kazoo(servers: &str) -> Self {
        Self::client(
            Command::new("/usr/bin/python3").args([&format!("{CLIENTS}/znodes.py"), servers]),
        )
    }

    fn client(command: &mut Command) -> Self {
        Self::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))
    }

    /// Sends a line to a client, and returns its answer.
    pub(crate) fn ask(&mut self, line: &str) -> String {
        writeln!(self.0.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut answer = String::new();
        BufReader::new(self.0.stdout.as_mut().unwrap())
            .read_line(&mut answer)
            .unwrap();
        assert!(!answer.is_empty(), "the client has ended at {line:?}");
        answer.trim().to_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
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

/// Starts the gate of the node in this directory. `command` ends with the gate's program.
pub(crate) fn start_gate(command: &mut Command, directory: &Path, listen: SocketAddr) -> Process {
    let here = directory.display();
    let text = format!(
        "state_dir = \"{here}/gate\"\n[node]\nsocket = \"{here}/gate.sock\"\n[http]\nlisten = \"{listen}\"\n\
         [peers]\nlisten = \"127.0.0.1:{}\"\n[admin]\nlisten = \"127.0.0.1:{}\"\n",
        free_port().unwrap(),
        free_port().unwrap(),
    );
    fs::create_dir_all(directory.join("gate")).unwrap();
    let file = directory.join("gate.toml");
    fs::write(&file, text).unwrap();
    Process::start(command.arg("--config").arg(file).env("RUST_LOG", "warn"))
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

/// An HTTP connection.
pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) fn open(server: SocketAddr, patience: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&server, patience)?;
        stream.set_read_timeout(Some(patience))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends a request, and returns the status and the body of the answer.
    pub(crate) fn get(&mut self) -> io::Result<(u16, String)> {
        self.0
            .get_ref()
            .write_all(b"GET / HTTP/1.1\r\nhost: test\r\n\r\n")?;
        let lines = self.0.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let status = head
            .first()
            .and_then(|line| line.split(' ').nth(1)?.parse().ok());
        let length = head.iter().find_map(|line| {
            line.to_lowercase()
                .strip_prefix("content-length: ")?
                .parse()
                .ok()
        });
        let (status, length) = status.zip(length).ok_or(io::ErrorKind::InvalidData)?;
        let mut body = String::new();
        self.0.by_ref().take(length).read_to_string(&mut body)?;
        Ok((status, body))
    }
}

/// Sends one request on a connection of its own.
pub(crate) fn get(server: SocketAddr) -> io::Result<(u16, String)> {
    Connection::open(server, PATIENCE)?.get()
}
