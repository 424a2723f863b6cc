//! Tests of the programs in the real kernel. They need root.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

#[allow(
    dead_code,
    unreachable_pub,
    reason = "the tests of `weir-limiter` use the rest"
)]
#[path = "../../limiter/tests/support/corpus.rs"]
mod corpus;
#[allow(
    dead_code,
    unreachable_pub,
    reason = "the tests of `weir-bucket` use the rest"
)]
#[path = "../../../lib/bucket/tests/support/random.rs"]
mod random;

mod kernel_arms;
mod kernel_attach;
mod kernel_bans;
mod kernel_changes;
mod kernel_connections;
mod kernel_corpus;
mod kernel_cost;
mod kernel_fuzz;
mod kernel_hot;
mod kernel_interfaces;
mod kernel_keyed;
mod kernel_known;
mod kernel_matches;
mod kernel_neighbours;
mod kernel_policies;
mod kernel_replies;
mod kernel_scale;
mod kernel_support;
mod kernel_tc;
mod kernel_traffic;
mod kernel_upgrade;
mod kernel_upgrade_flood;
mod kernel_verdicts;
mod kernel_verifier;
