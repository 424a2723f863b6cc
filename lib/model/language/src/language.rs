//! The version and the bounds of the limits language, and the scope of a file.

/// The newest value of `version` in limits files. Version 2 has other defaults than version 1.
pub const LIMITS_VERSION: u64 = 2;

/// The newest [`Need`](crate::Need) that this release supports. Daemons and gates announce it, so that no host
/// gets a document that it cannot read. Release 0.8.0 has level 17, and all keys of one later release share the next.
pub const LANGUAGE_LEVEL: u32 = 17;

/// Maximum number of `to` prefixes, and of `from` prefixes, of one limit.
pub const MAX_PREFIXES_PER_LIMIT: usize = 1_024;
/// Maximum number of different `to` prefixes in a file. During a change of the policy the data
/// plane holds two policies, so it needs room for twice as many; the same applies to sources.
pub const MAX_DESTINATION_PREFIXES: usize = 131_072;
/// Maximum number of different `from` prefixes in a file: the capacity of its lists.
pub const MAX_SOURCE_PREFIXES: usize = MAX_SOURCE_LISTS * MAX_PREFIXES_PER_LIMIT;
/// Maximum number of different `from` lists in a file.
pub const MAX_SOURCE_LISTS: usize = 64;
/// Maximum number of different prefix lists that a file names.
pub const MAX_LISTS: usize = 64;
/// Maximum number of port ranges of one limit, after overlapping and adjacent ones are merged.
pub const MAX_PORT_RANGES: usize = 32;

const _: () = assert!(MAX_SOURCE_PREFIXES == 65_536);

/// The hosts that enforce a limits file. Its defaults depend on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// On the hosts of a fleet, which share its budgets.
    #[default]
    Fleet,
    /// A host that shares its budgets with no other: `max_members` is 1, and a limit without
    /// `floor`, and with no `on_expiry` but `keep`, keeps its whole rate while no daemon runs.
    OneHost,
}
