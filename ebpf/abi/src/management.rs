//! The management allow-list. Each load of the programs has its own maps for it, so they are no part of a layout.

use crate::Plain;

/// The entries of the allow-list that contain a source, one bit each.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ManagementSource {
    /// All of them.
    pub entries: u32,
    /// Those that contain it in a prefix other than `/0`.
    pub named: u32,
    /// Those through which it can open TCP connections in spite of any ban.
    pub firm: u32,
}

// SAFETY: u32 throughout.
unsafe impl Plain for ManagementSource {}
