//! The documents of a fleet, and experiments on them.

use weir_language::{
    Outcome,
    experiment::{Documents, check},
};
use weir_model::experiment::{Experiment, ExperimentId, Record, Seeds, Start};

pub(crate) const LOGIN: &str = include_str!("../fixtures/login.toml");

pub(crate) const LIMITS: &str = r#"version = 1
[fleet]
max_members = 8
[[limit]]
name = 'login-per-client'  # a comment
per.source_v4 = 32
ports = [443, "8000-8099"]
proto = "tcp"
rate = "60 packets/min"
burst = "10 packets"
[[limit]]
name = "all"
rate = "1M packets/s"
"#;

pub(crate) const REQUESTS: &str = r#"version = 1
[defaults]
timeout = "5s"
[[service]]
name = "login"
endpoints = ["http://192.0.2.1"]
[[service]]
name = "login-v2"
endpoints = ["http://192.0.2.2"]
[[route]]
name = "login"
path = "/login"
service = "login"
[route.request_headers.set]
"x.mark" = 'a "quoted" \ value'
[[limit]]
name = "customer"
per = ["customer"]
rate = "10 requests/s"
[[limit]]
name = "site"
rate = "1000 requests/s"
"#;

pub(crate) fn documents() -> Documents<'static> {
    Documents::new(LIMITS, REQUESTS)
}

/// Checks the example with these replacements against the documents.
pub(crate) fn login(replacements: &[(&str, &str)]) -> Outcome<Experiment> {
    let replaced = |text: String, (old, new): &(&str, &str)| {
        assert!(text.contains(old), "{old}");
        text.replace(old, new)
    };
    let text = replacements.iter().fold(LOGIN.to_owned(), replaced);
    check(&text, Some(&documents()))
}

/// Starts an experiment with seeds that no other has.
pub(crate) fn start(
    records: &mut Vec<Record>,
    experiment: Experiment,
    is_rollout: bool,
) -> Result<Record, String> {
    let id = records.iter().map(|one| one.id.0).max().unwrap_or(0) + 1;
    let [layer, arm, group] = [1, 2, 3].map(|n| (3 * id + n).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let start = Start {
        experiment,
        is_rollout,
        id: ExperimentId(id),
        seeds: Seeds { layer, arm, group },
        at_ms: 0,
        author: None,
    };
    let mut changed = records.clone();
    let position = start.admit(&mut changed)?;
    *records = changed;
    Ok(records[position].clone())
}

/// Returns 40,000 consecutive addresses.
pub(crate) fn sources() -> impl Iterator<Item = std::net::IpAddr> {
    (0..40_000).map(|n| std::net::Ipv4Addr::from_bits(0x0a00_0000 + n).into())
}
