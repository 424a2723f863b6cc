//! A reservation on its way to the new process of a reload.

use std::time::{Duration, Instant};

use weir_gate_core::{Answer, Charge, Outcome};
use weir_model::time::millis;
use weir_proto::gate::v1::{HeldCharge, HeldCharges};

use super::{Positions, Reservation};
use crate::{
    PerLimit,
    handle::Counting,
    holder::Holder,
    peers::wire::{decode_answer, decode_charge, encode_answer, encode_charge},
};

impl Reservation {
    /// Returns all that another process needs to settle an admitted request.
    pub fn export(&self) -> HeldCharges {
        let limits = self.charges.iter().zip(&self.outcomes).enumerate();
        let holders = self.holders.iter().map(|holder| HeldCharge {
            age_ms: millis(holder.decided_at.elapsed()),
            ..encode(holder.index, holder.charge, Some(holder.outcome))
        });
        HeldCharges {
            limits: limits
                .map(|(index, (&charge, &outcome))| encode(index, charge, Some(outcome)))
                .collect(),
            holders: holders.collect(),
            followers: self
                .followers
                .iter()
                .map(|&(index, charge)| encode(index, charge, None))
                .collect(),
        }
    }

    /// Reverses [`Self::export`], and renews the slots from now on. Returns `None` if the message is malformed.
    pub fn import(counting: &Counting, held: HeldCharges) -> Option<Self> {
        let count = held.limits.len();
        let index = |one: &HeldCharge| Some(one.index as usize).filter(|&index| index < count);
        let outcome = |one: &HeldCharge| Some(decode_answer(one.answer?)?.outcome);
        let charge = |one: HeldCharge| decode_charge(one.charge).ok();
        let holders = held.holders.into_iter().map(|one| {
            Some(Holder {
                index: index(&one)?,
                outcome: outcome(&one)?,
                decided_at: Instant::now().checked_sub(Duration::from_millis(one.age_ms))?,
                charge: charge(one)?,
            })
        });
        let followers = held
            .followers
            .into_iter()
            .map(|one| index(&one).zip(charge(one)));
        let reservation = Self {
            counting: counting.clone(),
            outcomes: held.limits.iter().map(outcome).collect::<Option<_>>()?,
            charges: held.limits.into_iter().map(charge).collect::<Option<_>>()?,
            // The decision is made, so no charge can refuse the request any more.
            enforced: 0,
            holders: holders.collect::<Option<_>>()?,
            followers: followers.collect::<Option<_>>()?,
            overruled: Positions::default(),
            unconfirmed: Positions::default(),
        };
        for (charge, outcome) in reservation.slots() {
            counting.hub().hold(charge, outcome.receipt);
        }
        Some(reservation)
    }

    /// Leaves the hits and the slots to the process that has imported them.
    pub fn disown(mut self) {
        for (charge, outcome) in self.slots() {
            self.counting.hub().stop_holding(charge, outcome.receipt);
        }
        self.charges = PerLimit::new();
        self.followers.clear();
    }
}

fn encode(index: usize, charge: Charge, outcome: Option<Outcome>) -> HeldCharge {
    HeldCharge {
        index: index as u32,
        charge: Some(encode_charge(charge)),
        answer: outcome.map(|outcome| {
            encode_answer(Answer {
                outcome,
                block: None,
            })
        }),
        age_ms: 0,
    }
}
