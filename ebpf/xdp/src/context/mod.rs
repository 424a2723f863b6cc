//! A packet as the kernel presents it at a hook: its context, and the frames that are read through it.

pub(crate) mod frame;

use weir_limiter::{Packet, Parsed};

use self::frame::{LinearFrame, ScatteredFrame};

/// The kernel's context of a packet at one hook.
pub(crate) trait Context: GlobalFunctions {
    /// The program's result for a packet that passes.
    const PASS: u32;
    /// The program's result for a packet that is dropped.
    const DROP: u32;

    /// Returns the index of the interface that has received the packet. Under native XDP on a bond, that is its member.
    fn interface(self) -> u32;

    /// Returns true if the packet has passed this interface before, in another form.
    fn has_passed_before(self) -> bool;

    /// Returns the frame if the fast path can read it, and if it is not merged.
    fn regular(self) -> Option<LinearFrame>;

    /// Parses any frame.
    fn parse(self, packet: &mut Packet) -> Parsed;

    /// Returns the frame for reads through the kernel. Its beginning is that of the last copy on this CPU.
    fn scattered(self) -> Option<ScatteredFrame<Self>>;

    /// Copies bytes of the packet. Returns false if it is too short.
    ///
    /// # Safety
    ///
    /// `to` has room for `bytes` bytes.
    unsafe fn load_bytes(self, offset: u32, to: *mut u8, bytes: u32) -> bool;
}

/// The [global functions](crate::environment::global) that take a context. The verifier demands its exact type in
/// their signatures, so [`global_functions`](crate::hook::global_functions) defines them once for each hook.
pub(crate) trait GlobalFunctions: Copy {
    fn fast_path(self) -> u32;
    fn parse_into_state(self) -> u32;
    fn general_path(self, parsed: u32) -> u32;
    fn find_limits(self, count: u32) -> u32;
    fn find_origin(self) -> u32;
    fn unmerge(self, packets: u32, payload_bytes: u32) -> u32;
    fn has_quic_initial(self, offset: u32) -> u32;
    fn pointer(self) -> *mut core::ffi::c_void;
}

/// The results of [`GlobalFunctions::find_origin`]; 0 is for no reply.
pub(crate) const FROM_HOST: u32 = 1;
pub(crate) const FROM_INSIDE: u32 = 2;
