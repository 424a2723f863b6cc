//! One program on one interface, which outlives the daemon.
//!
//! XDP and tcx have links, which are pinned. A filter of `clsact` has none, so a symbolic link in its place records
//! the filter's position.

use std::{
    fs, io,
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::fs::symlink,
    },
    path::{Path, PathBuf},
};

use weir_abi::maps;

use crate::{
    netlink::{
        self,
        filters::{self, Direction, Filter, Position},
    },
    options::Hook,
    sys,
};

// Flags of linux/if_link.h and linux/bpf.h.
const XDP_FLAGS_SKB_MODE: u32 = 1 << 1;
const XDP_FLAGS_DRV_MODE: u32 = 1 << 2;
const BEFORE_ALL_OTHERS: u32 = 1 << 3;

/// The places of Weir's programs on an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Xdp,
    Tc,
    Egress,
}

impl Place {
    pub(crate) const ALL: [Self; 3] = [Self::Xdp, Self::Tc, Self::Egress];

    pub(crate) const fn of(hook: Hook) -> Self {
        match hook {
            Hook::Native | Hook::Generic => Self::Xdp,
            Hook::Tc => Self::Tc,
        }
    }

    /// Returns the start of the names of its pins. Versions without tc know only the first.
    pub(crate) const fn prefix(self) -> &'static str {
        match self {
            Self::Xdp => "link-",
            Self::Tc => "tc-",
            Self::Egress => "egress-",
        }
    }

    /// Returns the name under which its program is pinned.
    pub(crate) const fn program(self) -> &'static str {
        match self {
            Self::Xdp => maps::XDP_PROGRAM,
            Self::Tc => maps::TC_PROGRAM,
            Self::Egress => maps::EGRESS_PROGRAM,
        }
    }

    /// Returns the place of a pin, and the rest of its name; `None` if it is no attachment.
    pub(crate) fn of_pin(path: &Path) -> Option<(Self, &str)> {
        let name = path.file_name()?.to_str()?;
        let rest = |place: Self| Some((place, name.strip_prefix(place.prefix())?));
        Self::ALL.into_iter().find_map(rest)
    }

    /// Returns the direction for `clsact`, and the type for tcx.
    pub(crate) const fn at_tc(self) -> (Direction, u32) {
        match self {
            Self::Egress => (Direction::Egress, sys::ATTACH_TCX_EGRESS),
            Self::Xdp | Self::Tc => (Direction::Ingress, sys::ATTACH_TCX_INGRESS),
        }
    }
}

/// An attachment with its pin.
#[derive(Debug)]
pub(crate) struct Attachment {
    path: PathBuf,
    pub(crate) place: Place,
    /// The index of the interface; 0 if the interface or the attachment was gone when this was opened.
    pub(crate) interface: u32,
    pub(crate) program_id: u32,
    handle: Handle,
}

#[derive(Debug)]
enum Handle {
    Link(OwnedFd),
    Filter {
        position: Position,
        /// True if Weir has added the qdisc, so that the last filter takes it away.
        has_own_qdisc: bool,
    },
}

impl Attachment {
    /// Opens a pin.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let (place, _) = Place::of_pin(path).ok_or(io::ErrorKind::InvalidInput)?;
        let (interface, program_id, handle) = if let Ok(target) = fs::read_link(path) {
            let record = parse_record(&target.to_string_lossy(), place);
            let (position, has_own_qdisc) = record.ok_or(io::ErrorKind::InvalidData)?;
            let program_id = program_of_filter(position)?;
            let interface = program_id.map_or(0, |_| position.interface);
            let handle = Handle::Filter {
                position,
                has_own_qdisc,
            };
            (interface, program_id.unwrap_or(0), handle)
        } else {
            let link = sys::open_pinned(path)?;
            let info: sys::LinkInfo = sys::info(link.as_fd())?;
            (info.interface, info.program_id, Handle::Link(link))
        };
        Ok(Self {
            path: path.to_owned(),
            place,
            interface,
            program_id,
            handle,
        })
    }

    /// Attaches an XDP program. A link never falls back to netlink, whose attachment could not be replaced later.
    pub(crate) fn create_xdp(
        path: &Path,
        interface: u32,
        program: BorrowedFd<'_>,
        hook: Hook,
    ) -> io::Result<Self> {
        let flags = match hook {
            Hook::Generic => XDP_FLAGS_SKB_MODE,
            Hook::Native | Hook::Tc => XDP_FLAGS_DRV_MODE,
        };
        let attachment = Self::pin(
            path,
            &sys::link(program, interface, sys::ATTACH_XDP, flags)?,
        )?;
        if attachment.hook() == Some(hook) {
            return Ok(attachment);
        }
        attachment.remove()?;
        Err(io::Error::other(
            "the kernel reported success, but the program is not on the interface",
        ))
    }

    /// Attaches a program through tcx, before all others.
    pub(crate) fn create_tcx(
        path: &Path,
        interface: u32,
        program: BorrowedFd<'_>,
        place: Place,
    ) -> io::Result<Self> {
        Self::pin(
            path,
            &sys::link(program, interface, place.at_tc().1, BEFORE_ALL_OTHERS)?,
        )
    }

    /// Until it is pinned, a link exists only as long as its descriptor, so a failure here detaches the program.
    fn pin(path: &Path, link: &OwnedFd) -> io::Result<Self> {
        sys::pin(link.as_fd(), path)?;
        Self::open(path)
    }

    /// Attaches a program as the first filter that the kernel allows. `sibling` is Weir's other filter on the
    /// interface.
    pub(crate) fn create_filter(
        path: &Path,
        interface: u32,
        program: BorrowedFd<'_>,
        place: Place,
        sibling: Option<&Self>,
    ) -> io::Result<Self> {
        let (direction, _) = place.at_tc();
        let qdisc = filters::qdisc(interface)?;
        // That qdisc would take the filter, and run it on arriving packets.
        if direction == Direction::Egress && qdisc.as_deref() == Some("ingress") {
            return Err(io::Error::other(
                "its `ingress` qdisc has no hook for leaving packets, as `clsact` has",
            ));
        }
        let position = Position {
            interface,
            direction,
            priority: first_priority(&filters::list(interface, direction)?),
            // Other network namespaces have interfaces with the same index, but no filter with this handle.
            handle: (sys::random()? >> 33) as u32 | 1,
        };
        let is_siblings = |one: &Self| {
            matches!(
                one.handle,
                Handle::Filter {
                    has_own_qdisc: true,
                    ..
                }
            )
        };
        let has_own_qdisc = qdisc.is_none() || sibling.is_some_and(is_siblings);
        // The record comes first, so that no filter is ever without one.
        symlink(record(position, has_own_qdisc), path)?;
        let added = if qdisc.is_none() {
            filters::add_clsact(interface)
        } else {
            Ok(())
        };
        let added = added.and_then(|()| {
            filters::add(position, program, place.program()).inspect_err(|_| {
                if qdisc.is_none() {
                    let _ = remove_empty_clsact(interface);
                }
            })
        });
        if added.is_err() {
            fs::remove_file(path)?;
        }
        added.and_then(|()| Self::open(path))
    }

    /// Returns the hook of a limiter that runs in this network namespace, with the program that it had when it was
    /// opened. Each namespace numbers its interfaces anew, and daemons in several may share a BPF file system.
    pub(crate) fn hook(&self) -> Option<Hook> {
        match self.place {
            Place::Xdp => {
                let programs = netlink::attached(self.interface).ok()?;
                programs
                    .iter()
                    .find(|one| one.program_id == self.program_id)?
                    .hook
            }
            Place::Tc => self.is_here().then_some(Hook::Tc),
            Place::Egress => None,
        }
    }

    /// Returns true if the program runs on an interface of this network namespace.
    pub(crate) fn is_here(&self) -> bool {
        match (&self.handle, self.place) {
            (Handle::Filter { .. }, _) => self.interface != 0,
            (Handle::Link(_), Place::Xdp) => self.hook().is_some(),
            (Handle::Link(_), place) => sys::tcx_programs(self.interface, place.at_tc().1)
                .is_ok_and(|ids| ids.contains(&self.program_id)),
        }
    }

    /// Returns the position of a filter; `None` for a link.
    pub(crate) const fn position(&self) -> Option<Position> {
        match self.handle {
            Handle::Link(_) => None,
            Handle::Filter { position, .. } => Some(position),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the program atomically, unless it is the same or the interface is gone.
    pub(crate) fn replace(&mut self, program: BorrowedFd<'_>) -> io::Result<()> {
        let id = sys::info::<sys::ProgramInfo>(program)?.id;
        if self.interface == 0 || id == self.program_id {
            return Ok(());
        }
        let replaced = match &self.handle {
            Handle::Link(link) => sys::link_update(link.as_fd(), program),
            Handle::Filter { position, .. } => {
                filters::replace(*position, program, self.place.program())
            }
        };
        match replaced {
            Ok(()) => self.program_id = id,
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOLINK | libc::ENODEV)) => {
                self.interface = 0
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Detaches the program, and removes the pin.
    pub(crate) fn remove(self) -> io::Result<()> {
        match self.handle {
            _ if self.interface == 0 => {}
            // If this fails, the link ends a little later, with its pin.
            Handle::Link(link) => drop(sys::link_detach(link.as_fd())),
            Handle::Filter {
                position,
                has_own_qdisc,
            } => {
                filters::remove(position)?;
                if has_own_qdisc {
                    remove_empty_clsact(position.interface)?;
                }
            }
        }
        fs::remove_file(&self.path)
    }
}

pub(crate) fn program_of_filter(position: Position) -> io::Result<Option<u32>> {
    let filters = filters::list(position.interface, position.direction)?;
    let own = filters.iter().find(|filter| filter.position == position);
    Ok(own.and_then(|filter| filter.program_id))
}

/// Returns the lowest priority that a filter of Weir can have beside these.
fn first_priority(filters: &[Filter]) -> u16 {
    let is_taken = |priority: &u16| {
        let blocks = |one: &Filter| one.position.priority == *priority && !one.shares_priority();
        filters.iter().any(blocks)
    };
    (1..=u16::MAX)
        .find(|priority| !is_taken(priority))
        .unwrap_or(1)
}

fn remove_empty_clsact(interface: u32) -> io::Result<()> {
    let is_empty = |direction| filters::is_empty(interface, direction);
    if is_empty(Direction::Ingress)? && is_empty(Direction::Egress)? {
        return filters::remove_clsact(interface);
    }
    Ok(())
}

/// Returns the target of the symbolic link for a filter.
fn record(position: Position, has_own_qdisc: bool) -> String {
    let Position {
        interface,
        priority,
        handle,
        ..
    } = position;
    format!("clsact-{interface}-{priority}-{handle}-{has_own_qdisc}")
}

fn parse_record(text: &str, place: Place) -> Option<(Position, bool)> {
    let mut words = text.strip_prefix("clsact-")?.split('-');
    let position = Position {
        direction: place.at_tc().0,
        interface: words.next()?.parse().ok()?,
        priority: words.next()?.parse().ok()?,
        handle: words.next()?.parse().ok()?,
    };
    Some((position, words.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_record_is_read_back_only_if_it_is_whole(interface: u32, priority: u16, handle: u32, is_own: bool) {
            let position = Position { interface, direction: Direction::Egress, priority, handle };
            let text = record(position, is_own);
            prop_assert_eq!(parse_record(&text, Place::Egress), Some((position, is_own)));
            for end in 0..text.len() {
                prop_assert_eq!(parse_record(&text[..end], Place::Egress), None);
            }
        }
    }
}
