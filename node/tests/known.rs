//! A daemon learns known sources from real frames, protects them, and keeps them over a reboot.

use std::{fs, net::UdpSocket};

use weir_proto::admin::v1::{ApplyRequest, KnownSource};
use weir_testkit::wait_until;

use crate::observe::{Stage, send};

const LIMITS: &str = "version = 1\n\
    [[limit]]\nname = \"service\"\nproto = \"udp\"\nports = [9999]\npromise = \"local\"\n\
    rate = \"200 packets/s\"\nburst = \"200 packets\"\nprefer = \"known\"\n";
const CLIENT: u32 = 31;
const STRANGER: u32 = 32;
const FILE: &str = "state/known-sources";

fn standing(stage: &Stage, number: u32) -> KnownSource {
    let mut reply = stage.explain(&stage.source(number));
    reply.limits.swap_remove(0).known.unwrap()
}

/// Sends single packets until the daemon knows the client, and returns its socket.
fn establish(stage: &Stage) -> [(UdpSocket, u32); 1] {
    let client = [(stage.sender(CLIENT), 1)];
    wait_until("the client is known", || {
        send(&client, 1);
        // A new bucket starts empty, so the client may first become a newcomer.
        let found = standing(stage, CLIENT);
        found.allowance.is_some() && !found.is_newcomer
    });
    client
}

/// Stops the daemon, lets `meanwhile` change its files, and starts it with empty maps.
fn reboot(stage: Stage, meanwhile: impl FnOnce(&std::path::Path)) -> Stage {
    let Stage { host, daemon } = stage;
    daemon.signal(libc::SIGTERM);
    assert_eq!(daemon.ended().code, Some(0));
    let config = host.path("node.toml");
    let detached = host.run(&["--config", config.to_str().unwrap(), "--detach"]);
    assert_eq!(detached.code, Some(0), "{}", detached.errors);
    meanwhile(&host.path(FILE));
    let daemon = host.start(&config);
    daemon.wait_for_log("enforcing");
    Stage { host, daemon }
}

#[test]
fn a_learned_client_is_protected_also_after_a_reboot() {
    let stage = Stage::with(LIMITS);
    assert_eq!(standing(&stage, CLIENT).allowance, None);
    let client = establish(&stage);
    let learned = standing(&stage, CLIENT);
    assert_eq!(learned.source, format!("{}/32", stage.source(CLIENT)));
    assert!(!learned.is_newcomer && !learned.is_suspended, "{learned:?}");

    let stage = reboot(stage, |_| {});
    stage.daemon.wait_for_log("restored the known sources");
    let restored = standing(&stage, CLIENT);
    assert!(
        restored.allowance.is_some() && !restored.is_newcomer,
        "{restored:?}"
    );

    let flood = [(stage.sender(STRANGER), 300)];
    wait_until("the stranger is a newcomer", || {
        send(&flood, 1);
        standing(&stage, STRANGER).is_newcomer
    });
    wait_until("the client's packets are protected", || {
        let protected = || {
            let series = "weir_limit_protected_total{limit=\"service\",outcome=\"passed\"";
            stage.metrics().sum(series)
        };
        // The flood empties the bucket down to the headroom, and uses up its own allowance.
        send(&flood, 1);
        let before = protected();
        send(&client, 8);
        protected() > before
    });
    let metrics = stage.metrics();
    let sources = |state| {
        metrics.sum(&format!(
            "weir_limit_known_sources{{limit=\"service\",state=\"{state}\""
        ))
    };
    assert_eq!(
        ["established", "newcomer", "suspended"]
            .map(sources)
            .iter()
            .sum::<f64>(),
        2.0
    );
}

#[test]
fn a_damaged_history_is_discarded_and_one_without_a_limit_is_deleted() {
    let stage = Stage::with(LIMITS);
    establish(&stage);
    let stage = reboot(stage, |file| {
        let bytes = fs::read(file).unwrap();
        fs::write(file, &bytes[..bytes.len() - 1]).unwrap();
    });
    stage
        .daemon
        .wait_for_log("discarding the saved known sources");
    assert_eq!(standing(&stage, CLIENT).allowance, None);
    let file = stage.host.path(FILE);
    let huge = 1 << 30;
    let stage = reboot(stage, |file| {
        let file = fs::File::options().write(true).open(file).unwrap();
        file.set_len(huge).unwrap();
    });
    stage.daemon.wait_for_log("bytes are too many");
    wait_until("the running daemon has replaced the file", || {
        fs::metadata(&file).unwrap().len() < huge
    });

    let reply = stage.ask(async |mut client| {
        let request = ApplyRequest {
            document: LIMITS.replace("prefer = \"known\"\n", ""),
            ..ApplyRequest::default()
        };
        client.apply(request).await.unwrap().into_inner()
    });
    let loss = reply.changes[0].loss.as_ref().unwrap();
    assert!(loss.message.contains("forgets its known sources"));
    wait_until("the file is deleted", || !file.exists());
    let mut reply = stage.explain(&stage.source(CLIENT));
    assert_eq!(reply.limits.swap_remove(0).known, None);
}
