//! The example that sends usage to a billing system, against a mock of Stripe and Lago.

use std::{
    collections::{BTreeMap, VecDeque},
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    process::Command,
    sync::{Arc, Mutex, MutexGuard},
    thread,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use weir_testkit::Ran;

use super::usage::record;

const SCRIPT: &str = include_str!("../../../deploy/examples/billing/send_usage.py");
const TIME: &str = "2026-12-26T10:15:20Z";
const UNIX_TIME: &str = "1798280120";

#[derive(Clone, Copy)]
enum Fault {
    /// The event is not stored, and gets this status.
    Refusal(u16),
    /// The event is stored, and the connection closes.
    LostResponse,
}

#[derive(Default)]
struct Books {
    identifiers: Vec<String>,
    total: u64,
    /// The treatment of the next requests.
    faults: VecDeque<Option<Fault>>,
}

impl Books {
    fn respond(&mut self, target: &str, body: &str) -> Option<(u16, Value)> {
        let fault = self.faults.pop_front().flatten();
        if let Some(Fault::Refusal(status)) = fault {
            return Some((status, json!({})));
        }
        let ([name, customer, time, identifier, value], duplicate) = match target {
            "POST /v1/billing/meter_events HTTP/1.1" => {
                let form =
                    BTreeMap::from_iter(body.split('&').filter_map(|pair| pair.split_once('=')));
                let keys = [
                    "event_name",
                    "payload%5Bstripe_customer_id%5D",
                    "timestamp",
                    "identifier",
                    "payload%5Bvalue%5D",
                ];
                let message = format!(
                    "An event already exists with identifier {}.",
                    form["identifier"]
                );
                (
                    keys.map(|key| form[key].to_owned()),
                    (400, json!({"error": {"message": message}})),
                )
            }
            "POST /api/v1/events HTTP/1.1" => {
                let event = body.parse::<Value>().unwrap()["event"].take();
                let keys = [
                    "/code",
                    "/external_subscription_id",
                    "/timestamp",
                    "/transaction_id",
                    "/properties/value",
                ];
                let details = json!({"error_details": {"transaction_id": ["value_already_exist"]}});
                (
                    keys.map(|key| event.pointer(key).unwrap().to_string().replace('"', "")),
                    (422, details),
                )
            }
            _ => return Some((404, json!({}))),
        };
        assert_eq!([name, time], ["calls", UNIX_TIME]);
        if self.identifiers.contains(&identifier) {
            return Some(duplicate);
        }
        self.identifiers.push(identifier);
        // An event for an unknown customer is confirmed too.
        if customer == "cus_1" {
            self.total += value.parse::<u64>().unwrap();
        }
        fault.is_none().then(|| (200, json!({})))
    }
}

fn serve(mut stream: &TcpStream, books: &Mutex<Books>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
        let mut body = vec![0; header("Content-Length: ")?.parse().ok()?];
        reader.read_exact(&mut body).ok()?;
        assert_eq!(header("Authorization: "), Some("Bearer test"));
        let (status, body) = books
            .lock()
            .unwrap()
            .respond(&head[0], str::from_utf8(&body).ok()?)?;
        let length = body.to_string().len();
        let response = format!("HTTP/1.1 {status} -\r\ncontent-length: {length}\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).ok()?;
    }
}

/// A directory with the script, and the mock.
struct Seller {
    directory: TempDir,
    command: String,
    books: Arc<Mutex<Books>>,
}

impl Seller {
    fn new(system: &str) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let seller = Self {
            directory: tempfile::tempdir().unwrap(),
            command: format!(
                "send_usage.py --sum succeeded --event calls {system} http://{address}"
            ),
            books: Arc::default(),
        };
        let books = seller.books.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                serve(&stream, &books);
            }
        });
        seller.write("send_usage.py", SCRIPT);
        seller.write("customers.json", r#"{"acme": "cus_1", "free": null}"#);
        seller
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        self.books.lock().unwrap()
    }

    fn python<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> Ran {
        let mut python = Command::new("/usr/bin/python3");
        python.current_dir(&self.directory).args(arguments);
        Ran::of(python.env("BILLING_API_KEY", "test"))
    }

    fn send(&self, files: &str) -> Ran {
        self.python(self.command.split(' ').chain(files.split(' ')))
    }

    fn pass_a_day(&self) {
        self.books().identifiers.clear();
        let ageing = "import sqlite3; sqlite3.connect('sent.sqlite').executescript(\
                      'UPDATE events SET tried_at = tried_at - 86400')";
        self.python(["-c", ageing]).text();
    }
}

#[test]
fn each_record_arrives_once_through_errors_repetitions_and_rotations() {
    for system in ["stripe", "lago"] {
        let seller = Seller::new(system);
        let line = |source, id| record(source, id, TIME, None);
        let half = line("a", 3)[..90].to_owned();
        seller.write(
            "old",
            &[line("a", 1), line("b", 1), line("a", 2), half].concat(),
        );
        let faults = [
            Fault::LostResponse,
            Fault::Refusal(500),
            Fault::Refusal(429),
            Fault::Refusal(302),
        ];
        seller.books().faults.push_back(None);
        for fault in faults {
            seller.books().faults.push_back(Some(fault));
            seller.send("old").fails_with("the next run continues");
        }
        seller.send("old").expect(0, &["2 sent, 0 remaining"]);

        let new = [
            line("b", 2).replace("acme", "late"),
            line("b", 3).replace("acme", "free"),
            line("a", 2),
            line("a", 3),
            record("a", 4, TIME, Some("closed")),
        ];
        seller.write("new", &new.concat());
        seller
            .send("new old")
            .expect(1, &["lacks 'late'", "1 sent, 1 remaining"]);
        seller.write("customers.json", r#"{"late": "cus_1", "free": null}"#);
        seller.pass_a_day();
        seller.send("new old").expect(0, &["1 sent, 0 remaining"]);
        assert_eq!(seller.books().total, 5 * 2, "{system}");
        seller
            .send("customers.json")
            .fails_with("is no usage record");
    }
}

#[test]
fn an_event_in_doubt_is_not_repeated_once_stripe_may_have_dropped_its_identifier() {
    let seller = Seller::new("stripe");
    seller.write(
        "log",
        &[1, 2].map(|id| record("a", id, TIME, None)).concat(),
    );
    seller.books().faults = [Fault::Refusal(400), Fault::LostResponse].map(Some).into();
    seller
        .send("log")
        .fails_with("calls-succeeded-a-1 is not sent");
    seller.pass_a_day();
    seller.send("log").expect(
        1,
        &[
            "calls-succeeded-a-2 is not sent: it may have arrived",
            "1 sent, 1 remaining",
        ],
    );
    assert_eq!(seller.books().total, 2 * 2);
}

#[test]
fn two_sums_add_up_in_one_event() {
    let seller = Seller::new("stripe");
    seller.write("log", &record("a", 1, TIME, None));
    for sent in ["1 sent", "0 sent"] {
        seller.send("log").expect(0, &[sent]);
        seller.send("log --sum abandoned").expect(0, &[sent]);
    }
    assert_eq!(seller.books().total, 2 + 1);
}

#[test]
fn events_for_a_wrong_id_are_sent_once_to_the_corrected_one() {
    for system in ["stripe", "lago"] {
        let seller = Seller::new(system);
        let resend = || seller.send("log --resend typo");
        seller.write(
            "log",
            &[1, 2, 3].map(|id| record("a", id, TIME, None)).concat(),
        );
        seller.write("customers.json", r#"{"acme": "typo"}"#);
        seller.books().faults = [None, Some(Fault::Refusal(500))].into();
        seller.send("log").fails_with("500");
        seller.write("customers.json", r#"{"acme": "cus_1"}"#);
        seller.send("log").expect(0, &["2 sent"]);
        assert_eq!(seller.books().total, 2, "{system}");

        seller.books().faults = [Fault::Refusal(400), Fault::LostResponse].map(Some).into();
        resend().fails_with("the next run continues");
        resend().expect(0, &["2 sent"]);
        seller.pass_a_day();
        resend().expect(0, &["0 sent"]);
        seller.send("log --resend cus_1").expect(0, &["0 sent"]);
        assert_eq!(seller.books().total, 3 * 2, "{system}");
    }
}
