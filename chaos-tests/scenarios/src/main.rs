//! `weir-chaos`: creates fleets of real kernels on one machine, for demonstrations, manual tests and fault
//! injection.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    weir_chaos::cli::main()
}
