//! Gives the compiler's allocator huge pages, unless the user has chosen other options. That shortens the LTO of this
//! package's programs, which is the longest step of an installation.

use std::env;

/// The options of jemalloc for transparent huge pages.
const HUGE_PAGES: &str = include_str!("../.cargo/malloc.conf");

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var_os("MALLOC_CONF").is_none() {
        println!("cargo::rustc-env=MALLOC_CONF={}", HUGE_PAGES.trim_end());
    }
}
