//! The calls of other regions: any gate passes them to the key's owner, which counts them like requests of its own.

use core::time::Duration;

use super::{charging::Local, detached::Scope, state::Engine};
use crate::{
    calls::{Call, Caller, Grant, Purpose, Reply},
    limit::{Charge, Limit, Remote, Sharing, Verdict},
    links::Output,
    loan_role::{Demand, LoanRole, RegionId},
    message::{Answer, Ask, Block},
    peer::{Origin, Pending},
    regions::{Holding, OtherRegion, THOUSANDTHS},
    time::{TICK, Time},
};

impl Call {
    /// Returns the scope of [`Engine::receive_call`].
    #[must_use]
    pub const fn scope(&self) -> Scope {
        match self.purpose {
            Purpose::Ping => Scope::None,
            Purpose::Ask(charge, _) | Purpose::Refund(charge, _) => {
                Scope::One(charge.key.partition())
            }
        }
    }
}

impl Engine {
    /// Adds a stream of calls from a gate of another region.
    pub fn add_caller(&mut self, caller: Caller, region: RegionId) {
        self.regions.callers.insert(caller, (region, 0));
    }

    /// Removes a stream that has ended.
    pub fn remove_caller(&mut self, caller: Caller) {
        self.regions.callers.remove(&caller);
    }

    /// Handles a call of another region. A repeated or overtaken one is dropped, so that no refund counts twice.
    pub fn receive_call(&mut self, caller: Caller, Call { id, purpose }: Call, now: Time) {
        let known = self.regions.callers.get_mut(&caller);
        let Some((region, last_id)) = known.filter(|(_, last_id)| *last_id < id) else {
            return;
        };
        *last_id = id;
        let region = *region;
        let refusal = Output::Reply(caller, Reply { id, grant: None });
        match purpose {
            // The caller looks for another gate if this one stays silent.
            Purpose::Ping if !self.has_lease(now) => {}
            Purpose::Ping => self.links.outputs.push(refusal),
            Purpose::Refund(charge, mut block) => {
                block.receipt.region = None;
                if let Some(charge) = self.apportioned_here(charge.with_hits(0), now) {
                    self.give_back(charge, block, 0, now);
                }
            }
            Purpose::Ask(charge, demand) => {
                let Some(charge) = self.apportioned_here(charge, now) else {
                    return self.links.outputs.push(refusal);
                };
                let ask = Ask {
                    loan_role: LoanRole::Foreign(region, demand),
                    ..Ask::new(charge)
                };
                self.last_id += 1;
                let pending = Pending::new(ask, Origin::Region(caller, id), now.monotonic);
                self.dispatch(self.last_id, pending, now);
            }
        }
    }

    /// Returns another region's charge with this region's numbers; `None` unless it can only take tokens of this world.
    fn apportioned_here(&self, mut charge: Charge, now: Time) -> Option<Charge> {
        let is_whole =
            matches!(charge.sharing, Sharing::World { whole, .. } if whole == charge.limit.size());
        let is_lendable = matches!(charge.limit, Limit::Bucket { .. } | Limit::Quota { .. });
        let only_takes = u32::try_from(charge.hits).is_ok() && charge.clearing.is_none();
        let fleet = self.ownership.fleet().filter(|fleet| fleet.is_in_world())?;
        (is_whole && is_lendable && only_takes && fleet.confine(&mut charge, &self.counts, now))
            .then_some(charge)
    }

    /// Counts the charge or the loan of another region. A strict limit responds once its backup and marks have it (rule 26).
    pub(super) fn lend(
        &mut self,
        (id, mut pending): (u64, Pending),
        (region, demand): (RegionId, Demand),
        holding: Holding,
        now: Time,
    ) -> Local {
        let charge = &mut pending.ask.charge;
        let later_clock = now.unix.max(Duration::from_secs(demand.unix_s));
        if !holding.shares_window(demand.window_end_s, later_clock) {
            return Local::unavailable(*charge);
        }
        if let Some(notice) = demand.notice {
            return self.receive_notice((id, pending), notice, &holding, now);
        }
        let account = self.regions.accounts.find(&holding);
        pending.is_short = account.is_some_and(|account| account.is_short(now.monotonic));
        let mut borrowed = demand.tokens;
        if charge.hits == 0 {
            let mut kept = holding.part() * i64::from(demand.kept_thousandths) / THOUSANDTHS;
            if pending.is_short {
                // Under overload in all regions each keeps its portion.
                kept = kept.max(holding.refill(holding.part(), TICK) + 1);
            }
            charge.hits = (holding.tokens.saturating_sub(kept)).clamp(0, demand.wanted.into());
            borrowed = borrowed.saturating_add(charge.hits);
        }
        if let Some(places) = self.regions.neighbours.places_of(region) {
            let region = OtherRegion { id: region, places };
            let account = self.regions.accounts.open(&holding);
            account.note_tokens(region, borrowed, &holding, now.monotonic);
        }
        self.decide_locally(id, pending, now).completed(&pending)
    }

    /// Passes the owner's answer, or the lack of one, to the region that has asked.
    pub(super) fn reply(&mut self, (caller, id): (Caller, u64), ask: Ask, answer: Option<Answer>) {
        let grant = answer.and_then(|Answer { outcome, .. }| {
            let count = match outcome.verdict {
                Verdict::Within => outcome.after,
                Verdict::Over | Verdict::OverCached => outcome.before,
                Verdict::TooManyKeys | Verdict::Unavailable => return None,
            };
            let block = Block {
                tokens: count.saturating_sub(outcome.before).try_into().ok()?,
                receipt: outcome.receipt,
            };
            let left = i64::from(ask.charge.limit.size()).saturating_sub_unsigned(count);
            let is_short = outcome.remote == Remote::Refused;
            Some(Grant {
                block,
                left,
                is_short,
            })
        });
        let reply = Reply { id, grant };
        self.links.outputs.push(Output::Reply(caller, reply));
    }
}
