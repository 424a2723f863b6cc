//! The page for Prometheus with the names of `PROMETHEUS_MAPPER_YAML`, a mapping file of statsd_exporter.

mod file;
mod observer;
mod rules;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, HashMap},
    fs::File,
    io::{self, Read as _},
    mem,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
};

use weir_model::exposition::{Exposition, Kind};

use self::{
    observer::History,
    rules::{Mapping, MetricType, Rules, Series},
};
use super::{
    names::{self, RESPONSE_TIME},
    prometheus,
    snapshot::{CACHED_HITS, HIT_NAMES, OVER_LIMIT, Snapshot},
};
use crate::files::yaml::Remark;

/// Maximum size of the file. A larger one is not used.
const MAX_FILE_BYTES: usize = 4 << 20;

/// The rules of a mapping file, and the state that one scrape leaves to the next.
#[derive(Debug)]
pub(super) struct Mapper {
    rules: Rules,
    /// The text that `EXTRA_TAGS` appends to each dotted name.
    tags: String,
    /// The mappings of the counters at the last scrape, since regular expressions are slow. The bounds of
    /// the metrics are therefore its bounds.
    cache: Mutex<HashMap<String, Mapping>>,
    history: Mutex<History>,
}

impl Mapper {
    /// Reads a file. It returns a warning for each part that cannot be applied, or an error if none can.
    pub(super) fn load(
        path: &Path,
        tags: String,
        in_milliseconds: bool,
    ) -> Result<(Self, Vec<String>), String> {
        let file = path.display();
        let located = |Remark { position, message }| {
            format!("{file}:{}:{}: {message}", position.line, position.column)
        };
        let text = read(path).map_err(|error| format!("cannot read {file}: {error}"))?;
        let mut warnings = Vec::new();
        let rules = file::parse(&text, in_milliseconds, &mut warnings).map_err(located)?;
        Ok((
            Self::new(rules, tags),
            warnings.into_iter().map(located).collect(),
        ))
    }

    fn new(rules: Rules, tags: String) -> Self {
        Self {
            rules,
            tags,
            cache: Mutex::default(),
            history: Mutex::default(),
        }
    }

    /// Appends all metrics. The rules do not apply to Weir's own.
    pub(super) fn write(&self, snapshot: &Snapshot, page: &mut Exposition) {
        // Prometheus refuses a page that has two families with one name, and requests can choose names.
        let mut taken: Vec<String> = prometheus::own_names(snapshot).map(str::to_owned).collect();
        let timer = self.series(RESPONSE_TIME, self.map(RESPONSE_TIME, MetricType::Timer));
        if let Some(timer) = timer.filter(|timer| !taken.contains(&timer.name)) {
            let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
            observer::write(&timer, &snapshot.times, &mut history, page);
            taken.extend(["", "_bucket", "_sum", "_count"].map(|end| timer.name.clone() + end));
        }
        let mut counters = self.counters(snapshot);
        counters.retain(|(series, _)| !taken.contains(&series.name));
        write_counters(&counters, page);
        prometheus::write_own(snapshot, page);
    }

    /// Applies the rules to the name with its tags, as the reference server does, and then to the name alone.
    fn map(&self, name: &str, metric_type: MetricType) -> Mapping {
        let tagged = (!self.tags.is_empty()).then(|| format!("{name}{}", self.tags));
        let mut names = tagged.as_deref().into_iter().chain([name]);
        names
            .find_map(|name| self.rules.apply(name, metric_type))
            .unwrap_or(Mapping::Unmatched)
    }

    fn series(&self, name: &str, mapping: Mapping) -> Option<Arc<Series>> {
        match mapping {
            Mapping::Series(series) => Some(series),
            Mapping::Dropped => None,
            Mapping::Unmatched => Some(self.rules.unmatched(name, Vec::new())),
        }
    }

    /// Returns the series and the value of each counter.
    fn counters(&self, snapshot: &Snapshot) -> Vec<(Arc<Series>, u64)> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let mut earlier = mem::take(&mut *cache);
        let mut map = |name: &str| {
            let known = cache.entry(name.to_owned()).or_insert_with(|| {
                earlier
                    .remove(name)
                    .unwrap_or_else(|| self.map(name, MetricType::Counter))
            });
            known.clone()
        };
        let mut counters = Vec::new();
        let mut add = |series: Option<_>, value| counters.extend(series.zip(Some(value)));
        for (key, hits) in &snapshot.hits {
            for (kind, &value) in HIT_NAMES.into_iter().zip(hits) {
                let name = names::of_hits(key, kind);
                match map(&name) {
                    Mapping::Unmatched if value == 0 => {}
                    // Common patterns for `over_limit` match this name too, and would count its hits twice.
                    mapping
                        if kind == CACHED_HITS
                            && mapping.is_same_series(&map(&names::of_hits(key, OVER_LIMIT))) => {}
                    mapping => add(self.series(&name, mapping), value),
                }
            }
        }
        for (domain, &value) in &snapshot.unknown_domains {
            let name = names::of_unknown_domain(domain);
            let mapping = map(&name);
            if matches!(mapping, Mapping::Unmatched) {
                // Weir's dashboard reads this series.
                let labels = vec![("domain".to_owned(), domain.clone())];
                add(
                    Some(self.rules.unmatched(prometheus::UNKNOWN_DOMAINS, labels)),
                    value,
                );
            }
            add(self.series(&name, mapping), value);
        }
        for (name, value) in snapshot.of_service() {
            add(self.series(name, map(name)), value);
        }
        counters
    }
}

fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(MAX_FILE_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > MAX_FILE_BYTES {
        return Err(io::Error::other(format!(
            "it is larger than {MAX_FILE_BYTES} bytes"
        )));
    }
    let text = str::from_utf8(&bytes).map_err(io::Error::other)?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Appends counters by family, and adds up those of one series.
fn write_counters(counters: &[(Arc<Series>, u64)], page: &mut Exposition) {
    let mut families = BTreeMap::new();
    for (series, value) in counters {
        let (_, sums) = families
            .entry(&series.name)
            .or_insert_with(|| (&series.style.help, BTreeMap::new()));
        *sums.entry(series.labels()).or_insert(0.0) += *value as f64 * series.style.scale;
    }
    for (name, (help, sums)) in families {
        let mut family = page.family(name, Kind::Counter, help);
        for (labels, sum) in sums {
            family.sample(&labels, sum);
        }
    }
}
