//! The handshakes of the Redis clients that `cargo xtask applications test` cannot install.
//!
//! Each test sends what the named source sends with its default settings. The clients ignore the errors that are
//! expected here.

use tokio::io::AsyncReadExt as _;

use super::{
    SMS, TOKEN,
    client::{Redis, encode, summary},
    start, with_token,
};

const UNKNOWN: &str = "-ERR unknown";
/// The fields that Lettuce reads, which follow the id.
const HELLO: &str = r#""mode","standalone","role","master""#;

/// Sends a handshake and then two calls, without a token and with one. `login` is the first command, which is followed
/// by the token. Each reply must contain its text.
async fn connect(login: &str, steps: &[(&str, &str)]) {
    for has_token in [false, true] {
        let gate = if has_token {
            with_token(SMS).start().await
        } else {
            start(SMS).await
        };
        let mut redis = Redis::to(&gate).await;
        if has_token {
            let reply = summary(&redis.call(format!("{login} {TOKEN}")).await);
            assert!(reply == "+OK" || reply.contains(HELLO), "{reply}");
        }
        redis
            .send(&Vec::from_iter(
                steps.iter().flat_map(|(command, _)| encode(command)),
            ))
            .await;
        for (command, expected) in steps {
            let reply = redis.reply().await;
            let found = if reply.is_i64() {
                "a number".to_owned()
            } else {
                summary(&reply)
            };
            assert!(found.contains(expected), "{command}: {found}");
        }
        redis
            .expect(&[
                ("WEIR.TAKE sms phone 1", "allowed 1 phone"),
                ("WEIR.TAKE sms phone 1", "allowed 0 phone"),
            ])
            .await;
    }
}

/// `ServerEndPoint.HandshakeAsync` of 2.8.16 and 3.1.31.
#[tokio::test]
async fn stackexchange_redis_connects() {
    let names = [
        ("CLIENT SETNAME host(SE.Redis-v2.8.16)", "+OK"),
        ("CLIENT SETINFO lib-name SE.Redis", "+OK"),
        ("CLIENT SETINFO lib-ver 2.8.16", "+OK"),
        ("CLIENT ID", "a number"),
    ];
    let interactive = [
        ("CONFIG GET replica-read-only", UNKNOWN),
        ("CONFIG GET databases", UNKNOWN),
        ("SENTINEL MASTERS", UNKNOWN),
        ("INFO replication", "\r\nrole:master\r\n"),
        ("INFO server", "\r\nredis_mode:standalone\r\n"),
        ("CLUSTER NODES", UNKNOWN),
        ("GET __Booksleeve_TieBreak", UNKNOWN),
        ("ECHO tracer", "tracer"),
        ("SELECT 0", "+OK"),
    ];
    // Version 2 opens a second connection for subscriptions.
    let subscription = [
        ("ECHO tracer", "tracer"),
        ("SUBSCRIBE __Booksleeve_MasterChanged", UNKNOWN),
        ("PING", "+PONG"),
    ];
    connect("AUTH", &[&names[..], &interactive].concat()).await;
    connect("AUTH", &[&names[..], &subscription].concat()).await;
    connect(
        "AUTH",
        &[&[("HELLO 3", HELLO)][..], &names, &interactive].concat(),
    )
    .await;
}

/// The tracer of StackExchange.Redis is 16 random bytes.
#[tokio::test]
async fn echo_returns_any_bytes() {
    let gate = start(SMS).await;
    let mut redis = Redis::to(&gate).await;
    redis.send(&encode(b"ECHO \xff\0\r\n")).await;
    let mut reply = [0; 10];
    redis.0.read_exact(&mut reply).await.unwrap();
    assert_eq!(&reply, b"$4\r\n\xff\0\r\n\r\n");
}

/// `Connection.initializeFromClientConfig` of 7.5.3, and the check of its pool.
#[tokio::test]
async fn jedis_connects() {
    let steps = [
        ("CLIENT SETINFO LIB-NAME jedis", "+OK"),
        ("CLIENT SETINFO LIB-VER 7.5.3", "+OK"),
        ("PING", "+PONG"),
    ];
    connect("AUTH", &steps).await;
}

/// `RedisHandshake.initialize` of 7.7.0.
#[tokio::test]
async fn lettuce_connects() {
    let steps = [
        ("HELLO 3", HELLO),
        ("CLIENT SETINFO lib-name Lettuce", "+OK"),
        ("CLIENT SETINFO lib-ver 7.7.0.RELEASE", "+OK"),
        (
            "CLIENT MAINT_NOTIFICATIONS on moving-endpoint-type internal-ip",
            UNKNOWN,
        ),
    ];
    connect("HELLO 3 AUTH default", &steps).await;
}

/// `baseClient.initConn` of 9.22.0.
#[tokio::test]
async fn go_redis_connects() {
    let steps = [
        ("hello 3", HELLO),
        (
            "client maint_notifications on moving-endpoint-type internal-ip",
            UNKNOWN,
        ),
        ("client setinfo LIB-NAME go-redis(,go1.26.3)", "+OK"),
        ("client setinfo LIB-VER 9.22.0", "+OK"),
    ];
    connect("hello 3 auth default", &steps).await;
}
