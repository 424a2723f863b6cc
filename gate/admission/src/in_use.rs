//! State that one policy passes on to the next.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

/// Values by key. A value lives as long as some policy or request uses it.
pub struct InUse<K, V>(Mutex<BTreeMap<K, Weak<V>>>);

impl<K, V> Default for InUse<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord + Clone, V> InUse<K, V> {
    /// Returns the value of a key, or a new one if none is in use.
    pub fn share(&self, key: K, new: impl FnOnce() -> V) -> Arc<V> {
        let mut values = self.lock();
        let entry = values.entry(key).or_default();
        entry.upgrade().unwrap_or_else(|| {
            let value = Arc::new(new());
            *entry = Arc::downgrade(&value);
            value
        })
    }

    /// Returns all values in use, in the order of their keys.
    pub fn all(&self) -> Vec<(K, Arc<V>)> {
        let values = self.lock();
        let values = values.iter();
        values
            .filter_map(|(key, value)| Some((key.clone(), value.upgrade()?)))
            .collect()
    }

    /// Removes the keys of values that are no longer in use.
    pub fn sweep(&self) {
        self.lock().retain(|_, value| value.strong_count() > 0);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<K, Weak<V>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
