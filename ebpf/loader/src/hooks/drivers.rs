//! The demands of drivers for native XDP. A link does not return the driver's own reason for a refusal.
//!
//! They are from the drivers' sources in Linux 6.1 and 6.12, for pages of 4 KiB. They explain and predict; a start
//! lets the driver decide, unless it may [skip the program](skips_program).

use std::fs;

use super::topology::Topology;
use crate::{
    ethtool::{self, Channels, Feature, Settings},
    netlink::{self, Link},
    preflight,
};

/// The drivers with native XDP in Linux 6.1. From 6.3 on, each driver declares its support.
const WITH_XDP: &str = "atlantic bnxt_en bonding cpsw cpsw-switch ena fsl_dpa fsl_dpaa2_eth fsl_enetc funeth hv_netvsc \
    i40e ice igb igc ixgbe ixgbevf mana mlx4_en mlx5_core mtk_soc_eth mvneta mvpp2 netsec nfp nicvf qede rvu_nicpf sfc \
    sfc_siena st_gmac st_mac100 tun veth virtio_net";
/// The modes of a bond without native XDP, by their numbers.
const BOND_MODES: [(u8, &str); 3] = [(3, "broadcast"), (5, "balance-tlb"), (6, "balance-alb")];
/// The modes `balance-xor` and `802.3ad`, which have none with the hash policy `vlan+srcmac`.
const HASHING_BOND_MODES: [u8; 2] = [2, 4];
const VLAN_AND_SOURCE_MAC: u8 = 5;
/// The largest MTU whose frames fit into a page beside the kernel's own data.
const ONE_PAGE_MTU: u32 = 3_506;

/// A network card with everything that its driver's decision depends on.
struct Card<'a> {
    link: &'a Link,
    settings: Settings,
    /// The major and the minor version of Linux.
    kernel: (u32, u32),
    /// True if the program supports frames in several buffers.
    has_frags: bool,
    lacks_mergeable_buffers: bool,
}

/// Returns what keeps an interface from native XDP, each with a remedy if there is one. It is empty if nothing is known
/// to do so.
pub(super) fn obstacles(link: &Link, topology: &Topology, has_frags: bool) -> Vec<String> {
    if !link.is_ethernet() {
        return vec!["its packets have no Ethernet header".to_owned()];
    }
    if let Some((_, mode)) = BOND_MODES
        .iter()
        .find(|(mode, _)| link.bond_mode == Some(*mode))
    {
        return vec![format!("a bond in the mode {mode} has no native XDP")];
    }
    let hashes = HASHING_BOND_MODES.map(Some).contains(&link.bond_mode);
    if hashes && link.bond_hash_policy == Some(VLAN_AND_SOURCE_MAC) {
        return vec!["a bond with the hash policy vlan+srcmac has no native XDP".to_owned()];
    }
    let card = Card::read(link, has_frags);
    let mut found = card.demands();
    if matches!(link.kind.as_str(), "bond" | "") {
        for member in topology.directly_below(link) {
            let of_member = obstacles(member, topology, has_frags).into_iter();
            found.extend(of_member.map(|obstacle| format!("on {}, {obstacle}", member.name)));
        }
    }
    let driver = card.settings.driver.as_str();
    let is_listed = || WITH_XDP.split_whitespace().any(|one| one == driver);
    // A bond declares no support before its first member joins, and a veth only what its peer allows.
    let declared =
        netlink::has_native_xdp(link.index).filter(|_| !matches!(driver, "bonding" | "veth"));
    // The format of its queues decides for gve, and no setting helps then.
    if driver == "gve" && declared == Some(false) {
        found.clear();
    }
    if found.is_empty() && !declared.unwrap_or_else(is_listed) {
        found.push(match (link.kind.as_str(), driver) {
            ("", "") => "its driver has no native XDP".to_owned(),
            ("", driver) => format!("the driver {driver} has no native XDP on this kernel"),
            (kind, _) => format!("an interface of the kind {kind} has no native XDP"),
        });
    }
    found
}

/// Returns the reason why the driver of an interface, or of one of its members, may accept a native program and never
/// run it.
pub(super) fn skips_program(link: &Link, topology: &Topology) -> Option<String> {
    let of_member = |member: &Link| {
        Some(format!(
            "on {}, {}",
            member.name,
            skips_program(member, topology)?
        ))
    };
    let own = Card::read(link, true).skips_program();
    own.or_else(|| {
        topology
            .directly_below(link)
            .into_iter()
            .find_map(of_member)
    })
}

/// Returns true if a virtio card is known to lack the feature `VIRTIO_NET_F_MRG_RXBUF`.
fn lacks_mergeable_buffers(link: &Link) -> bool {
    const MERGEABLE_BUFFERS: usize = 15;
    let read = |file| {
        fs::read_to_string(format!("/sys/class/net/{}/{file}", link.name)).unwrap_or_default()
    };
    // sysfs may be that of another network namespace. It has one digit for each feature.
    read("ifindex").trim().parse() == Ok(link.index)
        && read("device/features").as_bytes().get(MERGEABLE_BUFFERS) == Some(&b'0')
}

/// Returns the likely causes of a refusal that [`obstacles`] does not explain.
pub(super) fn guesses(link: &Link, error: &std::io::Error) -> Vec<String> {
    let card = Card::read(link, true);
    let name = &link.name;
    let queues = card.settings.channels.receive + card.settings.channels.combined;
    if link.kind == "veth" && error.raw_os_error() == Some(libc::ENOSPC) {
        return vec![format!(
            "its peer sends on more queues than the {queues} that it receives on: `ethtool -L {name} rx N`, or make the \
             pair with as many `numrxqueues`"
        )];
    }
    let mut found = Vec::from_iter(card.lro().into_iter().chain(card.hardware_gro()));
    found.push(format!(
        "the driver may not support XDP with an MTU of {} or with {queues} queues; see `dmesg`",
        link.mtu
    ));
    found
}

/// Returns a note if the driver merges packets without telling the kernel their size.
pub(super) fn silent_merging(link: &Link) -> Option<String> {
    let card = Card::read(link, true);
    let is_silent = matches!(
        card.settings.driver.as_str(),
        "atlantic" | "hinic" | "hv_netvsc"
    );
    let lro = card.lro().filter(|_| is_silent)?;
    Some(format!(
        "the limits count a long frame as packets of the MTU, so smaller ones exceed them while {lro}"
    ))
}

/// Returns the largest MTU at which a card gives its XDP program up, if the present one is above it. Linux before 6.3
/// checks the MTU of virtio also for a removal, and cannot report the failure.
pub(super) fn mtu_that_keeps_program(link: &Link) -> Option<u32> {
    if link.kind == "bond" {
        let links = netlink::links().unwrap_or_default();
        let members = links
            .iter()
            .filter(|member| member.master == Some(link.index));
        return members.filter_map(mtu_that_keeps_program).min();
    }
    let card = Card::read(link, true);
    let most = card.max_mtu().filter(|most| link.mtu > *most);
    most.filter(|_| card.settings.driver == "virtio_net")
}

impl<'a> Card<'a> {
    fn read(link: &'a Link, has_frags: bool) -> Self {
        let settings = ethtool::settings(&link.name);
        Self {
            link,
            lacks_mergeable_buffers: settings.driver == "virtio_net"
                && lacks_mergeable_buffers(link),
            settings,
            kernel: preflight::kernel_version(),
            has_frags,
        }
    }

    /// Without mergeable buffers, virtio receives into chains of pages as soon as the hypervisor offers large packets, and
    /// has no XDP for those. Xen's frontend reports success without attaching if its backend lacks XDP.
    fn skips_program(&self) -> Option<String> {
        let card = match self.settings.driver.as_str() {
            "virtio_net" if self.lacks_mergeable_buffers => {
                "a virtio card without mergeable buffers"
            }
            "vif" => "Xen's driver vif",
            _ => return None,
        };
        Some(format!(
            "{card} accepts an XDP program, but may never run it"
        ))
    }

    fn demands(&self) -> Vec<String> {
        // No setting helps then.
        if let Some(reason) = self.skips_program() {
            return vec![reason];
        }
        let driver = self.settings.driver.as_str();
        let lacks_xdp = match driver {
            "gve" => self.kernel < (6, 4),
            "vmxnet3" => self.kernel < (6, 6),
            _ => false,
        };
        if lacks_xdp {
            return Vec::new();
        }
        let name = &self.link.name;
        let mtu = self.link.mtu;
        let too_large = self.max_mtu().filter(|most| mtu > *most);
        let demands = [
            too_large.map(|most| {
                format!("MTU {mtu} is above {most}: `ip link set dev {name} mtu {most}`")
            }),
            self.channels(),
            match driver {
                "gve" | "hv_netvsc" | "ixgbe" | "mlx5_core" => self.lro(),
                _ => None,
            },
            match driver {
                "mlx5_core" => self.hardware_gro(),
                // The driver switches it off by itself if it can.
                "virtio_net" if self.settings.hardware_gro == Feature::Fixed => self.hardware_gro(),
                _ => None,
            },
        ];
        demands.into_iter().flatten().collect()
    }

    /// Returns the largest MTU, if the driver needs each frame in one buffer.
    fn max_mtu(&self) -> Option<u32> {
        let (most, with_frags_from) = match self.settings.driver.as_str() {
            "ena" => (3_498, None),
            "gve" => (2_032, None),
            "hv_netvsc" | "mana" => (ONE_PAGE_MTU, None),
            "ixgbe" => (3_050, None),
            "vmxnet3" => (3_494, None),
            "virtio_net" if self.kernel < (6, 3) => (4_064, None),
            "virtio_net" => (ONE_PAGE_MTU, Some((6, 3))),
            "ice" => (3_046, Some((6, 3))),
            "i40e" => (3_050, Some((6, 4))),
            "mlx5_core" => (3_498, Some((6, 4))),
            "bnxt_en" => (3_502, Some((5, 19))),
            _ => return None,
        };
        let takes_frags = with_frags_from.is_some_and(|version| self.kernel >= version);
        (!(self.has_frags && takes_frags)).then_some(most)
    }

    /// Some drivers need a queue for XDP beside each one that they send on.
    fn channels(&self) -> Option<String> {
        let name = &self.link.name;
        let Channels {
            receive,
            transmit,
            combined,
        } = self.settings.channels;
        let max = self.settings.max_channels;
        let (used, all, arguments) = match self.settings.driver.as_str() {
            "ena" => (
                combined,
                max.combined,
                format!("combined {}", max.combined / 2),
            ),
            "gve" if receive != transmit => {
                let most = receive.min(transmit).min(max.transmit / 2).max(1);
                return Some(format!(
                    "it receives on {receive} channels and sends on {transmit}: `ethtool -L {name} rx {most} tx {most}`"
                ));
            }
            "gve" => (
                receive.max(transmit),
                max.transmit,
                format!("rx {0} tx {0}", max.transmit / 2),
            ),
            "bnxt_en" if combined == 0 && receive != 0 => {
                return Some(format!(
                    "its channels are not combined: `ethtool -L {name} rx 0 tx 0 combined {receive}`"
                ));
            }
            _ => return None,
        };
        match all / 2 {
            most if used <= most => None,
            0 => Some("it has only one channel, and XDP needs a second one".to_owned()),
            most => Some(format!(
                "{used} of {all} channels are in use, at most {most} may be: `ethtool -L {name} {arguments}`"
            )),
        }
    }

    fn lro(&self) -> Option<String> {
        self.merging(self.settings.lro, "lro")
    }

    fn hardware_gro(&self) -> Option<String> {
        self.merging(self.settings.hardware_gro, "rx-gro-hw")
    }

    fn merging(&self, state: Feature, feature: &str) -> Option<String> {
        let name = &self.link.name;
        match state {
            Feature::Off => None,
            Feature::On => Some(format!(
                "it merges received packets: `ethtool -K {name} {feature} off`"
            )),
            Feature::Fixed => Some(format!(
                "it merges received packets, and {feature} cannot be switched off"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demands(
        driver: &str,
        kernel: (u32, u32),
        mtu: u32,
        change: impl FnOnce(&mut Card<'_>),
    ) -> Vec<String> {
        let link = Link {
            name: "eth0".to_owned(),
            mtu,
            ..Link::default()
        };
        let settings = Settings {
            driver: driver.to_owned(),
            ..Settings::default()
        };
        let mut card = Card {
            link: &link,
            settings,
            kernel,
            has_frags: true,
            lacks_mergeable_buffers: false,
        };
        change(&mut card);
        card.demands()
    }

    #[test]
    fn the_default_machine_of_ec2_gets_numbers_and_commands() {
        let with_channels = |used, all| {
            move |card: &mut Card<'_>| {
                card.settings.channels.combined = used;
                card.settings.max_channels.combined = all;
            }
        };
        assert_eq!(
            demands("ena", (6, 12), 9_001, with_channels(4, 4)),
            [
                "MTU 9001 is above 3498: `ip link set dev eth0 mtu 3498`",
                "4 of 4 channels are in use, at most 2 may be: `ethtool -L eth0 combined 2`"
            ]
        );
        assert_eq!(demands("ena", (6, 12), 3_498, with_channels(2, 4)), [""; 0]);
        assert!(!demands("ena", (6, 1), 1_500, with_channels(1, 1))[0].contains("ethtool"));
    }

    #[test]
    fn jumbo_frames_depend_on_the_kernel_and_on_the_program() {
        assert_eq!(demands("virtio_net", (6, 1), 9_000, |_| {}).len(), 1);
        assert_eq!(demands("virtio_net", (6, 12), 9_000, |_| {}).len(), 0);
        assert_eq!(
            demands("virtio_net", (6, 12), 9_000, |card| card.has_frags = false).len(),
            1
        );
    }

    #[test]
    fn drivers_that_may_skip_the_program_get_no_other_advice() {
        let unmergeable = |card: &mut Card<'_>| card.lacks_mergeable_buffers = true;
        for found in [
            demands("virtio_net", (6, 1), 9_000, unmergeable),
            demands("vif", (6, 12), 1_500, |_| {}),
        ] {
            assert!(
                found.len() == 1 && found[0].ends_with("may never run it"),
                "{found:?}"
            );
        }
    }

    #[test]
    fn no_command_is_advised_that_cannot_work() {
        let with_gro = |state| move |card: &mut Card<'_>| card.settings.hardware_gro = state;
        assert_eq!(
            demands("virtio_net", (6, 1), 1_500, with_gro(Feature::On)),
            [""; 0]
        );
        assert_eq!(
            demands("virtio_net", (6, 1), 1_500, with_gro(Feature::Fixed)),
            ["it merges received packets, and rx-gro-hw cannot be switched off"]
        );
        // A lower MTU would not help a driver without XDP.
        assert_eq!(demands("gve", (6, 1), 8_896, |_| {}), [""; 0]);
    }
}
