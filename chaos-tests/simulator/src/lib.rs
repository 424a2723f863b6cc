//! Simulator of whole fleets: the real protocol core on hundreds of hosts, one virtual clock and one thread.
//! A seed determines all faults.
//!
//! - [`world`] is the event loop; [`daemon`], `follower` and `member` perform the core's commands in it;
//! - [`kernel`], [`disk`], [`network`], [`zookeeper`] and [`load`] simulate the core's environment, with the
//!   worst behaviour that it has to tolerate;
//! - [`injection`], [`churn`] and `data_loss` inject faults, and `recovery` repairs them and checks guarantee 8;
//! - [`oracle`] and [`checks`] are independent of the protocol. They check guarantee 1 at the receiver and the
//!   invariants in every step; [`figures`] measures guarantees 2 and 3;
//! - [`gates`] adds gates with request limits, their faults and their oracle;
//! - [`peers`] simulates servers that share request counters without a fleet;
//! - [`floods`] sends single packets to a limit that prefers known sources, and checks its guarantees;
//! - [`mutation`] breaks rules on purpose, and [`mutations`] proves that the oracle finds each;
//! - [`directed`] has scripted runs for broken rules that random faults seldom reveal;
//! - [`yardstick`] repeats published experiments;
//! - [`digest`] shows whether two builds make the same decisions;
//! - [`run`] plays many seeds, and [`scenario`] has helpers for scripted runs.
//!
//! Settings and seed determine a run: a second run has the same events.

pub mod checks;
pub mod churn;
pub mod daemon;
mod data_loss;
pub mod digest;
pub mod directed;
pub mod disk;
pub mod faults;
pub mod figures;
pub mod floods;
mod follower;
pub mod gates;
pub mod host;
pub mod host_keys;
pub mod injection;
pub mod kernel;
pub mod keyed_limits;
pub mod keys;
mod leader_work;
pub mod limit;
pub mod limits;
pub mod load;
pub mod machine;
pub mod measurement;
mod member;
pub mod mutation;
pub mod mutations;
pub mod network;
pub mod oracle;
pub mod peers;
mod recovery;
pub mod run;
pub mod scenario;
pub mod settings;
pub mod sickness;
pub mod source;
mod strangers;
pub mod world;
pub mod yardstick;
pub mod zookeeper;

pub use load::Pattern;
pub use mutation::Defect;
pub use oracle::Violation;
pub use run::{Outcome, Summary, play, play_all};
pub use settings::Settings;
pub use weir_reference::{fairness, rng};
pub use world::World;
