//! Several servers that share their counters.

use std::{cell::Cell, fs, mem};

use nix::sys::signal::Signal;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use weir_ratelimit::wire::ratelimit::{Code, RateLimitResponse};

use super::support::{Server, free_address, in_one_window, request, until};

pub(super) const DAY_S: u64 = 86_400;
pub(super) const CUSTOMERS: usize = 100;
/// Owners count every request of these limits, since each is below ten times the number of servers.
pub(super) const LIMITS: &str = "
domain: edge
descriptors:
- {key: five, rate_limit: {unit: day, requests_per_unit: 5}}
- {key: many, rate_limit: {unit: day, requests_per_unit: 19}}
";

/// Prepares servers with one list. They wait long for owners, so that a busy machine changes no count.
pub(super) fn prepare(count: usize) -> Vec<Server> {
    let addresses: Vec<_> = (0..count).map(|_| free_address().to_string()).collect();
    let server = |_| {
        Server::new(LIMITS)
            .with("WEIR_PEERS", addresses.join(","))
            .with("WEIR_PEERS_TIMEOUT", "40s")
    };
    (0..count).map(server).collect()
}

/// Starts all servers at once.
async fn start(servers: impl IntoIterator<Item = Server>) -> Vec<Server> {
    futures::future::join_all(servers.into_iter().map(Server::start)).await
}

/// Stops all servers at once, in good order.
pub(super) async fn stop(servers: &mut [Server]) {
    for server in &mut *servers {
        server.signal(Signal::SIGTERM);
    }
    for server in servers {
        assert!(server.ended().await.success());
    }
}

pub(super) async fn linked(servers: impl IntoIterator<Item = Server>) -> Vec<Server> {
    let servers = start(servers).await;
    wait_for_partitions(&servers).await;
    servers
}

async fn metrics(servers: &[Server], name: &str) -> Vec<u64> {
    futures::future::join_all(servers.iter().map(|server| server.metric(name))).await
}

/// Waits until all servers are linked, each partition has one owner, and none moves any more.
pub(super) async fn wait_for_partitions(servers: &[Server]) {
    let mut previous = Vec::new();
    until("the partitions are spread", async || {
        let peers = metrics(servers, "weir_peers_reachable").await;
        let owned = metrics(servers, "weir_partitions_owned").await;
        // Partitions move one at a time, and the sum is also complete between two moves.
        mem::replace(&mut previous, owned.clone()) == owned
            && peers.iter().all(|&peers| peers + 1 == servers.len() as u64)
            && owned
                .iter()
                .all(|&owned| owned >= 96 / servers.len() as u64)
            && owned.iter().sum::<u64>() == 256
    })
    .await;
}

/// Sends requests to the servers in turn. Returns the number of admitted ones.
async fn admitted(servers: &[Server], descriptors: &str, requests: usize) -> usize {
    let mut admitted = 0;
    for server in servers.iter().cycle().take(requests) {
        let answer = server.ask(request(descriptors)).await.unwrap();
        admitted += usize::from(answer.overall_code() == Code::Ok);
    }
    admitted
}

/// Reads counters without changing them.
async fn read(server: &Server, descriptors: &str) -> RateLimitResponse {
    let mut request = request(descriptors);
    for descriptor in &mut request.descriptors {
        descriptor.hits_addend = Some(0);
    }
    server.ask(request).await.unwrap()
}

async fn remaining(server: &Server, descriptors: &str) -> Vec<u32> {
    let statuses = read(server, descriptors).await.statuses;
    statuses
        .iter()
        .map(|status| status.limit_remaining)
        .collect()
}

/// Removes the server that stores the only counter from the list, and returns it.
async fn take_owner(servers: &mut Vec<Server>) -> Server {
    let mut owner = None;
    until("a server stores the key", async || {
        owner = metrics(servers, "weir_keys")
            .await
            .iter()
            .position(|&keys| keys > 0);
        owner.is_some()
    })
    .await;
    servers.remove(owner.unwrap())
}

/// Lets each customer ask for hits of its five a day, each at another server. Returns the number of admitted customers.
pub(super) async fn spend(servers: &[Server], hits: u32) -> usize {
    let asks = servers.iter().enumerate().map(async |(first, server)| {
        let customers = (first..CUSTOMERS).step_by(servers.len());
        let descriptors: Vec<_> = customers.map(|number| format!("five={number}")).collect();
        let mut request = request(&descriptors.join(" "));
        request.hits_addend = hits;
        let statuses = server.ask(request).await.unwrap().statuses;
        statuses
            .iter()
            .filter(|status| status.code() == Code::Ok)
            .count()
    });
    futures::future::join_all(asks).await.iter().sum()
}

/// Asserts that each customer has exactly this number of hits left, and spends them.
pub(super) async fn use_up(servers: &[Server], hits: u32) {
    assert_eq!(spend(servers, hits).await, CUSTOMERS);
    assert_eq!(spend(servers, 1).await, 0);
}

/// Lets each customer spend its first hits, and waits for their copies.
async fn spend_first(servers: &[Server], hits: u32) {
    assert_eq!(spend(servers, hits).await, CUSTOMERS);
    until("each counter has a copy", async || {
        metrics(servers, "weir_keys_copied")
            .await
            .iter()
            .sum::<u64>()
            >= CUSTOMERS as u64
    })
    .await;
}

#[tokio::test]
async fn five_a_day_stay_exact_when_a_server_is_killed() {
    in_one_window(DAY_S, async || {
        let mut servers = linked(prepare(3)).await;
        spend_first(&servers, 3).await;
        let mut killed = servers.remove(0);
        killed.signal(Signal::SIGKILL);
        killed.ended().await;
        use_up(&servers, 2).await;
        assert_eq!(admitted(&servers, "five=a", 50).await, 5);
    })
    .await;
}

#[tokio::test]
async fn servers_that_list_only_the_first_one_find_each_other() {
    in_one_window(DAY_S, async || {
        let mut servers = linked(prepare(1)).await;
        assert_eq!(spend(&servers, 2).await, CUSTOMERS);
        let list = servers[0].variables["WEIR_PEERS"].clone();
        let unlisted = |server: Server| {
            server
                .with("WEIR_PEERS", &list)
                .with("WEIR_PEERS_LISTEN", free_address())
        };
        servers.extend(start(prepare(4).into_iter().map(unlisted)).await);
        assert_eq!(spend(&servers, 1).await, CUSTOMERS);
        wait_for_partitions(&servers).await;
        let rest = servers.split_off(3);
        stop(&mut servers).await;
        use_up(&rest, 2).await;
    })
    .await;
}

#[tokio::test]
async fn refusals_without_asking_the_owner_have_a_metric_of_their_own() {
    in_one_window(DAY_S, async || {
        let mut servers = linked(prepare(2)).await;
        assert_eq!(admitted(&servers, "five=a", 6).await, 5);
        let owner = take_owner(&mut servers).await;
        let name = |kind| format!("ratelimit.service.rate_limit.edge.five.{kind}");
        let [over, cached] = ["over_limit", "over_limit_with_local_cache"].map(name);
        let before = servers[0].metric(&over).await;
        let mut refused = 0;
        until("a refusal is repeated from memory", async || {
            assert_eq!(admitted(&servers, "five=a", 1).await, 0);
            refused += 1;
            servers[0].metric(&cached).await > 0
        })
        .await;
        // As in the reference server, these hits are also over the limit.
        assert_eq!(servers[0].metric(&over).await, before + refused);
        assert_eq!(admitted(std::slice::from_ref(&owner), "five=a", 3).await, 0);
        assert_eq!(owner.metric(&cached).await, 0);
    })
    .await;
}

#[tokio::test]
async fn a_rolling_restart_loses_no_count_and_refuses_nothing() {
    const KEYS: usize = 200;
    /// Requests for each key before the restarts, and the most that are sent during one.
    const ROUNDS: usize = 4;
    in_one_window(DAY_S, async || {
        let mut servers = linked(prepare(3)).await;
        let all: Vec<_> = (0..KEYS).map(|key| format!("many={key}")).collect();
        let mut sent = vec![ROUNDS as u32; KEYS];
        for keys in all.chunks(20) {
            assert_eq!(admitted(&servers, &keys.join(" "), ROUNDS).await, ROUNDS);
        }
        for _ in 0..servers.len() {
            let (mut server, is_back) = (servers.remove(0), Cell::new(false));
            let restart = async {
                server.signal(Signal::SIGTERM);
                assert!(server.ended().await.success());
                server.spawn();
                server.listening().await;
                server.metric_reaches("weir_partitions_owned", 32).await;
                is_back.set(true);
            };
            let load = async {
                let keys = (0..KEYS).cycle().take(ROUNDS * KEYS);
                for key in keys.take_while(|_| !is_back.get()) {
                    assert_eq!(admitted(&servers[key % 2..], &all[key], 1).await, 1);
                    sent[key] += 1;
                }
            };
            tokio::join!(restart, load);
            servers.push(server);
            wait_for_partitions(&servers).await;
        }
        for (key, sent) in all.iter().zip(sent) {
            let counted = 19 - remaining(&servers[0], key).await[0];
            // A request counts twice if its answer is lost with the process that passed it on.
            assert!(
                (sent..=sent + 1).contains(&counted),
                "{key}: {counted} of {sent}"
            );
        }
    })
    .await;
}

#[tokio::test]
async fn five_a_day_stay_exact_while_a_server_hangs_and_afterwards() {
    in_one_window(DAY_S, async || {
        let hasty = |server: Server| server.with("WEIR_PEERS_TIMEOUT", "2s");
        let mut servers = linked(prepare(3).into_iter().map(hasty)).await;
        spend_first(&servers, 2).await;
        servers[2].hang().await;
        assert_eq!(spend(&servers[..2], 1).await, CUSTOMERS);
        wait_for_partitions(&servers[..2]).await;
        assert_eq!(spend(&servers[..2], 1).await, CUSTOMERS);
        servers[2].signal(Signal::SIGCONT);
        use_up(&servers[2..], 1).await;
        wait_for_partitions(&servers).await;
        assert_eq!(spend(&servers, 1).await, 0);
    })
    .await;
}

#[tokio::test]
async fn only_limits_that_are_over_count_on_request() {
    in_one_window(DAY_S, async || {
        let stopping =
            |server: Server| server.with("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT", true);
        let servers = linked(prepare(2).into_iter().map(stopping)).await;
        assert_eq!(admitted(&servers, "five=a many=a", 12).await, 5);
        assert_eq!(remaining(&servers[0], "five=a many=a").await, [0, 14]);
    })
    .await;
}

/// Gives a server a certificate of an authority, with no name of Weir.
fn certified(server: Server, authority: &CertifiedIssuer<'_, KeyPair>) -> Server {
    let key = KeyPair::generate().unwrap();
    let names = CertificateParams::new(["weir-peers".to_owned()]).unwrap();
    let certificate = names.signed_by(&key, authority).unwrap();
    let files = [
        ("CACERT", authority.pem()),
        ("CERT", certificate.pem()),
        ("KEY", key.serialize_pem()),
    ];
    files.into_iter().fold(server, |server, (name, text)| {
        let path = server.directory().join(name);
        fs::write(&path, text).unwrap();
        server.with(&format!("WEIR_PEERS_TLS_{name}"), path.display())
    })
}

#[tokio::test]
async fn servers_link_only_with_the_same_authority_and_secret() {
    in_one_window(DAY_S, async || {
        let [ours, foreign] = [(); 2].map(|()| {
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params
                .distinguished_name
                .push(rcgen::DnType::CommonName, "authority");
            CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
        });
        let kinds = [
            (Some(&ours), "one"),
            (Some(&ours), "one"),
            (Some(&ours), "two"),
            (Some(&foreign), "one"),
            (None, "one"),
        ];
        let servers =
            prepare(kinds.len())
                .into_iter()
                .zip(kinds)
                .map(|(server, (authority, secret))| {
                    authority
                        .into_iter()
                        .fold(server.with("WEIR_PEERS_SECRET", secret), certified)
                });
        let servers = start(servers).await;
        let [.., other_secret, stranger, seeded] = &servers[..] else {
            unreachable!("five servers");
        };
        for (server, text) in [
            (other_secret, "different secrets"),
            (stranger, "certificate"),
            (seeded, "certificates of its own"),
        ] {
            until(text, async || server.log().contains(text)).await;
        }
        wait_for_partitions(&servers[..2]).await;
        assert_eq!(admitted(&servers[..2], "five=a", 20).await, 5);
        assert_eq!(
            metrics(&servers, "weir_peers_reachable").await,
            [1, 1, 0, 0, 0]
        );
    })
    .await;
}

#[tokio::test]
async fn a_server_joins_before_the_others_list_it() {
    let list = free_address();
    let listed = Server::new(LIMITS).with("WEIR_PEERS", list);
    let new = Server::new(LIMITS)
        .with("WEIR_PEERS", list)
        .with("WEIR_PEERS_LISTEN", free_address());
    // The new server starts first, so only a later attempt finds the other one.
    let servers = [new.start().await, listed.start().await];
    wait_for_partitions(&servers).await;
}

#[tokio::test]
async fn only_a_server_that_ends_without_notice_is_logged_as_lost() {
    let mut servers = linked(prepare(5)).await;
    for stopped in (2..servers.len()).rev() {
        stop(&mut servers[stopped..=stopped]).await;
        wait_for_partitions(&servers[..stopped]).await;
    }
    for log in servers.iter().map(Server::log) {
        assert!(!log.contains("lost the link"), "{log}");
    }
    servers[1].signal(Signal::SIGKILL);
    until("the kill is logged", async || {
        servers[0].log().contains("lost the link")
    })
    .await;
}
