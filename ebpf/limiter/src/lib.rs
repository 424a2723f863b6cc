//! The packet limiter as pure functions.
//!
//! The crate is compiled twice: for the host, where tests call it, and for BPF, where the kernel
//! programs are shells around it. It depends only on layouts and buckets, performs no I/O and reads
//! no clock. Maps and time come in through [`Environment`], and a packet through [`Frame`].
//!
//! Rare paths call `cold_path`. No function may be `#[cold]`: that moves it to another section,
//! and Linux 6.1 then refuses the program.
#![no_std]

mod arm_counting;
mod arms;
mod bans;
mod charging;
mod clock;
mod connections;
mod counting;
mod decide;
mod environment;
mod essential;
mod fast_path;
mod flow_cache;
mod fragments;
mod frame;
mod key_check;
mod key_request;
mod known;
mod link;
mod management;
mod matching;
mod merged;
mod packet;
mod packet_state;
mod parse;
mod planning;
mod prepaid;
mod prepaid_tokens;
mod recent_clock;
mod sampler;
mod service_cache;
mod source_key;
mod source_sets;
mod tunnel;

pub use clock::Clock;
pub use connections::{find_origin, opens_record, record_after};
pub use counting::count_matches;
pub use decide::{FindNext, decide, find_first_limits, select_service};
pub use environment::{Environment, Origin, Socket, Turn};
pub use essential::SPARED_KINDS;
pub use fast_path::{NO_PLAN, decide_fast, find_marked_plan};
pub use fragments::{Datagram, DatagramKey};
pub use frame::Frame;
pub use key_request::KeyRequest;
pub use known::look_up_source;
pub use merged::{Merging, unmerge};
pub use packet::{Address, Family, Packet, Transport};
pub use packet_state::PacketState;
pub use parse::{Parsed, parse};
pub use planning::make_plan;
pub use prepaid::charge_ahead;
pub use prepaid_tokens::PrepaidTokens;
