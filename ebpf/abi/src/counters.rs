//! Counters, one copy per CPU, cumulative.

use crate::Plain;

/// The key of [`crate::maps::MORE_COUNTERS`] and [`crate::maps::MORE_GROUP_COUNTERS`].
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CounterKey {
    /// The index that the counters would have in their array.
    pub index: u32,
    /// The CPU that writes them.
    pub cpu: u32,
}

// SAFETY: u32 throughout.
unsafe impl Plain for CounterKey {}

/// Packets and bytes.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Packets.
    pub packets: u64,
    /// Bytes of whole frames, without check sequence.
    pub bytes: u64,
}

/// Packets, bytes, and their cost.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TokenTally {
    /// Packets.
    pub packets: u64,
    /// Bytes of whole frames, without check sequence.
    pub bytes: u64,
    /// Tokens of the limit.
    pub tokens: u64,
}

/// The results for the packets to which a limit applied. Each packet is counted once in one of
/// `passed`, `over_limit`, `closed`, `contended` and `refused_elsewhere`, so their sum is the
/// demand.
///
/// New words may only be added at the end, since a new layout inherits the counters of an old one.
/// The words that change in a flood share the first 64 bytes.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitCounters {
    /// Passed.
    pub passed: TokenTally,
    /// Dropped because this limit's bucket was empty.
    pub over_limit: TokenTally,
    /// Packets of keys that found no slot in the table of keys, and were charged to a shared
    /// bucket.
    pub table_pressure: u64,
    /// Packets that were charged here, and then dropped by another limit because another CPU was
    /// faster there. The charge is not refunded.
    pub charged_in_vain: u64,
    /// Dropped because other CPUs changed this limit's bucket at every attempt.
    pub contended: TokenTally,
    /// Dropped by another limit that also applied.
    pub refused_elsewhere: TokenTally,
    /// Passed only because the limit is in shadow mode. Also counted in `passed`.
    pub would_drop: TokenTally,
    /// Passed without a charge because the grant has expired and the limit fails open. Also counted
    /// in `passed`.
    pub failed_open: TokenTally,
    /// Dropped because the grant has expired and the limit fails closed.
    pub closed: TokenTally,
    /// Packets that needed the headroom, and fitted into the allowance of a known source. Also counted
    /// in one of the tallies above.
    pub protected_packets: u64,
    /// The cost of those packets in tokens.
    pub protected_tokens: u64,
    /// Those among them that were dropped nevertheless, or would be without shadow mode.
    pub protected_dropped: u64,
    /// Only in the other layout.
    #[cfg(feature = "other-layout")]
    pub other: [u64; 8],
}

// SAFETY: u64 throughout.
unsafe impl Plain for LimitCounters {}

/// The results for all packets. `received` is the sum of `by_reason`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// All packets.
    pub received: Tally,
    /// Events lost because the ring was full.
    pub events_lost: u64,
    /// The packets among [`Reason::Banned`] that only `drop_for` dropped.
    pub offender_packets: u64,
    /// By [`Reason`]. Last, because it grows: as in [`LimitCounters`], a new layout inherits the
    /// words of an old one.
    pub by_reason: [Tally; Reason::COUNT],
    /// Only in the other layout.
    #[cfg(feature = "other-layout")]
    pub other: [u64; 2],
}

// SAFETY: u64 throughout.
unsafe impl Plain for Totals {}

/// The reason why a packet passed or was dropped.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    /// Passed: each limit that applies had enough tokens, or is in shadow mode.
    Admitted = 0,
    /// Passed: no limit applies.
    NoMatch = 1,
    /// Passed: on the management allow-list, or essential for the network.
    Management = 2,
    /// Passed: neither IPv4 nor IPv6.
    NotIp = 3,
    /// Dropped: the bucket of a limit was empty.
    OverLimit = 4,
    /// Dropped: other CPUs changed the bucket of a limit at every attempt.
    Contended = 5,
    /// Dropped: an IP packet whose headers end too early or contradict themselves.
    Unparsed = 6,
    /// Dropped: a required map entry is missing. Happens only if pinned maps were changed from
    /// outside.
    Internal = 7,
    /// Dropped: the grant of a limit has expired, and the limit fails closed.
    Closed = 8,
    /// Dropped: an IPv6 packet with more extension headers than are parsed.
    TooManyHeaders = 9,
    /// Passed: like [`Self::Unparsed`], but the policy lets such packets pass.
    UnparsedPassed = 10,
    /// Passed: like [`Self::TooManyHeaders`], but the policy lets such packets pass.
    TooManyHeadersPassed = 11,
    /// Passed: a tunnel's packet to which no limit applies. Limits check only the outer header.
    Tunnel = 12,
    /// Passed: a fragment that arrived before the first one, which has the ports. No limit without
    /// ports applies.
    Fragment = 13,
    /// Passed in spite of an empty bucket or a ban: an answer to the host's own DNS or NTP request.
    Answer = 14,
    /// Dropped: the source is banned, or a request limit with `drop_for` has refused it.
    Banned = 15,
    /// Dropped: a keyed limit with `ban_for` has banned the source. Such packets are sampled.
    BannedByLimit = 16,
}

impl Reason {
    /// Number of reasons.
    pub const COUNT: usize = Self::ALL.len();

    /// All reasons, in the order of their numbers.
    pub const ALL: [Self; 17] = [
        Self::Admitted,
        Self::NoMatch,
        Self::Management,
        Self::NotIp,
        Self::OverLimit,
        Self::Contended,
        Self::Unparsed,
        Self::Internal,
        Self::Closed,
        Self::TooManyHeaders,
        Self::UnparsedPassed,
        Self::TooManyHeadersPassed,
        Self::Tunnel,
        Self::Fragment,
        Self::Answer,
        Self::Banned,
        Self::BannedByLimit,
    ];

    /// Returns true if the packet passes.
    #[must_use]
    pub const fn passes(self) -> bool {
        match self {
            Self::Admitted
            | Self::NoMatch
            | Self::Management
            | Self::NotIp
            | Self::UnparsedPassed
            | Self::TooManyHeadersPassed
            | Self::Tunnel
            | Self::Fragment
            | Self::Answer => true,
            Self::OverLimit
            | Self::Contended
            | Self::Unparsed
            | Self::Internal
            | Self::Closed
            | Self::TooManyHeaders
            | Self::Banned
            | Self::BannedByLimit => false,
        }
    }

    /// Returns true if a limit applied. Such packets are also counted for each limit.
    #[must_use]
    pub const fn is_of_limits(self) -> bool {
        matches!(
            self,
            Self::Admitted | Self::OverLimit | Self::Contended | Self::Closed
        )
    }

    /// Returns its name in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Admitted => "admitted",
            Self::NoMatch => "no_match",
            Self::Management => "management",
            Self::NotIp => "not_ip",
            Self::OverLimit => "over_limit",
            Self::Contended => "contended",
            // The verdict is a separate label.
            Self::Unparsed | Self::UnparsedPassed => "unparsed",
            Self::Internal => "internal",
            Self::Closed => "closed",
            Self::TooManyHeaders | Self::TooManyHeadersPassed => "too_many_headers",
            Self::Tunnel => "tunnel",
            Self::Fragment => "fragment_without_ports",
            Self::Answer => "answer_to_host",
            Self::Banned => "banned",
            Self::BannedByLimit => "banned_by_limit",
        }
    }
}

const _: () = {
    assert!(
        size_of::<LimitCounters>()
            == if cfg!(feature = "other-layout") {
                272
            } else {
                208
            }
    );
    assert!(core::mem::offset_of!(LimitCounters, contended) == 64);
    let mut index = 0;
    while index < Reason::COUNT {
        assert!(Reason::ALL[index] as usize == index);
        index += 1;
    }
};
