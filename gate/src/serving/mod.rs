//! Ports for Envoy, for applications and for operators. The proxy has its own.

pub(crate) mod hand_over;
pub(crate) mod listen;
pub(crate) mod pages;
