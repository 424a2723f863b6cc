//! Three gates in front of the service, and the clients of their customers.

use std::{
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use weir_testkit::{DEADLINE, Fleet, Ran, http::Connection};

use super::{Arguments, minimums, overrides, service::Service, usage};

/// The pause between two requests of a client that waits for a change.
const PROBE_PAUSE: Duration = Duration::from_millis(2);

pub(super) struct Api {
    pub(super) fleet: Fleet,
    pub(super) service: Service,
}

impl Api {
    pub(super) fn start(arguments: &Arguments) -> Self {
        let service = Service::start();
        let requests =
            head(service.address) + &minimums::tables() + &overrides::tables() + &usage::tables();
        let fleet = Fleet::start(&requests, |gate| {
            gate.set_program(&arguments.programs.gate);
            gate.record_usage();
        });
        Self { fleet, service }
    }

    /// Runs `weir` at the first node, with words that blanks separate.
    pub(super) fn weir(&self, words: &str) -> Ran {
        Ran::of(&mut self.fleet.nodes[0].weir(&Vec::from_iter(words.split(' '))))
    }

    pub(super) fn gates(&self) -> [SocketAddr; 3] {
        self.fleet.gates.each_ref().map(|gate| gate.proxy)
    }

    /// Returns a new key of a customer, once all gates accept it.
    pub(super) fn add_key(&self, customer: &str) -> String {
        let key = self
            .weir(&format!("key add partners {customer}"))
            .text()
            .trim()
            .to_owned();
        wait_for_status(&self.gates(), &key, 200);
        key
    }
}

/// Returns the beginning of a requests file, with the route `/probe` that no limit or record counts.
pub(super) fn head(service: SocketAddr) -> String {
    format!(
        "version = 2
        auth = [{{ name = 'partners', api_keys = {{}} }}]
        service = [{{ name = 'model', endpoints = 'http://{service}' }}]
        [[route]]\nname = 'probe'\npath = '/probe'\nauth = 'partners'\nrespond = {{ status = 200, body = 'ok' }}\n"
    )
}

/// Returns the route `/NAME`, with a limit of that name and these keys.
pub(super) fn limited_route(name: &str, keys: &str) -> String {
    format!(
        "[[route]]\nname = '{name}'\npath = '/{name}'\nauth = 'partners'\nservice = 'model'
        request_headers.set.x-customer = '{{customer}}'
        [[limit]]\nname = '{name}'\nroutes = '{name}'\n{keys}\n"
    )
}

/// A customer's connection to one server, which is opened again when it has closed.
pub(super) struct Client {
    server: SocketAddr,
    header: String,
    connection: Option<Connection>,
}

impl Client {
    pub(super) fn new(server: SocketAddr, key: &str) -> Self {
        Self {
            server,
            header: format!("x-api-key: {key}\r\n"),
            connection: None,
        }
    }

    /// Returns the status of a request; `None` if it got no response.
    pub(super) fn get(&mut self, path: &str) -> Option<u16> {
        let mut connection = self
            .connection
            .take()
            .or_else(|| Connection::open(self.server, DEADLINE).ok())?;
        let response = connection.get(path, &self.header).ok()?;
        self.connection = (response.header("connection") != Some("close")).then_some(connection);
        Some(response.status)
    }
}

/// Waits until all these gates respond to a key with a status.
pub(super) fn wait_for_status(gates: &[SocketAddr], key: &str, status: u16) {
    let begun = Instant::now();
    for &gate in gates {
        let mut client = Client::new(gate, key);
        while client.get("/probe") != Some(status) {
            assert!(
                begun.elapsed() < DEADLINE,
                "{gate} never responds with {status}"
            );
            thread::sleep(PROBE_PAUSE);
        }
    }
}

/// Calls `request` for each server at its part of a rate, for as long as `work` runs. A client that is late does not
/// catch up on more than a moment.
pub(super) fn under_load(
    servers: &[SocketAddr],
    key: &str,
    per_s: u32,
    request: impl Fn(&mut Client) + Sync,
    work: impl FnOnce() + Send,
) {
    const MAX_LAG: Duration = Duration::from_millis(100);
    let pause = Duration::from_secs(servers.len() as u64) / per_s;
    thread::scope(|scope| {
        let work = scope.spawn(work);
        let send = |server| {
            let mut client = Client::new(server, key);
            let mut due = Instant::now();
            while !work.is_finished() {
                request(&mut client);
                due = (due + pause).max(Instant::now() - MAX_LAG);
                thread::sleep(due - Instant::now());
            }
        };
        thread::scope(|scope| {
            servers
                .iter()
                .for_each(|&server| drop(scope.spawn(move || send(server))))
        });
    });
}
