//! The trial of a stop after a reload, with a request in flight in the old process and in the new one.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    time::Duration,
};

use anyhow::Result;

use super::READY;
use crate::{
    clock,
    deployment::{
        sandbox::{HOSTS, ROUTER, Sandbox},
        terminal::Terminal,
        upgrade::{QUOTA, use_up},
    },
    finding::Finding,
    traffic::requests::{Service, request_to},
};

/// The port of the service that holds requests.
const PORT: u16 = 9001;
const TIMEOUT: Duration = Duration::from_secs(30);
/// The customers of this trial. With twelve, it is all but certain that the stopped gate owns some.
const CUSTOMERS: std::ops::Range<u16> = 100..112;

/// Returns the part of a requests file with the route to that service.
pub(super) fn route() -> String {
    format!(
        "[[service]]\nname = \"held\"\nendpoints = [\"http://{ROUTER}:{PORT}\"]\n\
         [[route]]\nname = \"held\"\npath = \"/held\"\nservice = \"held\"\ntimeout = \"1min\"\n"
    )
}

/// Reloads and stops the gate of the second machine, and starts it again.
pub(super) fn after_reload(
    sandbox: &Sandbox,
    service: &Service,
    machine: &mut Terminal,
) -> Result<[Finding; 2]> {
    let [other, gate, _] = HOSTS.map(|host| SocketAddr::from((host, 80)));
    sandbox.network().inside(|| {
        let listener = TcpListener::bind((ROUTER, PORT))?;
        listener.set_nonblocking(true)?;
        CUSTOMERS
            .into_iter()
            .try_for_each(|customer| request_to(gate, customer).map(drop))?;
        let in_old = InFlight::send(gate, &listener)?;
        machine.run("systemctl reload weir-gate")?;
        let in_new = InFlight::send(gate, &listener)?;
        let main = machine.run("systemctl show -P MainPID weir-gate")?;
        machine.run("systemctl stop --no-block weir-gate")?;
        machine.until("curl -sS 127.0.0.1:9601/readyz", "stopping")?;
        let mut answered = u8::from(in_new.finish());
        // The main process owns the counters, so it must outlive the last request of the old one.
        machine.until(
            &format!("journalctl _PID={main}"),
            "waiting for the last requests of the previous process",
        )?;
        machine.run(&format!("sleep 1 && [ -e /proc/{main} ]"))?;
        answered += u8::from(in_old.finish());
        machine.until("systemctl show -P ActiveState weir-gate", "inactive")?;
        machine.run("! journalctl --unit weir-gate | grep SIGKILL")?;

        CUSTOMERS
            .into_iter()
            .try_for_each(|customer| use_up(other, customer))?;
        let miscounted: u64 = CUSTOMERS
            .map(|customer| service.served(customer).abs_diff(QUOTA))
            .sum();
        machine.run("systemctl start weir-gate")?;
        machine.until(READY, "ok")?;
        Ok([
            Finding::new(
                "answered during the stop, of 2",
                f64::from(answered),
                (2.0, 2.0),
                "requests",
            ),
            Finding::new(
                "miscounted after the stop",
                miscounted as f64,
                (0.0, 0.0),
                "requests",
            ),
        ])
    })?
}

/// Both ends of a request that a gate has forwarded.
struct InFlight {
    client: TcpStream,
    server: TcpStream,
}

impl InFlight {
    fn send(gate: SocketAddr, service: &TcpListener) -> Result<Self> {
        let mut client = TcpStream::connect(gate)?;
        client.set_read_timeout(Some(TIMEOUT))?;
        client.write_all(b"GET /held HTTP/1.1\r\nhost: gate\r\nconnection: close\r\n\r\n")?;
        let (server, _) =
            clock::wait_for("the forwarded request", TIMEOUT, || service.accept().ok())?;
        Ok(Self { client, server })
    }

    /// Lets the service respond, and returns true if the client receives that response.
    fn finish(mut self) -> bool {
        let mut response = String::new();
        let sent = self
            .server
            .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nheld");
        sent.and_then(|()| self.client.read_to_string(&mut response))
            .is_ok()
            && response.ends_with("held")
    }
}
