//! Weir beside the XDP programs of others: behind them at tc, and before them with a chain.

use std::path::Path;

use weir_loader::{AttachMode, Chain, Hook, LoadError, LoadOptions, detach, plan};

use crate::kernel_support::{
    TestHost, Wire,
    peer::{BURST, Peer, SEVEN},
    sh, udp, wait_for,
};

/// Pins an XDP program with this verdict, and without support for fragments.
fn pin_program(path: &Path, verdict: u8) {
    use std::os::fd::{FromRawFd as _, OwnedFd};
    const LOAD: libc::c_long = 5;
    const PIN: libc::c_long = 6;
    const XDP: u64 = 6;
    // The instructions `r0 = verdict` and `exit`.
    let code = [0xb7, 0, 0, 0, verdict, 0, 0, 0, 0x95, 0, 0, 0, 0, 0, 0, 0];
    // The parts of `union bpf_attr`. The ninth word ends with the expected type of attachment, `BPF_XDP`.
    let mut load = [
        XDP | 2 << 32,
        code.as_ptr() as u64,
        c"MIT".as_ptr() as u64,
        0,
        0,
        0,
        0,
        0,
        37 << 32,
    ];
    load[6] = u64::from_le_bytes(*b"other\0\0\0");
    let path = std::ffi::CString::new(path.to_str().unwrap()).unwrap();
    // SAFETY: each call gets the size of its attributes, whose pointers are valid meanwhile.
    unsafe {
        let program = libc::syscall(libc::SYS_bpf, LOAD, load.as_ptr(), size_of_val(&load));
        assert!(program >= 0, "{}", std::io::Error::last_os_error());
        let _closed = OwnedFd::from_raw_fd(program as i32);
        let pin = [path.as_ptr() as u64, program as u64];
        assert_eq!(
            libc::syscall(libc::SYS_bpf, PIN, pin.as_ptr(), size_of_val(&pin)),
            0
        );
    }
}

const PASS: u8 = 2;
const DROP: u8 = 1;
const SEND_BACK: u8 = 3;

fn mount(host: &TestHost) -> String {
    let bpffs = host.bpffs().display().to_string();
    sh(&format!("mkdir {bpffs}; mount -t bpf bpf {bpffs}"));
    bpffs
}

#[test]
fn a_foreign_program_stays_and_weir_limits_what_it_passes() {
    TestHost::run(|host| {
        let peer = Peer::behind("near", 0);
        let bpffs = mount(host);
        pin_program(&host.bpffs().join("other"), PASS);
        sh(&format!("ip link set near xdpdrv pinned {bpffs}/other"));
        let before = sh("ip link show near");
        let error = host.load(&host.options(&["near"])).unwrap_err();
        assert!(matches!(error, LoadError::OtherProgram { .. }), "{error}");

        let options = host.options_in(AttachMode::Auto, &["near"]);
        let planned = plan(&options).unwrap().interfaces.remove(0);
        let mut dataplane = host.enforce(&options, SEVEN);
        let state = dataplane.take_coverage().unwrap().states().remove(0);
        assert_eq!((planned.hook, state.hook), (Some(Hook::Tc), Hook::Tc));
        for text in [error.to_string(), planned.reason, state.reason] {
            assert!(
                text.contains("XDP program other (id") && text.contains("`chain`"),
                "{text}"
            );
        }
        assert_eq!(peer.delivers(50), BURST);
        drop(dataplane);
        detach(&options.bpffs, "test").unwrap();
        assert_eq!(sh("ip link show near"), before);
    });
}

fn chained(host: &TestHost, name: &str, has_frags: bool) -> LoadOptions {
    let path = host.bpffs().join(name);
    LoadOptions {
        chain: Some(Chain { path, has_frags }),
        ..host.options_in(AttachMode::Auto, &["near"])
    }
}

#[test]
fn packets_that_pass_go_to_the_lowest_entry_of_the_chain() {
    TestHost::run(|host| {
        host.wire("near", "far");
        // A veth receives what is sent back only if it has a queue for that.
        sh("ethtool -K far gro on");
        let options = chained(host, "chain", false);
        let dataplane = host.enforce(&options, SEVEN);
        let (near, far) = (Wire::open("near"), Wire::open("far"));
        let bpffs = host.bpffs().display().to_string();
        let register = |index: u8, verdict| {
            pin_program(&host.bpffs().join(format!("p{index}")), verdict);
            sh(&format!(
                "bpftool map update pinned {bpffs}/chain key {index} 0 0 0 value pinned {bpffs}/p{index}"
            ));
        };
        far.send(&udp(5_000));
        wait_for("a frame passes the empty chain", || near.drain() == 1);
        register(5, DROP);
        register(2, SEND_BACK);
        (0..50).for_each(|_| far.send(&udp(5_000)));
        wait_for("all frames", || {
            dataplane.counters().unwrap().totals.received.packets == 51
        });
        let mut returned = 0;
        wait_for("the admitted frames return", || {
            returned += far.drain();
            returned >= BURST - 1
        });
        assert_eq!((returned, near.drain()), (BURST - 1, 0));

        drop(dataplane);
        detach(&options.bpffs, "test").unwrap();
        assert!(sh(&format!("bpftool map dump pinned {bpffs}/chain")).contains("Found 2 elements"));
        let error = host.load(&chained(host, "chain", true)).unwrap_err();
        assert!(
            error.to_string().contains("`chain_frags = false`") && error.needs_operator(),
            "{error}"
        );
        drop(host.load(&chained(host, "new", true)).unwrap());
    });
}

#[test]
fn a_chain_of_another_kind_is_refused_with_its_kind() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let bpffs = mount(host);
        sh(&format!(
            "bpftool map create {bpffs}/map type lru_hash key 4 value 4 entries 8 name map"
        ));
        pin_program(&host.bpffs().join("program"), PASS);
        for (name, kind) in [
            ("map", "a map of the kind lru_hash"),
            ("program", "it is a program"),
        ] {
            let error = host.load(&chained(host, name, false)).unwrap_err();
            assert!(error.to_string().contains(kind), "{error}");
            assert_eq!(
                plan(&chained(host, name, false)).unwrap_err().to_string(),
                error.to_string()
            );
            assert!(!sh("ip link show near").contains("xdp"));
        }
    });
}

#[test]
fn an_interface_whose_packets_miss_the_program_is_a_problem_beside_a_busy_one() {
    TestHost::run(|host| {
        host.wire("near", "far");
        host.wire("busy", "sender");
        host.wire("idle", "silent");
        let bpffs = mount(host);
        pin_program(&host.bpffs().join("other"), DROP);
        sh(&format!("ip link set near xdpdrv pinned {bpffs}/other"));
        let options = host.options_in(AttachMode::Auto, &["near", "busy", "idle"]);
        let mut dataplane = host.enforce(&options, SEVEN);
        let mut coverage = dataplane.take_coverage().unwrap();
        let senders = ["far", "sender"].map(Wire::open);
        let mut problems_after_traffic = || {
            let received = || dataplane.totals().unwrap().received.packets;
            let before = received();
            for sender in &senders {
                (0..20).for_each(|_| sender.send(&udp(5_000)));
            }
            wait_for("the frames of `busy`", || received() >= before + 20);
            coverage.check_traffic();
            coverage.problems()
        };
        wait_for("a problem", || !problems_after_traffic().is_empty());
        assert_eq!(
            problems_after_traffic(),
            [
                "near receives packets, but none reaches the limits: another program or filter takes them first"
            ]
        );
        sh("ip link set near xdpdrv off");
        wait_for("its end", || problems_after_traffic().is_empty());
        for _ in 0..5 {
            assert_eq!(problems_after_traffic(), [""; 0]);
        }
    });
}
