//! The work of the running kernel's verifier. `cargo xtask hosts test` measures it on others.

use std::path::Path;

use aya::programs::ProgramInfo;
use weir_abi::maps;
use weir_loader::AttachMode;

use crate::kernel_support::{TestHost, ip, upgrade::Build};

/// The verifier must follow fewer instructions of the packet program. It gives up at a million.
const PACKET_BOUND: u32 = include!("../../xdp/verifier-bound");
/// The same for the other programs. They exceed it if the verifier walks through the body of their
/// loops in each round, which slows down every start.
const REQUEST_BOUND: u32 = 20_000;

#[test]
fn the_verifier_follows_a_bounded_number_of_instructions() {
    TestHost::run(|host| {
        host.wire("near", "far");
        ip(&["link", "add", "br0", "type", "bridge"]);
        let options = host.options_in(AttachMode::Auto, &["near", "br0"]);
        let _loaded = host.load(&options).unwrap();
        let build = Build::current(options.sizes.limit_slots, options.sizes.key_slots);
        let layout = host.bpffs().join("weir/test").join(build.layout());
        for (name, bound) in [
            (maps::XDP_PROGRAM, PACKET_BOUND),
            (maps::TC_PROGRAM, PACKET_BOUND),
            (maps::EGRESS_PROGRAM, REQUEST_BOUND),
            (maps::INSTALL_PROGRAM, REQUEST_BOUND),
            (maps::SWEEP_PROGRAM, REQUEST_BOUND),
        ] {
            assert_below(&layout, name, bound);
        }
    });
}

/// The other layout has the barriers of arm64 on any machine.
#[test]
fn the_programs_with_barriers_keep_the_same_bound() {
    for (mode, name) in [
        (AttachMode::Native, maps::XDP_PROGRAM),
        (AttachMode::Tc, maps::TC_PROGRAM),
    ] {
        TestHost::run(|host| {
            host.wire("near", "far");
            let options = host.options_in(mode, &["near"]);
            let build = Build::other(options.sizes.limit_slots, options.sizes.key_slots);
            let _loaded = build.load(&options).unwrap();
            let layout = host.bpffs().join("weir/test").join(build.layout());
            assert_below(&layout, name, PACKET_BOUND);
        });
    }
}

fn assert_below(layout: &Path, name: &str, bound: u32) {
    let program = ProgramInfo::from_pin(layout.join(name)).unwrap();
    let count = program.verified_instruction_count().unwrap();
    println!("{name}: {count} verified instructions");
    assert!(
        count < bound,
        "{name}: {count} verified instructions; expected fewer than {bound}"
    );
}
