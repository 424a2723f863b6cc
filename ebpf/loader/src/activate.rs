//! Activation of policies.
//!
//! The kernel has two sides, each with room for a policy. The new policy is written to the unused side. Then
//! one word changes, which every packet reads once. When no packet can be using the old side any more, its
//! entries are removed, except for [those of lists](crate::prefix_sides). If a step fails before the switch, the old
//! policy stays active.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{Ordering, fence},
};

use tracing::warn;
use weir_abi::{
    InstallRequest, InstallStatus, Marks, Operation, PolicyRecord, Rule, Service, Switches, maps,
};
use weir_model::{
    Amount, Limit, LimitId, Nanos, Policy, PolicyVersion, Revision,
    policy::{Promise, Replies, Unparsed},
};

use crate::{
    compile::{Capacity, Tables, all_addresses, check_slots, compile},
    dataplane::Dataplane,
    error::{DataplaneError, map_error},
    membership::with_membership_end,
    ports::PortRanges,
    prefixes::{Destinations, Listed, Recipe},
    requests::{Target, expect},
    slots::Bucket,
    sys,
    typed::Raw,
};

/// A policy that was written, but is not active yet.
pub struct PreparedTables {
    version: PolicyVersion,
    limits: Vec<LimitId>,
    bans_pass_replies: bool,
    /// The bucket of each limit.
    pub(crate) buckets: Vec<Bucket>,
}

impl PreparedTables {
    pub(crate) fn by_limit(&self) -> BTreeMap<LimitId, Bucket> {
        let buckets = self.buckets.iter().copied();
        self.limits.iter().copied().zip(buckets).collect()
    }
}

impl Dataplane {
    /// Activates a policy. Limits that the previous policy had as well keep their counters, and their buckets unless
    /// the revision has changed. New buckets start empty, without grant and floor. [`Promise::Local`] limits get a grant without an expiry.
    ///
    /// # Errors
    ///
    /// If the policy does not fit, or a map cannot be written; the previous policy stays active then.
    pub fn activate(
        &mut self,
        policy: &Policy,
        version: PolicyVersion,
    ) -> Result<(), DataplaneError> {
        let prepared = self.prepare(policy, version)?;
        self.activate_prepared(policy, prepared)
    }

    /// As [`Dataplane::activate`], for a policy that was prepared since the last activation. It changes one
    /// word, and waits for packets that still use the previous policy.
    ///
    /// # Errors
    ///
    /// If a map cannot be written; the previous policy stays active then.
    pub fn activate_prepared(
        &mut self,
        policy: &Policy,
        prepared: PreparedTables,
    ) -> Result<(), DataplaneError> {
        self.grant_local(policy, &prepared.buckets)?;
        self.switch_sides(prepared)
    }

    /// Writes a policy to the unused side.
    ///
    /// # Errors
    ///
    /// If it does not fit, or a map cannot be written; the active policy is not affected.
    pub fn prepare(
        &mut self,
        policy: &Policy,
        version: PolicyVersion,
    ) -> Result<PreparedTables, DataplaneError> {
        self.prepare_with_lists(policy, |_| Listed::default(), version)
    }

    /// Writes the addresses of a policy to the unused side, which ends the use of any [`PreparedTables`]. If lists are
    /// involved and the side has other addresses, a thread does that. Returns false until it has ended: then call it
    /// again.
    ///
    /// # Errors
    ///
    /// Those of [`Self::prepare`].
    pub fn stage_prefixes(
        &mut self,
        policy: &Policy,
        lists: impl Fn(&Limit) -> Listed,
    ) -> Result<bool, DataplaneError> {
        check_slots(policy, self.maps.slots())?;
        let (recipe, _) = Recipe::of(policy, lists)?;
        let side = self.unused_side();
        self.prefixes.stage(side, recipe.into())
    }

    /// Like [`Self::stage_prefixes`], with the lists of the active policy. Call it after an activation, so that the next
    /// policy finds them there, and other lists free their memory.
    ///
    /// # Errors
    ///
    /// If a map cannot be written; the active policy is not affected.
    pub fn mirror_prefixes(&mut self) -> Result<bool, DataplaneError> {
        let side = self.unused_side();
        self.prefixes.mirror(side)
    }

    /// Like [`Self::prepare`], with the prefixes of lists. It may take seconds unless [`Self::stage_prefixes`] has just
    /// returned true for them.
    ///
    /// # Errors
    ///
    /// Those of [`Self::prepare`].
    pub fn prepare_with_lists(
        &mut self,
        policy: &Policy,
        lists: impl Fn(&Limit) -> Listed,
        version: PolicyVersion,
    ) -> Result<PreparedTables, DataplaneError> {
        let mut tables = compile(policy, self.capacity())?;
        self.choose_key_seeds(&mut tables)?;
        let (recipe, source_sets) = Recipe::of(policy, lists)?;
        for ((.., rule), source_set) in tables.rules.iter_mut().zip(source_sets) {
            rule.source_set = source_set;
        }
        let side = self.unused_side();
        let prefixes = self.prefixes.write(side, recipe.into())?;
        let buckets = self.create_buckets(&tables)?;
        self.clear(side)?;
        self.write(side, &tables, &prefixes.destinations, &buckets)?;
        self.splits.write(&mut self.maps, side, policy.splits())?;
        self.write_record(side, policy, &prefixes.destinations, version)?;
        let limits = tables.rules.iter().map(|(limit, _, _)| *limit);
        Ok(PreparedTables {
            version,
            limits: limits.collect(),
            bans_pass_replies: policy.fleet.ban_replies == Replies::Pass,
            buckets,
        })
    }

    /// Gives the keyed limits of the active policy, which is `policy`, the shares that this host has now. It needs no
    /// second side, so it never waits for lists.
    ///
    /// # Errors
    ///
    /// If a map cannot be written. Some limits may have changed then.
    pub fn update_key_shares(&mut self, policy: &Policy) -> Result<(), DataplaneError> {
        let side = maps::side(self.generation);
        for (limit, _, compiled) in compile(policy, self.capacity())?.rules {
            let Some(bucket) = self.slots.find(limit).filter(|_| compiled.keyed != 0) else {
                continue;
            };
            // All other bytes stay the same, so concurrent readers are not affected.
            let rule = Rule {
                key_burst_ns: compiled.key_burst_ns,
                ..self.active_rule(bucket)?
            };
            self.maps
                .rules
                .set(maps::sided(bucket.slot, side), &Raw(rule), 0)
                .map_err(map_error(maps::RULES))?;
        }
        // A new generation on the same side ends the plans that CPUs have made with the former shares.
        self.set_generation(self.generation + 2)?;
        sys::wait_for_packets();
        Ok(())
    }

    fn capacity(&self) -> Capacity {
        Capacity {
            slots: self.maps.slots(),
            key_seed: self.key_seed,
            has_unleased_share: self.has_unleased_share,
            keeps_key_shares: self.keeps_key_shares,
            cpus: self.possible_cpus,
        }
    }

    const fn unused_side(&self) -> u32 {
        1 - maps::side(self.generation)
    }

    /// Switches all packets to the other side.
    pub(crate) fn switch_sides(&mut self, prepared: PreparedTables) -> Result<(), DataplaneError> {
        let buckets = prepared.by_limit();
        let PreparedTables {
            version,
            bans_pass_replies,
            ..
        } = prepared;
        self.maps.index.switch(|switches| {
            switches.ban_maps &= !Switches::BANS_PASS_REPLIES;
            switches.ban_maps |= if bans_pass_replies {
                Switches::BANS_PASS_REPLIES
            } else {
                0
            };
        });
        self.set_generation(self.generation.wrapping_add(1))?;
        self.version = version;
        let former = self.slots.activate(buckets);

        sys::wait_for_packets();
        for (limit, former) in former {
            if let Some(active) = self.slots.find(limit).filter(|active| *active != former)
                && let Err(error) = self.inherit_counters(former, active)
            {
                warn!(%error, %limit, "could not keep the counters of a changed limit");
            }
        }
        // The policy is active. If the previous one cannot be cleared now, the next preparation does it.
        let side = self.unused_side();
        if let Err(error) = self.prefixes.release(side).and(self.clear(side)) {
            warn!(%error, "could not clear the previous policy's entries");
        }
        if let Err(error) = self.drop_inactive_hot_keys() {
            warn!(%error, "could not remove the previous policy's hot keys");
        }
        Ok(())
    }

    /// Makes the index fit the active policy, which an earlier daemon may have written, and this daemon's allow-list. A new
    /// generation on the same side ends the plans that CPUs have made under the earlier list.
    pub(crate) fn adopt_index(&mut self) -> Result<(), DataplaneError> {
        if self.generation != 0 && self.maps.index.is_new() {
            // Its pin was lost. Until the next policy, all sources are searched in the lists.
            let mark = Marks::listed(maps::side(self.generation));
            self.maps.index.replace(mark, all_addresses().into_iter());
        }
        // The running program stays, with its allow-list, if this start fails.
        let mut management = self.maps.index.lone_ports();
        management.extend(&self.management_ports);
        self.write_ports([].into_iter(), &management)?;
        // Generation 0 means that there is no policy, also to other versions.
        if self.generation == 0 {
            return Ok(());
        }
        self.set_generation(self.generation + 2)
    }

    /// Writes the representatives of ports for the active policy together with these rules and ports of `management`.
    fn write_ports(
        &self,
        rules: impl Iterator<Item = Rule>,
        management: &BTreeSet<u16>,
    ) -> Result<(), DataplaneError> {
        let mut ranges = PortRanges::default();
        rules.for_each(|rule| ranges.add(&rule));
        for (_, bucket) in self.slots.active() {
            ranges.add(&self.active_rule(bucket)?);
        }
        self.maps
            .index
            .write_ports(&ranges.representatives(management));
        Ok(())
    }

    fn set_generation(&mut self, generation: u64) -> Result<(), DataplaneError> {
        // On arm64 the tables could otherwise become visible after the word that selects them.
        fence(Ordering::SeqCst);
        self.maps
            .side
            .set(0, &generation, 0)
            .map_err(map_error(maps::SIDE))?;
        self.generation = generation;
        Ok(())
    }

    fn create_buckets(&mut self, tables: &Tables) -> Result<Vec<Bucket>, DataplaneError> {
        let owners: Vec<_> = tables
            .rules
            .iter()
            .map(|(limit, revision, _)| (*limit, *revision))
            .collect();
        let assigned = self.slots.assign(owners.iter().copied())?;
        let new: Vec<InstallRequest> = owners
            .iter()
            .zip(&assigned)
            .filter(|(_, (_, is_new))| *is_new)
            .map(|((limit, revision), (slot, _))| {
                let target = Target {
                    limit: *limit,
                    revision: *revision,
                    slot: *slot,
                };
                target.request(Operation::Create)
            })
            .collect();
        self.reset_counters(&Vec::from_iter(new.iter().map(|request| request.slot)))?;
        expect(&self.run_install(&new)?, &[InstallStatus::Installed])?;
        for (owner, (slot, _)) in owners.iter().zip(&assigned) {
            self.slots.created(*owner, *slot);
        }
        self.reset_returned_limits(&owners, &assigned)?;
        let buckets = owners.iter().zip(assigned);
        Ok(buckets
            .map(|((_, revision), (slot, _))| Bucket {
                slot,
                revision: *revision,
            })
            .collect())
    }

    /// Resets the grant and floor of a limit that returns to the policy: other hosts may have them now. Its
    /// bucket keeps what was spent.
    fn reset_returned_limits(
        &self,
        owners: &[(LimitId, Revision)],
        assigned: &[(u32, bool)],
    ) -> Result<(), DataplaneError> {
        let returned: Vec<InstallRequest> = owners
            .iter()
            .zip(assigned)
            .filter(|((limit, revision), (slot, is_new))| {
                let bucket = Bucket {
                    slot: *slot,
                    revision: *revision,
                };
                !is_new && self.slots.find(*limit) != Some(bucket)
            })
            .map(|((limit, revision), (slot, _))| {
                let target = Target {
                    limit: *limit,
                    revision: *revision,
                    slot: *slot,
                };
                target.grant(Amount::ZERO, Amount::ZERO, Nanos::ZERO)
            })
            .collect::<Result<_, DataplaneError>>()?;
        expect(
            &self.run_install(&returned)?,
            &[InstallStatus::Installed, InstallStatus::Renewed],
        )
    }

    /// Clears the counters of slots that no active policy uses, so that no packet counts there.
    pub(crate) fn reset_counters(&mut self, slots: &[u32]) -> Result<(), DataplaneError> {
        for slot in slots {
            self.inherited.forget(&mut self.maps, *slot)?;
        }
        self.maps
            .counts
            .reset(slots)
            .map_err(|source| DataplaneError::System {
                what: "clearing counters",
                source,
            })
    }

    fn grant_local(&self, policy: &Policy, buckets: &[Bucket]) -> Result<(), DataplaneError> {
        let local: Vec<InstallRequest> = policy
            .limits
            .iter()
            .zip(buckets)
            .filter(|(limit, _)| limit.promise == Promise::Local && limit.per.is_none())
            .map(|(limit, bucket)| {
                Target::of(limit.id, *bucket).grant(limit.budget, limit.budget, Nanos::NEVER)
            })
            .collect::<Result<_, DataplaneError>>()?;
        expect(
            &self.run_install(&local)?,
            &[InstallStatus::Installed, InstallStatus::Renewed],
        )
    }

    fn write(
        &mut self,
        side: u32,
        tables: &Tables,
        destinations: &Destinations,
        buckets: &[Bucket],
    ) -> Result<(), DataplaneError> {
        for (limit, ((_, _, rule), bucket)) in tables.rules.iter().zip(buckets).enumerate() {
            let alternative = tables.alternatives.get(&limit);
            let index = maps::sided(bucket.slot, side);
            let rule = Rule {
                hot_keys: if rule.keyed == 0 {
                    0
                } else {
                    self.hot.count(bucket.slot)
                },
                alternative: alternative.map_or(0, |other| buckets[*other].slot + 1),
                ..with_membership_end(*rule, self.membership_end)
            };
            self.maps
                .rules
                .set(index, &Raw(rule), 0)
                .map_err(map_error(maps::RULES))?;
        }
        for (number, limits) in (0_u32..).zip(&destinations.services) {
            let index = maps::sided(number, side);
            self.maps
                .services
                .set(index, &Raw(service(limits, tables, buckets)), 0)
                .map_err(map_error(maps::SERVICES))?;
        }
        let rules = tables.rules.iter().map(|(.., rule)| *rule);
        self.write_ports(rules, &self.management_ports)?;
        self.used[side as usize] = Some(buckets.iter().map(|bucket| bucket.slot).collect());
        Ok(())
    }

    fn write_record(
        &mut self,
        side: u32,
        policy: &Policy,
        destinations: &Destinations,
        version: PolicyVersion,
    ) -> Result<(), DataplaneError> {
        let record = PolicyRecord {
            version: version.0,
            services: destinations.lookups,
            unparsed_passes: u32::from(policy.fleet.unparsed == Unparsed::Pass),
            limits_management: match policy.fleet.limits_default_management {
                true => self.allow_list.yielding_entries(),
                false => 0,
            },
        };
        self.maps
            .policies
            .set(side, &Raw(record), 0)
            .map_err(map_error(maps::POLICIES))
    }

    /// Removes the rules and splits of an unused side. Services can stay: they are only found through prefixes.
    fn clear(&mut self, side: u32) -> Result<(), DataplaneError> {
        self.splits.clear(&mut self.maps, side)?;
        let error = map_error(maps::RULES);
        // The entries of a former daemon are unknown.
        let used = self.used[side as usize].take();
        let used = used.unwrap_or_else(|| (0..self.maps.slots()).collect());
        for slot in used {
            let index = maps::sided(slot, side);
            if self.maps.rules.get(&index, 0).map_err(&error)?.0.limit != 0 {
                self.maps
                    .rules
                    .set(index, &Raw(Rule::default()), 0)
                    .map_err(&error)?;
            }
        }
        self.used[side as usize] = Some(Vec::new());
        Ok(())
    }
}

fn service(limits: &[usize], tables: &Tables, buckets: &[Bucket]) -> Service {
    let mut slots = [0; maps::SLOTS_PER_SERVICE];
    for (place, limit) in slots.iter_mut().zip(limits) {
        *place = buckets[*limit].slot;
    }
    let mut needs = 0;
    for (_, _, rule) in limits.iter().map(|limit| &tables.rules[*limit]) {
        if rule.source_set != 0 {
            needs |= Service::SOURCE_SETS;
        }
        if rule.is_extended() {
            needs |= Service::EXTENDED;
        }
    }
    Service {
        count: limits.len() as u32,
        needs,
        slots,
    }
}
