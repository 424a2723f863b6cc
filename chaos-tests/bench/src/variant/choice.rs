//! All variants by name.

use std::path::PathBuf;

use anyhow::Result;

use super::{
    allowance::Allowance,
    banning::Banning,
    edge::{Edge, Tool},
    installed::Installed,
    netfilter::{self, Drops},
    program,
    weir::Weir,
};
use crate::{frame::Family, testbed::Site};

/// A program or tool that drops packets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Variant {
    /// An XDP program that only drops.
    BareDrop,
    /// An XDP program that only passes packets.
    BarePass,
    /// An XDP program that reads a word of the headers and drops.
    TouchingDrop,
    /// A tc program that only drops.
    TcDrop,
    /// An XDP program of the usual design with one bucket for all sources.
    XdpAggregate,
    /// An XDP program of the usual design with an LRU hash from source to bucket.
    XdpLru,
    /// The same with a limit that no source reaches, so that packets pass.
    XdpLruWithin,
    /// An XDP program with a plain hash from source to bucket.
    XdpHash,
    /// An nftables rule at netdev ingress that only drops.
    NftDrop,
    /// An nftables rule at netdev ingress with a dynamic set and `limit rate over`.
    Nft,
    /// The same with a limit that no source reaches. It drops packets within the limit, to count them.
    NftWithin,
    /// An iptables rule in the raw table that only drops.
    IptablesDrop,
    /// An iptables rule in the raw table with `hashlimit`.
    Hashlimit,
    /// The same in the manner of [`Self::NftWithin`].
    HashlimitWithin,
    /// A tool with banned addresses.
    Banning(Banning),
    /// The edge policy.
    Edge(Edge),
    /// Weir with a path to its daemon; two builds are two variants.
    Weir(Weir, PathBuf),
}

impl Variant {
    /// Returns its name in reports.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::BareDrop => "bare-drop".to_owned(),
            Self::BarePass => "bare-pass".to_owned(),
            Self::TouchingDrop => "touching-drop".to_owned(),
            Self::TcDrop => "tc-drop".to_owned(),
            Self::XdpAggregate => "xdp-aggregate".to_owned(),
            Self::XdpLru | Self::XdpLruWithin => "xdp-lru".to_owned(),
            Self::XdpHash => "xdp-hash".to_owned(),
            Self::NftDrop => "nft-drop".to_owned(),
            Self::Nft | Self::NftWithin => "nft".to_owned(),
            Self::IptablesDrop => "iptables-drop".to_owned(),
            Self::Hashlimit | Self::HashlimitWithin => "hashlimit".to_owned(),
            Self::Banning(banning) => banning.name(),
            Self::Edge(edge) => edge.name().to_owned(),
            Self::Weir(weir, _) => weir.name.to_owned(),
        }
    }

    /// Returns the variant at the same hook that only drops, or only passes.
    pub(crate) const fn floor(&self) -> Self {
        match self {
            Self::TcDrop => Self::TcDrop,
            Self::NftDrop | Self::Nft | Self::NftWithin | Self::Banning(Banning::NftSet(_)) => {
                Self::NftDrop
            }
            Self::IptablesDrop | Self::Hashlimit | Self::HashlimitWithin => Self::IptablesDrop,
            Self::Edge(edge) => match edge.tool {
                Tool::Nft => Self::NftDrop,
                Tool::WeirAtTc => Self::TcDrop,
                Tool::Weir | Tool::WeirForCpus(_) if edge.passes => Self::BarePass,
                Tool::Weir | Tool::WeirForCpus(_) => Self::BareDrop,
            },
            _ => Self::BareDrop,
        }
    }

    /// Returns true if it has a bucket for each source.
    pub(crate) const fn is_keyed(&self) -> bool {
        match self {
            Self::XdpLru | Self::XdpLruWithin | Self::XdpHash => true,
            Self::Nft | Self::NftWithin | Self::Hashlimit | Self::HashlimitWithin => true,
            Self::Edge(_) => true,
            Self::Weir(weir, _) => weir.keyed.is_some(),
            _ => false,
        }
    }

    /// Returns true if it is Weir's edge policy at tc.
    pub(crate) fn is_edge_at_tc(&self) -> bool {
        matches!(self, Self::Edge(edge) if edge.tool == Tool::WeirAtTc)
    }

    /// Sets the variant up.
    pub(crate) fn install(
        &self,
        site: &Site,
        family: Family,
        allowance: Allowance,
    ) -> Result<Box<dyn Installed>> {
        let installed: Box<dyn Installed> = match self {
            Self::BareDrop => Box::new(program::Xdp::attach(site, "bare_drop", allowance)?),
            Self::BarePass => Box::new(program::Xdp::attach(site, "bare_pass", allowance)?),
            Self::TouchingDrop => Box::new(program::Xdp::attach(site, "touching_drop", allowance)?),
            Self::TcDrop => Box::new(program::Tc::attach(site)?),
            Self::XdpAggregate => {
                Box::new(program::Xdp::attach(site, "aggregate_limit", allowance)?)
            }
            Self::XdpLru => Box::new(program::Xdp::attach(site, "lru_limit", allowance)?),
            Self::XdpLruWithin => Box::new(program::Xdp::attach(
                site,
                "lru_limit",
                Allowance::EVERYTHING,
            )?),
            Self::XdpHash => Box::new(program::Xdp::attach(site, "hash_limit", allowance)?),
            Self::NftDrop => Box::new(netfilter::Nft::set_up(site, "", "drop")?),
            Self::Nft => Box::new(netfilter::Nft::limit(
                site,
                family,
                Drops::Above(allowance),
            )?),
            Self::NftWithin => Box::new(netfilter::Nft::limit(site, family, Drops::Within)?),
            Self::IptablesDrop => Box::new(netfilter::Iptables::set_up(site, "")?),
            Self::Hashlimit => Box::new(netfilter::Iptables::hashlimit(
                site,
                Drops::Above(allowance),
            )?),
            Self::HashlimitWithin => Box::new(netfilter::Iptables::hashlimit(site, Drops::Within)?),
            Self::Banning(banning) => banning.install(site)?,
            Self::Edge(edge) => edge.install(site)?,
            Self::Weir(weir, weir_node) => Box::new(weir.start(site, allowance, weir_node)?),
        };
        Ok(installed)
    }
}

/// Counts and consumes the packets that an XDP program passes at a site.
pub(crate) fn count_behind(site: &Site) -> Result<Box<dyn Installed>> {
    Ok(Box::new(program::Tc::attach(site)?))
}
