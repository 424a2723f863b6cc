//! Live data. Each topic is requested from the daemon once a second, encoded once, and shared by all streams.
//!
//! Nothing is requested without a stream. Nothing is queued for slow clients: they get the latest data, in
//! full.

use std::{
    collections::{BTreeMap, VecDeque},
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use axum::body::Bytes;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::spawn_blocking,
    time::{Instant, MissedTickBehavior, Sleep, interval, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use weir_console::UPDATE_PERIOD;
use weir_proto::admin::v1::{self, admin_server::Admin as _};
use weir_system::unix_ms;

use super::{
    snapshot::{PageSnapshot, rates},
    topic::Topic,
};
use crate::serve::admin::AdminService;

/// Maximum number of open streams. Further ones get a 503, and the page tries again. It is half of all
/// connections, so that metrics and health remain available.
pub(super) const MAX_STREAMS: usize = 32;
/// Maximum number of topics; each needs at least one stream.
const MAX_TOPICS: usize = MAX_STREAMS;
/// Time for which a topic without a stream is kept, since browsers reconnect.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between the end of a stream and that of its connection. The browser opens the next stream.
const STREAM_END_MARGIN: Duration = Duration::from_secs(5);
/// The first event of a stream. It makes the browser reconnect without a pause (milliseconds).
const RETRY: &[u8] = b"retry: 300\n\n";
/// Maximum number of points in the history of a limit, 32 bytes each. The oldest one is removed.
const MAX_POINTS: usize = 600;

const _: () = assert!(IDLE_TIMEOUT.as_secs() > UPDATE_PERIOD.as_secs());

/// A topic's data at one moment, in encoded form.
#[derive(Debug)]
struct Frame {
    number: u64,
    full: Bytes,
    /// The difference to the previous frame.
    change: Bytes,
}

type Frames = Arc<watch::Sender<Option<Arc<Frame>>>>;

/// The body of a response.
pub(super) type Events = ReceiverStream<Result<Bytes, Infallible>>;

/// All topics with their streams.
#[derive(Debug)]
pub(super) struct Feed {
    service: AdminService,
    topics: Mutex<BTreeMap<Topic, Frames>>,
    permits: Arc<Semaphore>,
    period: Duration,
}

impl Feed {
    pub(super) fn new(service: AdminService, period: Duration) -> Arc<Self> {
        Arc::new(Self {
            service,
            topics: Mutex::default(),
            permits: Arc::new(Semaphore::new(MAX_STREAMS)),
            period,
        })
    }

    /// Opens a stream on a connection that ends at `end`. Returns `None` if there are too many.
    pub(super) fn listen(self: &Arc<Self>, topic: Topic, end: Instant) -> Option<Events> {
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        let frames = self.follow(topic);
        let (events, receiver) = mpsc::channel(1);
        events
            .try_send(Ok(Bytes::from_static(RETRY)))
            .expect("the channel has room for the first event");
        let end = sleep_until(end - STREAM_END_MARGIN);
        tokio::spawn(pass_on(frames, events, end, permit));
        Some(ReceiverStream::new(receiver))
    }

    fn follow(self: &Arc<Self>, topic: Topic) -> watch::Receiver<Option<Arc<Frame>>> {
        let mut topics = self.topics();
        if let Some(frames) = topics.get(&topic) {
            return frames.subscribe();
        }
        if topics.len() >= MAX_TOPICS {
            topics.retain(|_, frames| frames.receiver_count() > 0);
        }
        let (frames, receiver) = watch::channel(None);
        let frames = Arc::new(frames);
        topics.insert(topic.clone(), frames.clone());
        tokio::spawn(self.clone().poll_daemon(topic, frames));
        receiver
    }

    fn topics(&self) -> MutexGuard<'_, BTreeMap<Topic, Frames>> {
        // The map is consistent at every moment, so a panic does no harm.
        self.topics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Requests the topic's data each period, until its last stream has ended.
    async fn poll_daemon(self: Arc<Self>, topic: Topic, frames: Frames) {
        let mut ticks = interval(self.period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut history = StreamHistory::default();
        let mut heard = Instant::now();
        loop {
            ticks.tick().await;
            if frames.receiver_count() > 0 {
                heard = Instant::now();
            } else if heard.elapsed() > IDLE_TIMEOUT && self.forget(&topic, &frames) {
                return;
            }
            let asked = self.service.overview(Request::new(topic.request())).await;
            // While the daemon does not answer, the page shows the age of its data.
            let Ok(reply) = asked else {
                continue;
            };
            let about = topic.clone();
            let made = spawn_blocking(move || history.advance(&about, &reply.into_inner())).await;
            let Ok((next, frame)) = made else {
                self.topics().remove(&topic);
                return;
            };
            history = next;
            frames.send_replace(Some(Arc::new(frame)));
        }
    }

    /// Removes a topic without streams. Returns false if a new stream was opened meanwhile.
    fn forget(&self, topic: &Topic, frames: &Frames) -> bool {
        let mut topics = self.topics();
        if frames.receiver_count() > 0 {
            return false;
        }
        if topics
            .get(topic)
            .is_some_and(|known| Arc::ptr_eq(known, frames))
        {
            topics.remove(topic);
        }
        true
    }
}

/// The latest data of a topic, with its history.
#[derive(Debug, Default)]
struct StreamHistory {
    number: u64,
    last: PageSnapshot,
    /// The history of one limit: seconds since 1970, offered, admitted, dropped.
    past: VecDeque<[f64; 4]>,
}

impl StreamHistory {
    /// Creates the next frame. For a thousand limits this takes milliseconds, so it runs beside the daemon's
    /// loop.
    fn advance(mut self, topic: &Topic, reply: &v1::OverviewReply) -> (Self, Frame) {
        let at = seconds();
        let snapshot = PageSnapshot::of(topic, reply, at);
        if let Some([offered, admitted, dropped]) = rates(topic, reply) {
            if self.past.len() == MAX_POINTS {
                self.past.pop_front();
            }
            self.past.push_back([at, offered, admitted, dropped]);
        }
        let full = snapshot.full(self.past.make_contiguous());
        let full = event("all", &full);
        let change = snapshot.change(&self.last);
        let change = change.map_or_else(|| full.clone(), |change| event("change", &change));
        self.number += 1;
        self.last = snapshot;
        let frame = Frame {
            number: self.number,
            full,
            change,
        };
        (self, frame)
    }
}

/// Returns the wall clock's seconds, for the axis of a chart.
fn seconds() -> f64 {
    unix_ms() as f64 / 1e3
}

/// Formats a server-sent event, <https://html.spec.whatwg.org/multipage/server-sent-events.html>. JSON text has
/// no line breaks.
fn event(name: &str, json: &str) -> Bytes {
    Bytes::from(format!("event: {name}\ndata: {json}\n\n"))
}

async fn pass_on(
    mut frames: watch::Receiver<Option<Arc<Frame>>>,
    events: mpsc::Sender<Result<Bytes, Infallible>>,
    end: Sleep,
    _place: OwnedSemaphorePermit,
) {
    tokio::pin!(end);
    let mut sent = None;
    loop {
        let frame = frames.borrow_and_update().clone();
        if let Some(frame) = frame {
            let follows = sent == Some(frame.number.wrapping_sub(1));
            let bytes = if follows { &frame.change } else { &frame.full };
            sent = Some(frame.number);
            let send = events.send(Ok(bytes.clone()));
            tokio::select! {
                sent = send => if sent.is_err() { return },
                () = &mut end => return,
            }
        }
        tokio::select! {
            changed = frames.changed() => if changed.is_err() { return },
            () = events.closed() => return,
            () = &mut end => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio_stream::StreamExt as _;

    use super::*;

    const UPDATES: u32 = 3_600;

    #[tokio::test]
    async fn a_stream_ends_before_its_connection() {
        let (request_sender, _requests) = mpsc::channel(1);
        let service = AdminService::new(request_sender, weir_coord::grpc::Security::Plain);
        let feed = Feed::new(service, UPDATE_PERIOD);
        let end = Instant::now() + STREAM_END_MARGIN;
        let mut events = feed.listen(Topic::Fleet, end).expect("no other stream");
        let first = events.next().await.expect("something").expect("bytes");
        assert_eq!(&first[..], RETRY);
        assert!(events.next().await.is_none(), "the daemon does not answer");
    }

    /// Returns an overview of this many limits. `moving` of them change from moment to moment.
    fn fleet(limits: u32, moving: u32, moment: u32) -> v1::OverviewReply {
        let row = |number: u32| v1::LimitRow {
            name: format!("limit-{number:04}"),
            unit: v1::Unit::Packets.into(),
            rate: 30_000.0,
            offered: 10_000.0 + f64::from(if number < moving { moment % 7 * 10 } else { 0 }),
            admitted: 10_000.0,
            ..v1::LimitRow::default()
        };
        let limit = |number| v1::OverviewLimit {
            row: Some(row(number)),
            promise_kept: true,
            ..v1::OverviewLimit::default()
        };
        let share = |number: u32| v1::NodeRow {
            node: Some(v1::Node {
                name: format!("node-{number:03}"),
                ..v1::Node::default()
            }),
            live: true,
            limits: vec![v1::NodeLimit {
                limit: "limit-0000".to_owned(),
                share: 300.0,
                ..v1::NodeLimit::default()
            }],
            ..v1::NodeRow::default()
        };
        v1::OverviewReply {
            limits: (0..limits).map(limit).collect(),
            nodes: (0..100).map(share).collect(),
            ..v1::OverviewReply::default()
        }
    }

    /// Runs this many updates. Returns the last frame and the mean time for one, in microseconds.
    fn updated(
        topic: &Topic,
        limits: u32,
        moving: u32,
        updates: u32,
    ) -> (StreamHistory, Frame, u128) {
        let replies: Vec<_> = (0..7).map(|moment| fleet(limits, moving, moment)).collect();
        let mut history = StreamHistory::default();
        let mut last = None;
        let begun = std::time::Instant::now();
        for reply in replies.iter().cycle().take(updates as usize) {
            let (next, frame) = history.advance(topic, reply);
            history = next;
            last = Some(frame);
        }
        let each = begun.elapsed().as_micros() / u128::from(updates);
        (history, last.expect("an update"), each)
    }

    /// After an hour, the stored data, and the first event of a new stream, are limited to ten minutes of
    /// points.
    #[test]
    fn history_is_bounded() {
        let topic = Topic::Limit("limit-0000".to_owned());
        let points = u32::try_from(MAX_POINTS).expect("a few");
        let (_, ten_minutes, _) = updated(&topic, 1_000, 1_000, points);
        let (history, hour, each) = updated(&topic, 1_000, 1_000, UPDATES);
        println!(
            "one limit on 100 nodes: {each} us an update, {} bytes",
            hour.full.len()
        );
        assert_eq!(history.past.len(), MAX_POINTS);
        assert!(
            history.past.capacity() <= 2 * MAX_POINTS,
            "{}",
            history.past.capacity()
        );
        let ratio = hour.full.len() as f64 / ten_minutes.full.len() as f64;
        assert!((0.99..1.01).contains(&ratio), "{ratio}");
    }

    /// The size of an update depends on the changes, not on the number of limits.
    #[test]
    fn updates_only_contain_changes() {
        let bytes = |limits, moving| {
            let (_, frame, each) = updated(&Topic::Fleet, limits, moving, 14);
            let (full, change) = (frame.full.len(), frame.change.len());
            println!(
                "{limits} limits, {moving} moving: {each} us an update, {full} and {change} bytes"
            );
            (full as f64, change as f64)
        };
        let (full, ten) = bytes(1_000, 10);
        let (_, hundred) = bytes(1_000, 100);
        let (_, of_few) = bytes(100, 10);
        assert!(hundred / ten < 10.0, "{ten} and {hundred} bytes");
        assert!((of_few - ten).abs() < 64.0, "{of_few} and {ten} bytes");
        assert!(ten < full / 20.0, "{ten} of {full} bytes");
    }
}
