//! The route of a request: paths in their normal form, and the table of routes.
//!
//! `tree` finds the routes that match as the most tolerant server reads a path, and `selection` takes one
//! of them, within the rule of `guards`. `slashes` and `literal` refuse a path that another server would read as that
//! of another route.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod edges;
mod fit;
mod guards;
mod hosts;
mod literal;
mod path;
mod prefixes;
mod selection;
mod short_list;
mod slashes;
mod table;
mod tree;
mod variables;

pub use hosts::{host_name, matches_origin};
pub use path::{PathError, is_misleading, normalize_path};
pub use prefixes::service_path;
pub use selection::Match;
pub use table::Table;
pub use variables::{fill_variables, segment, variable};
