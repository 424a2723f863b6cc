//! The bounds of the requests language, and the scope of a file.

/// Maximum number of flags.
pub(super) const MAX_FLAGS: usize = 1_000;

/// Maximum size of a flag's value: of a text in UTF-8, or of a table as JSON.
pub(super) const MAX_FLAG_BYTES: usize = 4_096;

/// Maximum number of actions.
pub(super) const MAX_ACTIONS: usize = 5_000;
/// Maximum number of attributes of one action.
pub(super) const MAX_ATTRIBUTES: usize = 8;
/// Maximum length of an attribute's name.
pub(super) const MAX_ATTRIBUTE_BYTES: usize = 64;
/// Maximum number of routes.
pub(super) const MAX_ROUTES: usize = 10_000;
/// Maximum number of routes that differ only in their methods.
pub(super) const MAX_ROUTES_PER_PATH: usize = 16;
/// Maximum number of services.
pub(super) const MAX_SERVICES: usize = 5_000;
/// Maximum number of `[[auth]]` entries.
pub(super) const MAX_AUTHS: usize = 64;
/// Maximum number of limits.
pub(super) const MAX_LIMITS: usize = 5_000;
/// Maximum number of limits that apply to one route or action. Each may cost a message for each request.
pub(super) const MAX_LIMITS_PER_ROUTE: usize = 16;
/// Maximum number of fixed endpoints of a service, of prefixes in `within` or `from`, and of plans of a limit.
pub(super) const MAX_LONG_LIST: usize = 256;
/// Maximum length of all other lists. Every route has a copy of the lists in `[defaults]`.
pub(super) const MAX_LIST: usize = 32;
/// Maximum length of a path, a URL or a header's value.
pub(super) const MAX_TEXT_BYTES: usize = 1_024;

/// The gates that enforce a requests file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The gates of a fleet, each beside a node.
    Fleet,
    /// One gate without a node. It has no registries, and no backup for strict limits.
    OneHost,
    /// Several gates without ZooKeeper. They have no registries, and no leases for strict limits.
    Peers,
}
