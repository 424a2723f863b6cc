//! The state that a changed limit takes over: its tokens, its counters, and the debts of its keys.

use weir_abi::{InstallRequest, InstallStatus, Operation, Rule};
use weir_bucket::mix;
use weir_model::{Amount, FirstTokens, LimitId, Nanos, Units};

use crate::{
    activate::PreparedTables,
    compile::Tables,
    dataplane::Dataplane,
    error::DataplaneError,
    install::GrantRequest,
    requests::{Target, expect},
    slots::Bucket,
};

impl Dataplane {
    /// Gives the new buckets of a prepared policy their first grants and tokens. Call it just before the activation. A
    /// grant that has ended, or whose limit keeps its bucket, is left out.
    ///
    /// # Errors
    ///
    /// If the kernel does not run the program.
    pub fn start_buckets(
        &self,
        prepared: &PreparedTables,
        first: &[(GrantRequest, FirstTokens)],
    ) -> Result<(), DataplaneError> {
        let buckets = prepared.by_limit();
        let mut starts = Vec::new();
        let mut of_former = Vec::new();
        for (grant, tokens) in first {
            let former = self.slots.find(grant.limit);
            let bucket = buckets.get(&grant.limit).copied();
            let Some(bucket) = bucket.filter(|bucket| Some(*bucket) != former) else {
                continue;
            };
            let former = former.filter(|_| *tokens != FirstTokens::Full);
            if let Some(former) = former.map(|former| Target::of(grant.limit, former)) {
                of_former.push(former.request(Operation::Export));
                if *tokens == FirstTokens::Moved {
                    of_former.push(former.grant(Amount::ZERO, Amount::ZERO, Nanos::NEVER)?);
                }
            }
            starts.push((grant, *tokens, bucket, former));
        }
        let decided = self.run_install(&of_former)?.into_iter();
        let mut exported = decided.filter(|one| one.operation == Operation::Export as u16);
        let mut requests = Vec::with_capacity(starts.len());
        for (grant, tokens, bucket, former) in starts {
            let unspent = match former.and_then(|former| Some((former, exported.next()?))) {
                Some((former, state)) => {
                    (former.revision.scale()).convert(state.unspent, bucket.revision.scale())
                }
                None if tokens == FirstTokens::Full => grant.amount.burst.0,
                None => 0,
            };
            requests.push(with_tokens(grant, bucket, Units(unspent))?);
        }
        self.run_install(&requests).map(drop)
    }

    /// Fills the buckets of these active limits up to the bursts of their grants.
    ///
    /// # Errors
    ///
    /// If a map cannot be read, or the kernel does not fill a bucket.
    pub fn fill(&self, limits: &[LimitId]) -> Result<(), DataplaneError> {
        let mut requests = Vec::with_capacity(limits.len());
        for &limit in limits {
            if let Some((bucket, held)) = self.slots.find(limit).zip(self.held(limit)?) {
                let grant = GrantRequest {
                    limit,
                    amount: held.amount,
                    floor: held.floor,
                    expires: held.expires,
                };
                requests.push(with_tokens(&grant, bucket, held.amount.burst)?);
            }
        }
        expect(
            &self.run_install(&requests)?,
            &[InstallStatus::Installed, InstallStatus::Renewed],
        )
    }

    /// Lets the counters of a limit's active bucket go on from those of its former one, which no packet uses.
    pub(crate) fn inherit_counters(
        &mut self,
        former: Bucket,
        active: Bucket,
    ) -> Result<(), DataplaneError> {
        for counters in self.count_slots(&[former.slot])? {
            self.inherited.set(&mut self.maps, active.slot, counters)?;
        }
        self.reset_counters(&[former.slot])
    }

    /// Chooses the seeds of keyed limits, so that keys keep their debts unless a raised rate has made them too long.
    pub(crate) fn choose_key_seeds(&self, tables: &mut Tables) -> Result<(), DataplaneError> {
        for (limit, revision, rule) in tables.rules.iter_mut().filter(|one| one.2.keyed != 0) {
            let has_same_keys = |bucket: &Bucket| {
                bucket.revision.regardless_of_scale() == revision.regardless_of_scale()
            };
            if let Some(bucket) = self.slots.find(*limit).filter(has_same_keys) {
                let active = self.active_rule(bucket)?;
                rule.key_seed = match shortens_debts(&active, rule) {
                    true => mix(active.key_seed.wrapping_add(1)),
                    false => active.key_seed,
                };
            }
        }
        Ok(())
    }
}

/// Returns a request that installs a grant, and adds these units as far as its burst has room.
fn with_tokens(
    grant: &GrantRequest,
    bucket: Bucket,
    unspent: Units,
) -> Result<InstallRequest, DataplaneError> {
    let target = Target::of(grant.limit, bucket);
    Ok(InstallRequest {
        unspent: unspent.min(grant.amount.burst).0,
        ..target.grant(grant.amount, grant.floor, grant.expires)?
    })
}

/// Returns true if a keyed limit's rate is raised, and a debt under `before` can exceed the largest under `after`. A debt
/// is a time, so such a key would get nothing until the rest of it has passed.
fn shortens_debts(before: &Rule, after: &Rule) -> bool {
    let interval = |rule: &Rule, other: &Rule| u128::from(rule.key_interval) << other.key_shift;
    interval(after, before) < interval(before, after) && after.key_burst_ns < before.key_burst_ns
}
