//! The counters of the present CPU, which are in a per-CPU array or, beyond its end, in a hash map.

use core::{hint::cold_path, ptr};

use aya_ebpf::{
    bindings::BPF_NOEXIST,
    btf_maps::{HashMap, PerCpuArray},
    helpers::generated::{bpf_get_smp_processor_id, bpf_map_lookup_elem, bpf_map_update_elem},
};
use weir_abi::{CounterKey, LimitCounters};

use crate::maps::SPARSE;

/// The first value of any counters.
#[unsafe(link_section = ".rodata")]
static ZEROS: [u64; size_of::<LimitCounters>() / 8] = [0; _];

/// Updates the counters with this index. They are this CPU's own, and nothing interrupts one of Weir's ingress
/// programs with another.
#[inline(always)]
pub(crate) fn update<T, const ENTRIES: usize>(
    array: &PerCpuArray<T, ENTRIES>,
    more: &HashMap<CounterKey, T, 1, SPARSE>,
    index: &u32,
    count: impl FnOnce(&mut T),
) {
    const { assert!(size_of::<T>() <= size_of_val(&ZEROS)) };
    // SAFETY: these are a map, and a key of its size.
    let mut counters = unsafe { bpf_map_lookup_elem(address(array), ptr::from_ref(index).cast()) };
    if counters.is_null() {
        cold_path();
        // SAFETY: a reference is valid. The index is read again, so that no register has to keep it.
        counters = find_or_add(address(more), unsafe { ptr::read_volatile(index) });
        if counters.is_null() {
            return;
        }
    }
    // SAFETY: a value of one of the two maps, which both have this type.
    count(unsafe { &mut *counters.cast() });
}

/// Returns this CPU's entry of a hash map; null if the map is full. A separate function in the kernel, since most hosts
/// never need it.
#[inline(never)]
fn find_or_add(map: *mut core::ffi::c_void, index: u32) -> *mut core::ffi::c_void {
    // SAFETY: the helpers get a map, a key of its size, and at least as many bytes as a value has.
    unsafe {
        let cpu = bpf_get_smp_processor_id();
        let key = CounterKey { index, cpu };
        let key = (&raw const key).cast();
        let found = bpf_map_lookup_elem(map, key);
        if !found.is_null() {
            return found;
        }
        bpf_map_update_elem(map, key, ZEROS.as_ptr().cast(), BPF_NOEXIST.into());
        bpf_map_lookup_elem(map, key)
    }
}

#[inline(always)]
const fn address<M>(map: &M) -> *mut core::ffi::c_void {
    ptr::from_ref(map).cast_mut().cast()
}
