//! A service, a gate and a client, all on loopback.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use weir_coord::{
    testing::{Node, ZooKeeperServer, free_port, program, wait_until},
    zookeeper::{self, Event, Settings},
};

pub(crate) const EDGE: &str = include_str!("../../../model/tests/fixtures/edge.toml");

/// The result of a command.
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) output: String,
    pub(crate) errors: String,
}

impl Ran {
    /// Runs a command with this standard input.
    pub(crate) fn with_input(mut command: Command, input: &str) -> Self {
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = piped.stderr(Stdio::piped()).spawn().unwrap();
        // A command may end before it has read all.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let ended = child.wait_with_output().unwrap();
        Self {
            code: ended.status.code(),
            output: String::from_utf8(ended.stdout).unwrap(),
            errors: String::from_utf8(ended.stderr).unwrap(),
        }
    }

    #[track_caller]
    pub(crate) fn text(self) -> String {
        assert_eq!(self.code, Some(0), "{}{}", self.output, self.errors);
        self.output
    }

    #[track_caller]
    pub(crate) fn json(self) -> Value {
        serde_json::from_str(&self.text()).unwrap()
    }

    #[track_caller]
    pub(crate) fn fails_with(self, expected: &str) {
        let printed = self.output + &self.errors;
        assert!(
            self.code == Some(1) && printed.contains(expected),
            "{:?}: {printed}",
            self.code
        );
    }
}

/// Runs `weir` in a directory, without a fleet.
pub(crate) fn weir_in(directory: &Path, words: &str) -> Ran {
    let mut weir = Command::new(program("weir"));
    weir.env(
        "WEIR_ADDRESS",
        format!("unix:{}", directory.join("none.sock").display()),
    );
    weir.current_dir(directory).args(words.split(' '));
    Ran::with_input(weir, "")
}

/// Runs `weir` at a node.
pub(crate) fn weir(node: &Node, words: &str) -> Ran {
    with_file(node, words, "")
}

/// Runs `weir` at a node, with a file as `-`.
pub(crate) fn with_file(node: &Node, words: &str, file: &str) -> Ran {
    let mut weir = node.weir(&words.split(' ').collect::<Vec<_>>());
    weir.env("USER", "ada");
    Ran::with_input(weir, file)
}

/// Registers the daemon `edge-old`, which reads this level of the language, until the result is dropped.
pub(crate) fn old_daemon(zookeeper: &ZooKeeperServer, level: u32) -> impl Sized + use<> {
    let old = json!({"node": "00000000-0000-0000-0000-000000000009", "name": "edge-old", "address": "",
        "version": "0.0.9", "weight": 1, "boot_id": "", "reads": level});
    let settings = Settings::new(&zookeeper.connect_string(), "test").unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let shell = runtime.block_on(async {
        let (handle, mut events) = zookeeper::spawn(settings, serde_json::from_value(old).unwrap());
        while !matches!(events.next().await.unwrap(), Event::Registered { .. }) {}
        (handle, events)
    });
    (shell, runtime)
}

fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_port().unwrap()).into()
}

/// Returns the lines of an HTTP head; none at the end of the stream.
fn head(stream: &mut BufReader<TcpStream>) -> io::Result<Vec<String>> {
    let lines = stream.lines();
    lines
        .take_while(|line| !line.as_ref().is_ok_and(String::is_empty))
        .collect()
}

/// Starts a service whose answers have no body, and repeat the header `x-mark`. It runs until the tests end.
pub(crate) fn service() -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let serve = |stream| -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        while let lines @ [_, ..] = &head(&mut stream)?[..] {
            let mark = lines.iter().find(|line| line.starts_with("x-mark: "));
            let mark = mark.map(|line| format!("{line}\r\n")).unwrap_or_default();
            let answer = format!("HTTP/1.1 200 OK\r\n{mark}content-length: 0\r\n\r\n");
            stream.get_mut().write_all(answer.as_bytes())?;
        }
        Ok(())
    };
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || serve(stream));
        }
    });
    address
}

/// Returns a file with the open route `/open`, which sends `mark` to the service, and the route `/closed`.
pub(crate) fn document(service: SocketAddr, mark: &str) -> String {
    format!(
        "version = 1\n[[auth]]\nname = \"partners\"\napi_keys = {{}}\n\
         [[service]]\nname = \"echo\"\nendpoints = [\"http://{service}\"]\n\
         [[route]]\nname = \"open\"\npath = \"/open\"\nservice = \"echo\"\nauth = []\n\
         request_headers.set.x-mark = \"{mark}\"\n\
         [[route]]\nname = \"closed\"\npath = \"/closed\"\nservice = \"echo\"\nauth = [\"partners\"]\n\
         request_headers.set.x-mark = \"{{customer}}\"\n"
    )
}

/// A connection to a gate. It can be used again after an answer without a body.
pub(crate) struct Client(BufReader<TcpStream>);

impl Client {
    pub(crate) fn connect(gate: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(gate)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Returns the status and the mark, such as `200 first`.
    pub(crate) fn get(&mut self, path: &str, key: &str) -> io::Result<String> {
        let request = format!("GET {path} HTTP/1.1\r\nhost: a\r\nx-api-key: {key}\r\n\r\n");
        self.0.get_mut().write_all(request.as_bytes())?;
        let lines = head(&mut self.0)?;
        let status = lines.first().and_then(|line| line.split(' ').nth(1));
        let mark = lines.iter().find_map(|line| line.strip_prefix("x-mark: "));
        Ok(status.into_iter().chain(mark).collect::<Vec<_>>().join(" "))
    }
}

/// The program `weir-gate`. A failed test prints its log.
pub(crate) struct Gate {
    pub(crate) http: SocketAddr,
    pub(crate) directory: TempDir,
    process: Option<Child>,
}

impl Gate {
    pub(crate) fn beside(node: &Node) -> Self {
        let (socket, peers) = (node.path("gate.sock"), free_address());
        let keys = format!(
            "node.socket = {socket:?}\npeers.listen = \"{peers}\"\npeers.advertise = \"{peers}\""
        );
        Self::start(tempfile::tempdir().unwrap(), &keys)
    }

    /// Starts a gate without a node. Its files are `edge.toml` and `access.log`.
    pub(crate) fn alone(document: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let [file, log] = ["edge.toml", "access.log"].map(|name| directory.path().join(name));
        fs::write(&file, document).unwrap();
        Self::start(
            directory,
            &format!("requests = {file:?}\nlog.access = {log:?}"),
        )
    }

    fn start(directory: TempDir, keys: &str) -> Self {
        let (http, admin, here) = (free_address(), free_address(), directory.path());
        let text = format!(
            "state_dir = {here:?}\nworkers = 1\nhttp.listen = \"{http}\"\nadmin.listen = \"{admin}\"\n{keys}"
        );
        fs::write(here.join("gate.toml"), text).unwrap();
        let mut gate = Self {
            http,
            directory,
            process: None,
        };
        gate.restart();
        gate
    }

    pub(crate) fn restart(&mut self) {
        self.kill();
        let here = self.directory.path();
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(here.join("log"));
        let mut command = Command::new(program("weir-gate"));
        command
            .env_clear()
            .env("XDG_RUNTIME_DIR", here)
            .arg("--config")
            .arg(here.join("gate.toml"));
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.unwrap());
        self.process = Some(command.spawn().unwrap());
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Waits until a request gets this status and mark.
    #[track_caller]
    pub(crate) fn answers(&self, path: &str, key: &str, expected: &str) {
        wait_until(&format!("{path} is answered with {expected}"), || {
            let answer = Client::connect(self.http).and_then(|mut client| client.get(path, key));
            answer.is_ok_and(|answer| answer == expected)
        });
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            let log = fs::read_to_string(self.directory.path().join("log"));
            eprintln!("the log of a gate:\n{}", log.unwrap_or_default());
        }
    }
}
