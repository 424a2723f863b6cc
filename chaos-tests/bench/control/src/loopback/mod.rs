//! Measurement over real gRPC on loopback, in real time. The leader's service and streams run on one thread,
//! the clients of all nodes on another. Only the kernel and ZooKeeper are missing: grants are installed at
//! once.

mod clock;
mod leading;
mod nodes;
mod payload;
mod reach;
mod runtime;

use std::time::Duration;

use anyhow::Result;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use weir_coord_core::timing::Timing;
use weir_model::NodeId;
use weir_tls::{Credentials, FleetSecret, Security, issue::Subject};

use crate::{
    load::Load,
    measure::{Plan, Row, percentile, round},
    processor::{process_time, process_waiting, resident_mib},
    start::InitialFleet,
};
use clock::Clock;
use leading::{Service, ThreadTime, TickingLeader};
use nodes::Nodes;
use reach::{Arrival, Proposal, Tick, commit_times, count_kept_ticks};
use runtime::runtime;

const TICK: Duration = Timing::DEFAULT.tick;
/// Timeout until every node is connected, and again until every node has a grant.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Ticks between then and the measurement. In this time every row of each report is sent again.
const WARM_UP: usize = 15;
/// Ticks after the measurement, in which its last commits arrive.
const COOL_DOWN: usize = 3;
/// Minimum part of the ticks whose commits reach all nodes in time.
const MIN_COMMITTED_PART: f64 = 0.99;
/// Maximum load of the two cores.
const MAX_CORES: f64 = 1.8;
/// Index of the leader's own node. It uses loopback too, and its traffic is not counted.
const LEADER_INDEX: usize = 0;
const VOTERS: usize = 1;
const OTHERS: usize = 2;

/// Result of a row.
pub(crate) enum Outcome {
    Measured(Box<Row>),
    /// The fleet did not start, for this reason.
    NeverBegan(String),
}

pub(crate) fn measure(plan: &Plan) -> Result<Outcome> {
    // Each node needs two descriptors.
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    runtime()?.block_on(run(plan))
}

async fn run(plan: &Plan) -> Result<Outcome> {
    let start = InitialFleet::new(plan.nodes, plan.limits);
    let kinds: Vec<usize> = start
        .nodes
        .iter()
        .map(|node| match start.voters.contains(node) {
            _ if *node == start.nodes[0] => LEADER_INDEX,
            true => VOTERS,
            false => OTHERS,
        })
        .collect();
    let clock = Clock::start();
    let security = start.nodes.iter().map(|node| security(plan, *node));
    let security = security.collect::<Result<Vec<_>>>()?;
    let mut service = Service::<3>::start(&security[LEADER_INDEX]).await?;
    let addresses = kinds.iter().map(|kind| service.addresses[*kind].clone());
    let followers = start.followers().zip(addresses.zip(security)).collect();
    let load = Load::new(&start.policy, plan.nodes, plan.changing);
    let nodes = Nodes::spawn(followers, load, clock)?;
    if !service.wait_for_nodes(plan.nodes, TIMEOUT).await {
        nodes.end()?;
        return Ok(never(format!(
            "not all nodes were connected within {TIMEOUT:?}"
        )));
    }
    let payloads = service.payloads.clone();
    let mut leading = TickingLeader::begin(service, start.term_start(), clock)?;
    let begun = clock.now();
    let before = (process_time()?, process_waiting());
    while nodes.granted() < plan.nodes {
        leading.tick().await?;
        if clock.now() > begun + TIMEOUT || leading.stepped_down.is_some() {
            let (granted, why) = (nodes.granted(), leading.stepped_down);
            let (spent, waited) = (process_time()? - before.0, process_waiting() - before.1);
            nodes.end()?;
            let what = match why {
                Some(why) => {
                    format!("the leader stepped down when {granted} nodes had a grant: {why:?}")
                }
                None => format!("{granted} nodes had a grant after {TIMEOUT:?}"),
            };
            return Ok(never(format!(
                "{what}; of {:.1} s, threads ran for {:.1} s and waited {:.1} s for a processor",
                (clock.now() - begun).as_secs_f64(),
                spent.as_secs_f64(),
                waited.as_secs_f64(),
            )));
        }
    }
    for _ in 0..WARM_UP {
        leading.tick().await?;
    }
    let window = Window::open(&mut leading, plan, clock, || {
        payloads.each_ref().map(|payload| payload.bytes())
    })
    .await?;
    for _ in 0..COOL_DOWN {
        leading.tick().await?;
    }
    if let (true, Some(why)) = (window.ticks.is_empty(), leading.stepped_down) {
        nodes.end()?;
        return Ok(never(format!("the leader stepped down: {why:?}")));
    }
    let arrivals = nodes.end()?;
    let counts = [VOTERS, OTHERS].map(|kind| kinds.iter().filter(|of| **of == kind).count());
    let row = window.row(plan, &arrivals, counts, &leading);
    Ok(Outcome::Measured(Box::new(row)))
}

fn security(plan: &Plan, node: NodeId) -> Result<Security> {
    if !plan.has_tls {
        return Ok(Security::Plain);
    }
    let secret = FleetSecret::of_text("benchmark");
    Ok(Security::Tls(Credentials::derive(
        &secret,
        Subject::Node(node),
        "node",
    )?))
}

const fn never(why: String) -> Outcome {
    Outcome::NeverBegan(why)
}

/// Raw data of the measurement.
struct Window {
    ticks: Vec<Tick>,
    proposals: Vec<Proposal>,
    spent: Vec<ThreadTime>,
    seconds: f64,
    /// CPU time of the process.
    processor: Duration,
    /// Time in which its threads waited for a processor.
    waited: Duration,
    /// Payload of each kind of node, in bytes.
    bytes: [u64; 3],
    resident_mib: f64,
}

impl Window {
    /// Runs for the planned number of ticks, or for their planned time if the leader is too slow.
    async fn open(
        leading: &mut TickingLeader,
        plan: &Plan,
        clock: Clock,
        bytes: impl Fn() -> [u64; 3],
    ) -> Result<Self> {
        let (begun, processor, before) = (clock.now(), process_time()?, bytes());
        let waited = process_waiting();
        let planned = u32::try_from(plan.ticks).unwrap_or(u32::MAX);
        // The last tick is due half a tick before the end.
        let end = begun + (TICK * planned - TICK / 2);
        let (mut ticks, mut spent) = (Vec::new(), Vec::new());
        leading.proposals.clear();
        while clock.now() < end && leading.stepped_down.is_none() {
            let (tick, cost) = leading.tick().await?;
            ticks.push(tick);
            spent.push(cost);
        }
        let after = bytes();
        Ok(Self {
            ticks,
            proposals: std::mem::take(&mut leading.proposals),
            spent,
            seconds: (clock.now() - begun).as_secs_f64(),
            processor: process_time()? - processor,
            waited: process_waiting() - waited,
            bytes: std::array::from_fn(|kind| after[kind] - before[kind]),
            resident_mib: resident_mib(),
        })
    }

    fn row(
        self,
        plan: &Plan,
        arrivals: &[Vec<Arrival>],
        counts: [usize; 2],
        leading: &TickingLeader,
    ) -> Row {
        let times = |of: fn(&ThreadTime) -> Duration| self.spent.iter().map(of).collect::<Vec<_>>();
        let mut tick = times(|spent| spent.tick);
        let mut answers = times(|spent| spent.answers);
        let mut commit_times = commit_times(&self.proposals, arrivals);
        let leader: Duration = self.spent.iter().map(|spent| spent.thread).sum();
        let rate = |kind: usize, nodes: usize| {
            (nodes > 0).then(|| self.bytes[kind] as f64 / nodes as f64 / self.seconds)
        };
        let committed = count_kept_ticks(&self.ticks, arrivals) as f64
            / plan.ticks.max(self.ticks.len()) as f64;
        let processor = self.processor.as_secs_f64() / self.seconds;
        let shortfall = if let Some(why) = leading.stepped_down {
            Some(format!("the leader stepped down: {why:?}"))
        } else if committed < MIN_COMMITTED_PART {
            let percent = 100.0 * committed;
            Some(format!(
                "commits reached all nodes in {percent:.1} % of the ticks"
            ))
        } else if processor >= MAX_CORES {
            Some(format!("{processor:.2} cores are used"))
        } else {
            None
        };
        Row {
            transport: "grpc".to_owned(),
            nodes: plan.nodes,
            limits: plan.limits,
            changing: plan.changing,
            period_ms: leading.period.as_secs_f64() * 1e3,
            tick_ms_p50: percentile(&mut tick, 50),
            tick_ms_p99: percentile(&mut tick, 99),
            answers_ms_p99: percentile(&mut answers, 99),
            bytes_per_node_s: rate(OTHERS, counts[1]),
            bytes_per_voter_s: rate(VOTERS, counts[0]),
            convergence_ticks_p99: None,
            shifts: 0,
            resident_mib: round(self.resident_mib),
            committed_share: Some(round(committed)),
            commit_ms_p50: (!commit_times.is_empty()).then(|| percentile(&mut commit_times, 50)),
            commit_ms_p99: (!commit_times.is_empty()).then(|| percentile(&mut commit_times, 99)),
            leader_cores: Some(round(leader.as_secs_f64() / self.seconds)),
            processor_cores: Some(round(processor)),
            waited_cores: Some(round(self.waited.as_secs_f64() / self.seconds)),
            shortfall,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_fleet_is_measured_over_real_streams() {
        let outcome = measure(&Plan {
            has_gates: false,
            has_tls: true,
            nodes: 3,
            limits: 10,
            changing: 10,
            ticks: 20,
        });
        let row = match outcome.unwrap() {
            Outcome::Measured(row) => row,
            Outcome::NeverBegan(why) => panic!("{why}"),
        };
        // The fleet has the leader and two voters, and no other node.
        assert_eq!(row.bytes_per_node_s, None);
        assert!(row.bytes_per_voter_s.is_some_and(|bytes| bytes > 0.0));
        assert!(row.committed_share.is_some_and(|share| share > 0.0));
        assert!(row.commit_ms_p99 >= row.commit_ms_p50 && row.commit_ms_p50.is_some());
        assert!(row.leader_cores.is_some_and(|cores| cores > 0.0));
        assert!(row.processor_cores > row.leader_cores);
    }
}
