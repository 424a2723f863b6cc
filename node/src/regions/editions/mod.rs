//! The editions of the two documents, the API keys and the overrides at the source of a world.
//!
//! Changes take the same paths as in any fleet. A *review* then compares ZooKeeper's content with the last edition, and
//! gives it the next number. If the content does not follow from that edition, the source has lost data, and no region
//! gets the content. Any node reviews, and always reads ZooKeeper for that, so the age of its own copy has no effect.

mod content;
mod review;
mod rows;

use std::{future::pending, sync::Arc};

use tokio::sync::{Mutex, watch};
use weir_coord::zookeeper::{
    DocumentKind, KeySet, Store,
    table::{Snapshot, Table},
};
use weir_model::requests::{ApiKey, Override};
use weir_proto::regions::v1;

pub(crate) use content::{Content, Document};
pub(crate) use rows::{Rows, digest};

use crate::regions::world::World;

/// The ways out when the source has lost data.
pub(crate) const REMEDY_OF_LOSS: &str = "make another region the source, or run `weir restore --force` at the source, \
    which undoes the lost changes in all regions, so that revoked API keys may work again";

/// A kind of data. Each has its own editions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Limits,
    Requests,
    Keys,
    Overrides,
}

impl Subject {
    /// All subjects, in the order of their values.
    pub(crate) const ALL: [Self; 4] = [Self::Limits, Self::Requests, Self::Keys, Self::Overrides];

    /// Returns the name under which its edition is stored.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Limits => "limits",
            Self::Requests => "requests",
            Self::Keys => "keys",
            Self::Overrides => "overrides",
        }
    }

    /// Returns its name in messages.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Limits => "the limits file",
            Self::Requests => "the requests file",
            Self::Keys => "the API keys",
            Self::Overrides => "the overrides",
        }
    }

    /// Returns `None` for a table.
    pub(crate) const fn document(self) -> Option<DocumentKind> {
        match self {
            Self::Limits => Some(DocumentKind::Limits),
            Self::Requests => Some(DocumentKind::Requests),
            Self::Keys | Self::Overrides => None,
        }
    }

    pub(crate) const fn to_wire(self) -> v1::Subject {
        match self {
            Self::Limits => v1::Subject::Limits,
            Self::Requests => v1::Subject::Requests,
            Self::Keys => v1::Subject::Keys,
            Self::Overrides => v1::Subject::Overrides,
        }
    }
}

/// A node's access to the contents of its fleet and their editions. It has no tasks.
#[derive(Debug)]
pub(crate) struct Editions {
    world: World,
    store: Store,
    keys: watch::Receiver<Option<Arc<KeySet>>>,
    overrides: Table<Override>,
    /// The identity of this process among the writers of editions.
    process: u64,
    /// The rows of the last reads, whose unchanged shards are not hashed again.
    key_rows: Mutex<Rows<ApiKey>>,
    override_rows: Mutex<Rows<Override>>,
    /// The last review of each subject.
    reviews: [Mutex<Option<review::Review>>; Subject::ALL.len()],
}

impl Editions {
    pub(crate) fn new(
        world: World,
        store: Store,
        keys: watch::Receiver<Option<Arc<KeySet>>>,
        overrides: Table<Override>,
    ) -> Self {
        Self {
            world,
            store,
            keys,
            overrides,
            process: weir_system::random_id(),
            key_rows: Mutex::default(),
            override_rows: Mutex::default(),
            reviews: Default::default(),
        }
    }

    /// Returns notice of the changes of a subject in this fleet.
    pub(crate) fn changes(&self, subject: Subject) -> Changes {
        match subject {
            Subject::Limits => {
                Changes::Document(self.store.documents().changes_of(DocumentKind::Limits))
            }
            Subject::Requests => {
                Changes::Document(self.store.documents().changes_of(DocumentKind::Requests))
            }
            Subject::Keys => Changes::Keys(self.keys.clone()),
            Subject::Overrides => Changes::Overrides(self.overrides.copy()),
        }
    }
}

/// Notice of the changes of one subject.
pub(crate) enum Changes {
    Document(watch::Receiver<()>),
    Keys(watch::Receiver<Option<Arc<KeySet>>>),
    Overrides(watch::Receiver<Snapshot<Override>>),
}

impl Changes {
    /// Waits until the subject may have changed since the last call.
    pub(crate) async fn next(&mut self) {
        let changed = match self {
            Self::Document(notices) => notices.changed().await,
            Self::Keys(keys) => keys.changed().await,
            Self::Overrides(overrides) => overrides.changed().await,
        };
        if changed.is_err() {
            pending().await
        }
    }
}
