//! The proof for the daemon that the program runs on an interface.

use core::{arch::asm, hint::cold_path};

use weir_abi::maps::interface_bit;

use crate::maps;

/// Clears the bit of a packet's interface. That takes five instructions, and one write each time the daemon has set it.
#[inline(always)]
pub(crate) fn record(interface: u32) {
    let unseen = &raw mut maps::UNSEEN_INTERFACES;
    // SAFETY: the word is in a map. If two CPUs write at once, the next packet clears its bit again.
    unsafe {
        let mut shifted = unseen.read_volatile();
        // The instruction takes the count modulo 64 (RFC 9669, section 4.1). The compiler would add another for that.
        asm!(
            "{word} <<= {count}",
            word = inout(reg) shifted,
            count = in(reg) u64::from(interface),
            options(pure, nomem, nostack),
        );
        if shifted.cast_signed() < 0 {
            cold_path();
            unseen.write_volatile(unseen.read_volatile() & !interface_bit(interface));
        }
    }
}
