//! The `bpf` system call, for operations that aya does not offer in the required form: read-only descriptors,
//! links without the fallback to netlink, test runs, freezing.

use std::{
    ffi::{CString, c_long},
    io,
    os::{
        fd::{AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd},
        unix::ffi::OsStrExt as _,
    },
    path::Path,
    time::Duration,
};

use weir_abi::Plain;
use weir_model::Nanos;

// Commands: `enum bpf_cmd` of linux/bpf.h.
const BPF_MAP_CREATE: c_long = 0;
const BPF_MAP_LOOKUP_ELEM: c_long = 1;
const BPF_MAP_UPDATE_ELEM: c_long = 2;
const BPF_PROG_LOAD: c_long = 5;
const BPF_OBJ_PIN: c_long = 6;
const BPF_OBJ_GET: c_long = 7;
const BPF_PROG_TEST_RUN: c_long = 10;
const BPF_PROG_GET_FD_BY_ID: c_long = 13;
const BPF_OBJ_GET_INFO_BY_FD: c_long = 15;
const BPF_PROG_QUERY: c_long = 16;
const BPF_MAP_FREEZE: c_long = 22;
const BPF_MAP_LOOKUP_BATCH: c_long = 24;
const BPF_MAP_UPDATE_BATCH: c_long = 26;
const BPF_MAP_DELETE_BATCH: c_long = 27;
const BPF_LINK_CREATE: c_long = 28;
const BPF_LINK_UPDATE: c_long = 29;
const BPF_LINK_DETACH: c_long = 34;

/// `BPF_MAP_TYPE_PERCPU_ARRAY` of `enum bpf_map_type`.
pub(crate) const PER_CPU_ARRAY: u32 = 6;
/// `BPF_MAP_TYPE_HASH` of the same.
pub(crate) const HASH: u32 = 1;
/// `BPF_MAP_TYPE_PROG_ARRAY` of the same.
pub(crate) const PROGRAM_ARRAY: u32 = 3;
/// `BPF_XDP` of `enum bpf_attach_type`.
pub(crate) const ATTACH_XDP: u32 = 37;
/// `BPF_TCX_INGRESS` of the same.
pub(crate) const ATTACH_TCX_INGRESS: u32 = 46;
/// `BPF_TCX_EGRESS`.
pub(crate) const ATTACH_TCX_EGRESS: u32 = 47;
/// `BPF_F_RDONLY`: the descriptor cannot write.
const READ_ONLY: u32 = 1 << 3;

/// Opens a pinned object.
pub(crate) fn open_pinned(path: &Path) -> io::Result<OwnedFd> {
    open(path, 0)
}

/// Opens a pinned map for reading only.
pub(crate) fn open_pinned_read_only(path: &Path) -> io::Result<OwnedFd> {
    open(path, READ_ONLY)
}

#[repr(C)]
struct ObjectAttributes {
    path: u64,
    fd: u32,
    flags: u32,
}

fn open(path: &Path, flags: u32) -> io::Result<OwnedFd> {
    let path = c_path(path)?;
    let attributes = ObjectAttributes {
        path: path.as_ptr() as u64,
        fd: 0,
        flags,
    };
    bpf_fd(BPF_OBJ_GET, &attributes)
}

/// Pins an object.
pub(crate) fn pin(fd: BorrowedFd<'_>, path: &Path) -> io::Result<()> {
    let path = c_path(path)?;
    let attributes = ObjectAttributes {
        path: path.as_ptr() as u64,
        fd: raw(fd),
        flags: 0,
    };
    bpf(BPF_OBJ_PIN, &attributes).map(drop)
}

#[repr(C)]
struct ElementAttributes {
    map: u32,
    reserved: u32,
    key: u64,
    value: u64,
    flags: u64,
}

impl ElementAttributes {
    fn new(map: BorrowedFd<'_>, key: &u32, value: u64) -> Self {
        Self {
            map: raw(map),
            reserved: 0,
            key: std::ptr::from_ref(key) as u64,
            value,
            flags: 0,
        }
    }
}

/// Reads the value of a key.
///
/// # Safety
///
/// The map's keys must have four bytes, and `value` must have room for one value. For per-CPU maps, it must
/// have room for the values of all CPUs, each rounded up to eight bytes.
pub(crate) unsafe fn lookup(map: BorrowedFd<'_>, key: u32, value: &mut [u64]) -> io::Result<()> {
    let attributes = ElementAttributes::new(map, &key, value.as_mut_ptr() as u64);
    bpf(BPF_MAP_LOOKUP_ELEM, &attributes).map(drop)
}

#[repr(C)]
#[derive(Default)]
struct BatchAttributes {
    /// The key before the first one; null for the beginning.
    before: u64,
    last: u64,
    keys: u64,
    values: u64,
    count: u32,
    map: u32,
    element_flags: u64,
    flags: u64,
}

/// Reads keys and values that follow the key `at`, or from the beginning if `is_first`, and advances `at`.
/// Returns their number, and true if the map ends with them.
///
/// # Safety
///
/// `at` must have the length of a key, and `keys` and `values` room for `most` entries.
pub(crate) unsafe fn read_batch(
    map: BorrowedFd<'_>,
    (at, is_first): (&mut [u8], bool),
    keys: &mut [u8],
    values: &mut [u8],
    most: usize,
) -> io::Result<(usize, bool)> {
    let before = at.to_vec();
    let mut attributes = BatchAttributes {
        before: if is_first { 0 } else { before.as_ptr() as u64 },
        last: at.as_mut_ptr() as u64,
        keys: keys.as_mut_ptr() as u64,
        values: values.as_mut_ptr() as u64,
        count: u32::try_from(most).map_err(|_| io::ErrorKind::InvalidInput)?,
        map: raw(map),
        ..BatchAttributes::default()
    };
    let is_end = match bpf_mut(BPF_MAP_LOOKUP_BATCH, &mut attributes) {
        Ok(_) => false,
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        Err(error) => return Err(error),
    };
    Ok((attributes.count as usize, is_end))
}

/// Sets the values of `count` keys.
///
/// # Safety
///
/// `keys` and `values` must have `count` entries of the map's lengths.
pub(crate) unsafe fn update_batch(
    map: BorrowedFd<'_>,
    keys: &[u8],
    values: &[u8],
    count: usize,
) -> io::Result<()> {
    change_batch(
        BPF_MAP_UPDATE_BATCH,
        map,
        keys,
        values.as_ptr() as u64,
        count,
    )
}

/// Removes `count` keys.
///
/// # Safety
///
/// `keys` must have `count` entries of the map's length.
pub(crate) unsafe fn delete_batch(
    map: BorrowedFd<'_>,
    keys: &[u8],
    count: usize,
) -> io::Result<()> {
    change_batch(BPF_MAP_DELETE_BATCH, map, keys, 0, count)
}

fn change_batch(
    command: c_long,
    map: BorrowedFd<'_>,
    keys: &[u8],
    values: u64,
    count: usize,
) -> io::Result<()> {
    if count == 0 {
        return Ok(());
    }
    let mut attributes = BatchAttributes {
        keys: keys.as_ptr() as u64,
        values,
        count: u32::try_from(count).map_err(|_| io::ErrorKind::InvalidInput)?,
        map: raw(map),
        ..BatchAttributes::default()
    };
    bpf_mut(command, &mut attributes).map(drop)
}

/// Reads consecutive values of an array, from `first` on, until `keys` is full.
///
/// # Errors
///
/// [`io::ErrorKind::UnexpectedEof`] if the array is too short; otherwise the error of the system call.
///
/// # Safety
///
/// As for [`lookup`], with room for the values of all keys.
pub(crate) unsafe fn lookup_batch(
    map: BorrowedFd<'_>,
    first: u32,
    keys: &mut [u32],
    values: *mut u8,
) -> io::Result<()> {
    let before = first.checked_sub(1);
    let mut last = 0_u32;
    let count = u32::try_from(keys.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    let mut attributes = BatchAttributes {
        before: before
            .as_ref()
            .map_or(0, |key| std::ptr::from_ref(key) as u64),
        last: std::ptr::from_mut(&mut last) as u64,
        keys: keys.as_mut_ptr() as u64,
        values: values as u64,
        count,
        map: raw(map),
        ..BatchAttributes::default()
    };
    match bpf_mut(BPF_MAP_LOOKUP_BATCH, &mut attributes) {
        // `NotFound` marks the end of the array.
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ if attributes.count < count => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}

/// Sets the value of a key.
///
/// # Safety
///
/// As for [`lookup`].
pub(crate) unsafe fn update(map: BorrowedFd<'_>, key: u32, value: &[u64]) -> io::Result<()> {
    let attributes = ElementAttributes::new(map, &key, value.as_ptr() as u64);
    bpf(BPF_MAP_UPDATE_ELEM, &attributes).map(drop)
}

/// Makes a map read-only for user space, permanently.
pub(crate) fn freeze(map: BorrowedFd<'_>) -> io::Result<()> {
    bpf(BPF_MAP_FREEZE, &raw(map)).map(drop)
}

/// Opens a loaded program by its id.
pub(crate) fn program_by_id(id: u32) -> io::Result<OwnedFd> {
    #[repr(C)]
    struct Attributes {
        id: u32,
        next_id: u32,
        flags: u32,
    }
    let attributes = Attributes {
        id,
        next_id: 0,
        flags: 0,
    };
    bpf_fd(BPF_PROG_GET_FD_BY_ID, &attributes)
}

/// Attaches a program to an interface through a new link, and returns the link.
pub(crate) fn link(
    program: BorrowedFd<'_>,
    interface: u32,
    attach_type: u32,
    flags: u32,
) -> io::Result<OwnedFd> {
    #[repr(C)]
    struct Attributes {
        program: u32,
        interface: u32,
        attach_type: u32,
        flags: u32,
    }
    let attributes = Attributes {
        program: raw(program),
        interface,
        attach_type,
        flags,
    };
    bpf_fd(BPF_LINK_CREATE, &attributes)
}

/// Returns the ids of the programs at a tcx hook, in the order in which they run. Kernels without tcx refuse.
pub(crate) fn tcx_programs(interface: u32, attach_type: u32) -> io::Result<Vec<u32>> {
    /// `BPF_MPROG_MAX`.
    const MAX_PROGRAMS: usize = 64;
    #[repr(C)]
    #[derive(Default)]
    struct Attributes {
        interface: u32,
        attach_type: u32,
        flags: [u32; 2],
        ids: u64,
        count: u32,
        /// The kernel writes the revision into the last two words.
        rest: [u32; 9],
    }
    let mut ids = vec![0; MAX_PROGRAMS];
    let mut attributes = Attributes {
        interface,
        attach_type,
        ids: ids.as_mut_ptr() as u64,
        count: MAX_PROGRAMS as u32,
        ..Attributes::default()
    };
    bpf_mut(BPF_PROG_QUERY, &mut attributes)?;
    ids.truncate(attributes.count as usize);
    Ok(ids)
}

/// Creates an array of programs.
pub(crate) fn create_program_array(entries: u32) -> io::Result<OwnedFd> {
    let word = size_of::<u32>() as u32;
    bpf_fd(BPF_MAP_CREATE, &[PROGRAM_ARRAY, word, word, entries])
}

/// An instruction of BPF (RFC 9669).
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Instruction {
    pub(crate) code: u8,
    /// The source in the upper four bits, and the destination in the lower ones.
    pub(crate) registers: u8,
    pub(crate) offset: i16,
    pub(crate) constant: i32,
}

/// Returns true if the kernel accepts an XDP program that runs these instructions and then returns.
pub(crate) fn accepts_xdp(instructions: &[Instruction], has_frags: bool) -> bool {
    const XDP: u32 = 6;
    const HAS_FRAGS: u32 = 1 << 5;
    accepts(
        instructions,
        XDP,
        ATTACH_XDP,
        if has_frags { HAS_FRAGS } else { 0 },
    )
}

/// The same for a tc program.
pub(crate) fn accepts_tc(instructions: &[Instruction]) -> bool {
    const CLASSIFIER: u32 = 3;
    accepts(instructions, CLASSIFIER, 0, 0)
}

fn accepts(instructions: &[Instruction], kind: u32, attach_type: u32, flags: u32) -> bool {
    const CLEAR_RESULT: u8 = 0xb7;
    const EXIT: u8 = 0x95;
    #[repr(C)]
    #[derive(Default)]
    struct Attributes {
        kind: u32,
        count: u32,
        instructions: u64,
        licence: u64,
        log_and_version: [u32; 5],
        flags: u32,
        name_and_interface: [u32; 5],
        attach_type: u32,
    }
    let end = [CLEAR_RESULT, EXIT].map(|code| Instruction {
        code,
        registers: 0,
        offset: 0,
        constant: 0,
    });
    let program = [instructions, &end].concat();
    let attributes = Attributes {
        kind,
        count: program.len() as u32,
        instructions: program.as_ptr() as u64,
        licence: c"Dual MIT/GPL".as_ptr() as u64,
        flags,
        attach_type,
        ..Attributes::default()
    };
    bpf_fd(BPF_PROG_LOAD, &attributes).is_ok()
}

/// Replaces the program of a link atomically.
pub(crate) fn link_update(link: BorrowedFd<'_>, program: BorrowedFd<'_>) -> io::Result<()> {
    #[repr(C)]
    struct Attributes {
        link: u32,
        program: u32,
        flags: u32,
        old_program: u32,
    }
    let attributes = Attributes {
        link: raw(link),
        program: raw(program),
        flags: 0,
        old_program: 0,
    };
    bpf(BPF_LINK_UPDATE, &attributes).map(drop)
}

/// Detaches a link's program before the call returns. Dropping the last reference does so too, but later, from
/// a work queue (`bpf_link_put` in `kernel/bpf/syscall.c`).
pub(crate) fn link_detach(link: BorrowedFd<'_>) -> io::Result<()> {
    bpf(BPF_LINK_DETACH, &raw(link)).map(drop)
}

/// Runs a program once on `data`, which it may change. Returns the program's result.
pub(crate) fn test_run(program: BorrowedFd<'_>, data: &mut [u8]) -> io::Result<u32> {
    let size = u32::try_from(data.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    let mut attributes = TestRunAttributes {
        program: raw(program),
        size_in: size,
        size_out: size,
        data_in: data.as_ptr() as u64,
        data_out: data.as_mut_ptr() as u64,
        repeat: 1,
        ..TestRunAttributes::default()
    };
    bpf_mut(BPF_PROG_TEST_RUN, &mut attributes)?;
    Ok(attributes.returned)
}

/// Runs a program once on a packet of which only the first `linear` bytes are directly readable (Linux 6.18).
/// Returns the program's result.
pub(crate) fn test_run_scattered(
    program: BorrowedFd<'_>,
    data: &[u8],
    linear: u32,
) -> io::Result<u32> {
    // `struct xdp_md`: `data`, `data_end`, and fields that stay zero.
    let context = [0, linear, 0, 0, 0, 0_u32];
    let mut attributes = TestRunAttributes {
        program: raw(program),
        size_in: u32::try_from(data.len()).map_err(|_| io::ErrorKind::InvalidInput)?,
        data_in: data.as_ptr() as u64,
        repeat: 1,
        context_size_in: size_of_val(&context) as u32,
        context_in: context.as_ptr() as u64,
        ..TestRunAttributes::default()
    };
    bpf_mut(BPF_PROG_TEST_RUN, &mut attributes)?;
    Ok(attributes.returned)
}

/// Returns the mean duration of `runs` runs on `data`, in nanoseconds.
pub(crate) fn test_run_cost(program: BorrowedFd<'_>, data: &[u8], runs: u32) -> io::Result<u32> {
    let mut attributes = TestRunAttributes {
        program: raw(program),
        size_in: u32::try_from(data.len()).map_err(|_| io::ErrorKind::InvalidInput)?,
        data_in: data.as_ptr() as u64,
        repeat: runs,
        ..TestRunAttributes::default()
    };
    bpf_mut(BPF_PROG_TEST_RUN, &mut attributes)?;
    Ok(attributes.duration)
}

#[repr(C)]
#[derive(Default)]
struct TestRunAttributes {
    program: u32,
    returned: u32,
    size_in: u32,
    size_out: u32,
    data_in: u64,
    data_out: u64,
    repeat: u32,
    duration: u32,
    context_size_in: u32,
    context_size_out: u32,
    context_in: u64,
    context_out: u64,
    flags: u32,
    cpu: u32,
    batch_size: u32,
    reserved: u32,
}

/// The beginning of `struct bpf_link_info`, for XDP and tcx.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkInfo {
    pub(crate) kind: u32,
    pub(crate) id: u32,
    pub(crate) program_id: u32,
    reserved: u32,
    /// 0 if the interface is gone.
    pub(crate) interface: u32,
    reserved_at_end: u32,
}

/// The beginning of `struct bpf_map_info`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MapInfo {
    pub(crate) kind: u32,
    pub(crate) id: u32,
    pub(crate) key_size: u32,
    pub(crate) value_size: u32,
    pub(crate) max_entries: u32,
    pub(crate) flags: u32,
}

/// The beginning of `struct bpf_prog_info`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProgramInfo {
    pub(crate) kind: u32,
    pub(crate) id: u32,
    reserved: [u64; 5],
    created_by: u32,
    /// On input, the capacity of the buffer; on output, the number of maps that the program uses.
    map_count: u32,
    /// The address of the buffer for the maps' ids.
    map_ids: u64,
    name: [u8; 16],
}

impl ProgramInfo {
    pub(crate) fn name(&self) -> String {
        let end = self.name.iter().position(|byte| *byte == 0);
        String::from_utf8_lossy(&self.name[..end.unwrap_or(self.name.len())]).into_owned()
    }
}

// SAFETY: the structure consists of integers without padding.
unsafe impl Plain for LinkInfo {}
// SAFETY: the structure consists of integers without padding.
unsafe impl Plain for MapInfo {}
// SAFETY: the structure consists of integers without padding.
unsafe impl Plain for ProgramInfo {}

const _: () = {
    assert!(std::mem::offset_of!(LinkInfo, interface) == 16);
    assert!(std::mem::offset_of!(ProgramInfo, map_count) == 52);
    assert!(std::mem::offset_of!(ProgramInfo, map_ids) == 56);
    assert!(std::mem::offset_of!(ProgramInfo, name) == 64);
};

/// Reads the kernel's information about an object. The kernel fills as much of the structure as it has.
pub(crate) fn info<T: Plain + Default>(object: BorrowedFd<'_>) -> io::Result<T> {
    let mut info = T::default();
    fill(object, &mut info)?;
    Ok(info)
}

/// Maximum number of maps in a program, as in the kernel (`MAX_USED_MAPS`).
const MAX_MAPS_OF_A_PROGRAM: usize = 64;

/// Returns the ids of the maps that a program uses.
pub(crate) fn maps_of(program: BorrowedFd<'_>) -> io::Result<Vec<u32>> {
    let mut ids = [0_u32; MAX_MAPS_OF_A_PROGRAM];
    let mut info = ProgramInfo {
        map_count: MAX_MAPS_OF_A_PROGRAM as u32,
        map_ids: ids.as_mut_ptr() as u64,
        ..ProgramInfo::default()
    };
    fill(program, &mut info)?;
    Ok(ids.into_iter().take(info.map_count as usize).collect())
}

fn fill<T: Plain>(object: BorrowedFd<'_>, info: &mut T) -> io::Result<()> {
    #[repr(C)]
    struct Attributes {
        fd: u32,
        length: u32,
        info: u64,
    }
    let mut attributes = Attributes {
        fd: raw(object),
        length: size_of::<T>() as u32,
        info: std::ptr::from_mut(info) as u64,
    };
    bpf_mut(BPF_OBJ_GET_INFO_BY_FD, &mut attributes).map(drop)
}

/// Returns the time on `CLOCK_BOOTTIME`, the clock of grants.
#[must_use]
pub fn now() -> Nanos {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the call fills the structure. It cannot fail: the clock exists since Linux 2.6.39.
    unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
    Nanos(time.tv_sec.cast_unsigned() * 1_000_000_000 + time.tv_nsec.cast_unsigned())
}

/// Returns an unpredictable number.
pub(crate) fn random() -> io::Result<u64> {
    let mut bytes = [0_u8; 8];
    // SAFETY: the call gets a buffer and its length.
    let filled = unsafe { libc::getrandom(bytes.as_mut_ptr().cast(), bytes.len(), 0) };
    match usize::try_from(filled) {
        Ok(8) => Ok(u64::from_ne_bytes(bytes)),
        Ok(_) => Err(io::ErrorKind::UnexpectedEof.into()),
        Err(_) => Err(io::Error::last_os_error()),
    }
}

/// Time after which every packet has been processed, for kernels that cannot tell. It is far longer than a
/// packet takes.
const MAX_DECISION_TIME: Duration = Duration::from_millis(50);

/// Waits until all packets that are being processed are finished.
///
/// The programs run in an RCU read-side critical section, and this command of `membarrier(2)` waits until all
/// of them have ended. It needs no privileges. Kernels with isolated CPUs (`nohz_full`) do not support it; then
/// a pause is enough, since a packet takes less than a microsecond.
pub(crate) fn wait_for_packets() {
    const MEMBARRIER_CMD_GLOBAL: c_long = 1;
    // SAFETY: the call takes no pointers.
    let result =
        unsafe { libc::syscall(libc::SYS_membarrier, MEMBARRIER_CMD_GLOBAL, 0 as c_long, 0) };
    if result < 0 {
        std::thread::sleep(MAX_DECISION_TIME);
    }
}

fn raw(fd: BorrowedFd<'_>) -> u32 {
    fd.as_raw_fd().cast_unsigned()
}

fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(path.as_os_str().as_bytes()).map_err(|_| io::ErrorKind::InvalidInput.into())
}

fn bpf_fd<T>(command: c_long, attributes: &T) -> io::Result<OwnedFd> {
    let fd = bpf(command, attributes)?;
    let fd = i32::try_from(fd).map_err(|_| io::ErrorKind::InvalidData)?;
    // SAFETY: the kernel created this descriptor just now.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

fn bpf<T>(command: c_long, attributes: &T) -> io::Result<c_long> {
    // SAFETY: all commands that use this function only read the attributes, whose length is `size_of`. The
    // kernel treats missing fields as zero.
    unsafe { call(command, std::ptr::from_ref(attributes).cast_mut()) }
}

fn bpf_mut<T>(command: c_long, attributes: &mut T) -> io::Result<c_long> {
    // SAFETY: the kernel writes only within `size_of`, and within the buffers in the attributes.
    unsafe { call(command, attributes) }
}

unsafe fn call<T>(command: c_long, attributes: *mut T) -> io::Result<c_long> {
    // SAFETY: ensured by the caller.
    let result =
        unsafe { libc::syscall(libc::SYS_bpf, command, attributes, size_of::<T>() as c_long) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(result)
}
