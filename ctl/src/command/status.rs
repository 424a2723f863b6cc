//! `weir status`.

use std::{cell::LazyCell, process::ExitCode};

use tonic::Response;
use weir_proto::{admin::v1, gate::v1::FiguresQuestion};
use weir_traffic::figures::Figures;

use super::{
    ask, ask_requests_version,
    gates::Gates,
    print_json,
    regions::{self, Regions},
};
use crate::{
    FAILED,
    cli::Cli,
    client::{Channel, Client, ClientError, admin_on},
    hints,
    number::{allowed, short, span},
    table::{Align, Cell, Table, Tone, output_has_colour, printable},
    view::{HotSource, LimitStatus, ListProblems, Member, Status, problems, rejected, usage},
};

/// Prints the state of the fleet. Fails while it has a problem.
pub(super) fn run(cli: &Cli) -> anyhow::Result<ExitCode> {
    let reply = ask(cli, async |client| {
        status_and_audit(client).await.map(Response::new)
    });
    let (reply, audit) = match reply {
        Ok(reply) => reply,
        Err(error) => return of_gate(cli, &Gates::alone(cli, Gates::with_routes(0), error)?),
    };
    let gates = if Gates::may_exist(&reply) {
        Gates::ask(cli, FiguresQuestion::default())
    } else {
        Gates::default()
    };
    let reported = reported_version(&reply);
    let served_version = LazyCell::new(|| reported.or_else(|| ask_requests_version(cli)));
    let portions = reply.limits.iter().map(|limit| (&limit.name, limit.world));
    let note = regions::note_on_packet_limits(portions);
    let mut status = with_problems_of_gates(reply, &gates, || *served_version);
    audit.inspect(|audit| status.add_audit(audit));
    for line in status.problems.iter_mut().chain(&mut status.warnings) {
        *line = cli.hint(line);
    }
    let regions = Regions::beside(cli, &mut status);
    if cli.json {
        print_json(&regions.with(&gates.beside(&status)))?;
    } else {
        let requests = match status.policy_version {
            0 => served_version.filter(|version| *version > 0),
            _ => status.requests_version,
        };
        let page = summary(&status, requests, output_has_colour());
        let page = hints::in_status(cli.region.as_deref(), regions.here_with_own_limits(), &page);
        print!("{page}{note}");
        gates.print_gates();
        gates.print_limits();
        gates.print_error();
        regions.print();
        regions.print_numbering();
    }
    Ok(exit_code(&status))
}

/// Returns the state of the region in which the calls of a channel run.
pub(super) async fn of_region(channel: Channel) -> anyhow::Result<Status> {
    let replies = status_and_audit(admin_on(channel.clone())).await;
    let (reply, audit) = replies.map_err(ClientError::from)?;
    let gates = match Gates::may_exist(&reply) {
        true => Gates::ask_on(channel, FiguresQuestion::default()).await,
        false => Gates::default(),
    };
    let reported = reported_version(&reply);
    let mut status = with_problems_of_gates(reply, &gates, || reported);
    audit.inspect(|audit| status.add_audit(audit));
    Ok(status)
}

/// Returns the state of a fleet, and its protection. A host alone and a daemon of release 0.8.0 have no audit.
async fn status_and_audit(
    mut client: Client,
) -> Result<(v1::StatusReply, Option<v1::AuditReply>), tonic::Status> {
    let mut auditor = client.clone();
    let (reply, audit) = tokio::join!(
        client.status(v1::StatusRequest {}),
        auditor.audit(v1::AuditRequest {})
    );
    Ok((reply?.into_inner(), audit.ok().map(Response::into_inner)))
}

/// Returns the version of the requests file. A node does not serve one that it cannot read.
fn reported_version(reply: &v1::StatusReply) -> Option<u64> {
    reply
        .requests_version
        .filter(|_| !reply.has_unreadable_requests)
}

fn with_problems_of_gates(
    reply: v1::StatusReply,
    gates: &Gates,
    served_version: impl FnOnce() -> Option<u64>,
) -> Status {
    // Without a leader, the gates' problems only follow from that.
    let of_gates =
        problems::of_gates(&reply.members, gates.figures()).filter(|_| !reply.lacks_leader);
    let has_old_file =
        gates.figures().gates.iter().any(|gate| gate.version > 0) && served_version() == Some(0);
    let mut status = Status::new(reply, of_gates);
    status
        .problems
        .extend(has_old_file.then(|| problems::LOST_REQUESTS_FILE.to_owned()));
    status.problems.extend(rejected::of_gates(gates.figures()));
    status.problems.extend(usage::of_gates(gates.figures()));
    status
}

/// Prints the state of a gate without a node.
fn of_gate(cli: &Cli, gates: &Gates) -> anyhow::Result<ExitCode> {
    let gate = &gates.figures().gates[0];
    let problem = gate
        .problem
        .as_ref()
        .map(|problem| format!("the gate is not ready: {problem}"));
    let status = Status {
        problems: problem
            .or_else(|| problems::of_gates(&[], gates.figures()))
            .into_iter()
            .chain(rejected::of_gates(gates.figures()))
            .chain(gate.differing_files.iter().cloned())
            .chain(usage::of_gates(gates.figures()))
            .collect(),
        warnings: [
            gate.unreached_peers.clone(),
            failing_endpoints(gates.figures()),
        ]
        .concat(),
        ..Status::from(v1::StatusReply::default())
    };
    if cli.json {
        print_json(&gates.beside(&status))?;
    } else {
        print!("{}", problem_lines(&status));
        println!("answered by  a gate without a fleet");
        println!(
            "policy       revision {} of the requests file",
            gate.version
        );
        gates.print_routes();
        gates.print_limits();
    }
    Ok(exit_code(&status))
}

/// Returns a warning for each service with an endpoint that fails. The gate itself works, so that is no problem of its own.
fn failing_endpoints(figures: &Figures) -> Vec<String> {
    let warnings = figures.services.iter().filter_map(|(name, service)| {
        let (url, cause) = service
            .endpoints
            .iter()
            .find_map(|(url, endpoint)| Some((url, endpoint.failure.as_ref()?)))?;
        Some(format!(
            "the endpoint {url} of the service {name} is failing: {cause}; check that server"
        ))
    });
    warnings.collect()
}

fn exit_code(status: &Status) -> ExitCode {
    if status.problems.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(FAILED)
    }
}

fn problem_lines(status: &Status) -> String {
    let mut text = String::new();
    for problem in &status.problems {
        text += &format!("{:<12} {}\n", "PROBLEM", printable(problem));
    }
    for warning in &status.warnings {
        text += &format!("{:<12} {}\n", "WARNING", printable(warning));
    }
    text
}

fn summary(status: &Status, requests_version: Option<u64>, has_colour: bool) -> String {
    let mut text = problem_lines(status);
    for (title, line) in [
        (
            "answered by",
            named(&status.node.name, &status.node.address),
        ),
        ("leader", leader(status)),
        ("zookeeper", zookeeper(status)),
        ("policy", policy(status, requests_version)),
        ("interfaces", interfaces(status)),
    ] {
        if !line.is_empty() {
            text += &format!("{title:<12} {line}\n");
        }
    }
    if !status.members.is_empty() {
        text += &format!("\n{}", members(status, has_colour));
    }
    text.extend(status.members.iter().filter_map(absence));
    for list in &status.lists {
        text += &list_problems(list);
    }
    if !status.limits.is_empty() {
        text += &format!("\n{}", limits(&status.limits, has_colour));
    }
    text
}

/// Returns the line about a silent member of a fleet with `forget_after`.
fn absence(member: &Member) -> Option<String> {
    let name = printable(&member.node.name);
    match (member.forgotten_in_ms, member.never_forgotten.as_str()) {
        (Some(left), _) => Some(format!("{name} will be forgotten in {}\n", span(left))),
        (None, "") => None,
        (None, reason) => Some(format!(
            "{name} is not forgotten, since {}; if it is gone for good, run `weir remove {} --powered-off`\n",
            printable(reason),
            member.node.node
        )),
    }
}

fn list_problems(list: &ListProblems) -> String {
    let ListProblems {
        path,
        faulty,
        differing,
        ..
    } = list;
    let mut text = String::new();
    if !faulty.is_empty() {
        text += &format!(
            "\n{path} is missing or has errors on {}: the last valid copy is active there\n",
            faulty.join(", ")
        );
    }
    if !differing.is_empty() {
        text += &format!(
            "\nthe copies of {path} differ: compare {} with the others\n",
            differing.join(", ")
        );
    }
    text
}

fn named(name: &str, address: &str) -> String {
    match address {
        "" => name.to_owned(),
        address => format!("{name} ({address})"),
    }
}

fn leader(status: &Status) -> String {
    match (&status.leader, &status.zookeeper) {
        (Some(leader), _) => format!(
            "{}, term {}",
            named(&leader.name, &leader.address),
            status.term
        ),
        (None, Some(_)) => format!(
            "none, term {}: nodes go on with their kept shares, or fall to their floors",
            status.term
        ),
        (None, None) => String::from("this host alone"),
    }
}

fn zookeeper(status: &Status) -> String {
    match &status.zookeeper {
        Some(zookeeper) => {
            let state = if zookeeper.connected {
                "connected"
            } else {
                "NOT CONNECTED"
            };
            let obstacle = match zookeeper.obstacle.as_str() {
                "" => String::new(),
                obstacle => format!("\n{:<12} {obstacle}", ""),
            };
            format!(
                "{state} for {} ({}){obstacle}",
                span(zookeeper.since_ms),
                zookeeper.servers
            )
        }
        None => String::from("not used"),
    }
}

fn policy(status: &Status, requests_version: Option<u64>) -> String {
    let requests =
        requests_version.map(|version| format!("revision {version} of the requests file"));
    if status.policy_version == 0 && status.limits.is_empty() {
        return requests.map_or(
            "none; apply one with `weir apply FILE`".to_owned(),
            |requests| format!("{requests}; no limits on packets"),
        );
    }
    let packets = match status.policy_version {
        0 => String::from("this host lacks the fleet's packet limits"),
        version => format!("revision {version} of the packet limits"),
    };
    let trial = status.trial.map(|trial| {
        format!(
            "revision {} will be rolled back in {} unless `weir confirm` keeps it",
            trial.version,
            span(trial.confirm_within_ms)
        )
    });
    Vec::from_iter([packets].into_iter().chain(trial).chain(requests)).join("; ")
}

fn interfaces(status: &Status) -> String {
    let is_this = |member: &&Member| member.node.node == status.node.node;
    if status
        .members
        .iter()
        .find(is_this)
        .is_some_and(|this| this.has_no_interfaces)
    {
        return String::from("none: this host limits no packets");
    }
    let interfaces = status.interfaces.iter().map(|interface| {
        let state = if interface.enforced {
            &interface.mode
        } else {
            "NOT ENFORCED"
        };
        format!("{} ({state})", printable(&interface.name))
    });
    let mut text = interfaces.collect::<Vec<_>>().join(", ");
    // The reason for an interface without limits is among the problems.
    for interface in status
        .interfaces
        .iter()
        .filter(|one| one.enforced && !one.reason.is_empty())
    {
        text += &format!(
            "\n{:<12} {}: {}",
            "",
            printable(&interface.name),
            printable(&interface.reason)
        );
    }
    text
}

fn members(status: &Status, has_colour: bool) -> Table {
    let columns = [
        ("NODE", Align::Left),
        ("ADDRESS", Align::Left),
        ("STATE", Align::Left),
        ("ROLE", Align::Left),
        ("SHARE", Align::Left),
        ("POLICY", Align::Right),
        ("LAST REPORT", Align::Right),
    ];
    // The column is left out if there are none.
    let has_zones = status.members.iter().any(|member| !member.zone.is_empty());
    let zone_column = has_zones.then_some(("ZONE", Align::Left));
    let mut table = Table::new(
        &Vec::from_iter(columns.into_iter().chain(zone_column)),
        has_colour,
    );
    let lacks_zookeeper = status.zookeeper.as_ref().is_some_and(|one| !one.connected);
    for member in &status.members {
        let keeps = status
            .limits
            .iter()
            .any(|limit| limit.keepers.contains(&member.node.name));
        // Without a leader, a host knows only its own state.
        let is_known = member.last_report_ms.is_some() || member.node.node == status.node.node;
        let cells = [
            member.node.name.clone().into(),
            member.node.address.clone().into(),
            match member.live {
                true if !is_known && lacks_zookeeper => Cell::missing(),
                true => Cell::new("live", Tone::Good),
                false => Cell::new("gone", Tone::Bad),
            },
            if member.is_leader { "leader" } else { "" }.into(),
            match member.on_floor {
                true => Cell::new("floor", Tone::Bad),
                // An earlier revision may have another `on_expiry`.
                false if keeps && member.policy_version != status.policy_version => Cell::missing(),
                false if keeps => Cell::new("kept", Tone::Bad),
                false if member.has_no_interfaces => "none".into(),
                false if !member.live || !is_known => Cell::missing(),
                false => "granted".into(),
            },
            match member.policy_version {
                0 if !is_known => Cell::missing(),
                version => version.to_string().into(),
            },
            match member.last_report_ms {
                Some(ago) => format!("{} ago", span(ago)).into(),
                None => Cell::missing(),
            },
        ];
        table.row(
            cells
                .into_iter()
                .chain(has_zones.then(|| member.zone.clone().into())),
        );
    }
    table
}

fn limits(limits: &[LimitStatus], has_colour: bool) -> Table {
    let columns = [
        ("LIMIT", Align::Left),
        ("PROMISE", Align::Left),
        ("", Align::Left),
        ("BUDGET", Align::Right),
        ("OFFERED", Align::Right),
        ("ADMITTED", Align::Right),
        ("UNIT", Align::Left),
        ("ON FLOOR", Align::Right),
        ("PENDING", Align::Left),
    ];
    // The column is left out if there are none.
    let are_hot = limits.iter().any(|limit| limit.hot_keys > 0);
    let hot_column = [("HOT", Align::Left)].into_iter().filter(|_| are_hot);
    let columns: Vec<_> = columns.into_iter().chain(hot_column).collect();
    let mut table = Table::new(&columns, has_colour);
    for limit in limits {
        let cells = [
            limit.name.clone().into(),
            limit.promise.into(),
            match limit.promise_kept {
                true => Cell::new("kept", Tone::Good),
                false => Cell::new("BROKEN", Tone::Bad),
            },
            allowed(limit.budget, limit.per.is_some(), limit.block).into(),
            short(limit.offered_rate).into(),
            short(limit.admitted_rate).into(),
            format!("{}/s", limit.unit).into(),
            on_floor(limit),
            limit.pending.join(", ").into(),
        ];
        let hot_cell = [hot(limit).into()].into_iter().filter(|_| are_hot);
        table.row(cells.into_iter().chain(hot_cell));
    }
    table
}

/// Returns the number of hot keys, and the heaviest with its rate: `3: 198.51.100.7/32, 12.0k`.
fn hot(limit: &LimitStatus) -> String {
    match &limit.heaviest_hot {
        Some(HotSource { source, offered }) => {
            format!("{}: {source}, {}", limit.hot_keys, short(*offered))
        }
        None if limit.hot_keys > 0 => limit.hot_keys.to_string(),
        None => String::new(),
    }
}

fn on_floor(limit: &LimitStatus) -> Cell {
    match limit.nodes_failing_open {
        0 if limit.nodes_on_kept_share > 0 => {
            Cell::new(format!("{} KEEP", limit.nodes_on_kept_share), Tone::Bad)
        }
        0 => limit.nodes_on_floor.to_string().into(),
        open => Cell::new(format!("{open} OPEN"), Tone::Bad),
    }
}
