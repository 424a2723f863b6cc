//! Every call with every client, at a gate without a token and at one with a token.

use std::thread;

use weir_testkit::avoid_midnight;

use super::{
    TOKEN,
    client::{Client, Kind},
    gate,
};

const KINDS: [Kind; 5] = [
    Kind::RedisPy,
    Kind::Ioredis,
    Kind::NodeRedis,
    Kind::RedisCli,
    Kind::Curl,
];
const REQUESTS: &str = "version = 2
    action = [{ name = 'mail' }, { name = 'bulk' }, { name = 'job' }]
    limit = [
        { name = 'two', actions = ['mail'], per = ['customer'], quota = '2 requests/day' },
        { name = 'many', actions = ['bulk'], per = ['customer'], quota = '300 requests/day' },
        { name = 'slot', actions = ['job'], per = ['customer'], concurrent = '1 requests' },
        { name = 'work', actions = ['job'], per = ['customer'], quota = '100 tokens/day' },
    ]";

pub(crate) fn run() {
    avoid_midnight();
    for token in [None, Some(TOKEN)] {
        let _gate = gate(REQUESTS, token);
        thread::scope(|scope| {
            for kind in KINDS {
                scope.spawn(move || check(kind, token));
            }
        });
    }
}

fn check(kind: Kind, token: Option<&'static str>) {
    let customer = format!("customer Zoë-{kind:?}-{}", token.is_some());
    let mut client = Client::start(kind, token);
    // The verdicts show that these errors have counted nothing.
    if token.is_some() {
        wrong_tokens(kind, &customer);
    }
    mistakes(&mut client, &customer);
    verdicts(&mut client, &customer);
    tickets(&mut client, &customer);
    pipeline(&mut client, &customer);
    println!("{kind:?} works with the token {token:?}");
}

fn wrong_tokens(kind: Kind, customer: &str) {
    for token in [None, Some("wrong")] {
        let take = format!("WEIR.TAKE mail {customer}");
        let error = Client::start(kind, token).expect(&take, "error: ");
        assert!(error.contains("token"), "{kind:?}, {token:?}: {error}");
    }
}

fn mistakes(client: &mut Client, customer: &str) {
    let take = format!("WEIR.TAKE mail {customer}");
    let mut mistakes = vec![
        (format!("WEIR.TAKE mial {customer}"), "mial"),
        ("WEIR.TAKE mail".to_owned(), "customer"),
        (format!("{take} colour red"), "colour"),
        (format!("{take} cost -1"), "cost"),
        (format!("WEIR.TAKE job {customer}"), "hold"),
    ];
    if client.kind != Kind::Curl {
        mistakes.push(("EVAL return 0".to_owned(), "WEIR.TAKE"));
    }
    for (command, named) in mistakes {
        let error = client.expect(&command, "error: ");
        assert!(error.contains(named), "{:?}: {error}", client.kind);
    }
    if client.kind == Kind::RedisPy {
        // Its pipelines are transactions by default.
        let replies = client.send(&["MULTI", &take]);
        assert!(replies[1].contains("transaction=False"), "{replies:?}");
    }
}

fn verdicts(client: &mut Client, customer: &str) {
    let take = format!("WEIR.TAKE mail {customer}");
    let peek = format!("WEIR.PEEK mail {customer}");
    client.expect(&peek, "1,");
    assert_eq!(client.expect(&take, "1,1,"), "0,two,,");
    assert_eq!(client.expect(&take, "1,0,"), "0,two,,");
    for command in [take, peek] {
        let rest = client.expect(&command, "0,0,");
        assert!(rest.ends_with(",two,over_limit,"), "{rest}");
    }
    if client.kind != Kind::Curl {
        let throttle = format!("CL.THROTTLE {} 4 1 3600", customer.replace(' ', ":"));
        client.expect(&throttle, "0,5,4,-1,3600");
    }
}

fn tickets(client: &mut Client, customer: &str) {
    const ADMITTED: &str = "1,0,0,slot,,";
    let take = |tokens: u32| format!("WEIR.TAKE job {customer} tokens {tokens} hold 10min");
    let ticket = client.expect(&take(90), ADMITTED);
    client.expect(&take(1), "0,0,");
    client.expect(&format!("WEIR.CANCEL {ticket}"), "1,-1,");
    let ticket = client.expect(&take(90), ADMITTED);
    client.expect(&format!("WEIR.SETTLE {ticket} tokens 30"), "1,-1,");
    let rest = client.expect(&format!("WEIR.CANCEL {ticket}"), "0,");
    assert!(rest.ends_with(",unknown_ticket,"), "{rest}");
    client.expect(&take(71), "0,");
    client.expect(&take(70), "1,0,");
}

/// Sends more commands than a gate decides at once, with a mistake and an oversized one among them.
fn pipeline(client: &mut Client, customer: &str) {
    const QUOTA: usize = 300;
    const MISTAKE: usize = 100;
    let take = format!("WEIR.TAKE bulk {customer}");
    let mut commands = vec![take.as_str(); QUOTA + 1];
    let oversized = format!("{take} user {}", "a".repeat(20_000));
    commands.splice(MISTAKE..MISTAKE, ["WEIR.TAKE bulk", &oversized]);
    let mut replies = client.send(&commands);
    for reply in replies.drain(MISTAKE..MISTAKE + 2) {
        assert!(reply.starts_with("error: "), "{:?}: {reply}", client.kind);
    }
    assert!(replies.remove(QUOTA).ends_with(",many,over_limit,"));
    for (remaining, reply) in replies.iter().rev().enumerate() {
        assert_eq!(
            *reply,
            format!("1,{remaining},0,many,,"),
            "{:?}",
            client.kind
        );
    }
}
