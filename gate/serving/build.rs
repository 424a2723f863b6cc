//! Compiles the messages of gRPC's health service.

use std::error::Error;

const ROOT: &str = "proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}");
    // Weir serves it without tonic.
    tonic_prost_build::configure()
        .build_transport(false)
        .build_server(false)
        .compile_fds(protox::compile(["health.proto"], [ROOT])?)?;
    Ok(())
}
