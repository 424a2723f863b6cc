//! Fault scenarios, judged by the receivers' counts.

mod bans;
mod broken;
mod catalogue;
mod declared;
mod defaults;
mod expect;
mod experiment;
mod floods;
mod hot;
mod leaks;
mod lock_holders;
mod locks;
mod operations;
mod options;
mod outages;
mod quotas;
mod reading;
mod recovery;
mod regions;
mod repeated;
mod report;
mod resource_counts;
mod runner;
mod take_over;
mod testbed;
mod zookeeper_lost;

pub(crate) use self::{
    broken::BROKEN,
    catalogue::scenarios,
    leaks::{LeakedResources, leaks},
    options::Options,
    report::Report,
    resource_counts::ResourceCounts,
    runner::Scenario,
    testbed::{RATE, Testbed},
};
