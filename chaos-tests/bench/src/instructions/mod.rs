//! Counts the instructions that a packet executes, which do not depend on the processor or its load.
//!
//! An interpreter runs the object that is embedded in a daemon, on the maps of the program that the daemon has
//! attached. So it works for any commit. A call of a helper function counts as one instruction.

mod kernel;
mod machine;

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use aya::maps::MapInfo;
use aya_obj::{Object, generated::bpf_insn};
use weir_abi::maps::XDP_PROGRAM;

use self::{kernel::Kernel, machine::Machine};
use crate::attached::AttachedProgram;

/// Number of packets that fill buckets and caches first.
const WARM_UP_PACKETS: u32 = 128;
/// Number of counted packets. Some of them read the clock, and some are sampled.
const PACKETS: u32 = 2_048;
/// Time between two packets.
const INTERVAL: Duration = Duration::from_micros(2);

/// Returns the mean number of instructions for a frame. Fails unless nearly all get the `expected` verdict.
pub(crate) fn count(
    daemon: &Path,
    program: &AttachedProgram,
    frame: &[u8],
    expected: u32,
) -> Result<f64> {
    let maps = program.maps()?;
    let code = link(embedded_object(daemon)?, &maps)?;
    let mut machine = Machine::new(code, Kernel::new(maps));
    let memory = &mut machine.kernel.memory;
    let data = memory.add(frame) as u32;
    let context = memory.add(
        [data, data + frame.len() as u32]
            .map(u32::to_le_bytes)
            .as_flattened(),
    );
    let (mut instructions, mut unexpected) = (0, 0);
    for number in 0..WARM_UP_PACKETS + PACKETS {
        machine.kernel.now += INTERVAL;
        let (verdict, steps) = machine.run(context)?;
        if number >= WARM_UP_PACKETS {
            instructions += steps;
            unexpected += u32::from(verdict != expected);
        }
    }
    // A limit that drops may regain one token meanwhile.
    ensure!(
        unexpected <= 1,
        "the interpreter gave {unexpected} of {PACKETS} packets another verdict than {expected}"
    );
    Ok((instructions as f64 / f64::from(PACKETS)).round())
}

fn embedded_object(daemon: &Path) -> Result<Object> {
    /// The start of a relocatable ELF file for BPF.
    const HEADER: &[u8] = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x01\0\xf7\0";
    let bytes = fs::read(daemon).with_context(|| daemon.display().to_string())?;
    let start =
        memchr::memmem::find(&bytes, HEADER).context("the daemon contains no BPF object")?;
    Ok(Object::parse(&bytes[start..])?)
}

/// Returns the XDP program with all its functions. It names each map by its position in `maps`.
fn link(mut object: Object, maps: &[MapInfo]) -> Result<Vec<bpf_insn>> {
    /// The kernel keeps this many bytes of a name.
    const NAME_BYTES: usize = 15;
    let declared = std::mem::take(&mut object.maps);
    let numbered = declared.iter().map(|(name, map)| {
        let kept = &name.as_bytes()[..name.len().min(NAME_BYTES)];
        let position = maps
            .iter()
            .position(|one| one.name() == kept && one.key_size() == map.key_size());
        (
            name.as_str(),
            position.map_or(-1, |position| position as i32),
            map,
        )
    });
    let sections = object
        .functions
        .keys()
        .map(|(section, _)| *section)
        .collect();
    object.relocate_maps(numbered, &sections)?;
    object.relocate_calls(&sections)?;
    let program = object
        .programs
        .get(XDP_PROGRAM)
        .context("the object lacks the XDP program")?;
    Ok(object.functions[&program.function_key()]
        .instructions
        .clone())
}
