//! The bounds on the work for pages: data is shared by all readers, and made away from the event loop.

use std::{sync::Arc, time::Duration};

use tokio::{sync::Mutex, time::Instant};

/// The last value that was made, with its key and the time at which it is out of date.
#[derive(Debug)]
pub struct Kept<T> {
    period: Duration,
    last: Mutex<Option<(String, Instant, Arc<T>)>>,
}

impl<T> Kept<T> {
    /// Creates a place for values that are good for one `period`.
    #[must_use]
    pub fn new(period: Duration) -> Self {
        Self {
            period,
            last: Mutex::default(),
        }
    }

    /// Returns the value for a key. One value is made at a time, however many pages are open.
    pub async fn or_make(&self, key: &str, make: impl Future<Output = T>) -> Arc<T> {
        let mut last = self.last.lock().await;
        if let Some((_, _, value)) = last
            .as_ref()
            .filter(|(kept, until, _)| kept == key && Instant::now() < *until)
        {
            return value.clone();
        }
        let value = Arc::new(make.await);
        *last = Some((key.to_owned(), Instant::now() + self.period, value.clone()));
        value
    }
}
