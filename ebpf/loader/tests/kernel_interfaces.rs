//! Interfaces on which limits would not work, or that refuse the program, and the advice in the errors.

use weir_loader::{AttachMode, LoadError, LoadOptions};

use crate::kernel_support::{TestHost, ip};

const MODES: [AttachMode; 2] = [AttachMode::Native, AttachMode::Generic];

fn refusal(host: &TestHost, interface: &str, mode: AttachMode) -> LoadError {
    let options = LoadOptions {
        mode,
        ..host.options(&[interface])
    };
    host.load(&options).unwrap_err()
}

#[test]
fn interfaces_without_ethernet_headers_are_refused() {
    TestHost::run(|host| {
        host.wire("near", "far");
        ip(&["tuntap", "add", "dev", "tun0", "mode", "tun"]);
        for mode in MODES {
            let error = refusal(host, "tun0", mode);
            assert!(
                matches!(error, LoadError::NoEthernetHeader { .. }),
                "{error}"
            );
            let text = error.to_string();
            assert!(text.contains("tun0 (tun, type 65534)"), "{text}");
            assert!(text.contains("attach to far and near instead"), "{text}");
        }
    });
}

#[test]
fn a_bridge_is_refused_in_favour_of_its_ports() {
    TestHost::run(|host| {
        host.wire("near", "far");
        host.wire("left", "right");
        ip(&["link", "add", "br0", "type", "bridge"]);
        for port in ["near", "left"] {
            ip(&["link", "set", port, "master", "br0"]);
        }
        for mode in MODES {
            let text = refusal(host, "br0", mode).to_string();
            assert!(text.contains("attach to left and near instead"), "{text}");
            assert!(!text.contains("--xdp-mode generic"), "{text}");
        }
        // The remedy in the message works.
        let ports = LoadOptions {
            mode: AttachMode::Generic,
            ..host.options(&["near", "left"])
        };
        host.load(&ports).unwrap();
    });
}

#[test]
fn too_few_queues_are_reported() {
    TestHost::run(|host| {
        // Without explicit numbers, both ends would start with one queue.
        let few = ["link", "add", "few", "numtxqueues", "4", "numrxqueues", "1"];
        let many = ["type", "veth", "peer", "name", "many", "numtxqueues", "4"];
        ip(&[&few[..], &many[..]].concat());
        let error = refusal(host, "few", AttachMode::Native);
        assert!(matches!(error, LoadError::NativeRefused { .. }), "{error}");
        let text = error.to_string();
        assert!(
            text.contains("more queues than the 1 that it receives on"),
            "{text}"
        );
        assert!(text.contains("dmesg"), "{text}");
    });
}
