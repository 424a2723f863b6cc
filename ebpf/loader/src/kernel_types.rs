//! Positions in the running kernel's types, from its description of them (BTF, `Documentation/bpf/btf.rst`).
//!
//! The packet program asks the kernel's own record of a packet whether it has fragments. That takes a load
//! instead of a call. The record is not a stable interface, so the loader looks up where the answer is.

use std::{fs, ops::Range};

use crate::sys::{self, Instruction};

/// The description of the kernel's types.
const PATH: &str = "/sys/kernel/btf/vmlinux";
const MAGIC: u16 = 0xeb9f;
const WORD: usize = 4;
/// Number of words of each type before its members.
const HEAD_WORDS: usize = 3;
/// Maximum depth of unnamed structures in each other.
const MAX_DEPTH: u32 = 4;

// Kinds of types.
const STRUCT: u32 = 4;
const UNION: u32 = 5;
const FUNCTION: u32 = 12;

/// The way from a program's context to the kernel's record of the packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PacketRecord {
    /// Type of the kernel function `bpf_cast_to_kern_ctx`, which returns the record.
    pub(crate) cast: u32,
    /// Offset of the record's flags in bytes.
    pub(crate) flags: u32,
}

impl PacketRecord {
    /// Returns the positions in the running kernel; `None` if it has no such function, as before Linux 6.2, or
    /// if its verifier does not allow the read.
    pub(crate) fn of_this_kernel() -> Option<Self> {
        let record = Types::read(&fs::read(PATH).ok()?)?.packet_record()?;
        const CALL: u8 = 0x85;
        const LOAD_WORD: u8 = 0x61;
        let cast = Instruction {
            code: CALL,
            registers: 0x20,
            offset: 0,
            constant: record.cast.cast_signed(),
        };
        let read = Instruction {
            code: LOAD_WORD,
            registers: 0,
            offset: i16::try_from(record.flags).ok()?,
            constant: 0,
        };
        sys::accepts_xdp(&[cast, read], true).then_some(record)
    }
}

/// The types of a kernel.
struct Types<'a> {
    words: Vec<u32>,
    names: &'a [u8],
    /// Position of each type in `words`. The first type has the number 1.
    positions: Vec<usize>,
}

impl<'a> Types<'a> {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let word = |offset: usize| {
            let word = bytes.get(offset..)?.first_chunk()?;
            Some(u32::from_ne_bytes(*word))
        };
        if word(0)? as u16 != MAGIC {
            return None;
        }
        let header = word(4)? as usize;
        let part = |offset: usize| -> Option<Range<usize>> {
            let begin = header + word(offset)? as usize;
            Some(begin..begin + word(offset + WORD)? as usize)
        };
        let (types, _) = bytes.get(part(8)?)?.as_chunks();
        let words: Vec<u32> = types.iter().copied().map(u32::from_ne_bytes).collect();
        let mut positions = Vec::new();
        let mut position = 0;
        while let Some(info) = words.get(position + 1) {
            positions.push(position);
            position += HEAD_WORDS + words_behind(*info)?;
        }
        Some(Self {
            words,
            names: bytes.get(part(16)?)?,
            positions,
        })
    }

    fn packet_record(&self) -> Option<PacketRecord> {
        let record = self.find(STRUCT, "xdp_buff")?;
        Some(PacketRecord {
            cast: self.find(FUNCTION, "bpf_cast_to_kern_ctx")?,
            flags: self.member(record, "flags", MAX_DEPTH)?,
        })
    }

    /// Returns the number of a type.
    fn find(&self, kind: u32, name: &str) -> Option<u32> {
        let is_searched = |position: &usize| {
            kind_of(self.words[position + 1]) == kind && self.is_named(self.words[*position], name)
        };
        Some(self.positions.iter().position(is_searched)? as u32 + 1)
    }

    /// Returns the offset of a structure's member in bytes, also if it is in an unnamed member.
    fn member(&self, structure: u32, name: &str, depth: u32) -> Option<u32> {
        let position = *self.positions.get((structure as usize).checked_sub(1)?)?;
        let info = *self.words.get(position + 1)?;
        if depth == 0 || !matches!(kind_of(info), STRUCT | UNION) {
            return None;
        }
        let count = info as u16 as usize;
        let (members, _) = self.words.get(position + HEAD_WORDS..)?.as_chunks::<3>();
        members.iter().take(count).find_map(|member| {
            // The highest byte is the size of a bit field.
            let offset = (member[2] & 0xff_ffff) / 8;
            if self.is_named(member[0], name) {
                return Some(offset);
            }
            let is_unnamed = self.is_named(member[0], "");
            let within = is_unnamed.then(|| self.member(member[1], name, depth - 1));
            Some(offset + within.flatten()?)
        })
    }

    fn is_named(&self, offset: u32, name: &str) -> bool {
        let found = self.names.get(offset as usize..);
        let rest = found.and_then(|found| found.strip_prefix(name.as_bytes()));
        rest.and_then(<[u8]>::first) == Some(&0)
    }
}

const fn kind_of(info: u32) -> u32 {
    info >> 24 & 0x1f
}

/// Returns the number of words after the head of a type; `None` for an unknown kind.
const fn words_behind(info: u32) -> Option<usize> {
    let count = info as u16 as usize;
    Some(match kind_of(info) {
        // Integers, variables, tags of declarations.
        1 | 14 | 17 => 1,
        // Pointers, forward declarations, other names, qualifiers, functions, floats, tags of types.
        2 | 7..=12 | 16 | 18 => 0,
        // Arrays.
        3 => 3,
        // Enumerations, and parameters of functions.
        6 | 13 => 2 * count,
        // Members, sections, and enumerations of 64 bits.
        STRUCT | UNION | 15 | 19 => 3 * count,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a description with these types and names.
    fn described(types: &[u32], names: &str) -> Vec<u8> {
        let bytes = |words: &[u32]| {
            words
                .iter()
                .flat_map(|word| word.to_ne_bytes())
                .collect::<Vec<_>>()
        };
        let length = (types.len() * WORD) as u32;
        let header = [u32::from(MAGIC), 24, 0, length, length, names.len() as u32];
        [bytes(&header), bytes(types), names.as_bytes().to_vec()].concat()
    }

    #[test]
    fn members_of_unnamed_members_are_found() {
        const NAMES: &str = "\0xdp_buff\0data\0flags\0bpf_cast_to_kern_ctx\0";
        let types = [
            // 1: an integer.
            [0, 1 << 24, 4, 32].as_slice(),
            // 2: an unnamed structure with `flags` in its second word.
            &[0, STRUCT << 24 | 2, 8, 10, 1, 0, 15, 1, 32],
            // 3: `xdp_buff` with `data`, then the unnamed structure.
            &[1, STRUCT << 24 | 2, 16, 10, 1, 0, 0, 2, 64],
            // 4: the function.
            &[21, FUNCTION << 24, 0],
        ];
        let bytes = described(&types.concat(), NAMES);
        let found = Types::read(&bytes).unwrap().packet_record();
        assert_eq!(found, Some(PacketRecord { cast: 4, flags: 12 }));
        // Without the function.
        let bytes = described(&types[..3].concat(), NAMES);
        assert_eq!(Types::read(&bytes).unwrap().packet_record(), None);
    }

    #[test]
    fn other_data_is_refused() {
        assert!(Types::read(&[]).is_none());
        assert!(Types::read(&[0; 64]).is_none());
        let unknown_kind = described(&[0, 31 << 24, 0], "\0");
        assert!(Types::read(&unknown_kind).is_none());
    }
}
