//! The tables that every packet reads. They reduce its port and its source to what the host can tell apart, and are small
//! enough for the CPU's cache.

use core::{ops::Range, ptr};

use crate::{Switches, maps::PORTS};

/// UDP ports of tunnels: L2TP, GTP-U, IPsec, VXLAN and its extension, GUE, Geneve, MPLS, and
/// Linux's original port for VXLAN.
pub const TUNNEL_PORTS: [u16; 9] = [
    1_701, 2_152, 4_500, 4_789, 4_790, 6_080, 6_081, 6_635, 8_472,
];

/// Log2 of the number of cells for IPv4, and for global IPv6.
const CELL_BITS: u32 = 19;
const FIRST_V6_CELL: usize = 1 << CELL_BITS;
const FIRST_GLOBAL_CELL: usize = FIRST_V6_CELL + (1 << u8::BITS);
/// The global unicast addresses of IPv6 are in `2000::/3`.
const GLOBAL_LENGTH: u32 = 3;

/// The value of [`crate::maps::INDEX`].
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Index {
    /// The settings that change without a new policy. They are here to save each packet a lookup.
    pub switches: Switches,
    /// The [`Marks`] of sources, by [cell](Self::cell_of). Few sources have any, and only those need a search in the
    /// maps of lists, bans and hot keys. 10,000 narrow prefixes mark one cell in 53.
    pub marks: [Marks; Self::CELLS],
    /// By destination port in memory order, the port that represents it: every rule on either side has both of them or
    /// neither. The [`TUNNEL_PORTS`] and the ports of the allow-list represent themselves.
    pub ports: [u16; PORTS],
    /// By side, the source lists that contain a source without [`Marks::listed`], for IPv4 and for IPv6.
    pub unlisted_sets: [[u64; 2]; 2],
}

impl Index {
    /// Number of cells. A cell is a /19 of IPv4, the /32s of global IPv6 that end in the same 19 bits, or another /8 of
    /// IPv6. So a list of unroutable addresses marks no global one.
    pub const CELLS: usize = FIRST_GLOBAL_CELL + (1 << CELL_BITS);

    /// Returns the cell of an address. `first_word` has its first four bytes, in memory order.
    #[inline(always)]
    #[must_use]
    pub fn cell_of(is_v6: bool, first_word: u32) -> usize {
        let word = u32::from_be(first_word) as usize;
        // SAFETY: a reference is valid. The verifier of Linux 6.1 knows no bound for a number whose bytes were swapped,
        // so the compiler must keep the remainders below, and must not move them before the swap.
        let word = unsafe { ptr::read_volatile(&raw const word) };
        if !is_v6 {
            (word >> (u32::BITS - CELL_BITS)) % (1 << CELL_BITS)
        } else if word >> (u32::BITS - GLOBAL_LENGTH) == 1 {
            FIRST_GLOBAL_CELL + word % (1 << CELL_BITS)
        } else {
            FIRST_V6_CELL + (word >> (u32::BITS - u8::BITS)) % (1 << u8::BITS)
        }
    }

    /// Returns the cells of all addresses in a prefix.
    #[must_use]
    pub fn cells_of(is_v6: bool, first_word: u32, length: u8) -> Range<usize> {
        let length = u32::from(length);
        let cell = Self::cell_of(is_v6, first_word);
        let (start, cell_length) = match cell {
            ..FIRST_V6_CELL => (0, CELL_BITS),
            // A prefix that begins at `::` may contain the global addresses.
            FIRST_V6_CELL if length < GLOBAL_LENGTH => return FIRST_V6_CELL..Self::CELLS,
            FIRST_V6_CELL..FIRST_GLOBAL_CELL => (FIRST_V6_CELL, u8::BITS),
            FIRST_GLOBAL_CELL.. => (FIRST_GLOBAL_CELL, u32::BITS),
        };
        let count = 1 << cell_length.saturating_sub(length).min(CELL_BITS);
        let first = start + ((cell - start) & !(count - 1));
        first..first + count
    }
}

/// The maps that may have an entry for a source, one bit each.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks(pub u8);

impl Marks {
    /// No map has an entry.
    pub const NONE: Self = Self(0);
    /// [`crate::maps::BANNED_CLIENTS`].
    pub const BANNED_CLIENT: Self = Self(1 << 2);
    /// [`crate::maps::BANNED_PREFIXES4`] or [`crate::maps::BANNED_PREFIXES6`].
    pub const BANNED_PREFIX: Self = Self(1 << 3);
    /// [`crate::maps::HOT`].
    pub const HOT_KEY: Self = Self(1 << 4);

    /// Returns the mark for a prefix other than `/0` in [`crate::maps::SOURCES4`] or [`crate::maps::SOURCES6`].
    #[inline(always)]
    #[must_use]
    pub const fn listed(side: u32) -> Self {
        Self(1 << (side & 1))
    }

    /// Returns true if a mark is among them.
    #[inline(always)]
    #[must_use]
    pub const fn has(self, mark: Self) -> bool {
        self.0 & mark.0 != 0
    }
}

const _: () = assert!(size_of::<Index>() == 8 + Index::CELLS + 2 * PORTS + 32);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_has_the_cell_of_each_of_its_addresses() {
        let mut random = 1_u32;
        let mut next = || {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            random.rotate_left(11)
        };
        for (is_v6, length) in (0..=64).flat_map(|length| [(true, length), (false, length / 2)]) {
            for _ in 0..100 {
                let host_bits = u32::MAX.unbounded_shr(length.into());
                let network = next() & !host_bits;
                let cells = Index::cells_of(is_v6, network.to_be(), length);
                let cell = Index::cell_of(is_v6, (network | next() & host_bits).to_be());
                assert!(cells.contains(&cell), "{is_v6} {network:x}/{length}");
                assert_eq!(cells.start >= FIRST_V6_CELL, is_v6);
                assert!(cells.end <= if is_v6 { Index::CELLS } else { FIRST_V6_CELL });
            }
        }
    }

    #[test]
    fn a_narrow_prefix_has_one_cell() {
        let cells = [(false, 24), (false, 16), (true, 48), (true, 29)]
            .map(|(is_v6, length)| Index::cells_of(is_v6, 0x2000_0000_u32.to_be(), length).len());
        assert_eq!(cells, [1, 8, 1, 8]);
        assert_eq!(Index::cells_of(true, 0xfc00_0000_u32.to_be(), 7).len(), 2);
    }
}
