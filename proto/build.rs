//! Compiles the `.proto` files with a compiler written in Rust, so that no `protoc` is needed.

use std::{error::Error, path::Path};

const ROOT: &str = "proto";
/// Each file with the codec for its messages.
const FILES: [(&str, &str); 4] = [
    ("weir/admin/v1/admin.proto", "tonic_prost::ProstCodec"),
    (
        "weir/coordination/v1/coordination.proto",
        "crate::coordination::codec::Bounded",
    ),
    ("weir/gate/v1/gate.proto", "tonic_prost::ProstCodec"),
    ("weir/locks/v1/locks.proto", "tonic_prost::ProstCodec"),
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}");
    for (file, codec) in FILES {
        let descriptors = protox::compile([file], [Path::new(ROOT)])?;
        // Callers provide the transport: TCP between nodes, a unix socket for the operator.
        tonic_prost_build::configure()
            .build_transport(false)
            .codec_path(codec)
            .compile_fds(descriptors)?;
    }
    Ok(())
}
