//! The gate file, `gate.toml`.

mod read;
mod settings;
mod trusted_headers;

pub use read::check;
pub(crate) use read::check_with_listen;
pub use settings::{Api, Config, DEFAULT_PATH, PEERS_PORT, Port, RateLimit};
