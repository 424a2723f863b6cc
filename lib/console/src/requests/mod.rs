//! The pages about requests: all of them, and those of one route, service or limit.

mod keys;
mod limits;
mod notices;
mod pages;
mod servers;
#[cfg(test)]
mod tests;
mod traffic;
mod view;

pub(crate) use self::{keys::MAX_KEYS, pages::Subject, view::View};
