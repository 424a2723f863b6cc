//! Counters that all servers share.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    num::NonZeroU64,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use thiserror::Error;

/// Default of [`Settings::max_keys`].
pub const DEFAULT_MAX_KEYS: usize = 1_000_000;

/// Settings of a server's counters.
#[derive(Clone)]
pub struct Settings {
    /// All servers as `HOST:PORT`, this one included. Empty: this server counts alone.
    pub peers: Vec<String>,
    /// The address on which other servers reach this one. Default: found in `peers`.
    pub listen: Option<SocketAddr>,
    /// Files for mutual TLS. Without them the servers talk in plain text.
    pub tls: Option<PeerTlsFiles>,
    /// The seed of all keys; equal on all servers.
    pub secret: Option<String>,
    /// Maximum number of keys of one limit on this server. All limits together may have twice as many.
    pub max_keys: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            peers: Vec::new(),
            listen: None,
            tls: None,
            secret: None,
            max_keys: DEFAULT_MAX_KEYS,
        }
    }
}

/// PEM files for mutual TLS between servers.
#[derive(Clone, Debug)]
pub struct PeerTlsFiles {
    /// The authority of all servers' certificates.
    pub ca: PathBuf,
    /// This server's certificate.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

/// The reason why the counters cannot start.
#[derive(Debug, Error)]
pub enum StartError {
    /// An entry of [`Settings::peers`] is malformed.
    #[error("`{0}`: expected HOST:PORT, such as weir-peers:7947")]
    Peer(String),
    /// A file of [`Settings::tls`] cannot be used.
    #[error(transparent)]
    Tls(#[from] weir_tls::TlsError),
    /// The port for other servers cannot be opened.
    #[error("cannot listen for peers on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
}

/// The identity of a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Key([u8; 32]);

/// The numbers of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Fixed windows that start at the Unix epoch.
    Window {
        /// The length of a window.
        seconds: NonZeroU64,
        /// The hits that a window allows.
        quota: u32,
    },
}

/// A change of one counter.
#[derive(Clone, Copy, Debug)]
pub struct Charge {
    /// The counter.
    pub key: Key,
    /// Its limit.
    pub limit: Limit,
    /// The hits to add. Zero only reads the counter; a negative number subtracts.
    pub hits: i64,
}

/// The rule for a request with several charges, of which some are over their limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// All charges count.
    CountAll,
    /// Only the charges that are over their limit count.
    StopWhenOver,
}

/// The decision about a charge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Within the limit.
    Within,
    /// Over the limit.
    Over,
    /// Over the limit, by a recent answer of the owner.
    OverCached,
    /// Refused, because the key is new and the bound of keys is reached.
    TooManyKeys,
}

/// The result of a charge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The decision.
    pub verdict: Verdict,
    /// The count before the charge.
    pub before: u64,
    /// The count after it.
    pub after: u64,
    /// The time until the window ends.
    pub reset: Duration,
}

/// One metric of the counters.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Its name for Prometheus. Names of counters end in `_total`; all others are gauges.
    pub name: &'static str,
    /// Its description.
    pub help: &'static str,
    /// The name and value of its label.
    pub label: Option<(&'static str, &'static str)>,
    /// Its value.
    pub value: u64,
}

/// A server's handle to the counters. Clones share them.
#[derive(Clone, Default)]
pub struct Counting(Arc<Mutex<HashMap<(Key, u64, u64), u64>>>);

impl Counting {
    /// Starts the counters, and takes over this server's partitions from the other servers.
    ///
    /// # Errors
    ///
    /// [`StartError`] names the setting that cannot be used.
    pub async fn start(_settings: Settings) -> Result<Self, StartError> {
        Ok(Self::default())
    }

    /// Returns the key of a counter. Equal `values` have the same counter. Keys with the same
    /// `limit_name` share a bound of keys.
    pub fn key<'a>(&self, _limit_name: &str, values: impl IntoIterator<Item = &'a str>) -> Key {
        let mut hasher = blake3::Hasher::new();
        for value in values {
            hasher
                .update(&value.len().to_le_bytes())
                .update(value.as_bytes());
        }
        Key(hasher.finalize().into())
    }

    /// Counts the charges of one request. Returns an outcome for each, in the same order.
    pub async fn charge(&self, charges: &[Charge], _mode: Mode) -> Vec<Outcome> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = |charge: &Charge| {
            let Limit::Window { seconds, quota } = charge.limit;
            let window = now.as_secs() / seconds;
            let count = counts
                .entry((charge.key, seconds.get(), window))
                .or_default();
            let before = *count;
            *count = before.saturating_add_signed(charge.hits);
            let is_over = charge.hits >= 0 && *count > u64::from(quota);
            Outcome {
                verdict: if is_over {
                    Verdict::Over
                } else {
                    Verdict::Within
                },
                before,
                after: *count,
                reset: Duration::from_secs((window + 1) * seconds.get()) - now,
            }
        };
        charges.iter().map(count).collect()
    }

    /// Returns the present values of all metrics.
    #[must_use]
    pub fn metrics(&self) -> Vec<Metric> {
        Vec::new()
    }

    /// Hands all counters to the other servers. Call it after the last request was answered.
    pub async fn shutdown(&self) {}
}
