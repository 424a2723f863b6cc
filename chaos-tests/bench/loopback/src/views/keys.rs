//! Ten heavy clients among many, whose requests reach three gates at random.

use std::{
    net::{Ipv4Addr, SocketAddr},
    thread,
};

use anyhow::{Context as _, Result, ensure};
use weir_bench_servers::Checks;
use weir_testkit::{DEADLINE, Fleet, GateLauncher, Ran, http::Connection};

const REQUESTS: &str = "version = 2\n[[route]]\nname = 'all'\npath = '/'\nrespond = { status = 200, body = 'ok' }\n\
    [[limit]]\nname = 'client'\nper = ['address']\nrate = '1 requests/day'\n";
const HEAVY: u32 = 10;
const CONNECTIONS: usize = 12;

pub(super) fn run(clients: u32, checks: &mut Checks) -> Result<()> {
    let fleet = Fleet::start(REQUESTS, GateLauncher::trust_loopback);
    send(&fleet, Vec::from_iter(0..clients))?;
    // Each other client is refused once, which makes 90 % of the refusals.
    let each = (clients - HEAVY) / 90;
    send(
        &fleet,
        Vec::from_iter((HEAVY..clients).chain((0..HEAVY * each).map(|turn| turn % HEAVY))),
    )?;
    let shown = Ran::of(&mut fleet.nodes[0].weir(&["limits", "--top", "10", "--json"])).json();
    let listed = shown["request_limits"][0]["top"]["refused"]
        .as_array()
        .context("no keys")?;
    let counts = Vec::from_iter((0..HEAVY).filter_map(|client| {
        listed
            .iter()
            .find(|one| one["key"] == address(client).to_string())?["refusals"]
            .as_f64()
    }));
    checks.guarantee(
        &format!("heavy clients that are listed, among {clients}"),
        counts.len() as f64,
        10.0..,
    );
    let errors = counts
        .iter()
        .map(|count| 100.0 * (count / f64::from(each) - 1.0).abs());
    checks.bound(
        "largest error of their refusals, %",
        errors.fold(0.0, f64::max),
        ..=2.0,
    );
    Ok(())
}

fn address(client: u32) -> Ipv4Addr {
    (Ipv4Addr::new(198, 18, 0, 0).to_bits() + client).into()
}

/// Sends a request for each entry, in a random order.
fn send(fleet: &Fleet, mut clients: Vec<u32>) -> Result<()> {
    fastrand::Rng::with_seed(1).shuffle(&mut clients);
    let to = |gate: SocketAddr, clients: &[u32]| {
        let mut connection = Connection::open(gate, DEADLINE)?;
        for &client in clients {
            let response =
                connection.get("/", &format!("x-forwarded-for: {}\r\n", address(client)))?;
            ensure!(matches!(response.status, 200 | 429), "{response}");
        }
        Ok(())
    };
    thread::scope(|scope| {
        let parts = clients
            .chunks(clients.len().div_ceil(CONNECTIONS))
            .zip(fleet.gates.iter().map(|gate| gate.proxy).cycle());
        let senders = Vec::from_iter(parts.map(|(part, gate)| scope.spawn(move || to(gate, part))));
        senders
            .into_iter()
            .try_for_each(|sender| sender.join().expect("a sender"))
    })
}
