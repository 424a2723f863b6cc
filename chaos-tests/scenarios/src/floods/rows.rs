//! The traffic of each row, as data.

use std::time::Duration;

use weir_chaos_arguments::floods::Row;

use super::{CALM, CLIENTS_RATE, RATE, SOURCE_RATE};
use crate::traffic::Senders;

/// Number of established clients.
const CLIENTS: u32 = 300;
/// Number of newcomers. Their allowances fit into the room that the established clients leave.
pub(super) const NEWCOMERS: u32 = 15;
/// Rate of each newcomer, in packets per second.
const NEWCOMER_RATE: f64 = 10.0;
/// Number of sources in a botnet.
const BOTS: u32 = 2_000;
/// Number of sources in a botnet whose sources seldom repeat.
const MANY_BOTS: u32 = 100_000;
/// Number of forged clients, and of strangers, that exceed their limit in the row of bans.
pub(super) const OFFENDERS: u32 = 5;
/// Time before the flood in the row of bans. Only sources that were known ten minutes earlier are exempt.
const CALM_BEFORE_BANS: Duration = Duration::from_secs(11 * 60);

/// Senders with their rates in packets per second: in the two halves of the calm time, and in the flood.
pub(super) type Part = (Senders, [f64; 3]);

/// The traffic of a row.
#[derive(Clone, Debug)]
pub(super) struct Traffic {
    pub calm: Duration,
    pub is_v6: bool,
    /// True if the row counts banned sources.
    pub has_bans: bool,
    pub parts: Vec<Part>,
}

impl Traffic {
    pub(super) fn of(row: Row) -> Self {
        let flood = |senders, times: f64| (senders, [0.0, 0.0, times * RATE]);
        let each_client = CLIENTS_RATE / f64::from(CLIENTS);
        let clients_from = |first: u32| {
            let rate = each_client * f64::from(CLIENTS - first);
            (Senders::established(first..CLIENTS), [rate; 3])
        };
        let forged = |count: u32, added: f64| {
            let own = each_client * f64::from(count);
            (Senders::forged(0..count), [own, own, own + added])
        };
        let clients = clients_from(0);
        let slow = 0.4 * RATE;
        let mut parts = match row {
            Row::Random10 | Row::Dns => vec![clients, flood(Senders::random(), 10.0)],
            Row::Random100 => vec![clients, flood(Senders::random(), 100.0)],
            Row::OneNetwork => vec![clients, flood(Senders::one_network(), 100.0)],
            Row::ManyBots => vec![clients, flood(Senders::bots(MANY_BOTS), 10.0)],
            Row::Bots => vec![clients, flood(Senders::bots(BOTS), 10.0)],
            Row::KnownBots => vec![clients, (Senders::bots(BOTS), [0.0, slow, 10.0 * RATE])],
            Row::OlderBots => vec![
                (clients.0, [0.0, CLIENTS_RATE, CLIENTS_RATE]),
                (Senders::bots(BOTS), [slow, slow, 10.0 * RATE]),
            ],
            Row::Forged => vec![
                clients_from(CLIENTS / 10),
                forged(CLIENTS / 10, 5.0 * RATE),
                flood(Senders::random(), 5.0),
            ],
            Row::Bans => {
                let excess = 4.0 * SOURCE_RATE * f64::from(OFFENDERS);
                let strangers = (Senders::newcomers(0..OFFENDERS), [0.0, 0.0, excess]);
                vec![
                    clients_from(OFFENDERS),
                    forged(OFFENDERS, excess),
                    strangers,
                ]
            }
        };
        let has_bans = row == Row::Bans;
        if !has_bans {
            let rate = NEWCOMER_RATE * f64::from(NEWCOMERS);
            parts.push((Senders::newcomers(0..NEWCOMERS), [0.0, 0.0, rate]));
        }
        Self {
            calm: if has_bans { CALM_BEFORE_BANS } else { CALM },
            is_v6: row == Row::OneNetwork,
            has_bans,
            parts,
        }
    }

    /// Returns the rates of all parts in a phase.
    pub(super) fn rates(&self, phase: usize) -> Vec<f64> {
        self.parts.iter().map(|(_, rates)| rates[phase]).collect()
    }
}
