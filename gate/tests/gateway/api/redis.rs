//! The protocol of Redis: handshakes, pipelines and bad input.

use tokio::{io::AsyncWriteExt as _, time::timeout};

use super::{
    TOKEN,
    client::{Redis, encode, file, summary},
    start, with_token,
};
use crate::gateway::support::{DEADLINE, until};

fn quota() -> String {
    file(&[("all", "quota = '1000 requests/month'")])
}

#[tokio::test]
async fn handshakes_are_served_and_other_commands_leave_the_connection_open() {
    let gate = start(&quota()).await;
    let mut redis = Redis::to(&gate).await;
    assert_eq!(redis.call("HELLO").await[5], 2);
    assert_eq!(redis.call("hello 3 setname shop").await["map"][5], 3);
    assert!(summary(&redis.call("INFO").await).contains("\r\nloading:0\r\n"));
    redis
        .expect(&[
            ("HELLO 4", "-NOPROTO"),
            ("CLIENT SETINFO LIB-NAME x", "+OK"),
            ("client setname shop", "+OK"),
            ("CLIENT MAINT_NOTIFICATIONS ON", "-unknown subcommand"),
            ("AUTH anything", "+OK"),
            ("SELECT 0", "+OK"),
            ("SELECT 1", "-only the database 0"),
            ("INCR a", "-unknown command \"INCR\""),
            ("EVALSHA a 0", "-no scripts"),
            ("SCRIPT LOAD a", "-WEIR.TAKE"),
            ("PING", "+PONG"),
            ("PING a\r\nb", "a\r\nb"),
            ("echo a\r\nb", "a\r\nb"),
            ("ECHO", "-ECHO MESSAGE"),
            ("UNWATCH", "+OK"),
            ("UNWATCH a", "-wrong arguments"),
            ("QUIT", "+OK"),
        ])
        .await;
    assert!(redis.reply().await.is_null());
}

#[tokio::test]
async fn empty_lines_between_commands_are_ignored() {
    let gate = start(&quota()).await;
    let mut redis = Redis::to(&gate).await;
    let ping = &encode("PING")[..];
    for parts in [[b"\r\n", ping, b"\r"], [b"\n", ping, b"\r\n"]] {
        redis.send(&parts.concat()).await;
        assert_eq!(redis.reply().await, "+PONG");
    }
}

#[tokio::test]
async fn a_pipelined_transaction_counts_nothing() {
    let gate = start(&quota()).await;
    let mut redis = Redis::to(&gate).await;
    redis
        .send(&["MULTI", "WEIR.TAKE send", "EXEC"].map(encode).concat())
        .await;
    for reply in redis.replies(3).await {
        assert!(summary(&reply).contains("transaction=False"), "{reply}");
    }
    redis.expect(&[("WEIR.TAKE send", "allowed 999 all")]).await;
}

#[tokio::test]
async fn a_transaction_in_several_packets_counts_nothing() {
    let gate = start(&quota()).await;
    let mut redis = Redis::to(&gate).await;
    for end in [
        ("EXEC", "-no transactions"),
        ("DISCARD", "+OK"),
        ("RESET", "+RESET"),
    ] {
        redis
            .expect(&[
                ("MULTI", "+OK"),
                ("WEIR.TAKE send", "-no transactions"),
                ("CL.THROTTLE a 1 1 1", "-no transactions"),
                end,
                ("WEIR.PEEK send", "allowed 1000 all"),
            ])
            .await;
    }
}

#[tokio::test]
async fn reset_ends_the_authentication_and_returns_to_resp2() {
    let gate = with_token(&quota()).start().await;
    let mut redis = Redis::to(&gate).await;
    let hello = redis.call(format!("HELLO 3 AUTH default {TOKEN}")).await;
    redis
        .expect(&[
            ("RESET send", "-WEIR.RESET"),
            ("WEIR.TAKE send", "allowed 999 all"),
            ("RESET", "+RESET"),
            ("WEIR.TAKE send", "-NOAUTH"),
            ("ECHO a", "-NOAUTH"),
            ("UNWATCH", "-NOAUTH"),
            ("CLIENT ID", "-NOAUTH"),
            ("RESET", "+RESET"),
            (&format!("AUTH {TOKEN}"), "+OK"),
            ("WEIR.TAKE send", "allowed 998 all"),
        ])
        .await;
    assert_eq!(redis.call("HELLO").await[5], 2);
    assert_eq!(redis.call("CLIENT ID").await, hello["map"][7]);
}

#[tokio::test]
async fn an_oversized_command_is_an_error_and_its_pipeline_goes_on() {
    let gate = start(&quota()).await;
    let mut redis = Redis::to(&gate).await;
    let take = encode("WEIR.TAKE send");
    let mut left = 1_000;
    // The second value looks like commands, and the third one is many words.
    for value in [
        b"a".repeat(17_000),
        take.repeat(100_000),
        b"a ".repeat(9_000),
    ] {
        let oversized = encode([b"WEIR.TAKE send to ", &value[..]].concat());
        redis.send(&[&take[..], &oversized, &take].concat()).await;
        let replies = redis.replies(3).await;
        left -= 2;
        assert_eq!(replies[1], "-ERR a command has at most 16384 bytes");
        assert_eq!(replies[2][1], left);
    }
}

#[tokio::test]
async fn an_oversized_command_before_the_token_ends_its_connection() {
    let gate = with_token(&quota()).start().await;
    let mut redis = Redis::to(&gate).await;
    redis.send(b"*1\r\n$17000\r\n").await;
    assert!(summary(&redis.reply().await).starts_with("-ERR Protocol error"));
    assert!(redis.reply().await.is_null());
}

#[tokio::test]
async fn a_reload_keeps_the_id_and_the_position_in_an_oversized_command() {
    let gate = start(&quota()).await;
    let mut redis = Redis::to(&gate).await;
    let oversized = encode(format!("WEIR.TAKE send to {}", "a".repeat(17_000)));
    let (first, rest) = oversized.split_at(500);
    redis.send(&[&encode("CLIENT ID"), first].concat()).await;
    let id = redis.reply().await;
    gate.reload().await;
    until("the old process has ended", async || {
        gate.running().len() == 1
    })
    .await;
    redis.send(rest).await;
    assert!(summary(&redis.reply().await).starts_with("-ERR a command has at most"));
    assert_eq!(redis.call("CLIENT ID").await, id);
    let next = Redis::to(&gate).await.call("CLIENT ID").await;
    assert!(next.as_i64().unwrap() > id.as_i64().unwrap());
}

#[tokio::test]
async fn nothing_counts_before_the_token() {
    let gate = with_token(&quota()).start().await;
    for login in ["AUTH", "AUTH shop", "HELLO 3 AUTH default"] {
        let mut redis = Redis::to(&gate).await;
        redis
            .expect(&[
                ("HELLO 3", "-NOAUTH"),
                (&format!("{login} {TOKEN}x"), "-WRONGPASS"),
                (&format!("{login} "), "-WRONGPASS"),
                ("CL.THROTTLE a 1 1 1", "-NOAUTH"),
            ])
            .await;
        let pipeline = [
            "WEIR.TAKE send",
            &format!("{login} {TOKEN}"),
            "WEIR.PEEK send",
        ];
        redis.send(&pipeline.map(encode).concat()).await;
        let replies = redis.replies(3).await;
        assert!(summary(&replies[0]).starts_with("-NOAUTH"));
        assert_eq!(summary(&replies[2]), "allowed 1000 all");
    }
}

#[tokio::test]
async fn a_pipeline_is_decided_and_answered_in_order_however_it_is_split() {
    let gate = start(&quota()).await;
    let mut redis = Redis::to(&gate).await;
    let take = encode("WEIR.TAKE send");
    let mut left = (0..1_000).rev();
    for split in 1..take.len() {
        // The first reply shows that the gate has read the first part.
        redis
            .send(&[&encode("PING"), &take[..split]].concat())
            .await;
        assert_eq!(redis.reply().await, "+PONG");
        redis.send(&take[split..]).await;
        assert_eq!(redis.reply().await[1], left.next().unwrap());
    }
    redis
        .send(&[take, encode("PING")].concat().repeat(left.len()))
        .await;
    redis.0.shutdown().await.unwrap();
    for left in left {
        assert_eq!(redis.reply().await[1], left);
        assert_eq!(redis.reply().await, "+PONG");
    }
}

#[tokio::test]
async fn a_malformed_command_ends_only_its_connection_and_counts_nothing() {
    let gate = start(&quota()).await;
    let mut other = Redis::to(&gate).await;
    for bytes in [
        &b"WEIR.TAKE send\r\n"[..],
        b"POST / HTTP/1.1\r\n\r\n",
        b"*0\r\n",
        b"*-1\r\n",
        b"*2\r\n$9\r\nWEIR.TAKE\r\n+send\r\n",
        b"*2\r\n$9\r\nWEIR.TAKE\r\n$4\r\nsendxx",
        b"*1\r\n$17000000\r\n",
        b"*9000\r\n+send\r\n",
    ] {
        let mut redis = Redis::to(&gate).await;
        redis
            .send(&[&encode("PING"), bytes, &encode("WEIR.TAKE send")].concat())
            .await;
        assert_eq!(redis.reply().await, "+PONG");
        assert!(summary(&redis.reply().await).starts_with("-ERR Protocol error"));
        assert!(redis.reply().await.is_null());
    }
    let long = format!("WEIR.TAKE send to {}", "a".repeat(16_000));
    other.expect(&[(&long, "allowed 999 all")]).await;
}

#[tokio::test]
async fn stalled_connections_are_closed_and_idle_ones_are_not() {
    let gate = with_token(&quota()).start().await;
    let connect = async || {
        let mut redis = Redis::to(&gate).await;
        redis.expect(&[(&format!("AUTH {TOKEN}"), "+OK")]).await;
        redis
    };
    let mut idle = connect().await;
    let mut anonymous = Redis::to(&gate).await;
    let mut incomplete = connect().await;
    incomplete.send(b"*1\r\n$4\r\nPI").await;
    let mut oversized = connect().await;
    oversized.send(b"*1\r\n$17000\r\nPI").await;
    let mut reset = connect().await;
    reset.expect(&[("RESET", "+RESET")]).await;
    let mut not_reading = connect().await;
    let echo = encode(format!("PING {}", "a".repeat(16_000)));
    let closed = async { while not_reading.0.write_all(&echo).await.is_ok() {} };
    timeout(DEADLINE, closed).await.unwrap();
    assert!(incomplete.reply().await.is_null());
    assert!(anonymous.reply().await.is_null());
    assert!(oversized.reply().await.is_null());
    assert!(reset.reply().await.is_null());
    // An old connection has time to send the token again.
    idle.expect(&[
        ("PING", "+PONG"),
        ("RESET", "+RESET"),
        (&format!("AUTH {TOKEN}"), "+OK"),
    ])
    .await;
}
