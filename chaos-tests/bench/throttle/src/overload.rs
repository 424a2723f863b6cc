//! Scenarios with random arrivals at one proxy.

use std::{ops::Range, time::Duration};

use anyhow::Result;
use futures::future::{join, join_all, try_join_all};
use tokio::time::{Instant, sleep_until};
use weir_bench_servers::Programs;

use crate::{
    clients::Load,
    proxies::{Proxy, Rule},
    records::Records,
    report::{Point, Report},
    service::Service,
};

/// The most requests in a second for all proxies that run at once.
const MAX_RATE: f64 = 3_600.0;
/// The number of points in the plot.
const RAMP_STEPS: u32 = 20;

/// The proxies under test, and their figures so far.
pub(crate) struct Bench {
    pub(crate) programs: Programs,
    pub(crate) proxies: Vec<Proxy>,
    pub(crate) report: Report,
}

struct Plan {
    loads: Vec<Load>,
    /// The seconds in which the service is 10 times slower.
    slow: Range<f64>,
    runs: u64,
}

impl Plan {
    fn new(loads: impl Into<Vec<Load>>) -> Self {
        Self {
            loads: loads.into(),
            slow: 0.0..0.0,
            runs: 1,
        }
    }

    /// Runs the plan with a new proxy and a new service. All proxies get the same arrivals.
    async fn run(&self, programs: &Programs, proxy: Proxy) -> Result<(Proxy, Records)> {
        let mut records = Records::default();
        for run in 0..self.runs {
            let service = Service::start(run)?;
            let server = proxy
                .start(programs, Rule::Throttle, service.port, "")
                .await?;
            let start = Instant::now();
            let slow_down = async {
                for (time, slowness) in [(self.slow.start, 10.0), (self.slow.end, 1.0)] {
                    sleep_until(start + Duration::from_secs_f64(time)).await;
                    service.state().slowness = slowness;
                }
            };
            let loads = self.loads.iter().enumerate().map(|(index, load)| {
                load.run(
                    index,
                    server.port,
                    start,
                    (run + 1) << u32::BITS | index as u64,
                )
            });
            records
                .0
                .extend(join(slow_down, join_all(loads)).await.1.concat());
        }
        Ok((proxy, records))
    }
}

impl Bench {
    pub(crate) async fn ramp(&mut self, seconds: f64) -> Result<()> {
        let load = Load {
            factors: [0.0, 10.0],
            ..Load::steady(0.0, 0.0..seconds)
        };
        for (proxy, records) in self.run(&Plan::new([load])).await? {
            let point = |step| {
                let [start, end] =
                    [step, step + 1].map(|n| seconds * f64::from(n) / f64::from(RAMP_STEPS));
                let (load_percent, goodput_percent) = records.load_and_goodput(start..end);
                Point {
                    load_percent,
                    goodput_percent,
                    p99_ms: 1e3 * records.during(start..end).p99(),
                }
            };
            let curve = Vec::from_iter((0..RAMP_STEPS).map(point));
            let parts = curve
                .iter()
                .map(|one| one.goodput_percent / one.load_percent.min(100.0));
            let name = "load grows to 10 times capacity: lowest goodput, %";
            self.report
                .add(proxy, name, 100.0 * parts.fold(1.0, f64::min), None);
            self.report.curves.insert(proxy, curve);
        }
        Ok(())
    }

    pub(crate) async fn step(&mut self) -> Result<()> {
        let plan = Plan {
            runs: 6,
            ..Plan::new([Load::steady(0.5, 0.0..2.0), Load::steady(1.4, 2.0..7.0)])
        };
        for (proxy, records) in self.run(&plan).await? {
            let steady = records.during(5.0..7.0).p99();
            let is_steady = |part: &Records| part.success() > 50.0 && part.p99() < 1.5 * steady;
            let name = "step to 1.4 times capacity: seconds until p99 is steady";
            self.report
                .add(proxy, name, records.time_until(2.0..7.0, is_steady), None);
            self.report
                .add(proxy, "the steady p99, ms", 1e3 * steady, None);
        }
        Ok(())
    }

    pub(crate) async fn flood(&mut self) -> Result<()> {
        let load = |path, factor, during| Load {
            path,
            ..Load::steady(factor, during)
        };
        let plan = Plan::new([
            load("/critical", 0.4, 0.0..18.0),
            load("/low", 0.3, 0.0..3.0),
            load("/low", 3.6, 3.0..18.0),
        ]);
        for (proxy, records) in self.run(&plan).await? {
            let critical = records.filter(|one| one.load == 0).during(3.0..18.0);
            let name = "12 times the `low` requests: success of `critical` ones, %";
            self.report.add(proxy, name, critical.success(), None);
        }
        Ok(())
    }

    pub(crate) async fn slow(&mut self) -> Result<()> {
        let plan = Plan {
            slow: 3.0..33.0,
            ..Plan::new([Load::steady(0.7, 0.0..43.0)])
        };
        for (proxy, records) in self.run(&plan).await? {
            let name = "service 10 times slower for 30 s: seconds to recover";
            self.report
                .add(proxy, name, recovery(&records, 33.0..43.0), None);
            let goodput = 10.0 * records.load_and_goodput(3.0..33.0).1;
            self.report
                .add(proxy, "goodput while it is slow, %", goodput, None);
        }
        Ok(())
    }

    pub(crate) async fn retries(&mut self) -> Result<()> {
        let loads = [Load::steady(0.7, 0.0..15.0), Load::steady(1.0, 2.0..7.0)];
        let plan = Plan::new(loads.map(|load| Load { retries: 3, ..load }));
        for (proxy, records) in self.run(&plan).await? {
            let name = "clients retry 3 times: seconds until the overload ends";
            self.report
                .add(proxy, name, recovery(&records, 7.0..15.0), None);
        }
        Ok(())
    }

    /// Runs the same requests of five customers twice, beside a sixth with one share and with ten.
    pub(crate) async fn fairness(&mut self) -> Result<()> {
        let plan = |heavy| {
            let shares = [heavy, 0.1, 0.1, 0.1, 0.1, 0.1].into_iter().zip(0..);
            Plan::new(Vec::from_iter(shares.map(|(factor, customer)| Load {
                customer,
                ..Load::steady(factor, 0.0..40.0)
            })))
        };
        let others = |records: &Records| records.filter(|one| one.load > 0).during(2.0..40.0);
        let usual = self.run(&plan(0.1)).await?;
        for ((proxy, records), (_, usual)) in self.run(&plan(1.0)).await?.into_iter().zip(usual) {
            let rise = 100.0 * (others(&records).p99() / others(&usual).p99() - 1.0);
            let name = "one customer sends 10 shares: rise of the others' p99, %";
            self.report.add(proxy, name, rise, None);
            self.report.add(
                proxy,
                "success of the others, %",
                others(&records).success(),
                None,
            );
            let name = "no overload, 60 % of capacity for 40 s: refused requests";
            self.report
                .add(proxy, name, usual.failures(), Some(0.0..=0.0));
        }
        Ok(())
    }

    /// Runs a plan for every proxy, as many at once as [`MAX_RATE`] allows.
    async fn run(&self, plan: &Plan) -> Result<Vec<(Proxy, Records)>> {
        let rates = plan
            .loads
            .iter()
            .map(|load| load.peak() * f64::from(1 + load.retries));
        let at_once = (MAX_RATE / rates.sum::<f64>()).max(1.0) as usize;
        let mut results = Vec::new();
        for proxies in self.proxies.chunks(at_once) {
            eprintln!("running {proxies:?}");
            let runs = proxies.iter().map(|&proxy| plan.run(&self.programs, proxy));
            results.extend(try_join_all(runs).await?);
        }
        Ok(results)
    }
}

/// Returns the seconds until nine of ten requests succeed again.
fn recovery(records: &Records, times: Range<f64>) -> f64 {
    records.time_until(times, |part| part.success() >= 90.0)
}
