//! Requests to `install` and `sweep`, in the data of test-runs.
//!
//! The verifier walks through every round of a loop, so the body of each loop is a
//! [global function](crate::environment::global).

use core::hint::black_box;

use aya_ebpf::{bindings::xdp_md, programs::XdpContext};
use weir_abi::{InstallHeader, InstallRequest, InstallStatus, REQUEST_VERSION, SweepRequest};
use weir_bucket::KeyTable as _;

use crate::{
    environment::{Maps, limit, now},
    kernel_memory::KernelMemory,
};

/// The result of [`weir_sweep_line`] beyond the end of the table.
const NO_LINE: u32 = u32::MAX;

/// Returns the number of handled requests; 0 if the data is not a batch.
#[inline(always)]
pub(crate) fn install_all(context: &XdpContext) -> u32 {
    let Some(header) = value::<InstallHeader>(context.data(), context.data_end()) else {
        return 0;
    };
    // SAFETY: `value` checked that all of it lies within the data.
    let header = unsafe { *header };
    if header.magic != InstallHeader::MAGIC || header.version != REQUEST_VERSION {
        return 0;
    }
    let mut decided = 0;
    while decided < InstallHeader::MAX_COUNT as u32 && decided < header.count {
        if weir_install_request(context.ctx, decided) == 0 {
            break;
        }
        decided += 1;
    }
    decided
}

/// Handles the request with this index. Returns 0 if the data has no such request.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_install_request(context: *mut xdp_md, index: u32) -> u32 {
    let context = XdpContext::new(context);
    // The verifier assumes any value of the argument, and the compiler would leave out a test that the caller has made.
    let index = black_box(index as usize);
    if index >= InstallHeader::MAX_COUNT {
        return 0;
    }
    let start = context.data() + size_of::<InstallHeader>() + index * size_of::<InstallRequest>();
    let Some(request) = value::<InstallRequest>(start, context.data_end()) else {
        return 0;
    };
    // SAFETY: `value` checked that all of it lies within the data, which nobody else has.
    install_one(unsafe { &mut *request });
    1
}

#[inline(always)]
fn install_one(request: &mut InstallRequest) {
    let status = match limit(&{ request.slot }) {
        Some(slot) => {
            let now = now();
            request.decided_ns = now;
            weir_bucket::install(slot, request, now)
        }
        None => InstallStatus::Malformed,
    };
    request.status = status as u16;
}

/// Returns the number of swept lines.
#[inline(always)]
pub(crate) fn sweep_lines(context: &XdpContext) -> u32 {
    let Some(request) = value::<SweepRequest>(context.data(), context.data_end()) else {
        return 0;
    };
    // SAFETY: `value` checked that all of it lies within the data, which nobody else has.
    let request = unsafe { &mut *request };
    if request.magic != SweepRequest::MAGIC || request.version != REQUEST_VERSION {
        return 0;
    }
    let first_line = request.first_line;
    let lines = request.lines;
    let now = now();
    let mut busy = 0;
    let mut seen = 0;
    while seen < SweepRequest::MAX_LINES && seen < lines {
        match weir_sweep_line(first_line.wrapping_add(seen), now) {
            NO_LINE => break,
            slots => busy += slots,
        }
        seen += 1;
    }
    request.busy = busy;
    seen
}

/// Sweeps a line of the table of keys. Returns the number of its busy slots, or [`NO_LINE`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn weir_sweep_line(index: u32, now: u64) -> u32 {
    // SAFETY: a line of the map, which the programs access in this way alone.
    let sweep = |line| unsafe { weir_bucket::sweep::<KernelMemory>(line, now) };
    Maps.line(index).map_or(NO_LINE, sweep)
}

/// Returns the value at `start`, if it ends before the end of the data.
#[inline(always)]
fn value<T>(start: usize, data_end: usize) -> Option<*mut T> {
    (start + size_of::<T>() <= data_end).then_some(start as *mut T)
}
