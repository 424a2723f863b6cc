//! Strict quotas under a script, judged by the requests that the service receives.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result};

use crate::{
    clock,
    finding::{Finding, MORE},
    fleet::Fleet,
    traffic::{RequestLoad, Service, request, requests_file},
};

/// Number of customers in each run.
const CUSTOMERS: u16 = 8;
/// The part of a quota that a failure may leave unused.
const STEP: f64 = 0.01;
/// Time for a customer to use the rest of its quota, or for a gate to get its file.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The quotas of a fleet with gates.
#[derive(Debug)]
pub(super) struct Quotas {
    quota: u64,
    service: Service,
    /// The highest number of a customer so far. Each run has new ones.
    last_customer: u16,
}

impl Quotas {
    /// Applies the requests file, and starts the service.
    pub(super) fn apply(fleet: &Fleet, quota: u64) -> Result<Self> {
        let site = &fleet.plan.clients[0];
        let service = Service::at(site.namespace.clone(), site.v4())?;
        let file = fleet.limits_file().with_file_name("requests.toml");
        std::fs::write(&file, requests_file(site.v4(), quota))?;
        fleet
            .operator
            .run(0, &["apply", &file.display().to_string()])?;
        Ok(Self {
            quota,
            service,
            last_customer: 0,
        })
    }

    /// Returns customers that have sent nothing yet.
    pub(super) fn new_customers(&mut self) -> Vec<u16> {
        self.last_customer += CUSTOMERS;
        (self.last_customer + 1 - CUSTOMERS..=self.last_customer).collect()
    }

    /// Starts the requests of new customers.
    pub(super) fn begin(&mut self, fleet: &Fleet) -> (Vec<u16>, RequestLoad) {
        let customers = self.new_customers();
        let load = RequestLoad::start(&fleet.plan, &customers);
        (customers, load)
    }

    /// Lets the customers use the rest of their quotas, and compares what they got in all with the quota. At most
    /// `steps` may go unused.
    pub(super) fn judge(
        &self,
        fleet: &Fleet,
        customers: &[u16],
        steps: usize,
    ) -> Result<Vec<Finding>> {
        let gate = fleet.plan.hosts[0].v4();
        for &customer in customers {
            let use_up = || {
                let mut statuses = std::iter::repeat_with(|| request(gate, customer).ok());
                let mut statuses = statuses.by_ref().take(2 * self.quota as usize);
                let last = statuses.find(|status| *status != Some(200));
                // Twice the quota is enough to show an excess.
                last.is_none_or(|status| status == Some(429)).then_some(())
            };
            let client = &fleet.plan.clients[0].namespace;
            clock::wait_for("the end of a quota", TIMEOUT, || {
                client.inside(use_up).ok()?
            })
            .with_context(|| fleet.logs())?;
        }
        let served = customers.iter().map(|one| self.service.served(*one) as f64);
        let quota = self.quota as f64;
        let most = served.clone().fold(0.0, f64::max);
        let least = served.fold(quota, f64::min);
        let unused = (quota - least) / (quota * STEP);
        Ok(vec![
            Finding::new(
                "requests above a strict quota",
                (most - quota).max(0.0),
                (0.0, 0.0),
                "requests",
            ),
            Finding::new("unused quota", unused, (0.0, steps as f64), "steps"),
        ])
    }
}

/// Returns the findings of a run in which running gates must refuse nothing.
pub(super) fn without_refusal(statuses: &BTreeMap<u16, u64>) -> [Finding; 2] {
    let admitted = statuses.get(&200).copied().unwrap_or(0) as f64;
    let refused = statuses.values().sum::<u64>() as f64 - admitted;
    [
        Finding::new("admitted requests", admitted, (1.0, MORE), "requests"),
        Finding::new("refused requests", refused, (0.0, 0.0), "requests"),
    ]
}
