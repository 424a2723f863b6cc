//! The traffic of worldwide limits in all regions, for `weir limits` and `weir explain ADDRESS`.

use serde::Serialize;
use weir_model::names::join_names;
use weir_proto::{
    admin::v1,
    gate::v1::{FiguresQuestion, gate_question::Kind},
};
use weir_traffic::figures::{Count, Figures};

use super::{
    replies::{Missing, Replies, missing_lines},
    sums::{Named, Part, Sums},
};
use crate::{
    cli::Cli,
    client::{self, Channel, ClientError, admin_on},
    command::{questions::object_on, with_runtime},
    number::short,
    table::{Align, printable},
    view::{Explained, UNKNOWN},
};

/// The sums of the worldwide limits, if there are any.
pub(in crate::command) struct WorldLimits(Option<Summed>);

#[derive(Serialize)]
struct Summed {
    limits: Sums<Packets>,
    request_limits: Sums<Requests>,
    missing: Vec<Missing>,
}

/// A command's object with the key `world`.
#[derive(Serialize)]
struct WithWorld<'a, T> {
    #[serde(flatten)]
    own: &'a T,
    #[serde(skip_serializing_if = "Option::is_none")]
    world: Option<&'a Summed>,
}

impl WorldLimits {
    /// Asks the other regions, if the responding one has a worldwide limit, or no gate that would list one.
    pub(in crate::command) fn ask(
        cli: &Cli,
        packets: &v1::LimitsReply,
        gates: &Figures,
    ) -> anyhow::Result<Self> {
        let own = Traffic::new(packets, gates);
        let with_gates =
            !own.requests.is_empty() || gates.limits.is_empty() && cli.responder.is_in_world();
        if own.packets.is_empty() && !with_gates {
            return Ok(Self(None));
        }
        Self::complete(cli, own, with_gates)
    }

    /// Asks all regions for their packet limits, if the explanation of a source has a worldwide one.
    pub(in crate::command) fn of_source(cli: &Cli, explained: &Explained) -> anyhow::Result<Self> {
        if explained.limits.iter().all(|limit| limit.portion.is_none()) {
            return Ok(Self(None));
        }
        let own = with_runtime(async {
            Traffic::ask(client::channel(cli, cli.timeout).await?, false).await
        })?;
        Self::complete(cli, own, false)
    }

    fn complete(cli: &Cli, own: Traffic, with_gates: bool) -> anyhow::Result<Self> {
        let replies = Replies::complete(cli, Ok(own), |channel| Traffic::ask(channel, with_gates))?;
        let replies = replies.filter(|replies| {
            let mut all = replies.received.iter().map(|(_, traffic)| traffic);
            all.any(|traffic| !traffic.packets.is_empty() || !traffic.requests.is_empty())
        });
        Ok(Self(replies.map(|replies| Summed {
            limits: Sums::new(&replies.received, |traffic| &traffic.packets),
            request_limits: Sums::new(&replies.received, |traffic| &traffic.requests),
            missing: replies.missing,
        })))
    }

    pub(in crate::command) fn with<'a>(&'a self, own: &'a impl Serialize) -> impl Serialize {
        WithWorld {
            own,
            world: self.0.as_ref(),
        }
    }

    pub(in crate::command) fn print(&self) {
        if let Some(Summed {
            limits,
            request_limits,
            missing,
        }) = &self.0
        {
            print!("{limits}{request_limits}{}", missing_lines(missing));
        }
    }
}

/// Returns the line below a region's table of packet limits, if some are worldwide.
pub(in crate::command) fn note_on_packet_limits<'a>(
    limits: impl Iterator<Item = (&'a String, Option<v1::WorldBudget>)>,
) -> String {
    let portions = limits.filter_map(|(name, world)| Some((name, world?.percent)));
    note(portions, "which the table shows without loans")
}

/// Returns the same for request limits.
pub(in crate::command) fn note_on_request_limits(gates: &Figures) -> String {
    let limits = gates.limits.iter();
    let portions = limits.filter_map(|(name, limit)| Some((name, limit.portion?)));
    note(
        portions,
        "or of a quota what it had when the window began; ALLOWS shows the whole",
    )
}

fn note<'a>(portions: impl Iterator<Item = (&'a String, u32)>, shown: &str) -> String {
    let (names, percents): (Vec<_>, Vec<_>) = portions.unzip();
    let Some((names, percent)) = join_names(names).zip(percents.first()) else {
        return String::new();
    };
    format!(
        "worldwide: {}; this region has {percent} %, {shown}\n",
        printable(&names)
    )
}

/// The worldwide limits of one region.
struct Traffic {
    packets: Vec<Named<Packets>>,
    requests: Vec<Named<Requests>>,
}

impl Traffic {
    async fn ask(channel: Channel, with_gates: bool) -> anyhow::Result<Self> {
        let packets = admin_on(channel.clone())
            .limits(v1::LimitsRequest::default())
            .await
            .map_err(ClientError::from)?;
        let gates = match with_gates {
            true => object_on(channel, Kind::Figures(FiguresQuestion::default())).await?,
            false => Figures::default(),
        };
        Ok(Self::new(packets.get_ref(), &gates))
    }

    fn new(packets: &v1::LimitsReply, gates: &Figures) -> Self {
        let packets = packets.limits.iter().filter_map(|row| {
            let numbers = Packets {
                portion: row.world?.percent,
                rate: row.rate,
                offered: row.offered,
                admitted: row.admitted,
                dropped: row.dropped,
                unit: row.unit().name().unwrap_or(UNKNOWN),
            };
            Some(Named {
                name: row.name.clone(),
                numbers,
            })
        });
        let requests = gates.limits.iter().filter_map(|(name, limit)| {
            let numbers = Requests {
                portion: limit.portion?,
                admitted: limit.admitted,
                refused: limit.refused,
                would_refuse: limit.would_refuse,
                is_shadow: limit.is_shadow,
            };
            Some(Named {
                name: name.clone(),
                numbers,
            })
        });
        Self {
            packets: packets.collect(),
            requests: requests.collect(),
        }
    }
}

#[derive(Clone, Serialize)]
struct Packets {
    portion: u32,
    rate: f64,
    offered: f64,
    admitted: f64,
    dropped: f64,
    unit: &'static str,
}

impl Part for Packets {
    const SUBJECT: &'static str = "WORLDWIDE LIMIT";
    const COLUMNS: &'static [(&'static str, Align)] = &[
        ("PORTION", Align::Right),
        ("RATE", Align::Right),
        ("OFFERED", Align::Right),
        ("ADMITTED", Align::Right),
        ("DROPPED", Align::Right),
        ("UNIT", Align::Left),
    ];

    fn add(&mut self, other: &Self) {
        self.portion = self.portion.saturating_add(other.portion);
        self.rate += other.rate;
        self.offered += other.offered;
        self.admitted += other.admitted;
        self.dropped += other.dropped;
    }

    fn cells(&self) -> Vec<String> {
        vec![
            format!("{} %", self.portion),
            short(self.rate),
            short(self.offered),
            short(self.admitted),
            short(self.dropped),
            format!("{}/s", self.unit),
        ]
    }
}

#[derive(Clone, Serialize)]
struct Requests {
    portion: u32,
    admitted: Count,
    refused: Count,
    would_refuse: Count,
    is_shadow: bool,
}

impl Part for Requests {
    const SUBJECT: &'static str = "WORLDWIDE REQUEST LIMIT";
    const COLUMNS: &'static [(&'static str, Align)] = &[
        ("PORTION", Align::Right),
        ("ADMITTED/S", Align::Right),
        ("REFUSED/S", Align::Right),
        ("ADMITTED", Align::Right),
        ("REFUSED", Align::Right),
    ];

    fn add(&mut self, other: &Self) {
        self.portion = self.portion.saturating_add(other.portion);
        self.admitted = Count::sum([self.admitted, other.admitted]);
        self.refused = Count::sum([self.refused, other.refused]);
        self.would_refuse = Count::sum([self.would_refuse, other.would_refuse]);
        self.is_shadow &= other.is_shadow;
    }

    fn cells(&self) -> Vec<String> {
        let refusals = |amount: fn(Count) -> f64| match self.is_shadow {
            true => format!("({})", short(amount(self.would_refuse))),
            false => short(amount(self.refused)),
        };
        vec![
            format!("{} %", self.portion),
            short(self.admitted.rate),
            refusals(|count| count.rate),
            short(self.admitted.total as f64),
            refusals(|count| count.total as f64),
        ]
    }
}
