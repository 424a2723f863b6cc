//! The host file of a gate, `gate.toml`.

mod read;
mod settings;

pub use read::check;
pub use settings::{Api, Config, DEFAULT_PATH, PEERS_PORT, Port, RateLimit, SocketAddress};
