//! The calls in the object whose target depends on the running kernel.

use weir_abi::maps;

use crate::{
    kernel_types::PacketRecord,
    sys::{self, Instruction},
};

/// The instruction `call`. Its registers select a helper function or a kernel function.
const CALL: u8 = 0x85;
const KERNEL_FUNCTION: u8 = 0x20;
const SET_CONSTANT: u8 = 0xb7;
/// The helper function `bpf_skb_get_xfrm_state`.
const IPSEC_STATE: Instruction = instruction(CALL, 0, 66);

/// Returns the object, with the calls for this kernel.
pub(crate) fn linked_object(record: Option<PacketRecord>) -> Vec<u8> {
    let cast = record.map(|record| instruction(CALL, KERNEL_FUNCTION, record.cast.cast_signed()));
    let ipsec_state = match has_ipsec() {
        true => IPSEC_STATE,
        false => instruction(SET_CONSTANT, 0, -libc::EINVAL),
    };
    let mut object = weir_object::OBJECT.to_vec();
    for (placeholder, replacement) in [
        (maps::CAST_TO_RECORD, cast),
        (maps::READ_IPSEC_STATE, Some(ipsec_state)),
    ] {
        let placeholder = encoded(instruction(CALL, 0, placeholder));
        for found in object
            .as_chunks_mut()
            .0
            .iter_mut()
            .filter(|bytes| **bytes == placeholder)
        {
            *found = replacement.map_or(placeholder, encoded);
        }
    }
    object
}

/// Returns true if the kernel has the helper function, as it does with `CONFIG_XFRM`.
fn has_ipsec() -> bool {
    const COPY: u8 = 0xbf;
    const ADD_CONSTANT: u8 = 0x07;
    /// The register r3 as the target, and the frame pointer as the source.
    const FRAME_TO_R3: u8 = 0xa3;
    sys::accepts_tc(&[
        instruction(SET_CONSTANT, 2, 0),
        instruction(COPY, FRAME_TO_R3, 0),
        instruction(ADD_CONSTANT, 3, -8),
        instruction(SET_CONSTANT, 4, 8),
        instruction(SET_CONSTANT, 5, 0),
        IPSEC_STATE,
    ])
}

const fn instruction(code: u8, registers: u8, constant: i32) -> Instruction {
    Instruction {
        code,
        registers,
        offset: 0,
        constant,
    }
}

fn encoded(instruction: Instruction) -> [u8; 8] {
    let [a, b] = instruction.offset.to_le_bytes();
    let [c, d, e, f] = instruction.constant.to_le_bytes();
    [instruction.code, instruction.registers, a, b, c, d, e, f]
}
