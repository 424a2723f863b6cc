//! Readable traces of violations.

use std::fmt::Write as _;

use weir_model::message::{FromNode, ProposalId, Row, ToNode};

use crate::{
    action::Action,
    explore::Violation,
    invariant,
    leader::Write,
    scope::{SETTLING, Scope, tokens},
    start::settled,
    store::{NetworkMessage, Outcome, Store},
    world::World,
};

/// Returns the steps to a violation, one on each line, then the violation. Letters are leaders in the order
/// of their terms, numbers are hosts; amounts are rate/burst in tokens.
#[must_use]
pub fn readable(store: &mut Store, violation: &Violation) -> String {
    let mut world = settled(store);
    let mut text = String::from("     a settled fleet: ");
    text.push_str(&kernels(store, &world));
    text.push('\n');
    for (number, action) in violation.actions.iter().enumerate() {
        let said = describe(store, &world, *action);
        let Some((next, broken)) = world.after(*action, store) else {
            let _ = writeln!(text, "{:>4} impossible: {said}", number + 1);
            continue;
        };
        let changed = if kernels(store, &world) == kernels(store, &next) {
            String::new()
        } else {
            format!(" → {}", kernels(store, &next))
        };
        let _ = writeln!(text, "{:>4} {said}{changed}", number + 1);
        world = next;
        if let Some(broken) = broken.or_else(|| invariant::check_state(store, &world)) {
            let _ = writeln!(text, "   ✗ {broken}");
        }
    }
    text
}

fn letter(lead: u8) -> char {
    char::from(b'A' + lead)
}

fn kernels(store: &Store, world: &World) -> String {
    let scope: &Scope = &store.scope;
    let hosts = world.hosts(scope).map(|part| {
        let host = store.hosts.at(part);
        let held = host.effective(world.step);
        let left = if host.is_leased(world.step) { "*" } else { "" };
        format!("{}:{}{left}", host.index, tokens(held))
    });
    format!("[{}]", hosts.collect::<Vec<_>>().join(" "))
}

fn describe(store: &Store, world: &World, action: Action) -> String {
    match action {
        Action::Time => {
            let step = world.step + 1 - SETTLING;
            format!("the clock advances to step {step}")
        }
        Action::TakeOver(choice) => {
            let voters = store.scope.voters[usize::from(choice)];
            let lead = letter(world.leaders);
            format!("{lead} takes over, with the voters {voters:?}")
        }
        Action::Deliver(wire) => message(store.in_flight.at(wire)),
        Action::DeliverWithoutAnswer(wire) => {
            format!(
                "{}, but the answer is lost",
                message(store.in_flight.at(wire))
            )
        }
        Action::Duplicate(wire) => format!(
            "{} (a copy stays in the network)",
            message(store.in_flight.at(wire))
        ),
        Action::Resume(host) => format!("host {host} installs its queued grants"),
        Action::Report(host, lead) => format!("host {host} reports to {}", letter(lead)),
        Action::Tick(lead) => format!("a tick of {}", letter(lead)),
        Action::Write(wire, outcome) => {
            let what = message(store.in_flight.at(wire));
            let outcome = match outcome {
                Outcome::Applied => "",
                Outcome::AppliedUnknown => ", without an answer",
                Outcome::LostUnknown => ": lost, without an answer",
                Outcome::LateUnknown => ": late, after the timeout",
            };
            format!("{what}{outcome}")
        }
        Action::Restart(host) => format!("the daemon of host {host} crashes and restarts"),
        Action::Reboot(host) => format!("host {host} reboots"),
        Action::NewSession(host) => format!("host {host} opens a new session"),
        Action::ReadTerm(host) => format!("host {host} reads `term`"),
        Action::ReadRoster(lead) => format!("{} reads the roster", letter(lead)),
        Action::Publish => "the operator publishes the next policy".to_owned(),
        Action::PrepareHost(host) => format!("host {host} prepares the newest policy"),
        Action::PrepareLead(lead) => format!("{} receives the newest policy", letter(lead)),
        Action::HostReadsPolicy(host) => format!("host {host} reads which policy is active"),
        Action::LeadReadsPolicy(lead) => {
            format!("{} reads which policy is active", letter(lead))
        }
        Action::Remove(lead, host) => {
            format!("the operator asks {} to remove host {host}", letter(lead))
        }
        Action::SwitchOff(host) => format!("host {host} is powered off for good"),
        Action::MoveDemand(host) => format!("demand moves to host {host}"),
    }
}

fn at(position: ProposalId) -> String {
    format!("{}.{}", position.term, position.generation)
}

fn message(wire: &NetworkMessage) -> String {
    match wire {
        NetworkMessage::Down(lead, host, message) => {
            let what = match message {
                ToNode::Propose(propose) => {
                    let rows = propose.rows.iter().map(row).collect::<Vec<_>>().join(", ");
                    format!("Propose {} {rows}", at(propose.position))
                }
                ToNode::Commit(commit) => format!("Commit {}", at(commit.position)),
                ToNode::CampaignRequest(prepare) => format!("Prepare {}", prepare.term),
                ToNode::Lease(lease) => format!("Lease of gate {}", lease.gate.0),
            };
            format!("host {host} receives from {}: {what}", letter(*lead))
        }
        NetworkMessage::Up(host, lead, message) => {
            let what = match message {
                FromNode::Report(report) => {
                    format!("Report at {}", report.timestamp.at)
                }
                FromNode::Ack(ack) => {
                    let holds = if ack.holds { " holds" } else { "" };
                    let votes = if ack.votes { " votes" } else { "" };
                    format!("Ack {}{holds}{votes}", at(ack.position))
                }
                FromNode::Refuse(refuse) => format!("Refuse, promised {}", refuse.promised),
                FromNode::Promise(promise) => {
                    let abstains = if promise.abstains { ", abstains" } else { "" };
                    let register = promise.register.as_ref().map_or_else(
                        || "nothing".to_owned(),
                        |record| format!("{}.{}", record.term, record.generation),
                    );
                    format!(
                        "Promise {} with the register {register}{abstains}",
                        promise.term
                    )
                }
            };
            format!("{} receives from host {host}: {what}", letter(*lead))
        }
        NetworkMessage::Write { lead, write, .. } => {
            let what = match write {
                Write::Admit(record) => {
                    let host = crate::scope::index_of(record.node);
                    let floor = record.floors.first().map_or(0, |floor| floor.amount.rate.0);
                    format!("host {host} in the roster, with a floor of {floor}")
                }
                Write::Remove(node) => {
                    format!("host {} is not a member", crate::scope::index_of(*node))
                }
                Write::Activate(version) => format!("policy {version} is active"),
                Write::DropFormer => "former voters deleted".to_owned(),
            };
            format!("{} writes: {what}", letter(*lead))
        }
    }
}

fn row(row: &Row) -> String {
    format!(
        "{}/{} (floor {}/{})",
        row.amount.rate.0, row.amount.burst.0, row.floor.rate.0, row.floor.burst.0
    )
}
