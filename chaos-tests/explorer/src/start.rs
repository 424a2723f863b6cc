//! Initial states: a fleet that has settled under its first leader.

use crate::{
    action::Action,
    scope::{InitialState, SETTLING, SILENT_STEPS},
    store::{NetworkMessage, Outcome, Part, Store},
    world::World,
};

/// Maximum number of messages until then.
const MAX_MESSAGES: usize = 10_000;

/// Returns the initial state of the scope.
///
/// # Panics
///
/// If the fleet does not settle.
#[must_use]
pub fn settled(store: &mut Store) -> World {
    let members = store.scope.members;
    let mut world = World::vacant(store);
    let bounds = store.scope.clone();
    store.scope.steps = 0;
    store.scope.capacity = u8::MAX;
    store.scope.pauses = false;
    store.scope.late_reports = false;
    perform(&mut world, Action::TakeOver(0), store);
    for step in 0..=SETTLING {
        if step > 0 {
            perform(&mut world, Action::Time, store);
        }
        rounds(&mut world, store);
        deliver(&mut world, true, store);
    }
    if matches!(
        bounds.initial_state,
        InitialState::PolicyReady | InitialState::PolicyUnwritten
    ) {
        perform(&mut world, Action::Publish, store);
        for host in 0..members {
            perform(&mut world, Action::PrepareHost(host), store);
            perform(&mut world, Action::Report(host, 0), store);
        }
    }
    if bounds.initial_state == InitialState::PolicyUnwritten {
        perform(&mut world, Action::PrepareLead(0), store);
        rounds(&mut world, store);
    }
    if bounds.initial_state == InitialState::Silent {
        silence_last(&mut world, store);
    }
    store.scope = bounds.clone();
    if bounds.initial_state == InitialState::Deposed {
        store.scope.late_answers = true;
        depose(&mut world, store);
        store.scope = bounds;
    }
    world
}

/// Continues without the last member.
fn silence_last(world: &mut World, store: &mut Store) {
    store.scope.members -= 1;
    store.scope.steps = SILENT_STEPS;
    for step in 0..SILENT_STEPS {
        perform(world, Action::Time, store);
        if step == 0 && store.scope.policies.len() > 1 {
            perform(world, Action::Publish, store);
            for host in 0..store.scope.members {
                perform(world, Action::PrepareHost(host), store);
            }
            perform(world, Action::PrepareLead(0), store);
        }
        rounds(world, store);
        deliver(world, true, store);
    }
}

/// Starts the second leader after the voters have accepted the first one's renewals. One host has not
/// answered.
fn depose(world: &mut World, store: &mut Store) {
    let last = store.scope.hosts - 1;
    perform(world, Action::Time, store);
    for host in 0..=last {
        perform(world, Action::Report(host, 0), store);
    }
    perform(world, Action::Tick(0), store);
    deliver_but_to(world, last, store);
    perform(world, Action::TakeOver(0), store);
    deliver_but_to(world, last, store);
}

/// Delivers all messages except those to one host.
fn deliver_but_to(world: &mut World, last: u8, store: &mut Store) {
    for _ in 0..MAX_MESSAGES {
        let arrives = |wire: &&Part| match store.in_flight.at(**wire) {
            NetworkMessage::Down(_, host, _) => *host != last,
            NetworkMessage::Up(..) => true,
            NetworkMessage::Write { .. } => false,
        };
        let Some(wire) = world.in_flight().iter().find(arrives).copied() else {
            return;
        };
        perform(world, Action::Deliver(wire), store);
    }
    panic!("messages do not stop");
}

/// Lets all members report and answer, three times.
fn rounds(world: &mut World, store: &mut Store) {
    for _ in 0..3 {
        for host in 0..store.scope.members {
            perform(world, Action::Report(host, 0), store);
            deliver(world, false, store);
        }
        perform(world, Action::Tick(0), store);
        deliver(world, false, store);
    }
}

fn perform(world: &mut World, action: Action, store: &mut Store) {
    let (next, _) = world
        .after(action, store)
        .expect("actions are possible while the fleet settles");
    *world = next;
}

fn deliver(world: &mut World, writes: bool, store: &mut Store) {
    for _ in 0..MAX_MESSAGES {
        let is_due = |wire: &&Part| {
            writes || !matches!(store.in_flight.at(**wire), NetworkMessage::Write { .. })
        };
        let Some(wire) = world.in_flight().iter().find(is_due).copied() else {
            return;
        };
        let action = match store.in_flight.at(wire) {
            NetworkMessage::Write { .. } => Action::Write(wire, Outcome::Applied),
            _ => Action::Deliver(wire),
        };
        perform(world, action, store);
    }
    panic!("messages do not stop");
}
