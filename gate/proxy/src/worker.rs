//! The state of one core. Nothing in it is locked, and a connection stays on its core.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::{Instant, SystemTime},
};

use http::HeaderValue;
use tokio_rustls::TlsAcceptor;
use tracing::warn;
use weir_admission::warning::Warning;
use weir_system::unix_time;

use crate::{
    body::{budget::Budget, intake::Backlog},
    gateway::Gateway,
    report::access_log::AccessLog,
    settings::Settings,
    upstream::pool::Pools,
    watch::Watches,
};

/// The parts that all workers get from the start of the proxy.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) gateway: Gateway,
    pub(crate) settings: Settings,
    pub(crate) tls: Option<TlsAcceptor>,
    /// The port to which redirects lead, if it is known.
    pub(crate) https_port: Option<u16>,
    pub(crate) access_log: Option<AccessLog>,
}

/// The state that the connections of one core share.
pub(crate) struct Worker {
    pub(crate) shared: Shared,
    pub(crate) watches: Watches,
    pub(crate) pools: Rc<Pools>,
    pub(crate) backlog: Rc<Backlog>,
    /// The shortages of the budget at the last sweep.
    shortages: Cell<u64>,
    budget_warning: Warning,
    pub(crate) proxy_protocol_warning: Warning,
    pub(crate) subrequest_warning: Warning,
    /// The value of `Date`, if a response has needed it since the last sweep.
    date: RefCell<Option<HeaderValue>>,
    pub(crate) is_draining: Cell<bool>,
    /// True once the time for the last requests has passed.
    pub(crate) has_stopped: Cell<bool>,
}

impl Worker {
    pub(crate) fn new(shared: Shared, max_connections: usize) -> Rc<Self> {
        let backlog = Rc::new(Backlog::new(shared.gateway.budget().clone()));
        Rc::new(Self {
            shared,
            watches: Watches::default(),
            pools: Rc::new(Pools::new(max_connections, backlog.clone())),
            backlog,
            shortages: Cell::new(0),
            budget_warning: Warning::default(),
            proxy_protocol_warning: Warning::default(),
            subrequest_warning: Warning::default(),
            date: RefCell::default(),
            is_draining: Cell::new(false),
            has_stopped: Cell::new(false),
        })
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.backlog.budget
    }

    /// Returns the present time for the header `Date`.
    pub(crate) fn date(&self) -> HeaderValue {
        let now = || {
            let text = httpdate::fmt_http_date(SystemTime::UNIX_EPOCH + unix_time());
            text.try_into().unwrap_or(HeaderValue::from_static(""))
        };
        self.date.borrow_mut().get_or_insert_with(now).clone()
    }

    /// Does the periodic work.
    pub(crate) fn sweep(&self) {
        let bounds = &self.shared.settings.bounds;
        self.watches.sweep(bounds, self.is_draining.get());
        self.pools.sweep();
        self.relieve_budget();
        self.backlog.sweep();
        self.date.take();
        if let Some(log) = &self.shared.access_log {
            log.flush();
        }
    }

    /// Ends stalled bodies if the budget has not sufficed since the last sweep.
    fn relieve_budget(&self) {
        let (budget, shortages) = (self.budget(), self.budget().shortages());
        if self.shortages.replace(shortages) == shortages && budget.held() <= budget.max() {
            return;
        }
        let closed = self.watches.free_buffers();
        if self.budget_warning.claim(Instant::now()) {
            warn!(
                max_buffered = budget.max(),
                closed,
                "the buffers for bodies do not suffice, so connections that stall are closed, and bodies that limits read may get 503; \
                 raise `max_buffered` if these clients are real"
            );
        }
    }
}
