//! The screen of `weir top`: state, keys and drawing.
//!
//! The state has no access to terminal or clock, and drawing does not change it. The command
//! connects them.

mod draw;
mod history;
mod keys;
mod requests;
mod screen;
mod theme;

pub(crate) use draw::draw;
pub(crate) use keys::Outcome;
pub(crate) use screen::Screen;
pub(crate) use theme::Theme;
