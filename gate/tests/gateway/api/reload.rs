//! Connections of Redis clients in a reload.

use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::UnixStream,
};

use super::{
    SMS, TOKEN,
    client::{Redis, encode},
    start, with_token,
};
use crate::gateway::support::{Gate, free_address, until};

const TAKE: &str = "WEIR.TAKE summarize";

pub(in crate::gateway) async fn reload_completely(gate: &Gate) {
    gate.reload().await;
    until("the old processes have ended", async || {
        gate.running().len() == 1
    })
    .await;
}

#[tokio::test]
async fn connections_keep_their_protocol_their_rights_and_half_a_command() {
    let gate = with_token(SMS).start().await;
    let mut known = Redis::to(&gate).await;
    known.call(format!("HELLO 3 AUTH default {TOKEN}")).await;
    let command = encode(TAKE);
    known.send(&command[..9]).await;
    let mut stranger = Redis::to(&gate).await;
    stranger.expect(&[(TAKE, "-NOAUTH")]).await;
    gate.reload().await;
    stranger.expect(&[(TAKE, "-NOAUTH")]).await;
    known.send(&command[9..]).await;
    assert_eq!(known.reply().await[1], 99_999);
    assert!(known.call("HELLO").await["map"].is_array());
}

#[tokio::test]
async fn overlapping_reloads_lose_no_connection_no_reply_and_no_count() {
    const PIPELINE: usize = 8;
    let gate = start(SMS).await;
    // These are more than the channel between two processes can hold.
    let mut idle = Vec::new();
    for _ in 0..150 {
        idle.push(Redis::to(&gate).await);
    }
    let mut busy = Redis::to(&gate).await;
    let mut calls = 0;
    let load = until("only the last process runs", async || {
        busy.send(&encode(TAKE).repeat(PIPELINE)).await;
        let replies = busy.replies(PIPELINE).await;
        assert!(replies.iter().all(|reply| reply[0] == 1), "{replies:?}");
        calls += PIPELINE;
        gate.announcements().len() == 4 && gate.running().len() == 1
    });
    tokio::join!(load, async {
        for _ in 0..3 {
            gate.reload().await;
        }
    });
    for redis in &mut idle {
        calls += 1;
        assert_eq!(redis.call(TAKE).await[1], 100_000 - calls);
    }
}

#[tokio::test]
async fn a_new_token_or_another_address_ends_the_connections() {
    let changes: [fn(Gate) -> Gate; 4] = [
        |gate| {
            let file = gate.write("token", TOKEN);
            gate.set_text("api.token_file", file.display())
        },
        |gate| {
            gate.write("token", "second");
            gate
        },
        |gate| {
            gate.without("api.token_file")
                .set_text("api.redis", free_address())
        },
        |gate| gate.without("api.redis"),
    ];
    let mut gate = start(SMS).await;
    for (change, token) in changes.into_iter().zip(["any", TOKEN, "second", "any"]) {
        let mut redis = Redis::to(&gate).await;
        assert_eq!(redis.call(format!("AUTH {token}")).await, "+OK");
        gate = change(gate);
        gate.reload().await;
        assert_eq!(redis.reply().await, Value::Null);
    }
}

#[tokio::test]
async fn a_connection_to_a_unix_socket_moves_too() {
    let gate = Gate::new(SMS);
    let path = gate.directory().join("redis.sock");
    let gate = gate.set_text("api.redis", path.display()).start().await;
    let mut stream = UnixStream::connect(path).await.unwrap();
    let mut ping = async || {
        stream.write_all(&encode("PING")).await.unwrap();
        let mut reply = [0; 7];
        stream.read_exact(&mut reply).await.unwrap();
        assert_eq!(&reply, b"+PONG\r\n");
    };
    ping().await;
    reload_completely(&gate).await;
    ping().await;
}
