//! One worker's connections to endpoints.
//!
//! Nothing tells a pool that an endpoint has left: its requests end, and its connections expire.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use http::{HeaderMap, HeaderValue, Request, header::AUTHORIZATION};
use tokio::{sync::OnceCell, task::spawn_local, time::timeout};

use super::{
    link::{
        NoLink, Sent,
        http1::{Http1, announced_idle},
        http2::{Http2, MAX_STREAMS},
    },
    service::{AttemptResult, Service, Target},
    upload::Upload,
};
use crate::body::intake::Backlog;
use crate::task::Task;

/// The age after which a connection to a name gets no more requests, so that the name is resolved
/// again.
const MAX_NAMED_AGE: Duration = Duration::from_secs(30);
/// Maximum number of unused connections to one endpoint. Further ones are closed.
const MAX_IDLE_CONNECTIONS: usize = 1_024;
/// The time for the rest of a request's body after the end of its answer. Then it is cut off.
const LATE_BODY_TIMEOUT: Duration = Duration::from_secs(1);
/// The starts of the schemes with which services authenticate a connection, and not a request (RFC 9110, section 3.3).
const CONNECTION_SCHEMES: [&[u8]; 4] = [b"ntlm", b"nego", b"kerberos", b"credssp"];

type Own = Box<Pooled<Counted<Http1>>>;
type Shared = Rc<Pooled<OnceCell<Result<Counted<Http2>, NoLink>>>>;

pub(crate) struct Pools {
    by_target: RefCell<BTreeMap<u64, Pool>>,
    started: Instant,
    /// The time of the last sweep, since the start.
    now: Cell<Duration>,
    /// Its count of references measures the connections.
    open: Rc<()>,
    /// Their maximum. Without it, each stream of a client could take a file and a port.
    max_open: usize,
    backlog: Rc<Backlog>,
}

/// A connection, and its place in [`Pools::open`].
struct Counted<T> {
    http: T,
    _place: Rc<()>,
}

#[derive(Default)]
struct Pool {
    /// The unused connections with HTTP/1.1, the latest last.
    idle: Vec<Own>,
    /// The connections with HTTP/2. Each request holds a reference, also while it connects.
    shared: Vec<Shared>,
}

impl Pool {
    /// Closes one unused connection. Returns false if there is none.
    fn close_unused(&mut self) -> bool {
        let is_unused =
            |shared: &mut Shared| requests(shared) == 0 && matches!(shared.link.get(), Some(Ok(_)));
        self.idle.pop().is_some() || self.shared.extract_if(.., is_unused).next().is_some()
    }
}

/// Returns the number of requests on a connection of a pool.
fn requests(shared: &Shared) -> usize {
    Rc::strong_count(shared) - 1
}

struct Pooled<T> {
    link: T,
    used_at: Cell<Duration>,
    idle: Duration,
    retires_at: Duration,
}

impl<T> Pooled<T> {
    fn new(link: T, target: &Target, now: Duration) -> Self {
        Self {
            link,
            used_at: Cell::new(now),
            idle: target.idle(),
            retires_at: if target.is_named {
                now + MAX_NAMED_AGE
            } else {
                Duration::MAX
            },
        }
    }

    fn is_current(&self, now: Duration) -> bool {
        now < self.retires_at.min(self.used_at.get() + self.idle)
    }
}

impl Pools {
    pub(crate) fn new(max_open: usize, backlog: Rc<Backlog>) -> Self {
        Self {
            by_target: RefCell::default(),
            started: Instant::now(),
            now: Cell::default(),
            open: Rc::default(),
            max_open,
            backlog,
        }
    }

    /// Closes the connections that have expired or ended, and frees the large buffers of unused ones.
    pub(crate) fn sweep(&self) {
        self.now.set(self.started.elapsed());
        let now = self.now.get();
        self.by_target.borrow_mut().retain(|_, pool| {
            for busy in pool
                .shared
                .iter()
                .filter(|shared| requests(shared) > 0)
            {
                busy.used_at.set(now);
            }
            pool.idle.retain(|idle| idle.is_current(now) && !idle.link.http.is_closed());
            for idle in &mut pool.idle {
                idle.link.http.free_buffers();
            }
            let is_closed = |shared: &Shared| matches!(shared.link.get(), Some(Ok(link)) if !link.http.is_open());
            pool.shared.retain(|shared| shared.is_current(now) && !is_closed(shared));
            !pool.idle.is_empty() || !pool.shared.is_empty()
        });
    }

    /// Returns a connection for one request.
    pub(crate) async fn lease(
        &self,
        target: &Arc<Target>,
        is_http2: bool,
    ) -> Result<Lease, NoLink> {
        let load = Load::begin(target.clone());
        // Connecting is boxed, so that the future of the common request stays small.
        let (connection, is_reused) = if is_http2 {
            let mut shared = self.share(target);
            let is_reused = shared.link.initialized();
            if !is_reused {
                shared = Box::pin(self.connect_shared(shared, target)).await?;
            }
            (Connection::Shared(shared, None), is_reused)
        } else if let Some(idle) = self.take_idle(target) {
            (Connection::Own(idle), true)
        } else {
            let link = Box::pin(self.connect(Http1::connect, target)).await?;
            (
                Connection::Own(Box::new(Pooled::new(link, target, self.now.get()))),
                false,
            )
        };
        Ok(Lease {
            connection,
            is_reused,
            load,
        })
    }

    /// Takes a connection back whose answer is complete.
    pub(crate) fn release(self: &Rc<Self>, lease: Lease) {
        let id = lease.load.target.id;
        let mut own = match lease.connection {
            Connection::Own(own) => own,
            Connection::Shared(shared, Some(uploading)) if !uploading.is_finished() => {
                spawn_local(timeout(LATE_BODY_TIMEOUT, uploading.join()).map(|_| drop(shared)));
                return;
            }
            Connection::Shared(..) => return,
        };
        if own.link.http.is_ready() {
            self.keep(id, own);
        } else if !own.link.http.is_closed() {
            let pools = self.clone();
            spawn_local(async move {
                if timeout(LATE_BODY_TIMEOUT, own.link.http.becomes_ready()).await == Ok(true) {
                    pools.keep(id, own);
                }
            });
        }
    }

    /// Opens a connection. At the bound it replaces an unused one.
    async fn connect<T>(
        &self,
        connect: impl AsyncFnOnce(&Target, &Rc<Backlog>) -> Result<T, NoLink>,
        target: &Target,
    ) -> Result<Counted<T>, NoLink> {
        if Rc::strong_count(&self.open) > self.max_open
            && !self
                .by_target
                .borrow_mut()
                .values_mut()
                .any(Pool::close_unused)
        {
            return Err(NoLink::Exhausted);
        }
        Ok(Counted {
            _place: self.open.clone(),
            http: connect(target, &self.backlog).await?,
        })
    }

    /// Waits for a new connection. The requests above the endpoint's limit move on to the next one.
    async fn connect_shared(&self, mut shared: Shared, target: &Target) -> Result<Shared, NoLink> {
        loop {
            let link = shared
                .link
                .get_or_init(|| self.connect(Http2::connect, target))
                .await;
            let link = link.as_ref().map_err(|cause| *cause)?;
            if requests(&shared) <= link.http.max_streams() {
                return Ok(shared);
            }
            shared = self.share(target);
        }
    }

    fn keep(&self, target: u64, mut own: Own) {
        if !self.backlog.budget.is_ample() {
            own.link.http.free_buffers();
        }
        own.used_at.set(self.now.get());
        let mut pools = self.by_target.borrow_mut();
        let idle = &mut pools.entry(target).or_default().idle;
        if idle.len() < MAX_IDLE_CONNECTIONS && own.is_current(self.now.get()) {
            idle.push(own);
        }
    }

    fn take_idle(&self, target: &Target) -> Option<Own> {
        let mut pools = self.by_target.borrow_mut();
        let idle = &mut pools.get_mut(&target.id)?.idle;
        std::iter::from_fn(|| idle.pop()).find(|own| own.link.http.is_ready())
    }

    fn share(&self, target: &Target) -> Shared {
        let mut pools = self.by_target.borrow_mut();
        let all = &mut pools.entry(target.id).or_default().shared;
        all.retain(|shared| !matches!(shared.link.get(), Some(Err(_))));
        // A connection that is still opening will probably have the limit of the others.
        let known = all
            .iter()
            .find_map(|shared| shared.link.get()?.as_ref().ok());
        let expected = known.map_or(MAX_STREAMS, |link| link.http.max_streams());
        let has_room = |shared: &Shared| match shared.link.get() {
            Some(Ok(link)) => requests(shared) < link.http.max_streams() && link.http.is_open(),
            _ => requests(shared) < expected,
        };
        let free = all.iter().position(has_room);
        let index = free.unwrap_or_else(|| {
            all.push(Rc::new(Pooled::new(
                OnceCell::new(),
                target,
                self.now.get(),
            )));
            all.len() - 1
        });
        all[index].used_at.set(self.now.get());
        all[index].clone()
    }
}

/// A connection for one request. Dropping it, in place of [`Pools::release`], cancels the request.
pub(crate) struct Lease {
    connection: Connection,
    /// True if the endpoint may have closed the connection while it was unused.
    pub(crate) is_reused: bool,
    load: Load,
}

enum Connection {
    Own(Own),
    /// A stream, with the task that sends the request's body.
    Shared(Shared, Option<Task>),
}

impl Lease {
    /// Sends a request, and returns the head of its answer.
    pub(crate) fn send(&mut self, request: Request<Upload>) -> impl Future<Output = Sent> + use<> {
        match &mut self.connection {
            Connection::Own(own) => own.link.http.send(request).left_future(),
            Connection::Shared(shared, uploading) => match shared.link.get() {
                Some(Ok(link)) => {
                    let scheme = self.load.target.endpoint.scheme;
                    link.http.send(request, scheme, uploading).right_future()
                }
                _ => unreachable!("a lease is made after its connection"),
            },
        }
    }

    /// Returns the connection, if it has HTTP/1.1.
    pub(crate) fn http1(&mut self) -> Option<&mut Http1> {
        match &mut self.connection {
            Connection::Own(own) => Some(&mut own.link.http),
            Connection::Shared(..) => None,
        }
    }

    /// Keeps the connection from all later requests if this one may sign its client in to it.
    pub(crate) fn note_request(&mut self, headers: &HeaderMap) {
        let signs_in = |credential: &HeaderValue| {
            CONNECTION_SCHEMES.iter().any(|scheme| {
                let start = credential.as_bytes().trim_ascii_start().get(..scheme.len());
                start.is_some_and(|start| start.eq_ignore_ascii_case(scheme))
            })
        };
        if let Connection::Own(own) = &mut self.connection
            && headers.get_all(AUTHORIZATION).iter().any(signs_in)
        {
            own.retires_at = Duration::ZERO;
        }
    }

    /// Takes the endpoint's idle timeout from the first response on a connection.
    pub(crate) fn note_response(&mut self, headers: &HeaderMap) {
        if !self.is_reused
            && let Connection::Own(own) = &mut self.connection
            && let Some(announced) = announced_idle(headers)
        {
            own.idle = own.idle.min(announced);
        }
    }

    /// Counts the attempt at `service` only at its end, since gRPC has its status there.
    pub(crate) fn defer_outcome(&mut self, service: Arc<Service>) {
        self.load.deferred = Some(service);
    }

    /// Counts a deferred attempt. Without this call it counts as answered.
    pub(crate) fn conclude(&mut self, outcome: AttemptResult) {
        self.load.conclude(outcome);
    }
}

/// A request in flight at an endpoint.
struct Load {
    target: Arc<Target>,
    /// The service, if it has yet to count the attempt.
    deferred: Option<Arc<Service>>,
}

impl Load {
    fn begin(target: Arc<Target>) -> Self {
        target.health.begin_request();
        Self {
            target,
            deferred: None,
        }
    }

    fn conclude(&mut self, outcome: AttemptResult) {
        if let Some(service) = self.deferred.take() {
            service.record(&self.target, outcome, Instant::now());
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.conclude(AttemptResult::Answered);
        self.target.health.end_request();
    }
}
