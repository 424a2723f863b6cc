//! The two modes of a daemon, and the calls that reach its leader in both.

use std::{future::pending, time::Duration};

use weir_coord::fleet::Fleet;
use weir_coord_core::{leader::Input, trial::Countdown};
use weir_model::{
    Nanos, PolicyDocument, Term,
    message::{FromNode, ToNode},
};

use super::{
    alone::AloneMode,
    in_fleet::{FleetInput, FleetMode},
};

/// The source of a host's limits and shares. It never changes while a daemon runs.
// Only one value exists in a process, so the size of the larger variant does not matter.
#[allow(clippy::large_enum_variant)]
pub(crate) enum Mode {
    /// The host has a leader of its own, and stores its limits itself.
    Alone(AloneMode),
    /// The host belongs to a fleet on ZooKeeper.
    Fleet(FleetMode),
}

impl Mode {
    /// Returns the parts of a fleet's member; `None` on a host alone.
    pub(super) const fn in_fleet(&self) -> Option<&FleetMode> {
        match self {
            Self::Fleet(mode) => Some(mode),
            Self::Alone(_) => None,
        }
    }

    /// Returns the fleet; `None` on a host alone.
    pub(super) fn fleet(&self) -> Option<&Fleet> {
        Some(&self.in_fleet()?.fleet)
    }

    /// Returns the current term, if it is known.
    pub(super) fn term(&self) -> Option<Term> {
        match self {
            Self::Fleet(mode) => mode.fleet.term().map(|record| record.term),
            Self::Alone(mode) => mode.leader().map(|leader| leader.term()),
        }
    }

    /// Returns the countdown of the revision that is on trial, as far as this host knows.
    pub(super) fn countdown(&self, now: Nanos) -> Option<Countdown> {
        match self {
            Self::Fleet(mode) => mode.countdown(now),
            Self::Alone(mode) => mode.trial,
        }
    }

    /// Gives the saved policy to a leader on this host, until ZooKeeper reports the active one.
    pub(super) fn remember_policy(&mut self, saved: &PolicyDocument, now: Nanos) {
        match self {
            Self::Fleet(mode) => mode.fleet.remember_policy(saved),
            Self::Alone(mode) => mode.set_policy(saved, now),
        }
    }

    /// Waits for the next input from the fleet. A host alone has none.
    pub(super) async fn next_input(&mut self) -> FleetInput {
        match self {
            Self::Fleet(mode) => mode.next_input().await,
            Self::Alone(_) => pending().await,
        }
    }

    /// Passes a tick to the protocol. `work` is the processor time that this thread has used since the previous one.
    pub(super) fn tick(&mut self, work: Duration, now: Nanos) {
        match self {
            Self::Fleet(mode) => mode.fleet.tick(work, now),
            Self::Alone(mode) => {
                if let Some(embedded) = &mut mode.embedded {
                    embedded.handle(Input::Tick(work), now);
                }
            }
        }
    }

    /// Begins an orderly stop.
    pub(super) fn begin_stop(&mut self, now: Nanos) {
        if let Self::Fleet(mode) = self {
            mode.fleet.begin_stop(now);
        }
    }

    /// Returns true once a daemon that stops may end.
    pub(super) fn may_stop(&self, now: Nanos) -> bool {
        self.fleet().is_none_or(|fleet| fleet.may_stop(now))
    }

    /// Sends a message to the leader.
    pub(super) fn send(&mut self, message: FromNode, now: Nanos) {
        match self {
            Self::Fleet(mode) => mode.fleet.send(message, now),
            Self::Alone(mode) => {
                if let Some(embedded) = &mut mode.embedded {
                    embedded.receive(message, now);
                }
            }
        }
    }

    /// Returns the next message from a leader on this host.
    pub(super) fn poll_message(&mut self) -> Option<ToNode> {
        match self {
            Self::Fleet(mode) => mode.fleet.poll_message(),
            Self::Alone(mode) => mode.embedded.as_mut()?.poll_message(),
        }
    }
}
