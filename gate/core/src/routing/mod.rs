//! The route of a request: paths in their normal form, and the table of routes.

mod path;
mod selection;
mod slashes;
mod table;
mod variables;

pub use path::{PathError, is_misleading, normalize_path, strip_prefix};
pub use selection::Match;
pub use table::{Table, host_name};
pub use variables::{fill_variables, variable};
