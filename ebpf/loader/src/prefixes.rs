//! Compiles the addresses of a policy: the limits of each destination prefix, and the source sets of each source prefix.
//!
//! The kernel only looks up the longest matching prefix. So the entry of each prefix also lists the limits of
//! all prefixes that contain it. Sources work the same way.
//!
//! With long lists this takes seconds. Each table keeps its [`Recipe`], which is cheap to make and to compare, and is
//! built again only if that has changed.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
    sync::Arc,
};

use weir_abi::{PolicyRecord, maps};
use weir_model::{Limit, Policy, prefix::Prefix};

use crate::{
    compile::{all_addresses, bounded, flatten},
    error::DataplaneError,
    splits::alternatives,
};

/// Maximum number of prefixes in a table. The tries hold two policies.
const MAX_PREFIXES: usize = maps::PREFIXES / 2;

/// One edition of a prefix list. It is equal only to its clones, which share the prefixes.
#[derive(Clone, Debug, Default)]
pub struct Edition(Arc<Vec<Prefix>>);

impl From<Vec<Prefix>> for Edition {
    fn from(prefixes: Vec<Prefix>) -> Self {
        Self(Arc::new(prefixes))
    }
}

impl Deref for Edition {
    type Target = [Prefix];

    fn deref(&self) -> &[Prefix] {
        &self.0
    }
}

impl Ord for Edition {
    fn cmp(&self, other: &Self) -> Ordering {
        Arc::as_ptr(&self.0).cmp(&Arc::as_ptr(&other.0))
    }
}

impl PartialOrd for Edition {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Edition {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Edition {}

/// The lists that add to the prefixes of a limit.
#[derive(Clone, Debug, Default)]
pub struct Listed {
    /// The list of `to_file`.
    pub to: Option<Edition>,
    /// The list of `from_file`.
    pub from: Option<Edition>,
    /// The list of `except_file`.
    pub except: Option<Edition>,
}

/// The prefixes that a key names, and those of its list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Addresses {
    written: Vec<Prefix>,
    listed: Option<Edition>,
}

impl Addresses {
    fn new(is_any: bool, written: &[Prefix], listed: Option<Edition>) -> Self {
        let written = match is_any {
            true => all_addresses().to_vec(),
            false => written.to_vec(),
        };
        Self { written, listed }
    }

    fn iter(&self) -> impl Iterator<Item = Prefix> {
        let listed = self.listed.as_deref().unwrap_or_default();
        self.written.iter().chain(listed).copied()
    }

    fn len(&self) -> usize {
        self.written.len() + self.listed.as_deref().map_or(0, <[Prefix]>::len)
    }
}

/// The sources of a limit: those in `from` without those in `except`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SourceSet {
    from: Addresses,
    except: Addresses,
}

/// The destinations of a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LimitDestinations {
    name: String,
    is_keyed: bool,
    to: Addresses,
}

/// All inputs of the [`Prefixes`] of a policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Recipe {
    /// The different source sets.
    sets: Vec<SourceSet>,
    /// By the index of the limit. A limit that is reached as the alternative of another one has none.
    destinations: BTreeMap<usize, LimitDestinations>,
}

impl Recipe {
    /// Returns the recipe of a policy, and the source set of each limit: 1 + its index, or 0 for any source.
    pub(crate) fn of(
        policy: &Policy,
        lists: impl Fn(&Limit) -> Listed,
    ) -> Result<(Self, Vec<u8>), DataplaneError> {
        let unlisted: BTreeSet<usize> = alternatives(policy).into_values().collect();
        let mut recipe = Self::default();
        let mut numbers = BTreeMap::new();
        let mut set_of = Vec::with_capacity(policy.limits.len());
        for (index, limit) in policy.limits.iter().enumerate() {
            let Listed { to, from, except } = lists(limit);
            let matches = &limit.matches;
            if !unlisted.contains(&index) {
                let destinations = LimitDestinations {
                    name: limit.name.clone(),
                    is_keyed: limit.per.is_some(),
                    to: Addresses::new(matches.is_to_any(), &matches.to, to),
                };
                recipe.destinations.insert(index, destinations);
            }
            let set = SourceSet {
                from: Addresses::new(matches.is_from_any(), &matches.from, from),
                except: Addresses::new(false, &matches.except, except),
            };
            if matches.is_from_any() && set.except.len() == 0 {
                set_of.push(0);
                continue;
            }
            set_of.push(*numbers.entry(set).or_insert_with_key(|set| {
                recipe.sets.push(set.clone());
                // If there are too many sets, the number is never used.
                recipe.sets.len() as u8
            }));
        }
        bounded(
            "different source lists",
            recipe.sets.len(),
            maps::SOURCE_SETS,
        )?;
        Ok((recipe, set_of))
    }

    /// Returns true if any addresses come from a list.
    pub(crate) fn has_lists(&self) -> bool {
        self.lists_sources() || self.lists_destinations()
    }

    /// Returns true if a table that differs between two recipes has a list in either.
    pub(crate) fn differs_in_lists(&self, other: &Self) -> bool {
        let in_sources = self.lists_sources() || other.lists_sources();
        let in_destinations = self.lists_destinations() || other.lists_destinations();
        (in_sources && self.sets != other.sets)
            || (in_destinations && self.destinations != other.destinations)
    }

    fn sources(&self) -> impl Iterator<Item = &Addresses> {
        self.sets.iter().flat_map(|set| [&set.from, &set.except])
    }

    fn lists_sources(&self) -> bool {
        self.sources().any(|one| one.listed.is_some())
    }

    fn lists_destinations(&self) -> bool {
        (self.destinations.values()).any(|one| one.to.listed.is_some())
    }
}

/// The source sets of each source prefix, in order. Each is a bit of two words, the low word first.
pub(crate) type Sources = Vec<(Prefix, [u32; 2])>;

/// The limits of all destinations. Limits are referred to by their index in the policy.
#[derive(Debug, Default)]
pub(crate) struct Destinations {
    /// The different lists of limits. A list with more than [`maps::SLOTS_PER_SERVICE`] limits continues in
    /// further entries behind all first parts.
    pub(crate) services: Vec<Vec<usize>>,
    /// The service of each prefix, in order.
    pub(crate) entries: Vec<(Prefix, u32)>,
    /// See [`PolicyRecord::services`].
    pub(crate) lookups: [u32; 2],
}

/// The compiled addresses of a policy. Clones share the tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct Prefixes {
    pub(crate) recipe: Arc<Recipe>,
    pub(crate) sources: Arc<Sources>,
    pub(crate) destinations: Arc<Destinations>,
}

impl Prefixes {
    /// Builds the tables of a recipe that none of the `known` ones has.
    ///
    /// # Errors
    ///
    /// If they do not fit into the maps.
    pub(crate) fn build(recipe: Arc<Recipe>, known: &[&Self]) -> Result<Self, DataplaneError> {
        let has_destinations = |known: &&&Self| known.recipe.destinations == recipe.destinations;
        let destinations = match known.iter().find(has_destinations) {
            Some(known) => Arc::clone(&known.destinations),
            None => Arc::new(destinations(&recipe)?),
        };
        let sources = match known.iter().find(|known| known.recipe.sets == recipe.sets) {
            Some(known) => Arc::clone(&known.sources),
            None => Arc::new(sources(&recipe)?),
        };
        Ok(Self {
            recipe,
            sources,
            destinations,
        })
    }
}

/// Checks that the maps of any host have room for the addresses of a policy with these lists. This may take seconds.
///
/// # Errors
///
/// The bound that they exceed.
pub fn check_prefixes(
    policy: &Policy,
    lists: impl Fn(&Limit) -> Listed,
) -> Result<(), DataplaneError> {
    let (recipe, _) = Recipe::of(policy, lists)?;
    destinations(&recipe)?;
    // A prefix that several lists contain counts once.
    if recipe.sources().map(Addresses::len).sum::<usize>() > MAX_PREFIXES {
        sources(&recipe)?;
    }
    Ok(())
}

fn destinations(recipe: &Recipe) -> Result<Destinations, DataplaneError> {
    let of_limits = &recipe.destinations;
    let mut of_prefix: BTreeMap<Prefix, Vec<usize>> = BTreeMap::new();
    for (index, limit) in of_limits {
        for prefix in limit.to.iter() {
            of_prefix.entry(prefix).or_default().push(*index);
        }
    }
    bounded("destination prefixes", of_prefix.len(), MAX_PREFIXES)?;
    let mut numbers: BTreeMap<Vec<usize>, usize> = BTreeMap::new();
    let mut services = Vec::new();
    let mut entries = Vec::new();
    for (prefix, mut limits) in flatten(of_prefix) {
        limits.sort_unstable();
        limits.dedup();
        // Keyed limits are checked first: the last limit is charged at once, and all CPUs compete for the
        // buckets of aggregate limits.
        limits.sort_by_key(|limit| !of_limits[limit].is_keyed);
        if limits.len() > maps::RULES_PER_SERVICE {
            let names = limits.iter().map(|limit| of_limits[limit].name.clone());
            return Err(DataplaneError::TooManyRules {
                prefix: prefix.to_string(),
                limits: names.collect(),
                most: maps::RULES_PER_SERVICE,
            });
        }
        let number = *numbers.entry(limits).or_insert_with_key(|limits| {
            let number = services.len();
            let rests = (0..limits.len()).step_by(maps::SLOTS_PER_SERVICE);
            services.extend(rests.map(|first| limits[first..].to_vec()));
            number
        });
        entries.push((prefix, number as u32));
    }
    bounded("services", services.len(), maps::SERVICES_PER_SIDE)?;
    Ok(Destinations {
        services,
        lookups: known_services(&entries),
        entries,
    })
}

/// Returns the service that all destinations of an address family have, if there is one, so that packets need
/// no search.
fn known_services(destinations: &[(Prefix, u32)]) -> [u32; 2] {
    [true, false].map(|is_v4| {
        let of_family = |(prefix, _): &&(Prefix, u32)| prefix.address().is_ipv4() == is_v4;
        let mut own = destinations.iter().filter(of_family);
        match (own.next(), own.next()) {
            (None, _) => 0,
            (Some((prefix, number)), None) if prefix.length() == 0 => number + 1,
            _ => PolicyRecord::SEARCH,
        }
    })
}

fn sources(recipe: &Recipe) -> Result<Sources, DataplaneError> {
    // Each prefix with the sets that contain it in `from`, and in `except`.
    let mut named: Vec<(Prefix, [u64; 2])> = Vec::new();
    for (number, set) in recipe.sets.iter().enumerate() {
        named.extend(set.from.iter().map(|prefix| (prefix, [1 << number, 0])));
        named.extend(set.except.iter().map(|prefix| (prefix, [0, 1 << number])));
    }
    named.sort_unstable();
    // In sorted order, prefixes nest like brackets: `open` has those that contain the current one.
    let mut open: Vec<(Prefix, [u64; 2])> = Vec::new();
    let mut sources = Vec::with_capacity(named.len());
    for same in named.chunk_by(|(one, _), (other, _)| one == other) {
        let prefix = same[0].0;
        while open.pop_if(|(outer, _)| !outer.contains(prefix)).is_some() {}
        let around = open.last().map_or([0, 0], |(_, bits)| *bits);
        let bits = same.iter().fold(around, |[from, except], (_, own)| {
            [from | own[0], except | own[1]]
        });
        open.push((prefix, bits));
        let sets = bits[0] & !bits[1];
        sources.push((prefix, [sets as u32, (sets >> u32::BITS) as u32]));
    }
    bounded("source prefixes", sources.len(), MAX_PREFIXES)?;
    sources.shrink_to_fit();
    Ok(sources)
}
