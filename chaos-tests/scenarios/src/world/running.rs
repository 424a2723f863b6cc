//! A running world: its start, the operator's commands, and its links.

use std::{
    fs,
    net::{Ipv4Addr, TcpStream},
    ops::Range,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use weir_model::loans::loan_length;

use super::{
    distance::Distance,
    limits,
    region::{Portions, Region},
};
use crate::{
    clock, command,
    finding::Finding,
    fleet::{
        Fleet, NetworkFault, NetworkFaultKind, Plan, RegionalHost, Setup, Timing, count_voters,
        plan::{GRPC_PORT, MANAGEMENT, Site},
    },
    interrupt, progress,
    traffic::probe,
};

/// Time for a world to reach a state, also on a busy machine.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);
/// Pause between two checks of such a state.
const POLL_PAUSE: Duration = Duration::from_millis(200);
/// Timeout for a connection between regions. It ends before TCP repeats its first segment.
const CONNECTED_WITHIN: Duration = Duration::from_millis(900);
/// Number of connections of which the fastest gives a round trip.
const ROUND_TRIP_SAMPLES: usize = 3;
/// Time that switches and kernels may add to a round trip.
const ROUND_TRIP_MARGIN_MS: f64 = 20.0;
/// Time by which a round trip may be too short: a millisecond for each of its four passes through a `wirefilter`.
const ROUND_TRIP_ROUNDING_MS: f64 = 4.0;

/// The hosts of a world.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    /// The number of hosts in each region.
    pub hosts: [usize; 3],
    /// True if `management` admits the other regions, as the manual demands.
    pub protects_links: bool,
}

impl Layout {
    /// One host in each region.
    pub(crate) const SMALL: Self = Self {
        hosts: [1, 1, 1],
        protects_links: true,
    };
    /// Three hosts in the farthest region, so that it can replace its leader.
    pub(crate) const ORDINARY: Self = Self {
        hosts: [1, 1, 3],
        ..Self::SMALL
    };
}

/// Three running regions. Dropping it removes them.
pub(crate) struct World {
    _distance: Distance,
    /// The hosts of all regions.
    pub fleet: Fleet,
    /// The region of each host, in ascending order.
    regions: Vec<Region>,
    /// The host on which each region's commands run, unless that is its first.
    command_hosts: [Option<usize>; 3],
}

impl World {
    /// Starts three empty fleets that have not joined, and waits until each has a leader and all its voters.
    pub(crate) fn start(layout: Layout) -> Result<Self> {
        // One busy server of three fleets would let the shortest sessions expire.
        Self::start_from(layout, Timing::DAEMON_DEFAULTS, None)
    }

    /// Like [`Self::start`], with other times, and with the programs beside an earlier daemon until each host is upgraded.
    pub(crate) fn start_from(
        layout: Layout,
        timing: Timing,
        former_daemon: Option<&Path>,
    ) -> Result<Self> {
        let mut plan = Plan::of_this_process("world", layout.hosts.iter().sum(), 1, 1)?;
        let mut regions = Vec::new();
        for (region, hosts) in Region::ALL.into_iter().zip(layout.hosts) {
            for number in 1..=hosts {
                plan.hosts[regions.len()].name = format!("{region}-{number}");
                regions.push(region);
            }
        }
        let mut setup = Setup::new(plan);
        setup.timing = timing;
        setup.former_daemon = former_daemon.map(Path::to_owned);
        let fleet = setup.build_network()?;
        probe::prepare(&fleet.plan)?;
        let distance = progress::step("distance", || {
            Distance::start(&fleet.plan, &regions, &fleet.directory())
        })?;
        let mut world = Self {
            _distance: distance,
            fleet,
            regions,
            command_hosts: [None; 3],
        };
        let hosts = Vec::from_iter(
            world
                .regions
                .iter()
                .map(|region| world.settings(*region, layout)),
        );
        // Release 0.8.0 has no secret, so the links between its regions need certificates.
        let has_links = world.regions.first() != world.regions.last();
        world
            .fleet
            .start_regions(&hosts, former_daemon.is_some() && has_links)?;
        progress::step("daemons", || {
            Region::ALL
                .into_iter()
                .filter(|region| !world.hosts(*region).is_empty())
                .try_for_each(|region| world.wait_until_assembled(region))
        })
        .with_context(|| world.fleet.logs())?;
        Ok(world)
    }

    fn settings(&self, region: Region, layout: Layout) -> RegionalHost {
        let near = self
            .addresses(region)
            .chain(self.fleet.plan.zookeeper_addresses());
        RegionalHost {
            region: region.name(),
            management: match layout.protects_links {
                true => vec![MANAGEMENT.to_owned()],
                false => near.map(|address| format!("{address}/32")).collect(),
            },
        }
    }

    fn wait_until_assembled(&self, region: Region) -> Result<()> {
        let voters = count_voters(self.hosts(region).len()) as f64;
        let has_voters = |host| {
            self.fleet
                .metric(host, "weir_voters")
                .is_ok_and(|found| found == voters)
        };
        poll(&format!("the voters of {region}"), || {
            self.hosts(region).all(has_voters).then_some(())
        })?;
        let hosts = self.hosts(region);
        poll(&format!("the members of {region}"), || {
            let status = self.fleet.operator.status(hosts.start).ok()?;
            (status.leader.is_some() && status.live() == hosts.len()).then_some(())
        })
    }

    /// Returns the numbers of a region's hosts.
    pub(crate) fn hosts(&self, region: Region) -> Range<usize> {
        let first = self.regions.partition_point(|other| *other < region);
        first..self.regions.partition_point(|other| *other <= region)
    }

    /// Returns the host on which a region's commands run.
    pub(crate) fn site(&self, region: Region) -> &Site {
        &self.fleet.plan.hosts[self.command_host(region)]
    }

    fn command_host(&self, region: Region) -> usize {
        self.command_hosts[region as usize].unwrap_or(self.hosts(region).start)
    }

    /// Runs the commands of a host's region on that host from now on.
    pub(crate) fn run_commands_on(&mut self, host: usize) {
        self.command_hosts[self.regions[host] as usize] = Some(host);
    }

    fn addresses(&self, region: Region) -> impl Iterator<Item = Ipv4Addr> {
        self.fleet.plan.hosts[self.hosts(region)]
            .iter()
            .map(Site::v4)
    }

    /// Returns the time for which a daemon does not vote after its start, in a region that has taken part in loans.
    pub(crate) fn abstention(&self) -> Duration {
        let timing = &self.fleet.timing;
        Timing {
            lease: loan_length(timing.lease),
            ..*timing
        }
        .wait_out()
    }

    /// Waits until a running host leads the region, and returns it.
    pub(crate) fn leader(&self, region: Region) -> Result<usize> {
        let leads = |host: &usize| {
            self.fleet
                .metric(*host, "weir_is_leader")
                .is_ok_and(|leads| leads > 0.0)
        };
        poll(&format!("a leader of {region}"), || {
            self.hosts(region).find(leads)
        })
    }

    /// Writes a file into the working directory of all commands.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<()> {
        fs::write(self.fleet.directory().join(name), text)
            .with_context(|| format!("cannot write {name}"))
    }

    /// Writes `regions.toml`, and returns its text.
    pub(crate) fn write_regions(&self, source: Region, portions: Portions) -> Result<String> {
        let mut text = format!("version = 1\nsource  = \"{source}\"\n");
        for region in Region::members(portions) {
            let nodes = Vec::from_iter(
                self.addresses(region)
                    .map(|address| format!("{address}:{GRPC_PORT}")),
            );
            let portion = portions[region as usize];
            text += &format!(
                "\n[[region]]\nname    = \"{region}\"\nportion = \"{portion}%\"\nnodes   = {nodes:?}\n"
            );
        }
        self.write("regions.toml", &text)?;
        Ok(text)
    }

    /// Writes `limits.toml` and `requests.toml` with the worldwide [`limits`].
    pub(crate) fn write_limits(&self) -> Result<()> {
        self.write("limits.toml", &limits::packets_file())?;
        self.write(
            "requests.toml",
            &limits::requests_file(self.fleet.plan.clients[0].v4()),
        )
    }

    /// Returns `weir` on a region's [site](Self::site), with arguments that blanks separate.
    pub(crate) fn weir(&self, region: Region, words: &str) -> Result<Command> {
        let mut weir = self
            .site(region)
            .namespace
            .command(self.fleet.program_of(self.command_host(region), "weir"));
        weir.env(
            "WEIR_ADDRESS",
            self.fleet.operator.address(self.command_host(region)),
        );
        weir.args(words.split(' '))
            .current_dir(self.fleet.directory());
        Ok(weir)
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn run(&self, region: Region, words: &str) -> Result<String> {
        let output = command::run(&mut self.weir(region, words)?);
        interrupt::check()?;
        output.with_context(|| format!("`weir {words}` in {region}"))
    }

    /// Returns the JSON output of a command, which may exit with 1 because a region is missing.
    pub(crate) fn report(&self, region: Region, words: &str) -> Result<Value> {
        let output = command::report(self.weir(region, words)?.arg("--json"));
        interrupt::check()?;
        Ok(serde_json::from_str(&output?)?)
    }

    /// Makes a world of the regions with a portion, whose source is `us`.
    pub(crate) fn join(&self, portions: Portions) -> Result<()> {
        self.write_regions(Region::Us, portions)?;
        for region in Region::members(portions) {
            self.run(region, "apply regions.toml")?;
        }
        Ok(())
    }

    /// Waits until each region with a portion holds it, and has working links and current documents.
    pub(crate) fn wait_until_settled(&self, portions: Portions) -> Result<()> {
        Region::members(portions).try_for_each(|region| {
            let mut failure = String::new();
            poll(&format!("a good status of {region}"), || {
                self.check_status(region, portions[region as usize])
                    .map_err(|error| failure = format!("{error:#}"))
                    .ok()
            })
            .context(failure)
        })
    }

    fn check_status(&self, region: Region, percent: u32) -> Result<()> {
        let status: Value = serde_json::from_str(&self.run(region, "status --json")?)?;
        let regions = &status["regions"];
        let mut rows = regions.as_array().into_iter().flatten();
        ensure!(
            rows.any(|row| row["name"] == region.name() && row["held_portion"] == percent),
            "{region} does not hold {percent} %: {regions}"
        );
        Ok(())
    }

    /// Drops all packets between a region and the others, also those on the way. Returns the ticket for [`Self::heal`].
    pub(crate) fn cut(&mut self, region: Region) -> Result<usize> {
        let inside = Vec::from_iter(self.addresses(region));
        let all = self.fleet.plan.hosts.iter().map(Site::v4);
        let outside = Vec::from_iter(all.filter(|address| !inside.contains(address)));
        let faults = [(&inside, &outside), (&outside, &inside)].map(|(from, to)| NetworkFault {
            from: from.clone(),
            to: to.clone(),
            how: NetworkFaultKind::Lose(100),
        });
        self.fleet.network.add_faults(faults.into())
    }

    /// Ends a cut.
    pub(crate) fn heal(&mut self, ticket: usize) -> Result<()> {
        self.fleet.network.remove_faults(ticket)
    }

    /// Opens a TCP connection to a node of another region, and returns the time that this took; `None` if it fails.
    pub(crate) fn connect(&self, from: Region, to: Region) -> Option<Duration> {
        let node = (self.site(to).v4(), GRPC_PORT).into();
        let connect = || {
            let begun = Instant::now();
            let stream = TcpStream::connect_timeout(&node, CONNECTED_WITHIN);
            stream.ok().map(|_| begun.elapsed())
        };
        self.site(from).namespace.inside(connect).ok()?
    }

    /// Measures the round trip of each pair of regions.
    pub(crate) fn round_trips(&self) -> [Finding; 3] {
        let [us, eu, ap] = Region::ALL;
        [(us, eu), (us, ap), (eu, ap)].map(|(from, to)| {
            let fastest = (0..ROUND_TRIP_SAMPLES)
                .filter_map(|_| self.connect(from, to))
                .min();
            let expected = f64::from(2 * (from.delay_ms() + to.delay_ms()));
            Finding::new(
                format!("round trip between {from} and {to}"),
                fastest.map(|time| time.as_secs_f64() * 1e3),
                (
                    expected - ROUND_TRIP_ROUNDING_MS,
                    expected + ROUND_TRIP_MARGIN_MS,
                ),
                "ms",
            )
        })
    }
}

/// Waits for a condition whose check takes enough CPU time to delay the hosts if it ran all the time.
pub(crate) fn poll<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> Result<T> {
    clock::wait_for(what, SETTLED_WITHIN, || {
        let found = condition();
        if found.is_none() {
            thread::sleep(POLL_PAUSE);
        }
        found
    })
}
