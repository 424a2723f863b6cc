//! The API keys and the overrides of a gate without a node: the files that `weir key --file` and
//! `weir customer --file` write beside the requests file.

use std::{
    convert::Infallible, io, os::unix::fs::MetadataExt as _, path::Path, sync::Arc, time::Duration,
};

use tokio::{task::spawn_blocking, time::sleep};
use tracing::{error, info, warn};
use weir_admission::Admission;
use weir_language::{FileKind, decoded, json_lines, requests::Catalog};
use weir_model::{
    names::printable,
    requests::{ApiKey, Override},
};
use weir_proxy::Gateway;
use weir_system::{
    bounded,
    follow::{FileFollower, Stamp, Wait},
    rejections::FileState,
    unix_ms,
};

use crate::peer_files::PeerFiles;

/// Time between two looks at the file.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The bit of a mode that lets all users read a file.
const OTHERS_READ: u32 = 0o004;

/// One of these files. A missing one has no records.
pub(crate) struct RecordsFile<T> {
    kind: FileKind,
    extension: &'static str,
    /// The name of the records in messages.
    content: &'static str,
    put_in_force: fn(&Admission, Vec<T>),
    /// Returns a record without the fields that change no decision.
    essence: fn(&T) -> T,
}

pub(crate) const KEYS: RecordsFile<ApiKey> = RecordsFile {
    kind: FileKind::Keys,
    extension: "keys",
    content: "API keys",
    put_in_force: |admission, keys| admission.api_keys().replace_all(keys),
    essence: |key| ApiKey {
        created_at_seconds: 0,
        ..key.clone()
    },
};

pub(crate) const OVERRIDES: RecordsFile<Override> = RecordsFile {
    kind: FileKind::Overrides,
    extension: "customers",
    content: "overrides",
    put_in_force: |admission, overrides| admission.overrides().replace_all(overrides),
    essence: |one| Override {
        author: Box::default(),
        reason: Box::default(),
        ..one.clone()
    },
};

impl<T: json_lines::Record> RecordsFile<T> {
    /// Returns the reason why the file beside `requests` cannot be used, if there is one.
    pub(crate) fn problem(&self, requests: &Path) -> Option<String> {
        let path = requests.with_extension(self.extension);
        let error = self.read(&path).err()?;
        Some(format!(
            "cannot read the {} in {}: {error}",
            self.content,
            path.display()
        ))
    }

    /// Puts the records beside `requests` in force at once. The future follows their changes, and a file with
    /// errors changes nothing. `peer_files` gets the digest of those in force.
    pub(crate) fn follow(
        &'static self,
        requests: &Path,
        gateway: Gateway,
        peer_files: Option<Arc<PeerFiles>>,
    ) -> impl Future<Output = Infallible> + use<T> {
        let path = requests.with_extension(self.extension);
        let mut follower = FileFollower::new(Stamp::of(&path));
        let state = Arc::new(FileState::new(&path));
        self.load(&path, &state, &gateway, peer_files.as_deref());
        async move {
            loop {
                sleep(POLL_INTERVAL).await;
                let now = Stamp::of(&path);
                if follower.take_change(now, Wait::Never) {
                    if now.is_none() {
                        warn!(file = %path.display(), "the file is gone, and with it all {}", self.content);
                    }
                    let (path, gateway) = (path.clone(), gateway.clone());
                    let (state, peer_files) = (state.clone(), peer_files.clone());
                    // A large file would delay the counters.
                    let load = move || self.load(&path, &state, &gateway, peer_files.as_deref());
                    let _ended = spawn_blocking(load).await;
                }
            }
        }
    }

    fn read(&self, path: &Path) -> io::Result<Vec<T>> {
        match bounded::read(path, self.kind.max_bytes()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            bytes => Ok(json_lines::parse(
                &decoded(bytes?).map_err(io::Error::other)?,
            )?),
        }
    }

    /// Returns a hash of the records that does not depend on their order or spelling.
    fn digest(&self, records: &[T]) -> u64 {
        let hash = |record| {
            let hash = blake3::hash(json_lines::format([&(self.essence)(record)]).as_bytes());
            u64::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at]))
        };
        records.iter().map(hash).fold(0, u64::wrapping_add)
    }

    fn load(
        &self,
        path: &Path,
        state: &FileState,
        gateway: &Gateway,
        peer_files: Option<&PeerFiles>,
    ) {
        let file = path.display();
        let read = self.read(path);
        // The parser's message may quote a key that was pasted into the file.
        state.record(&read.as_ref().map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => {
                "a line is not a valid record in JSON (`weir check` names it)".to_owned()
            }
            _ => error.to_string(),
        }));
        match read {
            Ok(records) => {
                let count = records.len();
                if let Some(files) = peer_files {
                    files.note(self.extension, path, self.digest(&records));
                }
                (self.put_in_force)(gateway.admission(), records);
                warn_of_mismatches(gateway);
                if let Ok(found) = path.metadata() {
                    info!(%file, count, "{} in force", self.content);
                    if found.mode() & OTHERS_READ != 0 {
                        warn!(%file, "all users of this host may read the {}; give the file the gate's user or group, and the mode 640", self.content);
                    }
                }
            }
            Err(error) => {
                error!(%file, %error, "cannot read the {}; keeping the last ones", self.content)
            }
        }
    }
}

/// Logs the keys and overrides that do not fit the document in force. It looks at all of them.
pub(super) fn warn_of_mismatches(gateway: &Gateway) {
    let Some(document) = gateway.document() else {
        return;
    };
    let catalog = Catalog::new(&document.requests);
    let mut warnings = gateway.admission().api_keys().mismatches(&catalog);
    let shards = gateway.admission().overrides().shards();
    let overrides = shards.iter().flat_map(|shard| shard.iter());
    let now_ms = unix_ms();
    warnings.extend(catalog.warn_of_misfits(overrides.filter(|one| one.lasts_at(now_ms))));
    for warning in warnings {
        warn!("{}", printable(&warning));
    }
}
