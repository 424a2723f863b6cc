//! Compiles the messages of Envoy, and of gRPC's services for health and reflection.

use std::{env, error::Error, fs, path::Path};

const ROOT: &str = "proto";
/// The options of jemalloc for transparent huge pages.
const HUGE_PAGES: &str = include_str!("../.cargo/malloc.conf");

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}");
    // This package is half of the time of an installation. Huge pages for the compiler's allocator shorten it, unless
    // the user has chosen other options.
    if env::var_os("MALLOC_CONF").is_none() {
        println!("cargo::rustc-env=MALLOC_CONF={}", HUGE_PAGES.trim_end());
    }
    // Cargo keeps the files of the last run, so the code of a removed package would still compile.
    let output = env::var("OUT_DIR")?;
    fs::remove_dir_all(&output)?;
    fs::create_dir(&output)?;
    // Weir serves the first three without tonic. Tests play the server of the last.
    for (file, has_client, has_server) in [
        ("ratelimit.proto", true, false),
        ("health.proto", true, false),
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
    let schema = protox::Compiler::new([ROOT.as_ref(), output])?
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
