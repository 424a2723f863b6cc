//! The ends of the certificates that this process has loaded. Open connections outlast them, so nothing else shows an
//! end before the next restart fails.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Mutex, PoisonError},
};

use weir_model::exposition::{Exposition, Kind};

use crate::{pem::certificates, subject::end_s};

/// The ends for one use, in seconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ends {
    /// The earliest end in the process's own chain.
    pub(crate) own: Option<u64>,
    /// The latest end among the trusted authorities. An earlier one has a successor in the same file.
    pub(crate) authority: Option<u64>,
}

impl Ends {
    pub(crate) fn read(chain: Option<&Path>, authorities: Option<&Path>) -> Self {
        let ends = |path: Option<&Path>| {
            let found = path
                .and_then(|path| certificates(path).ok())
                .unwrap_or_default();
            found
                .into_iter()
                .filter_map(|certificate| end_s(&certificate))
        };
        Self {
            own: ends(chain).min(),
            authority: ends(authorities).max(),
        }
    }
}

type Source = Box<dyn Fn() -> Ends + Send>;

/// The sources by their use. A later one replaces an earlier one.
static SOURCES: Mutex<BTreeMap<&str, Source>> = Mutex::new(BTreeMap::new());

pub(crate) fn announce(name: &'static str, source: impl Fn() -> Ends + Send + 'static) {
    SOURCES
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .insert(name, Box::new(source));
}

/// Returns the ends of the announced certificates by their use, in seconds since 1970. The use of authorities ends
/// with `_authority`.
#[must_use]
pub fn certificate_ends() -> Vec<(String, u64)> {
    let mut all = Vec::new();
    for (name, source) in SOURCES
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .iter()
    {
        let Ends { own, authority } = source();
        all.extend(own.map(|end| ((*name).to_owned(), end)));
        all.extend(authority.map(|end| (format!("{name}_authority"), end)));
    }
    all
}

/// Returns the earliest of [`certificate_ends`].
#[must_use]
pub fn earliest_certificate_end() -> Option<u64> {
    certificate_ends().into_iter().map(|(_, end)| end).min()
}

/// Adds [`certificate_ends`] to a page of metrics, if there are any.
pub fn write_certificate_ends(page: &mut Exposition) {
    let ends = certificate_ends();
    if ends.is_empty() {
        return;
    }
    let mut family = page.family(
        "weir_certificate_end_timestamp_seconds",
        Kind::Gauge,
        "The end of a loaded certificate by its use, in seconds since 1970.",
    );
    for (name, end) in ends {
        family.sample(&[("use", &name)], end);
    }
}
