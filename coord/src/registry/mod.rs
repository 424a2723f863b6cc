//! Services in ZooKeeper: reads the registrations of other programs, and writes those of local services.
//!
//! `curator` and `dubbo` read one znode, and `addresses` checks the result; these are pure. `directory` follows one
//! directory, `reader` all those of a policy. `registrar` writes.

mod addresses;
mod curator;
mod directory;
mod dubbo;
mod instance;
mod names;
mod ownership;
mod reader;
mod registrar;

pub use instance::Unused;
pub use reader::{Discovered, ServiceEndpoints, follow_registries};
pub use registrar::{RegisterError, Registrar, Registration};
