//! Questions of operators. They arrive from the node, or on a socket of the gate's user.

mod answer;
mod files;
mod no_fleet;
mod socket;
mod text;

pub(crate) use self::{answer::answer, socket::listen};
