//! The other programs on an interface. Weir never removes or replaces one.

use std::os::fd::AsFd as _;

use super::watch::Watch;
use crate::{
    attachment::{Attachment, Place},
    netlink::{self, filters},
    sys,
};

/// An XDP program of somebody else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Neighbour {
    pub(super) id: u32,
    /// Reading it needs `CAP_SYS_ADMIN`.
    pub(super) name: Option<String>,
}

impl Neighbour {
    pub(super) fn of(id: u32) -> Self {
        let info = sys::program_by_id(id)
            .and_then(|program| sys::info::<sys::ProgramInfo>(program.as_fd()));
        let name = info
            .ok()
            .map(|info| info.name())
            .filter(|name| !name.is_empty());
        Self { id, name }
    }
}

impl std::fmt::Display for Neighbour {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{name} (id {})", self.id),
            None => write!(f, "with the id {}", self.id),
        }
    }
}

/// Returns the note for the tc hook behind an XDP program.
pub(super) fn behind_xdp(program: &Neighbour) -> String {
    format!(
        "the XDP program {program} runs first, and Weir limits only what it passes; `chain` in [xdp] of the node file \
         puts Weir first"
    )
}

/// The programs that run before Weir's at tc, as far as only a start with privileges can know them.
#[derive(Debug)]
pub(super) struct Earlier {
    interface: u32,
    xdp: Option<Neighbour>,
    tcx: Vec<Neighbour>,
}

impl Earlier {
    pub(super) fn find(own: &Attachment) -> Self {
        let xdp = netlink::attached(own.interface).unwrap_or_default();
        let tcx = sys::tcx_programs(own.interface, Place::Tc.at_tc().1).unwrap_or_default();
        let tcx = tcx.into_iter().take_while(|id| *id != own.program_id);
        Self {
            interface: own.interface,
            xdp: xdp.first().map(|one| Neighbour::of(one.program_id)),
            tcx: tcx.map(Neighbour::of).collect(),
        }
    }

    /// Returns a note for each program that runs before Weir's now. It needs no privileges.
    pub(super) fn notes(&self, own: &Watch) -> Vec<String> {
        let xdp = netlink::attached(self.interface).unwrap_or_default();
        let mut notes = Vec::from_iter(xdp.iter().map(|one| match &self.xdp {
            Some(known) if known.id == one.program_id => behind_xdp(known),
            _ => behind_xdp(&Neighbour::of(one.program_id)),
        }));
        let mut at_tc = Vec::from_iter(self.tcx.iter().map(|program| format!("program {program}")));
        if let Watch::Filter(position) = *own {
            let all = filters::list(position.interface, position.direction).unwrap_or_default();
            let mut earlier = Vec::from_iter(
                all.iter()
                    .take_while(|one| one.position != position)
                    .map(|one| {
                        let name = if one.name.is_empty() {
                            &one.kind
                        } else {
                            &one.name
                        };
                        format!("filter {name} (pref {})", one.position.priority)
                    }),
            );
            earlier.dedup();
            at_tc.extend(earlier);
        }
        let note =
            |what| format!("the tc {what} runs first, and Weir limits only what it hands on");
        notes.extend(at_tc.into_iter().map(note));
        notes
    }
}
