//! A service, a gate and a client, all on loopback.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::Path,
    process::Command,
    thread,
    time::Duration,
};

use weir_testkit::{Gate, Node, Ran, ZooKeeperServer, http::Connection, program, wait_until};

pub(crate) const EDGE: &str = include_str!("../../../lib/model/language/tests/fixtures/edge.toml");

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

/// Adds an API key of the `[[auth]]` in [`document`], and returns it.
pub(crate) fn add_key(node: &Node, customer: &str) -> String {
    let added = weir(node, &format!("key add partners {customer}"));
    added.text().trim().to_owned()
}

/// Returns the customers of all API keys, in order.
pub(crate) fn customers(node: &Node) -> Vec<String> {
    let keys = weir(node, "key list --json").json()["keys"].take();
    let keys = keys.as_array().unwrap().iter();
    keys.map(|key| key["customer"].as_str().unwrap().to_owned())
        .collect()
}

/// Starts the only member of a fleet `test` below a path of its own, so that fleets can share a server.
pub(crate) fn lone_node(zookeeper: &ZooKeeperServer, path: &str) -> Node {
    let [node] = Node::fleet(&format!("{}{path}", zookeeper.connect_string()));
    node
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

/// A connection to a gate.
pub(crate) struct Client(Connection);

impl Client {
    pub(crate) fn connect(gate: SocketAddr) -> io::Result<Self> {
        Connection::open(gate, Duration::from_secs(30)).map(Self)
    }

    /// Sends a request, and returns the number of those that its limit has left.
    pub(crate) fn left(&mut self, path: &str, key: &str) -> u64 {
        let response = self.0.get(path, &format!("x-api-key: {key}\r\n")).unwrap();
        let mut fields = response.header("ratelimit").unwrap().split(';');
        fields
            .find_map(|field| field.strip_prefix("r=")?.parse().ok())
            .unwrap()
    }

    /// Returns the status and the mark, such as `200 first`.
    pub(crate) fn get(&mut self, path: &str, key: &str) -> io::Result<String> {
        let response = self.0.get(path, &format!("x-api-key: {key}\r\n"))?;
        Ok(match response.header("x-mark") {
            Some(mark) => format!("{} {mark}", response.status),
            None => response.status.to_string(),
        })
    }
}

/// Starts the gate of a node, and does not wait.
pub(crate) fn gate_beside(node: &Node) -> Gate {
    Gate::beside(node, |launcher| launcher.set("workers", "1"))
}

/// Starts a gate without a node. Its files are `edge.toml` and `access.log`.
pub(crate) fn gate_alone(document: &str) -> Gate {
    Gate::alone(document, |launcher| {
        launcher.set("workers", "1");
        launcher.record_requests();
    })
}

/// Expectations of a gate in front of [`service`].
pub(crate) trait Answers {
    /// Waits until a request gets this status and mark.
    fn answers(&self, path: &str, key: &str, expected: &str);
}

impl Answers for Gate {
    #[track_caller]
    fn answers(&self, path: &str, key: &str, expected: &str) {
        wait_until(&format!("{path} is answered with {expected}"), || {
            let answer = Client::connect(self.proxy).and_then(|mut client| client.get(path, key));
            answer.is_ok_and(|answer| answer == expected)
        });
    }
}
