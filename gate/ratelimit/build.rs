//! Compiles the messages of Envoy, and of gRPC's service for reflection.

use std::{env, error::Error, fs, path::Path};

const ROOT: &str = "proto";
/// The folder of the health service, which reflection describes too.
const HEALTH_ROOT: &str = "../serving/proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}");
    println!("cargo::rerun-if-changed={HEALTH_ROOT}");
    // Cargo keeps the files of the last run, so the code of a removed package would still compile.
    let output = env::var("OUT_DIR")?;
    fs::remove_dir_all(&output)?;
    fs::create_dir(&output)?;
    // Weir serves the first two without tonic. Tests play the server of the last.
    for (file, has_client, has_server) in [
        ("ratelimit.proto", true, false),
        ("reflection.proto", false, false),
        ("discovery.proto", true, true),
    ] {
        tonic_prost_build::configure()
            .build_transport(false)
            .build_client(has_client)
            .build_server(has_server)
            .compile_fds(protox::compile([file], [ROOT])?)?;
    }
    write_schema(Path::new(&output))
}

/// Writes the descriptors that reflection serves.
fn write_schema(output: &Path) -> Result<(), Box<dyn Error>> {
    let alpha = fs::read_to_string(format!("{ROOT}/reflection.proto"))?
        .replace("grpc.reflection.v1;", "grpc.reflection.v1alpha;");
    fs::write(output.join("reflection_alpha.proto"), alpha)?;
    let schema = protox::Compiler::new([ROOT.as_ref(), HEALTH_ROOT.as_ref(), output])?
        .include_imports(true)
        .open_files([
            "ratelimit.proto",
            "health.proto",
            "reflection.proto",
            "reflection_alpha.proto",
        ])?
        .encode_file_descriptor_set();
    Ok(fs::write(output.join("schema.bin"), schema)?)
}
