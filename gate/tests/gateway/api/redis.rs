//! The protocol of Redis: handshakes, pipelines and bad input.

use tokio::{io::AsyncWriteExt as _, time::timeout};

use super::{
    TOKEN,
    client::{Redis, encode, file, summary},
    start, with_token,
};
use crate::gateway::support::DEADLINE;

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
            ("QUIT", "+OK"),
        ])
        .await;
    assert!(redis.reply().await.is_null());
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
    redis
        .expect(&[
            ("WEIR.TAKE send", "allowed 999 all"),
            ("MULTI", "-no transactions"),
            ("WEIR.TAKE send", "allowed 998 all"),
        ])
        .await;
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
        &encode(format!("WEIR.TAKE send to {}", "a".repeat(17_000))),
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
    let mut not_reading = connect().await;
    let echo = encode(format!("PING {}", "a".repeat(16_000)));
    let closed = async { while not_reading.0.write_all(&echo).await.is_ok() {} };
    timeout(DEADLINE, closed).await.unwrap();
    assert!(incomplete.reply().await.is_null());
    assert!(anonymous.reply().await.is_null());
    idle.expect(&[("PING", "+PONG")]).await;
}
