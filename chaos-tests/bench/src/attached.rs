//! Access to an XDP program that another process attached, which aya cannot run.

#![allow(unsafe_code)]

use std::{
    io,
    os::fd::{AsFd as _, AsRawFd as _},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use aya::{
    maps::{MapInfo, MapType},
    programs::{ProgramFd, ProgramInfo, loaded_programs},
};
use weir_chaos::command;

use crate::{frame, testbed::Site};

/// XDP verdict that drops a packet.
pub(super) const XDP_DROP: u32 = 1;
/// XDP verdict that passes a packet to the stack.
pub(super) const XDP_PASS: u32 = 2;

/// `BPF_PROG_TEST_RUN` of `enum bpf_cmd` in linux/bpf.h.
const BPF_PROG_TEST_RUN: libc::c_long = 10;

/// The `test` part of `union bpf_attr`.
#[repr(C)]
#[derive(Default)]
struct Attributes {
    program: u32,
    returned: u32,
    size_in: u32,
    size_out: u32,
    data_in: u64,
    data_out: u64,
    repeat: u32,
    duration_ns: u32,
    context_size_in: u32,
    context_size_out: u32,
    context_in: u64,
    context_out: u64,
    flags: u32,
    cpu: u32,
    batch_size: u32,
    reserved: u32,
}

/// An attached XDP program.
#[derive(Debug)]
pub(super) struct AttachedProgram {
    id: u32,
    program: ProgramFd,
}

impl AttachedProgram {
    /// Returns the program at a site, if there is one.
    pub(super) fn at(site: &Site) -> Result<Option<Self>> {
        let mut ip = Command::new("ip");
        let namespace = site.namespace.name();
        ip.args(["-netns", namespace, "-json", "link", "show", "dev"]);
        let links = command::run(ip.arg(&site.interface))?;
        let links: serde_json::Value = serde_json::from_str(&links)?;
        let Some(id) = links[0]["xdp"]["prog"]["id"].as_u64() else {
            return Ok(None);
        };
        let id = u32::try_from(id)?;
        let program = information(id)?.fd()?;
        Ok(Some(Self { id, program }))
    }

    /// Returns the run time and the number of runs while the kernel's statistics were on.
    pub(super) fn run_time(&self) -> Result<(Duration, u64)> {
        let program = information(self.id)?;
        Ok((program.run_time(), program.run_count()))
    }

    /// Returns the number of instructions that the kernel's verifier followed; `None` before Linux 5.16.
    pub(super) fn verified_instructions(&self) -> Result<Option<u32>> {
        Ok(information(self.id)?.verified_instruction_count())
    }

    /// Returns the maps that the program uses.
    pub(super) fn maps(&self) -> Result<Vec<MapInfo>> {
        let ids = information(self.id)?.map_ids()?.unwrap_or_default();
        ids.into_iter()
            .map(|id| Ok(MapInfo::from_id(id)?))
            .collect()
    }

    /// Runs the program repeatedly on a frame of a flood's first source. Returns the last verdict and the mean
    /// duration of a run.
    pub(super) fn test_run(&self, runs: u32) -> Result<(u32, Duration)> {
        let frame = frame::of_first_source();
        let mut attributes = Attributes {
            program: self.program.as_fd().as_raw_fd().cast_unsigned(),
            size_in: u32::try_from(frame.len())?,
            data_in: frame.as_ptr() as u64,
            repeat: runs,
            ..Attributes::default()
        };
        // SAFETY: the kernel reads the frame and writes within the attributes. Both live during the call, and
        // their sizes are given.
        let result = unsafe {
            libc::syscall(
                libc::SYS_bpf,
                BPF_PROG_TEST_RUN,
                &raw mut attributes,
                size_of::<Attributes>(),
            )
        };
        if result < 0 {
            return Err(io::Error::last_os_error()).context("cannot run the attached program");
        }
        let duration = Duration::from_nanos(attributes.duration_ns.into());
        Ok((attributes.returned, duration))
    }
}

/// Returns the value of a key in a map of any layout; zeros if each CPU has its own value.
pub(super) fn read_value(map: &MapInfo, key: &[u8]) -> Result<Option<Vec<u8>>> {
    const BPF_MAP_LOOKUP_ELEM: libc::c_long = 1;
    let mut value = vec![0; map.value_size() as usize];
    if !matches!(
        map.map_type()?,
        MapType::Array | MapType::Hash | MapType::LruHash | MapType::LpmTrie
    ) {
        return Ok(Some(value));
    }
    ensure!(
        key.len() == map.key_size() as usize,
        "a key has the wrong size"
    );
    let descriptor = map.fd()?;
    let attributes = [
        descriptor.as_fd().as_raw_fd() as u64,
        key.as_ptr() as u64,
        value.as_mut_ptr() as u64,
    ];
    // SAFETY: the key and the value have the sizes of the map, and live during the call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_bpf,
            BPF_MAP_LOOKUP_ELEM,
            &raw const attributes,
            size_of_val(&attributes),
        )
    };
    match io::Error::last_os_error() {
        _ if result == 0 => Ok(Some(value)),
        error if error.kind() == io::ErrorKind::NotFound => Ok(None),
        error => Err(error).context("cannot read a map"),
    }
}

fn information(id: u32) -> Result<ProgramInfo> {
    // Another program of the machine may be unloaded while this lists it.
    let mut programs = loaded_programs().flatten();
    let found = programs.find(|program| program.id() == id);
    found.with_context(|| format!("the attached program {id} is gone"))
}
