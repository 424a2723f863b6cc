//! Trials on a host alone, where no other host could return to the previous policy.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::TcpStream,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use tonic::{Code, Status};
use weir_proto::admin::v1::{
    ApplyRequest, ConfirmRequest, RollbackRequest, StatusReply, StatusRequest,
};
use weir_testkit::{wait_until, wait_within};

use crate::daemon_support::{Daemon, Host, ask};

const MINUTE: Duration = Duration::from_secs(60);
/// A trial's time. Long enough for a slow machine to send a request, or to start a daemon, before it ends.
const SECONDS: Duration = Duration::from_secs(8);
/// The time by which such a trial must have been rolled back.
const ROLLBACK_DEADLINE: Duration = Duration::from_secs(20);

const BLOCK: &str = "version = 2\n[[limit]]\nname = 'closed'\nproto = 'udp'\nblock = true\n";

/// A host alone with one limit.
struct Alone {
    host: Host,
    config: PathBuf,
    daemon: Option<Daemon>,
}

fn limits(rate: u32) -> String {
    format!(
        "version = 1\n[[limit]]\nname = \"udp\"\nproto = \"udp\"\nports = [9999]\n\
         rate = \"{rate} packets/s\"\n"
    )
}

impl Alone {
    fn new(rate: u32) -> Self {
        let host = Host::new();
        let config = host.node_file("[coordinator]\nkind = \"embedded\"\n");
        let mut alone = Self {
            host,
            config,
            daemon: None,
        };
        alone.restart();
        alone.apply(rate, None).unwrap();
        alone
    }

    fn kill(&mut self) {
        if let Some(daemon) = self.daemon.take() {
            daemon.signal(libc::SIGKILL);
            daemon.ended();
        }
    }

    /// Kills the daemon and starts another one.
    fn restart(&mut self) {
        self.kill();
        let daemon = self.host.start(&self.config);
        daemon.wait_for_log("enforcing");
        self.daemon = Some(daemon);
    }

    fn apply(&self, rate: u32, within: Option<Duration>) -> Result<u64, Status> {
        self.apply_document(limits(rate), within)
    }

    fn apply_document(&self, document: String, within: Option<Duration>) -> Result<u64, Status> {
        let request = ApplyRequest {
            document,
            confirm_within_ms: within.map(|within| u64::try_from(within.as_millis()).unwrap()),
            ..ApplyRequest::default()
        };
        ask(&self.host, async |mut client| {
            Ok(client.apply(request).await?.into_inner().version)
        })
    }

    fn confirm(&self, version: Option<u64>) -> Result<u64, Status> {
        let request = ConfirmRequest {
            version,
            ..ConfirmRequest::default()
        };
        ask(&self.host, async |mut client| {
            Ok(client.confirm(request).await?.into_inner().version)
        })
    }

    fn roll_back(&self) -> Result<u64, Status> {
        ask(&self.host, async |mut client| {
            let reply = client.rollback(RollbackRequest::default()).await?;
            Ok(reply.into_inner().version)
        })
    }

    fn status(&self) -> StatusReply {
        ask(&self.host, async |mut client| {
            client.status(StatusRequest {}).await.unwrap().into_inner()
        })
    }

    fn remembered(&self) -> serde_json::Value {
        let remembered = fs::read_to_string(self.host.path("state/node.json")).unwrap();
        serde_json::from_str(&remembered).unwrap()
    }

    /// Returns the rate of the saved limit, which is also the active one.
    fn rate(&self) -> u32 {
        let remembered = self.remembered();
        let document = remembered["policy"][1].as_str().unwrap();
        let (_, rest) = document.split_once("rate = \"").unwrap();
        rest.split(' ').next().unwrap().parse().unwrap()
    }
}

#[test]
fn an_unconfirmed_change_is_rolled_back() {
    let alone = Alone::new(100);
    assert_eq!(alone.apply(200, Some(SECONDS)).unwrap(), 2);
    let trial = alone.status().trial.unwrap();
    assert!(trial.version == 2 && trial.confirm_within_ms.is_some());
    let another = alone.apply(300, None).unwrap_err();
    assert_eq!(another.code(), Code::FailedPrecondition);
    wait_within(ROLLBACK_DEADLINE, "it goes back", || alone.rate() == 100);
    let status = alone.status();
    assert!(status.trial.is_none());
    assert_eq!(status.policy_version, 3);
    let log = alone.daemon.as_ref().unwrap().log();
    let changes = log.matches("policy in force").count();
    assert_eq!(changes, 3, "{log}");
}

#[test]
fn a_confirmed_change_stays() {
    let alone = Alone::new(100);
    let nothing = alone.confirm(None).unwrap_err();
    assert_eq!(nothing.code(), Code::FailedPrecondition);
    assert_eq!(alone.apply(200, Some(MINUTE)).unwrap(), 2);
    assert!(alone.confirm(Some(9)).is_err());
    assert_eq!(alone.confirm(None).unwrap(), 2);
    assert!(alone.status().trial.is_none() && alone.remembered()["trial"].is_null());
    assert_eq!((alone.rate(), alone.status().policy_version), (200, 2));
}

#[test]
fn a_change_can_be_rolled_back_at_once() {
    let alone = Alone::new(100);
    assert!(alone.roll_back().is_err(), "there is no trial");
    alone.apply(200, Some(MINUTE)).unwrap();
    assert_eq!(alone.roll_back().unwrap(), 3);
    assert_eq!(alone.rate(), 100);
    assert_eq!(alone.apply(300, None).unwrap(), 4);
}

/// Guarantee 6.
#[test]
fn a_trial_continues_after_a_crash() {
    let mut alone = Alone::new(100);
    alone.apply(200, Some(SECONDS)).unwrap();
    alone.restart();
    assert_eq!(alone.status().trial.map(|trial| trial.version), Some(2));
    wait_within(ROLLBACK_DEADLINE, "it goes back", || alone.rate() == 100);
    alone.restart();
    assert!(alone.status().trial.is_none());
}

#[test]
fn limits_that_only_the_kernel_still_has_are_a_problem() {
    let mut alone = Alone::new(100);
    alone.apply_document(BLOCK.to_owned(), None).unwrap();
    assert!(alone.status().revision_problems.is_empty());
    alone.kill();
    fs::write(alone.host.path("state/node.json"), "{").unwrap();
    alone.restart();
    assert_eq!(alone.host.flood(10), 0);
    let problems = alone.status().revision_problems;
    assert!(
        problems.concat().contains("the kernel enforces revision 2"),
        "{problems:?}"
    );

    assert_eq!(alone.apply(1_000, None).unwrap(), 1);
    assert!(alone.status().revision_problems.is_empty());
    wait_until("packets pass", || alone.host.flood(10) == 10);
}

/// Older versions have another default burst, a tenth of a second, so the burst is stored explicitly.
#[test]
fn stored_documents_are_normalised() {
    let alone = Alone::new(100);
    let document = "version = 1\n[[limit]]\nname = \"web\" # ours\nproto = \"TCP\"\nrate = \"1 connection/s\"\n";
    alone.apply_document(document.to_owned(), None).unwrap();
    assert_eq!(
        alone.remembered()["policy"][1],
        "version = 1\n[[limit]]\nname = \"web\" # ours\nproto = \"tcp\"\nburst = \"10 connections\"\n\
         on_expiry = \"keep\"\n\
         rate = \"1 connection/s\"\n"
    );
}

/// Measures one TCP connection through a limit of 10 Mbit/s with the default burst. It has to reach at least 80
/// % on a wire without delay, where a sender overruns a bucket at once. On a busy machine this may take several
/// attempts.
#[test]
fn one_tcp_connection_uses_a_limit_in_bits() {
    const BYTES_PER_SECOND: f64 = 1_250_000.0;
    let alone = Alone::new(100);
    let document =
        "version = 1\n[[limit]]\nname = \"web\"\nproto = \"tcp\"\nrate = \"10 Mbit/s\"\n";
    alone.apply_document(document.to_owned(), None).unwrap();
    let listener = alone.host.listen(9999);
    let used = || {
        let mut sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (receiver, _) = listener.accept().unwrap();
        // The thread ends with the connection.
        thread::spawn(move || while sender.write_all(&[0; 65_536]).is_ok() {});
        let read = |bytes: u64| io::copy(&mut (&receiver).take(bytes), &mut io::sink());
        // The content of the bucket arrives at once.
        read(1_000_000).unwrap();
        let begin = Instant::now();
        let bytes = read(4_000_000).unwrap();
        bytes as f64 / begin.elapsed().as_secs_f64() / BYTES_PER_SECOND
    };
    let attempts: Vec<f64> = (0..3)
        .map(|_| used())
        .take_while(|part| *part < 0.8)
        .collect();
    assert!(attempts.len() < 3, "parts of the rate: {attempts:?}");
}
