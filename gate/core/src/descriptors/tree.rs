//! The checked limits of all domains, and the search in them.

use alloc::{collections::BTreeMap, format, string::String, vec::Vec};

use super::{
    answer::{self, Selection, Status},
    document::{Document, DocumentError, LimitRule, Problem, Rule},
    entry::Entry,
    level::{Level, Node},
    limit::{Limit, Rate, Step, Unit},
    request::Request,
};

/// Maximum length of the paths of all rules together. A larger configuration is refused.
const MAX_PATH_BYTES: usize = 64 << 20;
/// Maximum number of windows of one descriptor. A configuration with more is refused.
const MAX_WINDOWS: usize = 8;
/// Maximum length of a window, and of the refill of a bucket, whose nanoseconds must fit 64 bits. A
/// configuration with a longer one is refused.
const MAX_YEARS: u64 = 100;
/// Capacity for a composite that is enough for most requests.
const USUAL_COMPOSITE_BYTES: usize = 128;

/// The limits of all domains.
#[derive(Debug)]
pub struct Limits<M> {
    domains: BTreeMap<String, Level>,
    all: Vec<Limit<M>>,
    path_bytes: usize,
    has_prefixes: bool,
}

impl<M> Default for Limits<M> {
    fn default() -> Self {
        Self {
            domains: BTreeMap::new(),
            all: Vec::new(),
            path_bytes: 0,
            has_prefixes: false,
        }
    }
}

impl<M> Limits<M> {
    /// Adds a document. With `merges` it may continue the domain of an earlier one.
    ///
    /// # Errors
    ///
    /// The first problem of the document.
    pub fn add(mut self, document: Document<M>, merges: bool) -> Result<Self, DocumentError> {
        let Document { domain, rules } = document;
        if domain.text.is_empty() {
            return Err(domain.error(Problem::EmptyDomain));
        }
        let earlier = self.domains.remove(&domain.text);
        if earlier.is_some() && !merges {
            return Err(domain.error(Problem::DuplicateDomain(domain.text.clone())));
        }
        let mut level = earlier.unwrap_or_default();
        for rule in rules {
            self.add_rule(&mut level, rule, &domain.text, &[])?;
        }
        self.domains.insert(domain.text, level);
        Ok(self)
    }

    fn add_rule(
        &mut self,
        level: &mut Level,
        rule: Rule<M>,
        parent: &str,
        steps: &[Step],
    ) -> Result<(), DocumentError> {
        let key = &rule.key;
        let composite = match (key.text.as_str(), rule.value.as_str()) {
            ("", _) => return Err(key.error(Problem::EmptyKey)),
            (key, "") => key.into(),
            (key, value) => format!("{key}_{value}"),
        };
        let path = format!("{parent}.{composite}");
        self.path_bytes += path.len();
        if self.path_bytes > MAX_PATH_BYTES {
            return Err(key.error(Problem::TooLarge(MAX_PATH_BYTES)));
        }
        let rate = rule.limit.as_ref().map_or(Ok(None), checked_rate)?;
        if let Some(earlier) = level.node(&composite) {
            self.check_repetition(earlier, rule.is_prefix, rate, &path)
                .map_err(|problem| key.error(problem))?;
        }
        let node = level
            .add(composite, &rule)
            .map_err(|problem| key.error(problem))?;
        self.has_prefixes |= rule.is_prefix;
        let step = Step {
            composite: parent.len() + 1..path.len(),
            key_bytes: key.text.len(),
            is_prefix: rule.is_prefix,
            share_threshold: rule.share_threshold,
            value_to_metric: rule.value_to_metric,
        };
        let steps = [steps, &[step]].concat();
        if let Some(limit) = rule.limit {
            let index = self.all.len();
            node.limits.push(index);
            self.all.push(Limit {
                index,
                path: path.clone(),
                rate,
                replaces: checked_replaces(&limit)?,
                name: limit.name,
                shadow_mode: rule.shadow_mode,
                quota_mode: rule.quota_mode,
                metadata: rule.metadata,
                detailed_metric: rule.detailed_metric,
                steps: steps.clone(),
            });
        }
        for rule in rule.rules {
            self.add_rule(&mut node.next, rule, &path, &steps)?;
        }
        Ok(())
    }

    /// Checks that a rule which stands again adds a window. Windows of one length would share a counter.
    fn check_repetition(
        &self,
        earlier: &Node,
        is_prefix: bool,
        rate: Option<Rate>,
        path: &str,
    ) -> Result<(), Problem> {
        let differs = |&index: &usize| {
            let rates = self.all[index].rate.zip(rate);
            rates.is_some_and(|(old, new)| old.window_seconds() != new.window_seconds())
        };
        let adds_window = !earlier.limits.is_empty() && earlier.limits.iter().all(differs);
        if !adds_window || earlier.is_prefix != is_prefix {
            return Err(Problem::DuplicateComposite(path.into()));
        }
        if earlier.limits.len() == MAX_WINDOWS {
            return Err(Problem::TooManyWindows(path.into(), MAX_WINDOWS));
        }
        Ok(())
    }

    /// Returns all limits, in the order of the documents.
    #[must_use]
    pub fn all(&self) -> &[Limit<M>] {
        &self.all
    }

    /// Returns the number of domains.
    #[must_use]
    pub fn domains(&self) -> usize {
        self.domains.len()
    }

    /// Returns the request with the canonical text of each address that a prefix matches; `None` if it
    /// has that already. Another spelling must neither get a new counter nor avoid an exact rule.
    #[must_use]
    pub fn respelled(&self, request: &Request) -> Option<Request> {
        if !self.has_prefixes {
            return None;
        }
        let first = self.domains.get(&request.domain)?;
        let mut composite = String::with_capacity(USUAL_COMPOSITE_BYTES);
        let mut respelled = None;
        for (index, descriptor) in request.descriptors.iter().enumerate() {
            if let Some(entries) = first.respelled(&descriptor.entries, &mut composite) {
                respelled.get_or_insert_with(|| request.clone()).descriptors[index].entries =
                    entries;
            }
        }
        respelled
    }

    /// Returns at least one status for each descriptor of a checked request, in its order; `None` if its
    /// domain is unknown.
    #[must_use]
    pub fn select(&self, request: &Request) -> Option<Vec<Status<'_, M>>> {
        let first = self.domains.get(&request.domain)?;
        let mut composite = String::with_capacity(USUAL_COMPOSITE_BYTES);
        let mut statuses = Vec::with_capacity(request.descriptors.len());
        for (index, descriptor) in request.descriptors.iter().enumerate() {
            let mut add = |selection| statuses.push(Status::new(index, selection));
            if let Some(rate) = descriptor.limit.and_then(super::Override::rate) {
                add(Selection::Override(rate));
                continue;
            }
            match first.find(&descriptor.entries, &mut composite) {
                Ok([]) | Err(_) => add(Selection::Nothing),
                Ok(limits) => {
                    for &limit in limits {
                        add(Selection::Configured(&self.all[limit]));
                    }
                }
            }
        }
        answer::drop_replaced(&mut statuses);
        Some(statuses)
    }

    /// Returns the number of leading entries that rules match; `None` if the domain is unknown.
    #[must_use]
    pub fn matched_entries(&self, domain: &str, entries: &[Entry]) -> Option<usize> {
        let found = self.domains.get(domain)?.find(entries, &mut String::new());
        Some(found.err().unwrap_or(entries.len()))
    }
}

fn checked_rate(limit: &LimitRule) -> Result<Option<Rate>, DocumentError> {
    let rate = match (Unit::from_name(&limit.unit.text), limit.unlimited) {
        (None, true) if limit.burst.is_some() => Err(Problem::UnlimitedWith("burst")),
        (None, true) if limit.unit_multiplier.is_some() => {
            Err(Problem::UnlimitedWith("unit_multiplier"))
        }
        (None, true) => return Ok(None),
        (Some(_), true) => Err(Problem::UnlimitedWithUnit),
        (None, false) => Err(Problem::InvalidUnit(limit.unit.text.clone())),
        (Some(unit), false) => countable(Rate {
            requests: limit.requests_per_unit,
            unit,
            multiplier: limit.unit_multiplier.filter(|units| units.get() > 1),
            burst: limit.burst,
        }),
    };
    rate.map(Some).map_err(|problem| limit.unit.error(problem))
}

/// Returns the rate if a counter can enforce it.
fn countable(rate: Rate) -> Result<Rate, Problem> {
    let max_seconds = MAX_YEARS * Unit::Year.seconds();
    if rate.burst.is_some() && rate.requests == 0 {
        Err(Problem::BurstWithoutRate)
    } else if rate.window_seconds().get() > max_seconds {
        Err(Problem::WindowTooLong(MAX_YEARS))
    } else if rate.lifetime().as_secs() > max_seconds {
        Err(Problem::RefillTooLong(MAX_YEARS))
    } else {
        Ok(rate)
    }
}

fn checked_replaces(limit: &LimitRule) -> Result<Vec<String>, DocumentError> {
    let names = limit.replaces.iter().map(|name| match name.text.as_str() {
        "" => Err(name.error(Problem::EmptyReplaces)),
        own if own == limit.name => Err(name.error(Problem::ReplacesItself(own.into()))),
        other => Ok(other.into()),
    });
    names.collect()
}
