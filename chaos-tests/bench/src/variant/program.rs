//! Variants that use the lab's own kernel programs.

use std::ffi::CString;

use anyhow::{Context as _, Result};
use aya::{
    Ebpf, EbpfLoader,
    maps::{MapData, PerCpuArray},
    programs::{SchedClassifier, TcAttachType, tc},
};

use super::{
    allowance::{Allowance, TABLE_ENTRIES},
    installed::Installed,
    kernel::XdpDrops,
};
use crate::testbed::Site;

fn load(tables: &[&str], allowance: Allowance) -> Result<Ebpf> {
    let emission_ns = allowance.emission_ns();
    let tolerance_ns = emission_ns * u64::from(allowance.burst - 1);
    let mut loader = EbpfLoader::new();
    loader.override_global("EMISSION_NS", &emission_ns, true);
    loader.override_global("TOLERANCE_NS", &tolerance_ns, true);
    for table in tables {
        loader.map_max_entries(table, TABLE_ENTRIES);
    }
    loader
        .load(weir_chaos::receiver::object())
        .context("cannot load the lab's programs")
}

/// An XDP program on an interface. Dropping it detaches the program.
pub(super) struct Xdp {
    _program: Ebpf,
    drops: XdpDrops,
}

impl Xdp {
    pub(super) fn attach(site: &Site, name: &str, allowance: Allowance) -> Result<Self> {
        let tables: &[&str] = match name {
            "lru_limit" => &["LRU_BUCKETS"],
            "hash_limit" => &["HASH_BUCKETS"],
            _ => &[],
        };
        Self::attach_from(site, load(tables, allowance)?, name)
    }

    /// Attaches a program of any object.
    pub(super) fn attach_from(site: &Site, mut object: Ebpf, name: &str) -> Result<Self> {
        let program: &mut aya::programs::Xdp = object
            .program_mut(name)
            .context("the object lacks this program")?
            .try_into()?;
        program.load()?;
        let interface = CString::new(site.interface.as_str())?;
        site.namespace
            .inside(|| program.attach(&interface, aya::programs::XdpMode::Driver))?
            .with_context(|| format!("cannot attach {name}"))?;
        Ok(Self {
            _program: object,
            drops: XdpDrops::at(site)?,
        })
    }
}

impl Installed for Xdp {
    fn dropped(&mut self) -> Result<u64> {
        self.drops.dropped()
    }
}

/// The tc program on an interface. Dropping it detaches the program.
pub(super) struct Tc {
    _program: Ebpf,
    dropped: PerCpuArray<MapData, u64>,
}

impl Tc {
    pub(super) fn attach(site: &Site) -> Result<Self> {
        let mut object = load(&[], Allowance::NEXT_TO_NOTHING)?;
        let program: &mut SchedClassifier = object
            .program_mut("tc_drop")
            .context("the object lacks this program")?
            .try_into()?;
        program.load()?;
        let interface = CString::new(site.interface.as_str())?;
        site.namespace
            .inside(|| -> Result<()> {
                tc::qdisc_add_clsact(&interface)?;
                let parent = TcAttachType::Ingress.into();
                let options = tc::NlOptions::default();
                program.attach(&interface, tc::TcAttach::Netlink { parent, options })?;
                Ok(())
            })?
            .context("cannot attach the tc program")?;
        let dropped = object
            .take_map("DROPPED")
            .context("the object lacks this map")?;
        Ok(Self {
            _program: object,
            dropped: dropped.try_into()?,
        })
    }
}

impl Installed for Tc {
    fn dropped(&mut self) -> Result<u64> {
        Ok(self.dropped.get(&0, 0)?.iter().sum())
    }
}
