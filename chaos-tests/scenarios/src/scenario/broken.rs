//! Proof that the oracle can fail: daemons that break one rule, and a scenario that reveals it.

/// A broken rule, and the scenario that must fail with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BrokenRule {
    pub rule: &'static str,
    pub story: &'static str,
    pub scenario: &'static str,
}

/// Rules whose absence shows on real kernels, networks and clocks within seconds. The simulator and the
/// explorer cover all rules.
pub(crate) const BROKEN: [BrokenRule; 7] = [
    BrokenRule {
        rule: "GrowBeforeShrink",
        story: "budget is given away before its holder has acknowledged giving it back",
        scenario: "deaf-holder",
    },
    BrokenRule {
        rule: "ReuseBeforeWait",
        story: "a silent host's budget is used again before its lease is over",
        scenario: "stale-holder",
    },
    BrokenRule {
        rule: "EnvelopeUnread",
        story: "a new leader does not ask what the old one had granted",
        scenario: "minority-partition",
    },
    BrokenRule {
        rule: "CommitByMinority",
        story: "a leader without a majority goes on renewing",
        scenario: "minority-partition",
    },
    BrokenRule {
        rule: "EndlessLease",
        story: "the kernel's leases do not end",
        scenario: "minority-partition",
    },
    BrokenRule {
        rule: "HotPoolWhole",
        story: "all of a strict key's rate is divided, beside what each host gives it",
        scenario: "hot-keys",
    },
    BrokenRule {
        rule: "BeatByReads",
        story: "the holder of a lock only reads its znode",
        scenario: "lock-cut-off",
    },
];
