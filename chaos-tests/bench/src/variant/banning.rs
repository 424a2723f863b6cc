//! Tools that drop banned addresses. None of these addresses is a source of the flood.

use std::{
    env::consts::ARCH,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow};
use aya::{
    EbpfLoader,
    maps::{PerCpuHashMap, PerCpuValues},
};
use weir_chaos::resources;
use weir_loader::{AttachMode, Dataplane, Interfaces, LoadOptions};
use weir_model::{Nanos, prefix::Prefix};

use super::{installed::Installed, kernel::XdpDrops, netfilter::Nft, program::Xdp};
use crate::{footprint::DIRECTORY, testbed::Site};

/// The bit in the map of `xdp-filter` that makes it compare an address with sources.
const XDP_FILTER_SOURCE: u64 = 1;

/// A tool with a number of banned IPv4 addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Banning {
    /// Weir's packet path without limits.
    Weir(u32),
    /// The program of `xdp-filter`, without its dispatcher, and with a map that has room for these addresses.
    XdpFilter(u32),
    /// An nftables set with timeouts at netdev ingress. A further rule drops what passes, to count it.
    NftSet(u32),
}

impl Banning {
    /// Returns its name in reports.
    pub(super) fn name(self) -> String {
        match self {
            Self::Weir(bans) => format!("weir-{bans}-bans"),
            Self::XdpFilter(bans) => format!("xdp-filter-{bans}-bans"),
            Self::NftSet(bans) => format!("nft-{bans}-bans"),
        }
    }

    pub(super) fn install(self, site: &Site) -> Result<Box<dyn Installed>> {
        Ok(match self {
            Self::Weir(bans) => Box::new(WeirWithBans::attach(site, bans)?),
            Self::XdpFilter(bans) => Box::new(xdp_filter(site, bans)?),
            Self::NftSet(bans) => {
                let elements = addresses(bans).map(|address| format!("{address} timeout 1d"));
                let elements = elements.collect::<Vec<_>>().join(",\n");
                let set = format!(
                    "set banned {{ type ipv4_addr; flags timeout; elements = {{ {elements} }} }}"
                );
                Box::new(Nft::set_up(site, &set, "ip saddr @banned drop\ndrop")?)
            }
        })
    }
}

/// Returns different addresses that are spread over 11.0.0.0/8.
fn addresses(count: u32) -> impl Iterator<Item = Ipv4Addr> {
    const SPREAD: u32 = 0x9e37_79b1;
    (0..count).map(|number| Ipv4Addr::from_bits(11 << 24 | number.wrapping_mul(SPREAD) & 0xff_ffff))
}

/// Mounts a file system for the pins of a site. The benchmark's footprint removes it.
pub(super) fn bpffs(site: &Site) -> Result<PathBuf> {
    let bpffs = Path::new(DIRECTORY).join(format!("{}.bpf", site.interface));
    resources::mount_bpffs(&bpffs)?;
    Ok(bpffs)
}

fn xdp_filter(site: &Site, bans: u32) -> Result<Xdp> {
    let mut loader = EbpfLoader::new();
    loader.default_map_pin_directory(bpffs(site)?);
    loader.map_max_entries("filter_ipv4", bans);
    // `xdp-filter load --features ipv4,ipv6` attaches this program of Debian's `libxdp1`.
    let path = format!("/usr/lib/{ARCH}-linux-gnu/bpf/xdpfilt_alw_ip.o");
    let mut object = loader.load_file(&path).context(path)?;
    let map = object
        .map_mut("filter_ipv4")
        .context("xdp-filter lacks its map")?;
    let mut map: PerCpuHashMap<_, u32, u64> = map.try_into()?;
    let cpus = aya::util::nr_cpus().map_err(|(path, error)| anyhow!("{path}: {error}"))?;
    for address in addresses(bans) {
        let flags = PerCpuValues::try_from(vec![XDP_FILTER_SOURCE; cpus.get() as usize])?;
        map.insert(&address.to_bits().to_be(), flags, 0)?;
    }
    Xdp::attach_from(site, object, "xdpfilt_alw_ip")
}

/// Weir's program without a daemon, which has no part in the cost of a packet.
struct WeirWithBans {
    _dataplane: Dataplane,
    drops: XdpDrops,
}

impl WeirWithBans {
    fn attach(site: &Site, bans: u32) -> Result<Self> {
        let options = LoadOptions {
            mode: AttachMode::Native,
            ..LoadOptions::new(
                Interfaces::Named(vec![site.interface.clone()]),
                bpffs(site)?,
            )
        };
        let mut dataplane = site.namespace.inside(|| weir_loader::load(&options))??;
        for address in addresses(bans) {
            let prefix = Prefix::containing(address.into(), 32).context("not an IPv4 address")?;
            dataplane.set_ban(prefix, Nanos::NEVER);
        }
        while dataplane.write_bans(weir_loader::now())? > 0 {}
        Ok(Self {
            _dataplane: dataplane,
            drops: XdpDrops::at(site)?,
        })
    }
}

impl Installed for WeirWithBans {
    fn dropped(&mut self) -> Result<u64> {
        self.drops.dropped()
    }
}
