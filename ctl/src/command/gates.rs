//! Gates, request limits and actions, as parts of `weir status`, `weir nodes` and `weir limits`.

use std::collections::BTreeMap;

use serde::Serialize;
use weir_proto::{
    admin::v1::StatusReply,
    gate::v1::{FiguresQuestion, gate_question::Kind},
};
use weir_traffic::{
    figures::{Action, Figures, Gate, Limit},
    history::STEP,
};

use super::{
    questions::{connect, object_on},
    regions, with_runtime,
};
use crate::{
    cli::Cli,
    client::{Channel, ClientError, cause, gate_without_node},
    number::short,
    table::{Align, Cell, Table, Tone, output_has_colour, printable},
    view::RouteRow,
};

/// Maximum number of routes in a table. The others are counted.
const MAX_ROUTES: usize = 20;

/// A command's object with the keys about gates.
#[derive(Serialize)]
pub(super) struct WithGates<'a, T> {
    #[serde(flatten)]
    own: &'a T,
    gates: &'a [Gate],
    /// The reason why `gates` and `request_limits` are unknown; left out otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    gates_error: Option<&'a str>,
    request_limits: Vec<Named<'a, Limit>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    actions: Vec<Named<'a, Action>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    routes: Vec<RouteRow<'a>>,
}

#[derive(Serialize)]
struct Named<'a, T> {
    name: &'a str,
    #[serde(flatten)]
    entry: &'a T,
}

fn named<T>(entries: &BTreeMap<String, T>) -> Vec<Named<'_, T>> {
    entries
        .iter()
        .map(|(name, entry)| Named { name, entry })
        .collect()
}

/// The figures of all gates. They are empty without gates.
#[derive(Default)]
pub(super) struct Gates {
    figures: Figures,
    /// The reason why the gates are unknown.
    error: Option<String>,
}

impl Gates {
    /// Returns false if the fleet is known to have no gate. Only a leader's reply lists the members' gates.
    pub(super) fn may_exist(status: &StatusReply) -> bool {
        !weir_proto::admin::is_from_leader(&status.members)
            || status.members.iter().any(|member| member.gate.is_some())
    }

    pub(super) fn ask(cli: &Cli, question: FiguresQuestion) -> Self {
        with_runtime(async { Ok(Self::ask_on(connect(cli).await?, question).await) })
            .unwrap_or_else(|error| Self::of(Err(error)))
    }

    pub(super) async fn ask_on(channel: Channel, question: FiguresQuestion) -> Self {
        let top = question.top as usize;
        let mut gates = Self::of(object_on(channel, Kind::Figures(question)).await);
        gates.figures.keep_top(top);
        gates
    }

    /// Asks a gate without a node, after a request for a node has failed with `error`. Returns that if there is none.
    pub(super) fn alone(
        cli: &Cli,
        question: FiguresQuestion,
        error: anyhow::Error,
    ) -> anyhow::Result<Self> {
        let may_be_gate = matches!(error.downcast_ref(), Some(ClientError::Unknown))
            || gate_without_node(&cli.address).is_some();
        let gates = may_be_gate.then(|| Self::ask(cli, question));
        gates
            .filter(|gates| !gates.figures.gates.is_empty())
            .ok_or(error)
    }

    /// Returns the question for routes and `top` keys, with rates as in the console.
    pub(super) fn with_routes(top: u32) -> FiguresQuestion {
        FiguresQuestion {
            with_routes: true,
            top,
            window_seconds: STEP.as_secs() as u32,
            ..FiguresQuestion::default()
        }
    }

    pub(super) fn into_parts(self) -> (Figures, Option<String>) {
        (self.figures, self.error)
    }

    fn of(figures: anyhow::Result<Figures>) -> Self {
        match figures {
            Ok(figures) => Self {
                figures,
                error: None,
            },
            Err(error) if matches!(error.downcast_ref(), Some(ClientError::Unknown)) => {
                Self::default()
            }
            Err(error) => Self {
                figures: Figures::default(),
                error: Some(cause(&error)),
            },
        }
    }

    /// Prints the reason after an empty line, if the gates are unknown.
    pub(super) fn print_error(&self) {
        if let Some(error) = &self.error {
            println!(
                "\nthe gates and their request limits are unknown: {}",
                printable(error)
            );
        }
    }

    pub(super) const fn figures(&self) -> &Figures {
        &self.figures
    }

    pub(super) fn has_limits(&self) -> bool {
        !self.figures.limits.is_empty()
    }

    pub(super) fn beside<'a, T>(&'a self, own: &'a T) -> WithGates<'a, T> {
        WithGates {
            own,
            gates: &self.figures.gates,
            gates_error: self.error.as_deref(),
            request_limits: named(&self.figures.limits),
            actions: named(&self.figures.actions),
            routes: RouteRow::all(&self.figures),
        }
    }

    /// Prints the table of gates after an empty line, if there are any.
    pub(super) fn print_gates(&self) {
        let columns = [
            ("GATE", Align::Left),
            ("REVISION", Align::Right),
            ("PARTITIONS", Align::Right),
            ("BACKUPS", Align::Right),
            ("FORWARDED/S", Align::Right),
            ("REFUSED/S", Align::Right),
            ("STATE", Align::Left),
        ];
        let mut table = Table::new(&columns, output_has_colour());
        for gate in &self.figures.gates {
            table.row([
                gate.node.clone().into(),
                gate.version.to_string().into(),
                gate.partitions.to_string().into(),
                gate.backups.to_string().into(),
                short(gate.forwarded.rate).into(),
                short(gate.refused.rate).into(),
                match &gate.problem {
                    Some(problem) => Cell::new(problem, Tone::Bad),
                    None => Cell::new("ready", Tone::Good),
                },
            ]);
        }
        if !self.figures.gates.is_empty() {
            print!("\n{table}");
        }
    }

    /// Prints the failing and the busiest routes after an empty line, if there are any.
    pub(super) fn print_routes(&self) {
        let columns = RouteRow::TITLES.map(|title| {
            (
                title,
                if title == "ROUTE" {
                    Align::Left
                } else {
                    Align::Right
                },
            )
        });
        let mut table = Table::new(&columns, output_has_colour());
        let routes = RouteRow::all(&self.figures);
        for route in routes.iter().take(MAX_ROUTES) {
            let tone = |title| {
                if title == "ERRORS" && route.is_failing() {
                    Tone::Bad
                } else {
                    Tone::Plain
                }
            };
            table.row(RouteRow::TITLES.map(|title| Cell::new(route.cell(title), tone(title))));
        }
        if !routes.is_empty() {
            print!("\n{}", table.without_zeros("OTHER"));
        }
        if routes.len() > MAX_ROUTES {
            println!(
                "and {} more; `weir top` lists all",
                routes.len() - MAX_ROUTES
            );
        }
    }

    /// Prints the tables of request limits and of actions after empty lines, if there are any.
    pub(super) fn print_limits(&self) {
        let columns = [
            ("REQUEST LIMIT", Align::Left),
            ("PROMISE", Align::Left),
            ("PER", Align::Left),
            ("ALLOWS", Align::Right),
            ("ADMITTED/S", Align::Right),
            ("REFUSED/S", Align::Right),
            ("ADMITTED", Align::Right),
            ("REFUSED", Align::Right),
            ("UNDECIDED", Align::Right),
        ];
        let mut table = Table::new(&columns, output_has_colour());
        for (name, limit) in &self.figures.limits {
            let (promise, refused) = match limit.is_shadow {
                true => ("shadow", limit.would_refuse),
                false => (&*limit.promise, limit.refused),
            };
            let refusals = |amount| match limit.is_shadow {
                true => format!("({})", short(amount)),
                false => short(amount),
            };
            let texts = [
                name.clone(),
                promise.to_owned(),
                limit.per.join(","),
                limit.allows.clone(),
                short(limit.admitted.rate),
                refusals(refused.rate),
                short(limit.admitted.total as f64),
                refusals(refused.total as f64),
            ];
            let tone = if limit.undecided.rate > 0.0 {
                Tone::Bad
            } else {
                Tone::Plain
            };
            let undecided = Cell::new(short(limit.undecided.total as f64), tone);
            table.row(texts.map(Cell::from).into_iter().chain([undecided]));
        }
        if self.has_limits() {
            print!(
                "\n{table}{}",
                regions::note_on_request_limits(&self.figures)
            );
        }
        self.print_actions();
        if self.figures.gates_left_out > 0 {
            println!(
                "\n{} more gates are not in these sums",
                self.figures.gates_left_out
            );
        }
    }

    fn print_actions(&self) {
        let columns = [
            ("ACTION", Align::Left),
            ("LIMITS", Align::Left),
            ("ALLOWED/S", Align::Right),
            ("REFUSED/S", Align::Right),
            ("ALLOWED", Align::Right),
            ("REFUSED", Align::Right),
            ("INVALID", Align::Right),
        ];
        let mut table = Table::new(&columns, output_has_colour());
        for (name, action) in &self.figures.actions {
            let tone = if action.invalid.rate > 0.0 {
                Tone::Bad
            } else {
                Tone::Plain
            };
            table.row([
                name.clone().into(),
                Cell::or_missing(action.limits.join(",")),
                short(action.allowed.rate).into(),
                short(action.refused.rate).into(),
                short(action.allowed.total as f64).into(),
                short(action.refused.total as f64).into(),
                Cell::new(short(action.invalid.total as f64), tone),
            ]);
        }
        if !self.figures.actions.is_empty() {
            print!("\n{table}");
        }
    }
}
