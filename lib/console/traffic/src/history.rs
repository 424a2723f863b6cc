//! The last hour of one host's traffic, in bounded memory.
//!
//! A *subject* has a series of its own: `all`, `route/NAME`, `service/NAME`, `limit/NAME` or `packets/NAME`. Times are
//! seconds since 1970, and steps begin at multiples of [`STEP`], so that the histories of hosts add up.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::{
    figures::{Count, Figures, Route},
    latency::Latency,
};

/// The finest resolution.
pub const STEP: Duration = Duration::from_secs(10);
/// The age at which traffic is forgotten.
pub const RETENTION: Duration = Duration::from_hours(1);
/// The time after the end of a step at which hosts record it. Gates have taken their sample by then.
pub const RECORDING_DELAY: Duration = Duration::from_millis(300);
/// Maximum number of frames. Beyond it two neighbours are joined, so that the resolution falls with age.
const MAX_FRAMES: usize = 120;
/// Maximum size of all frames. Beyond it neighbours are joined as well.
const MAX_BYTES: usize = 24 << 20;
/// Maximum number of marks. The oldest is dropped.
const MAX_MARKS: usize = 256;

/// Returns the time from `now` to the next multiple of `period`.
#[must_use]
pub fn until_next(period: Duration, now: Duration) -> Duration {
    period - Duration::from_nanos((now.as_nanos() % period.as_nanos()) as u64)
}

/// Returns the time from which a subject is shown. `packets/*` has many series, and so covers only a minute.
#[must_use]
pub fn shown_from(subject: &str, now: u64) -> u64 {
    let time = if subject.ends_with('*') {
        Duration::from_mins(1) + STEP
    } else {
        RETENTION
    };
    now.saturating_sub(time.as_secs())
}

/// The traffic of one subject during some time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    /// The mean rates above 0, by column.
    pub rates: BTreeMap<String, f32>,
    /// The times of responses.
    #[serde(skip_serializing_if = "Latency::is_empty")]
    pub latency: Latency,
}

/// A [`Tally`] as a frame stores it.
#[derive(prost::Message)]
struct PackedTally {
    #[prost(btree_map = "string, float", tag = "1")]
    rates: BTreeMap<String, f32>,
    /// For each bucket, the distance from the previous one and the count. Both usually take one byte.
    #[prost(uint64, repeated, tag = "2")]
    latency: Vec<u64>,
}

impl Tally {
    /// Returns a tally with these rates.
    pub fn of<'a>(rates: impl IntoIterator<Item = (&'a str, f64)>) -> Self {
        let rates = rates.into_iter().filter(|(_, rate)| *rate > 0.0);
        Self {
            rates: rates
                .map(|(column, rate)| (column.to_owned(), rate as f32))
                .collect(),
            latency: Latency::default(),
        }
    }

    pub(crate) fn add_rates(&mut self, other: &Self, weight: f32) {
        for (column, rate) in &other.rates {
            *self.rates.entry(column.clone()).or_default() += weight * rate;
        }
    }

    fn pack(self) -> Vec<u8> {
        let mut previous = 0;
        let latency = self.latency.0.into_iter().flat_map(|(bucket, count)| {
            [
                (bucket - std::mem::replace(&mut previous, bucket)).into(),
                count,
            ]
        });
        PackedTally {
            rates: self.rates,
            latency: latency.collect(),
        }
        .encode_to_vec()
    }

    fn unpack(bytes: &[u8]) -> Self {
        let PackedTally { rates, latency } =
            PackedTally::decode(bytes).expect("`pack` has written it");
        let mut bucket = 0;
        let latency = latency.as_chunks().0.iter().map(|&[step, count]| {
            bucket += step as u16;
            (bucket, count)
        });
        Self {
            rates,
            latency: Latency(latency.collect()),
        }
    }
}

impl Figures {
    /// Returns the present traffic of all subjects.
    #[must_use]
    pub fn tallies(&self) -> BTreeMap<String, Tally> {
        fn rate((column, count): (&str, Count)) -> (&str, f64) {
            (column, count.rate)
        }
        let of_route = |route: &Route| Tally {
            latency: route.latency.clone(),
            ..Tally::of(route.columns().map(rate))
        };
        let mut tallies = BTreeMap::from([("all".to_owned(), of_route(&self.all_routes()))]);
        tallies.extend(
            self.routes
                .iter()
                .map(|(name, route)| (format!("route/{name}"), of_route(route))),
        );
        tallies.extend(
            self.routes_by_service()
                .iter()
                .map(|(name, sum)| (format!("service/{name}"), of_route(sum))),
        );
        tallies.extend(self.limits.iter().map(|(name, limit)| {
            (
                format!("limit/{name}"),
                Tally::of(limit.decisions().map(rate)),
            )
        }));
        tallies
    }
}

/// The traffic of a subject on one host between two times.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) time: Range<u64>,
    pub(crate) tally: Tally,
}

/// A part of the history of one host, or of several.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Excerpt {
    /// The time from which a host has recorded.
    pub(crate) since: Option<u64>,
    /// The time from which all hosts have recorded.
    pub(crate) complete_since: Option<u64>,
    /// The spans with traffic, by subject.
    pub(crate) subjects: BTreeMap<String, Vec<Span>>,
    /// Changes, as the host with the longest history has recorded them.
    pub(crate) marks: Vec<(u64, String)>,
    /// The number of hosts whose traffic is missing.
    pub missing_hosts: usize,
}

impl Excerpt {
    /// Adds the excerpt of another host.
    pub fn add(&mut self, other: Self) {
        self.complete_since = self.complete_since.max(other.complete_since);
        if other
            .since
            .is_some_and(|since| self.since.is_none_or(|own| since < own))
        {
            self.since = other.since;
            self.marks = other.marks;
        }
        for (subject, spans) in other.subjects {
            self.subjects.entry(subject).or_default().extend(spans);
        }
    }
}

/// The history of one host. Its frames are in order, and do not overlap.
#[derive(Debug, Default)]
pub struct History {
    frames: VecDeque<Frame>,
    marks: VecDeque<(u64, String)>,
    /// The last value of each thing whose changes are marked.
    states: BTreeMap<&'static str, String>,
}

/// The tallies of all subjects with traffic between two times.
#[derive(Debug)]
struct Frame {
    time: Range<u64>,
    /// The subjects in order, each with its place in `bytes`.
    rows: Box<[(Arc<str>, Range<u32>)]>,
    bytes: Box<[u8]>,
}

impl History {
    /// Records the step that has ended last before `now`.
    pub fn record(&mut self, now: u64, tallies: BTreeMap<String, Tally>) {
        let end = now - now % STEP.as_secs();
        let start = end.saturating_sub(STEP.as_secs());
        // Later frames exist if the clock was set back.
        self.frames
            .retain(|frame| frame.time.end <= start && frame.time.end + RETENTION.as_secs() > end);
        let rows = tallies
            .into_iter()
            .filter(|(_, tally)| !tally.rates.is_empty())
            .map(|(subject, tally)| {
                let known = self
                    .frames
                    .iter()
                    .rev()
                    .find_map(|frame| frame.row(&subject));
                (
                    known.map_or_else(|| subject.into(), |(name, _)| name.clone()),
                    tally,
                )
            });
        let frame = Frame::new(start..end, rows);
        self.frames.push_back(frame);
        while (self.frames.len() > MAX_FRAMES || self.bytes() > MAX_BYTES)
            && self.coarsen(end).is_some()
        {}
    }

    /// Notes the present value of something, such as the leader. A change is marked in all charts.
    pub fn note(&mut self, now: u64, what: &'static str, value: String) {
        if self.states.get(what).is_some_and(|before| *before != value) {
            if self.marks.len() == MAX_MARKS {
                self.marks.pop_front();
            }
            self.marks.push_back((now, format!("{what}: {value}")));
        }
        self.states.insert(what, value);
    }

    /// Returns the traffic of a subject after a time. A `*` at its end stands for any name.
    #[must_use]
    pub fn excerpt(&self, subject: &str, after: u64) -> Excerpt {
        let prefix = subject.strip_suffix('*');
        let mut subjects = BTreeMap::<String, Vec<Span>>::new();
        for frame in self.frames.iter().filter(|frame| frame.time.end > after) {
            let first = frame
                .rows
                .partition_point(|(name, _)| &**name < prefix.unwrap_or(subject));
            let rows = frame.rows[first..].iter();
            for (name, place) in rows.take_while(|(name, _)| {
                prefix.map_or(&**name == subject, |prefix| name.starts_with(prefix))
            }) {
                subjects.entry(name.to_string()).or_default().push(Span {
                    time: frame.time.clone(),
                    tally: frame.tally(place),
                });
            }
        }
        let since = self.frames.front().map(|frame| frame.time.start);
        Excerpt {
            since,
            complete_since: since,
            subjects,
            marks: self
                .marks
                .iter()
                .filter(|(time, _)| *time > after)
                .cloned()
                .collect(),
            missing_hosts: 0,
        }
    }

    fn bytes(&self) -> usize {
        self.frames
            .iter()
            .map(|frame| size_of_val(&*frame.rows) + frame.bytes.len())
            .sum()
    }

    /// Joins the two neighbours that are shortest for their age. Returns `None` if there is only one frame.
    fn coarsen(&mut self, now: u64) -> Option<()> {
        let blur = |later: usize| {
            let start = self.frames[later - 1].time.start;
            (self.frames[later].time.end - start) as f64 / (now - start) as f64
        };
        let index = (1..self.frames.len()).min_by(|&a, &b| blur(a).total_cmp(&blur(b)))?;
        let later = self.frames.remove(index)?;
        self.frames[index - 1] = self.frames[index - 1].joined(&later);
        Some(())
    }
}

impl Frame {
    fn new(time: Range<u64>, rows: impl Iterator<Item = (Arc<str>, Tally)>) -> Self {
        let mut bytes = Vec::new();
        let rows = Vec::from_iter(rows.map(|(subject, tally)| {
            let start = bytes.len() as u32;
            bytes.extend(tally.pack());
            (subject, start..bytes.len() as u32)
        }));
        // Copies have the exact size, whereas an allocator may ignore a request to shrink.
        Self {
            time,
            rows: rows[..].into(),
            bytes: bytes[..].into(),
        }
    }

    fn row(&self, subject: &str) -> Option<&(Arc<str>, Range<u32>)> {
        let found = self.rows.binary_search_by_key(&subject, |(name, _)| name);
        Some(&self.rows[found.ok()?])
    }

    fn tally(&self, place: &Range<u32>) -> Tally {
        Tally::unpack(&self.bytes[place.start as usize..place.end as usize])
    }

    fn joined(&self, later: &Self) -> Self {
        let seconds = |frame: &Self| (frame.time.end - frame.time.start) as f32;
        let subjects =
            BTreeSet::from_iter(self.rows.iter().chain(&later.rows).map(|(name, _)| name));
        let rows = subjects.into_iter().map(|subject| {
            let mut sum = Tally::default();
            for frame in [self, later] {
                if let Some((_, place)) = frame.row(subject) {
                    let tally = frame.tally(place);
                    sum.add_rates(&tally, seconds(frame) / (seconds(self) + seconds(later)));
                    sum.latency.add(&tally.latency, 1);
                }
            }
            (subject.clone(), sum)
        });
        Self::new(self.time.start..later.time.end, rows)
    }
}

#[cfg(test)]
mod tests;
