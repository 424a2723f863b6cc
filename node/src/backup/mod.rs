//! `weir backup` and `weir restore` on a node. The content of a backup is defined in `weir_coord::zookeeper::backup`.

mod restore;
mod service;

pub use service::BackupsService;
