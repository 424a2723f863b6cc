//! Access to the host, which the kernel program and tests implement.

use weir_abi::{
    Ban, BannedClient, Candidate, Connection, ConnectionKey, Event, GroupCounters, HotKey, Index,
    LimitCounters, ManagementSource, PolicyRecord, Rule, Service, Split, Totals,
    maps::{UNITS_PER_LINE, sided},
};
use weir_bucket::{KeyTable, KnownLineRef, LimitRef};

use crate::{
    clock::Clock,
    fragments::{Datagram, DatagramKey},
    key_request::KeyRequest,
    packet::{Address, Packet},
    packet_state::PacketState,
    prepaid_tokens::PrepaidTokens,
};

/// The kind of socket that receives a TCP segment or a UDP datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Socket {
    /// There is none.
    None,
    /// It accepts packets from any sender.
    Listening,
    /// It is connected to the sender, or is connecting or closing.
    Connected,
}

/// The place at which a connection began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A socket of the host.
    Host,
    /// An interface of `inside`.
    Inside,
}

/// Access to clocks and maps for the decision.
///
/// Lookups return `None` for a missing entry. Some take an index by reference, as the kernel does, which saves a copy.
/// Counters are those of the current CPU.
///
/// Some steps of the decision are called through this trait, so that the kernel program can make each a function that
/// the verifier checks only once.
pub trait Environment: Clock {
    /// The buckets of keyed limits, and the memory access for all buckets.
    type Keys: KeyTable;

    /// Returns the generation of the active policy. It is never reused, and its lowest bit is the
    /// policy's side.
    fn generation(&self) -> u64;

    /// Returns the settings for all of a policy.
    fn policy(&self, side: u32) -> Option<&PolicyRecord>;

    /// Returns the switches, and the tables for ports and sources.
    fn index(&self) -> Option<&Index>;

    /// Returns the allow-list's entries that contain a port, by index into
    /// [`weir_abi::maps::MANAGEMENT_PORTS`].
    fn management_port(&self, index: u32) -> u32;
    /// Returns an upper bound of the ports in the allow-list.
    fn highest_management_port(&self) -> u32;

    /// Returns the allow-list's entries that contain a source.
    fn management_source(&self, source: &Address) -> ManagementSource;

    /// Returns false if [`Self::banned_client`] certainly has no ban for this client.
    fn may_be_banned(&self, client: &BannedClient) -> bool;
    /// Returns the ban of one client.
    fn banned_client(&self, client: &BannedClient) -> Option<&Ban>;

    /// Returns the ban of the longest prefix that contains a source and is wider than a client.
    #[inline(always)]
    fn banned_prefix(&self, source: &Address) -> Option<&Ban> {
        self.banned_prefix_up_to(source, u64::BITS)
    }
    /// Returns the same among the prefixes of at most this length.
    fn banned_prefix_up_to(&self, source: &Address, length: u32) -> Option<&Ban>;

    /// Returns the bucket for a kind of packets that may bypass limits; below
    /// [`SPARED_KINDS`](crate::SPARED_KINDS).
    fn spared(&self, kind: u32) -> Option<*mut u64>;

    /// Returns the socket that would receive this TCP or UDP packet if it came from `source_port`.
    fn socket(&self, packet: &Packet, source_port: u16) -> Socket;

    /// Returns the record of a connection that has left the host.
    fn connection(&self, origin: Origin, key: &ConnectionKey) -> Option<Connection>;

    /// Returns the record of a datagram's earlier fragments, if it is still kept.
    fn datagram(&self, key: &DatagramKey) -> Option<Datagram>;

    /// Stores the record for later fragments.
    fn remember(&self, key: &DatagramKey, datagram: &Datagram);

    /// Returns the number of a destination's service, by the longest matching prefix.
    fn service_number(&self, side: u32, destination: &Address) -> Option<u32>;

    /// Returns a service by its number.
    fn service(&self, side: u32, number: u32) -> Option<&Service>;

    /// Returns the source lists that contain this source, one bit each.
    fn source_sets(&self, side: u32, source: &Address) -> u64;

    /// Returns the match and the cost of the limit in a slot.
    #[inline(always)]
    fn rule(&self, side: u32, slot: u32) -> Option<&Rule> {
        self.rule_at(&sided(slot, side))
    }
    /// Returns the same by its [`sided`] slot.
    fn rule_at(&self, index: &u32) -> Option<&Rule>;

    /// Returns the assignment of sources in an experiment.
    fn split(&self, side: u32, number: u32) -> Option<&Split>;

    /// Returns a line of the sampled units of experiments.
    fn units(&self, line: u32) -> Option<*mut [u64; UNITS_PER_LINE]>;

    /// Returns the record of a SYN under experiment; below [`weir_abi::maps::SYN_CELLS`].
    fn syn(&self, index: u32) -> Option<*mut u64>;

    /// Returns a limit's grant and bucket.
    fn limit(&self, slot: &u32) -> Option<LimitRef<'_, <Self::Keys as KeyTable>::Memory>>;

    /// Returns the buckets of keyed limits.
    fn keys(&self) -> &Self::Keys;

    /// Returns the slot of a hot key's leased bucket; `None` for any other key.
    fn hot(&self, key: &HotKey) -> Option<u32>;

    /// Returns the number of lines in the table of known sources, minus one.
    fn known_line_mask(&self) -> u32;

    /// Returns a line of that table.
    fn known_line(&self, number: u32)
    -> Option<KnownLineRef<'_, <Self::Keys as KeyTable>::Memory>>;

    /// Returns the bucket that bounds the reports of candidates.
    fn report_budget(&self) -> Option<*mut u64>;

    /// Reports a candidate to user space, if there is room.
    fn report(&self, candidate: &Candidate);

    /// Sends an event to user space. Returns false if there is no room.
    fn emit(&self, event: &Event) -> bool;

    /// Runs `act` with working memory of the current CPU, whose earlier content does not matter.
    /// Returns `None` if there is no such memory.
    ///
    /// It is not on the stack, because the verifier tracks every value there. It would check each
    /// combination of the matches' answers separately, and give up.
    fn with_state<R>(&self, act: impl FnOnce(&mut PacketState) -> R) -> Option<R>;

    /// Calls [`look_up_source`](crate::look_up_source). `state` must be that of [`Self::with_state`].
    fn look_up_source(&self, state: &mut PacketState) -> bool;

    /// Calls [`find_origin`](crate::find_origin). `packet` must be that of [`Self::with_state`].
    fn find_origin(&self, packet: &Packet) -> Option<Origin>;

    /// Calls [`KeyRequest::check_both_lines`].
    fn check_both_lines(&self, request: KeyRequest, now: u64, options: u32) -> u64 {
        request.check_both_lines(self.keys(), now, options)
    }
    /// Calls [`charge_ahead`](crate::charge_ahead). `tokens` must be those of [`Self::with_state`].
    fn charge_ahead(&self, rule: u32, now: u64, tokens: &mut PrepaidTokens);
    /// Calls [`find_marked_plan`](crate::find_marked_plan). `state` must be that of [`Self::with_state`].
    fn find_marked_plan(&self, generation: u64, position: u32, state: &mut PacketState) -> u32;
    /// Calls [`select_service`](crate::select_service), and returns false if that fails. `state` must be that of
    /// [`Self::with_state`].
    fn select_service(&self, generation: u64, state: &mut PacketState) -> bool;
    /// Calls [`make_plan`](crate::make_plan). `state` must be that of [`Self::with_state`].
    fn make_plan(&self, generation: u64, state: &mut PacketState);
    /// Calls [`find_first_limits`](crate::find_first_limits). `state` must be that of [`Self::with_state`].
    fn find_first_limits(&self, state: &mut PacketState) -> bool;
    /// Repeats [`FindNext`](crate::FindNext). `state` must be that of [`Self::with_state`].
    fn find_limits(&self, count: u32, state: &mut PacketState);
    /// Calls [`count_matches`](crate::count_matches). `state` must be that of [`Self::with_state`].
    fn count_matches(&self, state: &mut PacketState);

    /// Runs a turn for each number below `count`, until one returns false. The verifier checks such
    /// a turn once, for any count.
    fn repeat<T: Turn<Self>>(&self, count: u32, state: &mut PacketState)
    where
        Self: Sized,
    {
        for number in 0..count {
            if !T::take(self, state, number) {
                break;
            }
        }
    }

    /// Updates the counters of one limit.
    fn count_limit(&self, slot: &u32, count: impl FnOnce(&mut LimitCounters));

    /// Updates the counters of a group, by index into [`weir_abi::maps::GROUP_COUNTERS`].
    fn count_group(&self, index: u32, count: impl FnOnce(&mut GroupCounters));

    /// Updates the counters for all packets.
    fn count_total(&self, count: impl FnOnce(&mut Totals));
}

/// A step that is repeated for several limits. Its state is in [`PacketState`].
pub trait Turn<E> {
    /// Runs one turn. Returns false if it was the last one.
    fn take(environment: &E, state: &mut PacketState, number: u32) -> bool;
}
