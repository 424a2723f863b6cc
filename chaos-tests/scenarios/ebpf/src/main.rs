//! Kernel programs of the test lab. None of them shares code with the programs that it measures.
//!
//! - [`receive`] counts packets before and behind a limiter;
//! - [`floor`] has minimal programs, and [`rival`] common designs of limiters;
//! - [`neighbour`] has programs that share an interface with a limiter.
//!
//! Large maps of the benchmarks are declared with one entry, and the loader sets their size. So a receiver
//! does not allocate them.
#![no_std]
#![no_main]

mod floor;
mod neighbour;
mod receive;
mod rival;

#[cfg(not(test))]
#[panic_handler]
fn panic(_info: &core::panic::PanicInfo) -> ! {
    loop {}
}

/// The licence, which the kernel requires for some helpers.
#[unsafe(link_section = "license")]
#[unsafe(no_mangle)]
static LICENSE: [u8; 13] = *b"Dual MIT/GPL\0";
