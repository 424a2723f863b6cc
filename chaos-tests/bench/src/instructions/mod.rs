//! Counts the instructions that a packet executes and its writes to shared memory, which do not depend on the processor
//! or its load.
//!
//! An interpreter runs the object that is embedded in a daemon, on the maps of the program that the daemon has
//! attached. So it works for any commit. A call of a helper function counts as one instruction.

mod kernel;
mod machine;
mod memory;

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use aya::maps::MapInfo;
use aya_obj::{Object, generated::bpf_insn};
use serde::{Deserialize, Serialize};
use weir_abi::maps::XDP_PROGRAM;

use self::{kernel::Kernel, machine::Machine, memory::Writes};
use crate::{attached::AttachedProgram, flood::FRAMES_PER_SECOND, row::rounded, traffic::Traffic};

/// Number of packets that fill buckets and caches first.
const WARM_UP_PACKETS: u32 = 128;
/// Number of counted packets. Some of them read the clock, and some are sampled.
const PACKETS: u32 = 2_048;
/// Time between two packets.
const INTERVAL: Duration = Duration::from_micros(2);
/// The same two numbers for a kind of traffic. Each calm client sends once in the first part.
const TRAFFIC_PACKETS: [u32; 2] = [2_048, 8_192];
/// Minimum part of the packets of some traffic that get the expected verdict.
const MIN_EXPECTED_PART: f64 = 0.98;

/// The mean work for a packet.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Work {
    pub instructions: f64,
    /// Writes to buckets, keys, and any other shared memory but the following.
    pub bucket_writes: f64,
    /// Writes that note or report a candidate for a known source.
    pub candidate_writes: f64,
    /// Records in the ring of samples.
    pub samples: f64,
}

/// Returns the mean number of instructions for a frame. Fails unless nearly all get the `expected` verdict.
pub(crate) fn count(
    daemon: &Path,
    program: &AttachedProgram,
    frame: &[u8],
    expected: u32,
) -> Result<f64> {
    let mut runner = Runner::new(embedded_object(daemon)?, program, INTERVAL)?;
    let frames = |count| (0..count).map(|_| frame.to_vec());
    runner.run(frames(WARM_UP_PACKETS), expected)?;
    let (packets, work) = runner.run(frames(PACKETS), expected)?;
    // A limit that drops may regain one token meanwhile.
    ensure!(
        packets >= PACKETS - 1,
        "the interpreter gave only {packets} of {PACKETS} packets the verdict {expected}"
    );
    Ok(work.instructions)
}

/// Returns the work of this build's program for those packets of some traffic that get the `expected` verdict.
pub(crate) fn work(program: &AttachedProgram, traffic: Traffic, expected: u32) -> Result<Work> {
    let interval = Duration::from_secs(1) / FRAMES_PER_SECOND;
    let mut runner = Runner::new(Object::parse(weir_object::OBJECT)?, program, interval)?;
    let [warm_up, counted] = TRAFFIC_PACKETS;
    // Calm clients must be in the table of keys, so only the first ones send.
    let frame = |number| match traffic {
        Traffic::Calm => traffic.frame(number % warm_up),
        Traffic::RandomSources | Traffic::RandomPorts => traffic.frame(number),
    };
    runner.run((0..warm_up).map(frame), expected)?;
    let (packets, work) = runner.run((warm_up..warm_up + counted).map(frame), expected)?;
    ensure!(
        f64::from(packets) >= MIN_EXPECTED_PART * f64::from(counted),
        "the interpreter gave only {packets} of {counted} packets the verdict {expected}"
    );
    Ok(work)
}

/// A program in the interpreter, which receives frames at a constant rate.
struct Runner {
    machine: Machine,
    interval: Duration,
}

impl Runner {
    fn new(object: Object, program: &AttachedProgram, interval: Duration) -> Result<Self> {
        let maps = program.maps()?;
        let code = link(object, &maps)?;
        let machine = Machine::new(code, Kernel::new(maps));
        Ok(Self { machine, interval })
    }

    /// Returns the number of frames that get a verdict, and the mean work for them.
    fn run(&mut self, frames: impl Iterator<Item = Vec<u8>>, verdict: u32) -> Result<(u32, Work)> {
        let (mut packets, mut sums) = (0, [0; 4]);
        for frame in frames {
            let kernel = &mut self.machine.kernel;
            kernel.now += self.interval;
            kernel.memory.writes = Writes::default();
            let data = kernel.memory.add(&frame) as u32;
            // The first fields of `struct xdp_md`, up to the index of the interface.
            let fields = [data, data + frame.len() as u32, data, 0].map(u32::to_le_bytes);
            let context = kernel.memory.add(fields.as_flattened());
            let (result, steps) = self.machine.run(context)?;
            if result == verdict {
                let writes = self.machine.kernel.memory.writes;
                let counts = [steps, writes.buckets, writes.candidates, writes.samples];
                sums = std::array::from_fn(|index| sums[index] + counts[index]);
                packets += 1;
            }
        }
        let [instructions, bucket_writes, candidate_writes, samples] =
            sums.map(|sum| sum as f64 / f64::from(packets));
        let work = Work {
            instructions: instructions.round(),
            // A single write must not be rounded to none.
            bucket_writes: (bucket_writes * 1e3).ceil() / 1e3,
            candidate_writes: rounded(candidate_writes),
            samples: rounded(samples),
        };
        Ok((packets, work))
    }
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
