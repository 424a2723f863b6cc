//! Compiles the messages of Envoy and of gRPC's health service.

use std::error::Error;

const ROOT: &str = "proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}");
    // Weir serves the first two without tonic. Tests play the server of the third.
    for (file, has_server) in [
        ("ratelimit.proto", false),
        ("health.proto", false),
        ("discovery.proto", true),
    ] {
        tonic_prost_build::configure()
            .build_transport(false)
            .build_server(has_server)
            .compile_fds(protox::compile([file], [ROOT])?)?;
    }
    Ok(())
}
