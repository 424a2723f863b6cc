//! A limit on concurrent calls whose holders die: their connections close, and they never settle their tickets.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use tokio::time::sleep;
use weir_bench_servers::{LAST_ANSWERS, median};
use weir_testkit::Fleet;

use super::{Arguments, call::Verdict, connection::Connection, report::Report};

const SLOTS: usize = 10;
const CLIENTS: usize = 30;
/// One of this many holders dies while clients compete.
const DEATH_PERIOD: usize = 10;
/// The time after which a holder that survives settles its ticket.
const WORK: Duration = Duration::from_millis(20);
/// The pause after a refusal.
const RETRY: Duration = Duration::from_millis(10);

/// Returns the trial's tables of the requests file. Under an elastic limit, a gate whose owner responds late would
/// grant slots from its own share.
pub(super) fn tables() -> String {
    format!(
        "[[action]]
        name = 'export'
        [[limit]]
        name = 'exports'
        actions = ['export']
        concurrent = '{SLOTS} requests'
        promise = 'strict'\n"
    )
}

/// A time in which a client certainly had a slot, however slow the machine was.
#[derive(Clone, Copy)]
struct Tenure {
    /// The arrival of the ticket.
    from: Instant,
    /// The earliest expiry of the ticket, or the moment before it was settled.
    until: Instant,
}

struct Trial<'a> {
    fleet: &'a Fleet,
    hold: Duration,
}

pub(super) async fn run(fleet: &Fleet, arguments: &Arguments, report: &mut Report) -> Result<()> {
    eprintln!("{SLOTS} slots on three gates, with holders that die");
    let hold = Duration::from_millis(arguments.size(1_000, 200));
    let trial = Trial { fleet, hold };

    // Every holder dies, so each one inherits the slot of the tenth before it.
    let mut tenures = Vec::new();
    for client in 0..SLOTS * arguments.size(6, 2) {
        tenures.push(trial.take(&mut trial.connect(client).await?).await?.0);
    }
    let delays = tenures
        .iter()
        .zip(&tenures[SLOTS..])
        .map(|(dead, heir)| heir.from.saturating_duration_since(dead.from + hold));
    let delays_ms = delays.map(|delay| delay.as_secs_f64() * 1e3);
    eprintln!(
        "half of the slots return within {:.0} ms after `hold`",
        median(delays_ms.clone())
    );
    let delay_ms = delays_ms.fold(0.0, f64::max);

    let turns = arguments.size(30, 2);
    let clients = (0..CLIENTS).map(|client| trial.compete(client, turns));
    tenures.extend(try_join_all(clients).await?.concat());

    let most = most_at_once(&tenures) as f64;
    report.checks.guarantee(
        "concurrent calls, holders killed: most at once",
        most,
        ..=SLOTS as f64,
    );
    report
        .checks
        .show("… slowest return of a slot after `hold`, ms", delay_ms);
    Ok(())
}

impl Trial<'_> {
    async fn connect(&self, client: usize) -> Result<Connection> {
        let gates = &self.fleet.gates;
        Connection::open(gates[client % gates.len()].redis.port()).await
    }

    /// Calls until it has a slot, and returns its ticket too.
    async fn take(&self, connection: &mut Connection) -> Result<(Tenure, String)> {
        let hold = format!("{}ms", self.hold.as_millis());
        let begun = Instant::now();
        loop {
            let until = Instant::now() + self.hold;
            let reply = connection
                .ask(&["WEIR.TAKE", "export", "hold", &hold])
                .await?;
            if let Verdict::Admitted { .. } = Verdict::of_take(&reply)? {
                let from = Instant::now();
                return Ok((Tenure { from, until }, reply.text(5)?.to_owned()));
            }
            ensure!(
                begun.elapsed() < LAST_ANSWERS,
                "no slot has returned within {LAST_ANSWERS:?}"
            );
            sleep(RETRY).await;
        }
    }

    async fn compete(&self, client: usize, turns: usize) -> Result<Vec<Tenure>> {
        let mut tenures = Vec::new();
        for turn in 0..turns {
            let mut connection = self.connect(client).await?;
            let (mut tenure, ticket) = self.take(&mut connection).await?;
            if !(client + turn).is_multiple_of(DEATH_PERIOD) {
                sleep(WORK).await;
                let expiry = tenure.until;
                tenure.until = expiry.min(Instant::now());
                let reply = connection.ask(&["WEIR.SETTLE", &ticket]).await?;
                ensure!(
                    reply.number(0)? == 1 || Instant::now() >= expiry,
                    "a valid ticket got {reply}"
                );
            }
            tenures.push(tenure);
        }
        Ok(tenures)
    }
}

fn most_at_once(tenures: &[Tenure]) -> usize {
    let holders = |moment| {
        tenures
            .iter()
            .filter(|one| (one.from..one.until).contains(&moment))
            .count()
    };
    tenures
        .iter()
        .map(|one| holders(one.from))
        .max()
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_overlapping_tenures_count_together() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let tenure = |(from, until)| Tenure {
            from: at(from),
            until: at(until),
        };
        assert_eq!(most_at_once(&[(0, 2), (2, 4), (3, 1)].map(tenure)), 1);
        assert_eq!(
            most_at_once(&[(0, 9), (1, 3), (2, 4), (4, 5)].map(tenure)),
            3
        );
    }
}
