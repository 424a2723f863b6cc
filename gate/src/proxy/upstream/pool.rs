//! One worker's connections to endpoints.
//!
//! Nothing tells a pool that an endpoint has left: its requests end, and its connections expire.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use http::Request;
use tokio::{sync::OnceCell, task::spawn_local, time::timeout};

use super::{
    link::{Http1, Http2, MAX_STREAMS, NoLink, Sent},
    service::Target,
    upload::Upload,
};
use crate::proxy::watch::SWEEP_INTERVAL;

/// The age after which a connection to a name gets no more requests, so that the name is resolved
/// again.
const MAX_NAMED_AGE: Duration = Duration::from_secs(30);
/// Maximum number of unused connections to one endpoint. Further ones are closed.
const MAX_IDLE_CONNECTIONS: usize = 1_024;
/// The time for the rest of a request's body after the end of its answer. Then it is cut off.
const LATE_BODY_TIMEOUT: Duration = Duration::from_secs(1);

type Shared = Rc<Pooled<OnceCell<Result<Http2, NoLink>>>>;

pub(crate) struct Pools {
    by_target: RefCell<BTreeMap<u64, Pool>>,
    /// The time that the sweeps have counted.
    now: Cell<Duration>,
    /// Its count of references measures the connections with HTTP/1.1.
    open: Rc<()>,
    /// Their maximum. Without it, each stream of a client could take a file and a port.
    max_open: usize,
}

/// A connection with HTTP/1.1, and its place in [`Pools::open`].
struct Counted {
    http: Http1,
    _place: Rc<()>,
}

#[derive(Default)]
struct Pool {
    /// The unused connections with HTTP/1.1, the latest last.
    idle: Vec<Pooled<Counted>>,
    /// The connections with HTTP/2. Each request holds a reference, also while it connects.
    shared: Vec<Shared>,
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
    pub(crate) fn new(max_open: usize) -> Self {
        Self {
            by_target: RefCell::default(),
            now: Cell::default(),
            open: Rc::default(),
            max_open,
        }
    }

    /// Closes the connections that have expired.
    pub(crate) fn sweep(&self) {
        self.now.update(|now| now + SWEEP_INTERVAL);
        let now = self.now.get();
        self.by_target.borrow_mut().retain(|_, pool| {
            for busy in pool
                .shared
                .iter()
                .filter(|shared| Rc::strong_count(shared) > 1)
            {
                busy.used_at.set(now);
            }
            pool.idle.retain(|idle| idle.is_current(now));
            pool.shared.retain(|shared| shared.is_current(now));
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
            let shared = self.share(target);
            let is_reused = shared.link.initialized();
            if !is_reused {
                let link = Box::pin(shared.link.get_or_init(|| Http2::connect(target))).await;
                link.as_ref().map_err(|cause| *cause)?;
            }
            (Connection::Shared(shared), is_reused)
        } else if let Some(idle) = self.take_idle(target) {
            (Connection::Own(idle), true)
        } else {
            (
                Connection::Own(Box::pin(self.connect(target)).await?),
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
        let (Connection::Own(mut own), id) = (lease.connection, lease.load.0.id) else {
            return;
        };
        if own.link.http.sender.is_ready() {
            self.keep(id, own);
        } else if !own.link.http.sender.is_closed() {
            let pools = self.clone();
            spawn_local(async move {
                if let Ok(Ok(())) = timeout(LATE_BODY_TIMEOUT, own.link.http.sender.ready()).await {
                    pools.keep(id, own);
                }
            });
        }
    }

    /// Opens a connection with HTTP/1.1. At the bound it replaces an unused one.
    async fn connect(&self, target: &Target) -> Result<Pooled<Counted>, NoLink> {
        if Rc::strong_count(&self.open) > self.max_open {
            let mut pools = self.by_target.borrow_mut();
            let unused = pools.values_mut().find_map(|pool| pool.idle.pop());
            unused.ok_or(NoLink::Exhausted)?;
        }
        let link = Counted {
            _place: self.open.clone(),
            http: Http1::connect(target).await?,
        };
        Ok(Pooled::new(link, target, self.now.get()))
    }

    fn keep(&self, target: u64, own: Pooled<Counted>) {
        own.used_at.set(self.now.get());
        let mut pools = self.by_target.borrow_mut();
        let idle = &mut pools.entry(target).or_default().idle;
        if idle.len() < MAX_IDLE_CONNECTIONS && own.is_current(self.now.get()) {
            idle.push(own);
        }
    }

    fn take_idle(&self, target: &Target) -> Option<Pooled<Counted>> {
        let mut pools = self.by_target.borrow_mut();
        let idle = &mut pools.get_mut(&target.id)?.idle;
        std::iter::from_fn(|| idle.pop()).find(|own| own.link.http.sender.is_ready())
    }

    fn share(&self, target: &Target) -> Shared {
        let mut pools = self.by_target.borrow_mut();
        let all = &mut pools.entry(target.id).or_default().shared;
        let is_open = |link: &Result<Http2, _>| link.as_ref().is_ok_and(|link| !link.0.is_closed());
        all.retain(|shared| shared.link.get().is_none_or(is_open));
        let has_room = |shared: &Rc<_>| Rc::strong_count(shared) <= MAX_STREAMS as usize;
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
    Own(Pooled<Counted>),
    Shared(Shared),
}

impl Lease {
    /// Sends a request, and returns the head of its answer.
    pub(crate) fn send(&mut self, request: Request<Upload>) -> impl Future<Output = Sent> + use<> {
        match &mut self.connection {
            Connection::Own(own) => own.link.http.send(request).left_future(),
            Connection::Shared(shared) => match shared.link.get() {
                Some(Ok(link)) => link
                    .send(request, self.load.0.endpoint.scheme)
                    .right_future(),
                _ => unreachable!("a lease is made after its connection"),
            },
        }
    }
}

/// A request in flight at an endpoint.
struct Load(Arc<Target>);

impl Load {
    fn begin(target: Arc<Target>) -> Self {
        target.health.begin_request();
        Self(target)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.0.health.end_request();
    }
}
