//! The arguments of `chaos`.

use std::path::PathBuf;

use clap::{Args, builder::PossibleValuesParser};

/// The names of all scenarios. A test of `weir-chaos` compares them with its catalogue.
pub const SCENARIOS: &[&str] = &[
    "minority-partition",
    "stalled-leader",
    "stale-holder",
    "leader-killed",
    "leader-killed-often",
    "leader-gone",
    "leader-storm",
    "short-pauses",
    "lost-and-repeated-reports",
    "slow-network",
    "follower-cut",
    "host-lost",
    "deaf-holder",
    "one-way",
    "reboot",
    "join",
    "ten-join",
    "demand-step",
    "rebalance-storm",
    "flows",
    "hot-keys",
    "session-expires",
    "ensemble-leader-killed",
    "quorum-lost",
    "slow-disk",
    "everything-lost",
    "upgrade",
    "policy-change",
    "unconfirmed-change",
    "drain",
    "locked-reboots",
    "leader-removed",
    "no-descriptors",
    "full-ring",
    "clock-jump",
    "hosts-replaced",
    "all-restarted",
    "two-hosts",
    "upgrade-with-gates",
    "zookeeper-restored",
    "zookeeper-emptied",
    "gate-cut-off",
    "state-cut",
    "random",
    "kept-shares",
    "kept-shares-for-minutes",
    "no-planned-gap",
    "defaults",
    "lock-cut-off",
    "locks",
    "take-over",
    "operations",
    "experiment",
    "zookeeper-lost",
    "floods",
    "bans",
    "bans-often",
    "ban-figures",
    "regions",
    "region-cut-off",
    "requests-roam",
    "source-lost",
    "portions-changed",
    "regions-upgraded",
    "links-blocked",
    "packets-follow-sun",
    "packets-hop",
    "lender-leader-killed",
];
/// The rules that `--broken` breaks. The same test compares them.
pub const RULES: &[&str] = &[
    "GrowBeforeShrink",
    "ReuseBeforeWait",
    "EnvelopeUnread",
    "CommitByMinority",
    "EndlessLease",
    "HotPoolWhole",
    "BeatByReads",
];

/// The options of `chaos`.
#[derive(Debug, Args)]
pub struct Chaos {
    /// Run only these scenarios
    #[arg(long, value_parser = PossibleValuesParser::new(SCENARIOS))]
    pub scenario: Vec<String>,
    /// Run only the scenarios of the short form, which takes minutes
    #[arg(long, conflicts_with = "scenario")]
    pub short: bool,
    /// Print time-dependent figures without judging them. Use this on a machine with other work
    #[arg(long)]
    pub without_times: bool,
    /// After each scenario has run once, repeat the last one (random faults by default) until this many
    /// minutes have passed. A run that cannot start counts as failed, and the next begins
    #[arg(long)]
    pub minutes: Option<u64>,
    /// Seed of random choices; each further run uses the next number
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Let the daemons break one rule after the other, and check that a scenario finds each
    #[arg(long, conflicts_with_all = ["short", "minutes", "scenario"])]
    pub broken: bool,
    /// Let the daemons break this rule; the scenario should fail
    #[arg(long, value_name = "RULE")]
    pub without: Option<String>,
    /// Begin with the daemons of this commit. Those that a scenario upgrades are of this build
    #[arg(
        long,
        value_name = "COMMIT",
        conflicts_with_all = ["broken", "without"]
    )]
    pub against: Option<String>,
    /// Daemon of that commit, which `cargo xtask` builds
    #[arg(long, value_name = "FILE", hide = true, requires = "against")]
    pub against_node: Option<PathBuf>,
    /// With `--broken`: break only this rule
    #[arg(long, requires = "broken", value_parser = PossibleValuesParser::new(RULES))]
    pub rule: Option<String>,
    /// Number of faults in scenarios that repeat one
    #[arg(long, default_value_t = 20)]
    pub events: usize,
    /// Directory for the report
    #[arg(long, default_value = "target/chaos")]
    pub report: PathBuf,
    /// Print the names of all scenarios
    #[arg(long)]
    pub list: bool,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}
