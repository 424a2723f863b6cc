//! The use of worldwide request limits and the waits under them, beside Redis.

use anyhow::{Context as _, Result};

use crate::{
    finding::{ANY, Finding, MORE},
    progress,
    world::{
        Layout, Portions, Region, World,
        calls::{self, Outcome, RATE, Rivals, Server, Traffic},
    },
};

/// Portions like those of Redis in thirds.
const THIRDS: Portions = [34, 33, 33];
/// The use of a limit in per cent. A lower one shows on any machine that loans do not work.
const USE: (f64, f64) = (90.0, MORE);

/// Measures all three limiters in a world of its own.
pub(super) fn run() -> Result<Vec<Finding>> {
    let mut world = World::start(Layout::ORDINARY)?;
    measure(&mut world).with_context(|| world.fleet.logs())
}

fn measure(world: &mut World) -> Result<Vec<Finding>> {
    progress::step("joining", || {
        world.join(THIRDS)?;
        world.write(
            "requests.toml",
            &format!("version = 2\n{}", calls::limits()),
        )?;
        world.run(Region::Us, "apply requests.toml")?;
        world.wait_until_settled(THIRDS)
    })?;
    let (_redis, rivals) = Rivals::start(world)?;
    let servers = Vec::from_iter([Server::weir(world)].into_iter().chain(rivals));
    let mut rows = Rows {
        servers: &servers,
        findings: Vec::new(),
    };
    for (traffic, what) in [
        (Traffic::SUN, "a rate in the sun"),
        (Traffic::BUSY_SUN, "an overloaded rate in the sun"),
        (Traffic::HOP, "a rate that hops"),
    ] {
        let outcomes = rows.offer(&traffic, what)?;
        rows.add(&format!("use of {what}"), &outcomes, |one| one.usage, USE);
        rows.add(
            "calls that wait meanwhile",
            &outcomes,
            |one| one.waited,
            ANY,
        );
    }
    let outcomes = rows.offer(&Traffic::FAR_QUOTA, "a quota in ap")?;
    rows.add("use of a quota in ap", &outcomes, |one| one.usage, USE);

    let cut = world.cut(Region::Ap)?;
    let outcomes = rows.offer(&Traffic::FAR, "a rate in a cut")?;
    world.heal(cut)?;
    let due =
        Region::Ap.part(THIRDS) * (RATE.rate * Traffic::FAR.length.as_secs_f64() + RATE.burst);
    let used = |one: &Outcome| 100.0 * one.admitted / due;
    rows.add("ap, cut off: use of its portion", &outcomes, used, USE);
    Ok(rows.findings)
}

/// The figures of all servers. Only those of the first one are judged.
struct Rows<'a> {
    servers: &'a [Server],
    findings: Vec<Finding>,
}

impl Rows<'_> {
    /// Offers traffic to all servers, and adds the calls above the limit.
    fn offer(&mut self, traffic: &Traffic, what: &str) -> Result<Vec<Outcome>> {
        let outcomes = progress::step(what, || traffic.offer(self.servers, || Ok(())))?;
        let first = self.findings.len();
        self.add(
            &format!("admitted above {what}"),
            &outcomes,
            |one| one.excess,
            (0.0, 0.0),
        );
        self.findings[first..]
            .iter_mut()
            .for_each(|row| row.unit = "calls");
        Ok(outcomes)
    }

    fn add(
        &mut self,
        what: &str,
        outcomes: &[Outcome],
        figure: impl Fn(&Outcome) -> f64,
        bar: (f64, f64),
    ) {
        for (index, (server, outcome)) in self.servers.iter().zip(outcomes).enumerate() {
            self.findings.push(Finding {
                judged: index == 0,
                ..Finding::new(
                    format!("{what}: {}", server.name),
                    figure(outcome),
                    bar,
                    "%",
                )
            });
        }
    }
}
