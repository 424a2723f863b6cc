//! Tickets and stored replies on their way to the new process of a reload.

use std::time::{Duration, Instant};

use tracing::warn;
use weir_counting::Reservation;
use weir_gate_core::MAX_REFUND_AGE;
use weir_model::time::millis;
use weir_proto::gate::v1::{OpenCalls, OpenTicket};

use crate::{
    shared::Admission,
    tickets::{HeldCall, Ticket},
};

/// Exported tickets, whose slots this process still renews. They expire when this is dropped.
pub struct ExportedTickets(Vec<HeldCall>);

impl ExportedTickets {
    /// Leaves their slots and their usage to the new process.
    pub fn disown(self) {
        for mut call in self.0 {
            call.usage.iter_mut().for_each(|usage| usage.cancel());
            call.counted.disown();
        }
    }
}

impl Admission {
    /// Removes all tickets, and returns them with the stored replies. No call may use either meanwhile.
    pub fn export_calls(&self) -> (OpenCalls, ExportedTickets) {
        let now = Instant::now();
        let export = |(ticket, end, call): (Ticket, Instant, HeldCall)| {
            let open = OpenTicket {
                ticket: ticket.0.to_be_bytes().into(),
                ends_in_ms: millis(end.saturating_duration_since(now)),
                action: call.action.action.clone(),
                reads_tokens: call.reads_tokens,
                reads_cost: call.reads_cost,
                cost_limits: call.cost_limits,
                charges: Some(call.counted.export()),
                token_limits: call
                    .token_limits
                    .iter()
                    .map(|(index, name, _)| (*index as u32, name.to_string()))
                    .collect(),
                usage: call.usage.as_ref().and_then(|usage| usage.export()),
            };
            (open, call)
        };
        let (tickets, calls) = self.tickets().take_all().into_iter().map(export).unzip();
        let replies = self.repetitions().export();
        (OpenCalls { tickets, replies }, ExportedTickets(calls))
    }

    /// Takes over the calls of the previous process.
    pub fn import_calls(&self, calls: OpenCalls) {
        self.repetitions().import(calls.replies);
        let imported = calls
            .tickets
            .into_iter()
            .map(|open| self.import_ticket(open));
        let tickets = imported.filter(Option::is_none).count();
        if tickets > 0 {
            warn!(
                tickets,
                "cannot take over some tickets of the previous process; they have expired"
            );
        }
    }

    fn import_ticket(&self, open: OpenTicket) -> Option<Ticket> {
        // The usage comes first, so that a ticket that fails below is recorded like an expired one.
        let usage = (self.usage().zip(open.usage))
            .map(|(records, usage)| Box::new(records.import(&open.action, &usage)));
        let counted = Reservation::import(self.counting(), open.charges?)?;
        let token_limits = open.token_limits.into_iter().map(|(index, name)| {
            let name = name.into();
            let counters = self.counters(&name);
            counted
                .outcomes()
                .get(index as usize)
                .map(|_| (index as usize, name, counters))
        });
        let call = HeldCall {
            token_limits: token_limits.collect::<Option<_>>()?,
            counted,
            usage,
            action: self.call_counters(&open.action),
            reads_tokens: open.reads_tokens,
            reads_cost: open.reads_cost,
            cost_limits: open.cost_limits,
        };
        let ticket = Ticket(u128::from_be_bytes(open.ticket.try_into().ok()?));
        let hold = Duration::from_millis(open.ends_in_ms).min(MAX_REFUND_AGE);
        Some(
            self.tickets()
                .issue(self.tickets().reserve_as(ticket, hold)?, call),
        )
    }
}
