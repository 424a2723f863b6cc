//! The secret of servers that share their counters, and its changes.

use std::fs;

use super::{
    peers::{CUSTOMERS, DAY_S, LIMITS, linked, prepare, spend, stop, use_up, wait_for_partitions},
    support::{Server, free_address, in_one_window, until},
};

/// Returns the line of a secret file for a letter.
fn line(letter: char) -> String {
    letter.to_string().repeat(32)
}

/// Gives a server a secret file with a line for each letter.
fn with_file(server: Server, letters: &str) -> Server {
    let file = server.directory().join("fleet.secret");
    fs::write(&file, Vec::from_iter(letters.chars().map(line)).join("\n")).unwrap();
    server.with("WEIR_SECRET_FILE", file.display())
}

/// Restarts two servers in turn for each round, which has the letters of the file and the value of `WEIR_INSECURE`.
/// They have no state directory, so only their links carry the counters.
async fn keep_counters(servers: Vec<Server>, rounds: &[(&str, bool)]) {
    let mut servers = linked(servers).await;
    assert_eq!(spend(&servers, 3).await, CUSTOMERS);
    for &(letters, is_insecure) in rounds {
        for _ in 0..servers.len() {
            stop(&mut servers[..1]).await;
            let server = with_file(servers.remove(0), letters).with("WEIR_INSECURE", is_insecure);
            servers.push(server.start().await);
            wait_for_partitions(&servers).await;
        }
        let has_warning = servers[0].log().contains("remove WEIR_INSECURE");
        assert_eq!(has_warning, is_insecure);
    }
    use_up(&servers, 2).await;
}

#[tokio::test]
async fn servers_in_plain_text_get_a_secret_and_change_it() {
    let rounds = [
        ("a", true),
        ("a", false),
        ("ab", false),
        ("ba", false),
        ("b", false),
    ];
    in_one_window(DAY_S, async || keep_counters(prepare(2), &rounds).await).await;
}

#[tokio::test]
async fn servers_with_tls_from_their_seed_get_a_secret_file() {
    in_one_window(DAY_S, async || {
        let seeded = |server: Server| server.with("WEIR_PEERS_SECRET", "short");
        let servers = prepare(2).into_iter().map(seeded).collect();
        keep_counters(servers, &[("a", true), ("a", false)]).await;
    })
    .await;
}

#[tokio::test]
async fn a_server_with_another_secret_or_seed_gets_no_link() {
    type Change = fn(Server) -> Server;
    let seeded: Change = |server| server.with("WEIR_PEERS_SECRET", line('s'));
    let filed: Change = |server| with_file(server, "a");
    let cases: [(Change, Change, &str); 5] = [
        (filed, |server| with_file(server, "b"), "the secret differs"),
        (
            seeded,
            |server| server.with("WEIR_PEERS_SECRET", "other"),
            "the secret differs",
        ),
        (filed, |server| server, "cannot reach a server"),
        // Only an insecure server with a file trusts the seed.
        (
            |server| with_file(server, "a").with("WEIR_PEERS_SECRET", line('s')),
            seeded,
            "the secret differs",
        ),
        (
            |server| {
                server
                    .with("WEIR_PEERS_SECRET", line('s'))
                    .with("WEIR_INSECURE", true)
            },
            |server| server,
            "different secrets",
        ),
    ];
    let trials = cases.map(async |(own, other, reason)| {
        let mut servers = prepare(2);
        let own = own(servers.remove(0)).start().await;
        let other = other(servers.remove(0)).start().await;
        until(reason, async || other.log().contains(reason)).await;
        for server in [own, other] {
            assert_eq!(server.metric("weir_peers_reachable").await, 0, "{reason}");
            let log = server.log();
            assert!(!"abs".chars().any(|one| log.contains(&line(one))), "{log}");
        }
    });
    futures::future::join_all(trials).await;
}

#[tokio::test]
async fn a_server_without_a_usable_secret_does_not_start() {
    let listed = || Server::new(LIMITS).with("WEIR_PEERS", free_address());
    let with_text = |text| {
        let server = with_file(listed(), "");
        fs::write(server.directory().join("fleet.secret"), text).unwrap();
        server.with("WEIR_INSECURE", true)
    };
    for (mut server, words) in [
        (
            listed().with("WEIR_PEERS_LISTEN", "0.0.0.0:0"),
            "weir secret new",
        ),
        (
            listed().with("WEIR_SECRET_FILE", "/absent/a.secret"),
            "/absent/a.secret",
        ),
        (
            with_text(""),
            "fleet.secret is no secret of a fleet: it is empty",
        ),
        (with_text("hunter2"), "expected at least 32"),
    ] {
        server.spawn();
        assert_eq!(server.ended().await.code(), Some(2));
        let log = server.log();
        assert!(log.contains(words) && !log.contains("hunter2"), "{log}");
    }
    // A server alone needs none.
    let alone = Server::new(LIMITS).with("WEIR_SECRET_FILE", "/absent/a.secret");
    assert_eq!(spend(&[alone.start().await], 1).await, CUSTOMERS);
}
