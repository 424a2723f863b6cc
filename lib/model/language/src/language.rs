//! The version and the bounds of the limits language, and the scope of a file.

/// The newest value of `version` in limits files. Version 2 has other defaults than version 1.
pub const LIMITS_VERSION: u64 = 2;

/// The newest [`Need`](crate::Need) that this version supports. A daemon registers with it, so that
/// no host gets a document that it cannot read. Version 0.1.0 registers without a level, which means
/// 0.
pub const LANGUAGE_LEVEL: u32 = 17;

/// The lowest level with `version = 2`, `block`, keys by destination, and the matches that came with them.
pub(super) const MATCHES_LEVEL: u32 = 5;

/// The lowest level with `prefer` and `ban_for`.
pub(super) const FLOODS_LEVEL: u32 = 6;

/// The lowest level with `replies` in `[bans]`.
pub(super) const BAN_REPLIES_LEVEL: u32 = 12;

/// The lowest level with `on_expiry = "keep"`.
pub(super) const KEEP_LEVEL: u32 = 13;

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
/// The same for hosts below [`MATCHES_LEVEL`].
pub(super) const MAX_PORT_RANGES_OF_OLD: usize = 8;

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
