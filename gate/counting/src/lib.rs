//! Counters that all servers share.
#![forbid(unsafe_code)]

mod admission;
mod clock;
mod disk;
mod full_log;
mod gap_log;
mod handle;
mod holder;
mod issued;
mod lease;
mod mask;
mod membership;
mod metrics;
mod minimum;
mod peers;
mod protection;
mod records;
mod region;
mod seed;
mod settings;
mod table_follower;

pub use weir_gate_core::{Charge, Clearing, Key, Limit, Outcome, Remote, Verdict};
pub use weir_proto::gate::v1::Level;

pub use self::{
    admission::{Pipeline, Reservation},
    handle::{Counting, Mode},
    issued::CERTIFICATE_COPY,
    metrics::Metric,
    region::Region,
    settings::{
        DEFAULT_MAX_KEYS, DEFAULT_TIMEOUT, FleetSettings, PeerTlsFiles, Settings, SharedPort,
        StartError,
    },
};
pub use self::{disk::store::PREFIX as COUNTERS_PREFIX, metrics::write_metrics};

/// A list with an entry for each limit of a request. With one limit it needs no allocation.
pub type PerLimit<T> = smallvec::SmallVec<[T; 1]>;
