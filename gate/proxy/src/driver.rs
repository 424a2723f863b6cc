//! The work of one of hyper's connections, which a caller can do while it waits for a result.
//!
//! hyper passes each part of a body through a channel. Between two tasks, that costs two turns of the scheduler for each
//! part, and the receiver never finds a second one.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures::{
    FutureExt as _,
    future::{Fuse, LocalBoxFuture},
    task::AtomicWaker,
};

use crate::task::Task;

/// Maximum number of polls of the work for one result. The caller is then woken for a further turn.
const MAX_POLLS: usize = 4;

/// Work that runs in a task of its own, except while a caller [waits](Self::poll) for it.
pub(crate) struct Driver {
    work: RefCell<Fuse<LocalBoxFuture<'static, ()>>>,
    alarm: Arc<Alarm>,
    /// The alarm as a waker.
    waker: Waker,
    task: RefCell<Waker>,
    has_caller: Cell<bool>,
}

/// The receiver of the work's events.
struct Alarm {
    is_due: AtomicBool,
    /// The task that does the work next. It is empty while a caller does it.
    next: AtomicWaker,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_due.swap(true, SeqCst) {
            self.next.wake();
        }
    }
}

impl Driver {
    /// Starts the work. It is dropped with the last of the two results.
    pub(crate) fn spawn(work: impl Future<Output = ()> + 'static) -> (Rc<Self>, Task) {
        let alarm = Arc::new(Alarm {
            is_due: true.into(),
            next: AtomicWaker::new(),
        });
        let driver = Rc::new(Self {
            work: RefCell::new(work.boxed_local().fuse()),
            waker: alarm.clone().into(),
            alarm,
            task: RefCell::new(Waker::noop().clone()),
            has_caller: Cell::new(false),
        });
        let own = driver.clone();
        let task = Task::spawn(poll_fn(move |cx| {
            own.task.borrow_mut().clone_from(cx.waker());
            if !own.has_caller.get() {
                own.alarm.next.register(cx.waker());
                own.work_if_due();
            }
            Poll::Pending
        }));
        (driver, task)
    }

    /// Drops the work, and begins another.
    pub(crate) fn replace(&self, work: impl Future<Output = ()> + 'static) {
        self.alarm.is_due.store(true, SeqCst);
        *self.work.borrow_mut() = work.boxed_local().fuse();
        let _ = self.poll(&Context::from_waker(Waker::noop()), |_| Poll::Ready(()));
    }

    /// Returns the waker that makes the work due.
    pub(crate) const fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Does the work in the caller's task, until `result` is ready. That must depend on nothing but the work.
    ///
    /// After `Pending`, the work waits for the caller's next call.
    pub(crate) fn poll<T>(
        &self,
        cx: &Context<'_>,
        mut result: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.alarm.next.take();
        let mut polled = Poll::Pending;
        for _ in 0..MAX_POLLS {
            self.work_if_due();
            polled = result(&mut Context::from_waker(Waker::noop()));
            if polled.is_ready() || !self.alarm.is_due.load(SeqCst) {
                break;
            }
        }
        self.has_caller.set(polled.is_pending());
        match polled {
            Poll::Pending => self.alarm.next.register(cx.waker()),
            Poll::Ready(_) => self.alarm.next.register(&self.task.borrow()),
        }
        if self.alarm.is_due.load(SeqCst) {
            self.alarm.next.wake();
        }
        polled
    }

    /// Does the work if an event has made it due. Returns false if none has. The `result` of [`Self::poll`] may call it.
    pub(crate) fn work_if_due(&self) -> bool {
        let is_due = self.alarm.is_due.load(SeqCst);
        if is_due {
            self.alarm.is_due.store(false, SeqCst);
            let cx = &mut Context::from_waker(&self.waker);
            let _ = self.work.borrow_mut().poll_unpin(cx);
        }
        is_due
    }
}
