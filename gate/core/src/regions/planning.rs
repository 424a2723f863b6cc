//! The choice of what to ask of which region. It rests on estimates, so it decides use and waits, and never safety.

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    account::{Account, THOUSANDTHS},
    holding::Holding,
    neighbours::{Neighbours, OtherRegion},
};
use crate::{
    loan_role::{Demand, RegionId},
    time::TICK,
};

/// A bucket borrows below this many quarters of its size.
const LOW_QUARTERS: i64 = 3;
/// It does so again after requests for one part in this number of its size.
const ROUND_DIVISOR: i64 = 8;
/// A broken link loses the open loans of a quota. They hold one part in this number of it, or the hits of a second.
const OPEN_DIVISOR: i64 = 100;
/// The time for which a key that is over its rate passes no charge on, and a used-up quota asks no other region.
const OVER_TIME: Duration = Duration::from_secs(1);
/// The age from which an estimate no longer refuses the request of a quota. A refund may have come since.
pub(super) const MAX_ESTIMATE_AGE: Duration = Duration::from_secs(10);
/// The time by which a refusal for a debt may overstate its wait.
const RETRY_PRECISION: Duration = Duration::from_millis(1);
/// Maximum number of requests that wait for the loans of one key. Further ones are refused.
const MAX_PARKED: usize = 64;

/// Another region, with the estimate for one key.
#[derive(Clone, Copy, Debug)]
struct Source {
    region: OtherRegion,
    part: i64,
    /// Its thousandths of tokens after the open calls.
    thousandths: i64,
    /// The tokens of those calls.
    asked: i64,
    round_trip: Duration,
    /// False while the region is unreachable, has too many open calls, or cannot decide about the key.
    is_available: bool,
    is_outdated: bool,
    /// A slow owner may count each loan and reply too late, so it gets small ones until it has replied in time.
    largest_loan: i64,
}

impl Source {
    const fn tokens(&self) -> i64 {
        self.thousandths.div_euclid(THOUSANDTHS)
    }
}

/// Returns the tokens that regions may have which cannot be asked.
fn doubtful_tokens<'a>(sources: impl Iterator<Item = &'a Source>) -> i64 {
    let tokens = sources.map(|source| (source.tokens() + source.asked).max(0));
    tokens.sum()
}

/// A request for which this region has too few tokens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    /// The tokens that some counter must have.
    pub(crate) need: i64,
    /// The time for which it may still wait.
    pub(crate) time_left: Duration,
    /// The number of the key's requests that wait for loans, and the tokens that they need.
    pub(crate) parked: (usize, i64),
}

/// The requests for loans, each to one region.
pub(crate) type Loans = Vec<(OtherRegion, Demand)>;

/// The next step for a [`Request`].
#[derive(Debug)]
pub(crate) enum Step {
    /// Pass its charge to a region.
    Pass(OtherRegion),
    /// Ask for these loans, and decide it again after the next reply for its key.
    Park(Loans),
    /// Admit it as a debt, which later loans pay.
    Owe,
    /// Refuse it. If regions that were not available may have the tokens, this is the one with most.
    Refuse(Option<RegionId>),
}

/// The tokens of one key in all regions, at one moment.
#[derive(Debug)]
pub(crate) struct Survey {
    holding: Holding,
    /// The other regions, nearest first.
    sources: Vec<Source>,
    /// The tokens that open loans may add.
    incoming: i64,
    now: Duration,
}

impl Survey {
    pub(crate) fn new(
        holding: Holding,
        account: Option<&Account>,
        neighbours: &Neighbours,
        now: Duration,
    ) -> Self {
        let unused = Account::default();
        let account = account.unwrap_or(&unused);
        let sources = neighbours.iter().map(|neighbour| {
            let region = neighbour.region;
            let estimate = account.estimate(region.id);
            let part = holding.whole.part_of(region.places).into();
            Source {
                region,
                part,
                thousandths: part * THOUSANDTHS - estimate.missing(part, &holding, now),
                asked: estimate.asked,
                round_trip: neighbour.round_trip,
                is_available: account.can_ask(neighbour, now),
                is_outdated: (estimate.heard_at).is_none_or(|at| now > at + MAX_ESTIMATE_AGE),
                largest_loan: if estimate.has_failed { 1 } else { i64::MAX },
            }
        });
        Self {
            holding,
            sources: sources.collect(),
            incoming: account.incoming(),
            now,
        }
    }

    fn available(&self) -> impl Iterator<Item = &Source> + Clone {
        self.sources.iter().filter(|source| source.is_available)
    }

    /// Returns the tokens that this region can still get from the others.
    pub(crate) fn elsewhere(&self) -> u32 {
        let tokens = self.available().map(Source::tokens).sum::<i64>() + self.incoming;
        tokens.max(0).try_into().unwrap_or(u32::MAX)
    }

    /// Returns true if the regions that are not available may have tokens, and more than the debts within reach.
    pub(crate) fn is_incomplete(&self) -> bool {
        let missing = self.sources.iter().filter(|source| !source.is_available);
        let doubtful = doubtful_tokens(missing);
        doubtful > 0 && self.within_reach(self.available()).saturating_add(doubtful) > 0
    }

    /// Returns the tokens of this region, of its open loans, and of some others.
    fn within_reach<'a>(&self, others: impl Iterator<Item = &'a Source>) -> i64 {
        let own = self.holding.tokens.saturating_add(self.incoming);
        own.saturating_add(others.map(Source::tokens).sum())
    }

    /// Returns the time until a refused request can succeed, if no further one comes. This region's own bucket has its
    /// tokens after `own_wait`, unless it is too small for them.
    pub(crate) fn time_to_retry(
        &self,
        need: i64,
        own_wait: Duration,
        account: &Account,
    ) -> Duration {
        let Some(lender_wait) = self.time_until(need) else {
            return own_wait;
        };
        let mut early = lender_wait.max(account.is_over_until.saturating_sub(self.now));
        let mut late = match need <= self.holding.part() {
            true => own_wait,
            false => {
                (own_wait.max(early)).saturating_add(self.holding.fill_time().unwrap_or_default())
            }
        };
        if early >= late || self.tokens_after(early) >= need {
            return early.min(late);
        }
        // A debt outweighs the lender's tokens. Each bucket stops filling at another time.
        while late - early > RETRY_PRECISION {
            let middle = early + (late - early) / 2;
            match self.tokens_after(middle) >= need {
                true => late = middle,
                false => early = middle,
            }
        }
        late
    }

    /// Returns the tokens that all buckets within reach have after a time without requests.
    fn tokens_after(&self, time: Duration) -> i64 {
        let after = |part: i64, thousandths: i64| {
            let most = part * THOUSANDTHS;
            let refilled = thousandths.saturating_add(self.holding.refill(most, time));
            refilled.min(most).div_euclid(THOUSANDTHS)
        };
        let own = self.holding.tokens.saturating_add(self.incoming);
        let others = self
            .available()
            .map(|source| after(source.part, source.thousandths));
        others.fold(
            after(self.holding.part(), own.saturating_mul(THOUSANDTHS)),
            i64::saturating_add,
        )
    }

    /// Returns the time until the bucket of another region has some tokens.
    fn time_until(&self, need: i64) -> Option<Duration> {
        let fill_ns = self.holding.fill_time()?.as_nanos();
        let large_enough = self.available().filter(|source| source.part >= need.max(1));
        let times = large_enough.map(|source| {
            let lack = (need * THOUSANDTHS - source.thousandths).max(0);
            let part = (source.part * THOUSANDTHS).unsigned_abs();
            let time_ns = (u128::from(lack.unsigned_abs()) * fill_ns).div_ceil(part.into());
            Duration::from_nanos(time_ns.try_into().unwrap_or(u64::MAX))
        });
        times.min()
    }

    /// Returns this region's state for a call that wants a loan, or with zero for any other.
    pub(crate) fn demand(&self, wanted: i64, kept_thousandths: i64) -> Demand {
        Demand {
            tokens: self.holding.tokens.saturating_add(self.incoming),
            wanted: wanted.try_into().unwrap_or_default(),
            kept_thousandths: kept_thousandths.try_into().unwrap_or_default(),
            window_end_s: self.holding.window_end_s,
            unix_s: self.holding.unix.as_secs(),
            notice: None,
        }
    }

    /// Returns the tokens that further loans may add (rule 27).
    fn room(&self) -> i64 {
        i64::from(self.holding.lack) - self.incoming
    }

    /// Returns true if this region has so few tokens that it should borrow in the background.
    pub(crate) fn is_low(&self) -> bool {
        let own = self.holding.tokens.saturating_add(self.incoming);
        match self.holding.fill_time() {
            Some(_) => own.saturating_mul(4) < self.holding.part() * LOW_QUARTERS,
            None => own.saturating_mul(2) < self.fair_share(),
        }
    }

    /// Returns this region's portion of the tokens that are left of a quota.
    fn fair_share(&self) -> i64 {
        let part = self.holding.part();
        let left = self.holding.tokens.saturating_add(self.elsewhere().into());
        let parts = part + self.available().map(|source| source.part).sum::<i64>();
        scaled(left.max(0), part, parts)
    }

    /// Returns the loans for a counter that [is low](Self::is_low). There is at most one round in a tick.
    pub(crate) fn top_up(&self, account: &mut Account) -> Loans {
        let (part, tokens) = (self.holding.part(), self.holding.tokens);
        let is_bucket = self.holding.fill_time().is_some();
        let is_idle = |hits: i64| hits.saturating_mul(ROUND_DIVISOR) < part;
        if self.now < account.next_round
            || is_bucket && account.hits_since_loan.is_some_and(is_idle)
        {
            return Loans::new();
        }
        let fill = scaled(tokens.max(0), THOUSANDTHS, part);
        let loans = if is_bucket {
            // The lender stays half as full as the borrower, so two busy regions do not pass tokens to and fro.
            let wanted = self.room() - self.holding.refill(part, TICK);
            self.nearest_first(self.available(), wanted, fill / 2)
        } else {
            let most = (account.recent_hits()).max(self.holding.whole_size() / OPEN_DIVISOR);
            let wanted = most.min(self.fair_share().saturating_sub(tokens)) - self.incoming;
            self.in_proportion(wanted.min(self.room()), fill)
        };
        if !loans.is_empty() {
            account.next_round = self.now + TICK;
            account.hits_since_loan = Some(0);
        }
        loans
    }

    fn nearest_first<'a>(
        &self,
        sources: impl Iterator<Item = &'a Source>,
        mut wanted: i64,
        kept_thousandths: i64,
    ) -> Loans {
        let loans = sources.filter_map(|source| {
            let spare = source.tokens() - scaled(source.part, kept_thousandths, THOUSANDTHS);
            let tokens = wanted.min(spare).clamp(0, source.largest_loan);
            wanted -= tokens;
            (tokens > 0).then(|| (source.region, self.demand(tokens, kept_thousandths)))
        });
        loans.collect()
    }

    fn in_proportion(&self, mut wanted: i64, kept_thousandths: i64) -> Loans {
        let lenders = self.available().filter(|source| source.tokens() > 0);
        let mut rest: i64 = lenders.clone().map(Source::tokens).sum();
        let loans = lenders.filter_map(|source| {
            let tokens = scaled(wanted.max(0), source.tokens(), rest).min(source.tokens());
            let tokens = tokens.min(source.largest_loan);
            wanted -= tokens;
            rest -= source.tokens();
            (tokens > 0).then(|| (source.region, self.demand(tokens, kept_thousandths)))
        });
        loans.collect()
    }

    /// Returns the loans that pay this region's debt under a lowered quota. Without a likely lender it asks all for their
    /// tokens.
    pub(crate) fn loans_for_debt(&self, account: &mut Account) -> Loans {
        let debt = (self.holding.tokens.saturating_add(self.incoming)).saturating_neg();
        let loans = self.in_proportion(debt, 0);
        match loans.is_empty() && self.incoming == 0 {
            true => self.probes(account),
            false => loans,
        }
    }

    /// Returns the calls by which a quota without tokens corrects its estimates, once a second.
    pub(crate) fn probes(&self, account: &mut Account) -> Loans {
        if self.holding.fill_time().is_some() || self.now < account.next_probe {
            return Loans::new();
        }
        account.next_probe = self.now + OVER_TIME;
        let idle = self.available().filter(|source| source.asked == 0);
        idle.map(|source| (source.region, self.demand(0, 0)))
            .collect()
    }

    /// Decides how a request can get the tokens that this region lacks.
    pub(crate) fn next_step(&self, request: Request, account: &mut Account) -> Step {
        let Request { need, .. } = request;
        let is_usable =
            |source: &&Source| source.is_available && source.round_trip < request.time_left;
        let usable = self.sources.iter().filter(is_usable);
        let within_reach = self.within_reach(usable.clone());
        // Debts in any region count against the tokens of all.
        let lender = usable.clone().find(|source| source.tokens() >= need);
        let lender = lender.filter(|_| within_reach >= need);
        let is_busy = self.holding.refill(self.holding.whole_size(), TICK) >= need.max(1);
        if lender.is_none() && is_busy && self.loans_suffice() {
            account.is_over_until = self.now + OVER_TIME;
        }
        if self.now >= account.is_over_until {
            if let Some(lender) = lender {
                return Step::Pass(lender.region);
            }
            let may_park =
                !is_busy && request.parked.0 < MAX_PARKED && !request.time_left.is_zero();
            if may_park && let Some(loans) = self.gather(request, usable, within_reach, account) {
                return Step::Park(loans);
            }
        }
        let unusable = self.sources.iter().filter(|source| !is_usable(source));
        let doubtful = doubtful_tokens(unusable.clone());
        let parts =
            (self.sources.iter()).map(|source| source.part.max(source.tokens() + source.asked));
        let can_fit = parts.chain([self.holding.part()]).any(|part| part >= need);
        let is_doubtful = can_fit && doubtful > 0 && within_reach.saturating_add(doubtful) >= need;
        let richest = unusable.max_by_key(|source| source.tokens() + source.asked);
        Step::Refuse(
            richest
                .filter(|_| is_doubtful)
                .map(|source| source.region.id),
        )
    }

    /// Decides a request of a shadow limit, which must not wait, by the estimates alone.
    pub(crate) fn shadow_step(&self, Request { need, .. }: Request) -> Step {
        let can_fit =
            self.available().any(|source| source.part >= need) || self.holding.part() >= need;
        let within_reach = self.holding.tokens.saturating_add(self.elsewhere().into());
        match can_fit && within_reach >= need {
            true => Step::Owe,
            false => Step::Refuse(None),
        }
    }

    /// Returns the loans for which a request should wait, if no single region seems to have its tokens.
    fn gather<'a>(
        &self,
        Request { need, parked, .. }: Request,
        usable: impl Iterator<Item = &'a Source> + Clone,
        within_reach: i64,
        account: &mut Account,
    ) -> Option<Loans> {
        let need = need.saturating_add(parked.1);
        let lack = need.saturating_sub(self.holding.tokens) - self.incoming;
        if within_reach >= need && lack <= self.room() {
            return Some(self.nearest_first(usable, lack, 0));
        }
        let is_outdated = usable.clone().any(|source| source.is_outdated);
        if !is_outdated || self.holding.fill_time().is_some() {
            return None;
        }
        let probes = self.probes(account);
        (!probes.is_empty() || account.has_open_loans()).then_some(probes)
    }

    /// Returns true if this region's bucket has room for all that the others regain during a round trip.
    fn loans_suffice(&self) -> bool {
        let on_the_way = self
            .available()
            .map(|source| self.holding.refill(source.part, source.round_trip + TICK));
        // One token of the bucket is always only partly missing, and gives no room.
        on_the_way.fold(1, i64::saturating_add) < self.holding.part()
    }
}

/// Returns `amount * numerator / denominator`, rounded down, or 0 if the denominator is.
fn scaled(amount: i64, numerator: i64, denominator: i64) -> i64 {
    let product = i128::from(amount) * i128::from(numerator);
    let quotient = product.checked_div(denominator.into()).unwrap_or(0);
    quotient.try_into().unwrap_or(i64::MAX)
}
