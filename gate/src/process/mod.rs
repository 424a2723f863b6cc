//! The life of `weir-gate`: its files are checked into a [`Plan`], which [`run`] carries out until a signal.

mod announcement;
mod ca_files;
mod closed_ports;
mod departure;
mod error;
mod gate_file;
mod months;
mod plan;
mod ports;
mod previous;
mod records_file;
mod reload;
mod reload_socket;
mod requests_file;
mod run;
mod servers;
mod sockets;
pub mod state_dir;
pub mod system;

pub use announcement::Addresses;
pub use error::StartError;
pub use plan::{Arguments, Plan};
pub use reload::Inheritance;
pub use reload_socket::request_reload;
pub use run::run;
