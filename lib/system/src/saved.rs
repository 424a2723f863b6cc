//! The files in which a program keeps its state for its next start.
//!
//! One rule holds for all: a file that cannot be used is renamed, kept and logged, and then counts as missing.

use std::{
    error::Error,
    fs,
    io::{self, Write},
    marker::PhantomData,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::watch;
use tracing::error;

use crate::durable;

/// The extension that an unusable file gets. A later one replaces it.
const UNUSABLE: &str = "unreadable";

/// Returns the content of a file; `None` if it is missing or unusable. `what` names it in the log, as "the bans" does.
pub fn read<T>(path: &Path, what: &str, decode: impl FnOnce(&[u8]) -> io::Result<T>) -> Option<T> {
    match fs::read(path).and_then(|bytes| decode(&bytes)) {
        Ok(content) => return Some(content),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => set_aside(path, what, &error),
    }
    None
}

/// Renames and logs an unusable file.
pub fn set_aside(path: &Path, what: &str, error: &dyn Error) {
    let aside = path.with_added_extension(UNUSABLE);
    let is_kept = path.is_file() && fs::rename(path, &aside).is_ok();
    let kept_as = is_kept.then(|| aside.display().to_string());
    error!(%error, path = %path.display(), kept_as, "cannot read the file with {what}; starting without it");
}

/// A file with one JSON object: `version`, `fleet`, and the fields of a `T`.
#[derive(Debug)]
pub struct SavedJson<T> {
    path: PathBuf,
    what: &'static str,
    version: u32,
    fleet: Option<Arc<str>>,
    content: PhantomData<fn() -> T>,
}

impl<T> Clone for SavedJson<T> {
    fn clone(&self) -> Self {
        Self {
            path: self.path.clone(),
            fleet: self.fleet.clone(),
            ..*self
        }
    }
}

#[derive(Deserialize)]
struct Head {
    /// Release 0.8.0 writes some files without it.
    version: Option<u32>,
    fleet: Option<String>,
}

#[derive(Serialize)]
struct Framed<'a, C> {
    version: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    fleet: Option<&'a str>,
    #[serde(flatten)]
    content: C,
}

impl<T: DeserializeOwned> SavedJson<T> {
    /// Describes a file that is written with this version, and read with this or an earlier one.
    #[must_use]
    pub const fn new(path: PathBuf, what: &'static str, version: u32) -> Self {
        Self {
            path,
            what,
            version,
            fleet: None,
            content: PhantomData,
        }
    }

    /// Gives the file the name of its fleet. That of another fleet counts as missing, and is replaced.
    #[must_use]
    pub fn of_fleet(mut self, fleet: &str) -> Self {
        self.fleet = Some(fleet.into());
        self
    }

    /// Returns the content; `None` if the file is missing, unusable or another fleet's.
    #[must_use]
    pub fn read(&self) -> Option<T> {
        let decode = |bytes: &[u8]| {
            // A flattened `T` would hold a second copy of a large file.
            let head: Head = serde_json::from_slice(bytes)?;
            let (found, newest) = (head.version.unwrap_or(1), self.version);
            if !(1..=newest).contains(&found) {
                let reason = format!("it has version {found}, expected at most {newest}");
                return Err(io::Error::other(reason));
            }
            if self.fleet.is_some() && head.fleet.is_none() {
                return Err(io::Error::other("it names no fleet"));
            }
            let content = serde_json::from_slice(bytes)?;
            Ok((head.fleet.as_deref() == self.fleet.as_deref()).then_some(content))
        };
        read(&self.path, self.what, decode).flatten()
    }

    /// Replaces the file. `content` has the fields of a `T`, which it may borrow.
    ///
    /// # Errors
    ///
    /// The error of the file system.
    pub fn write(&self, content: impl Serialize) -> io::Result<()> {
        let mut bytes = Vec::new();
        self.encode(content, &mut bytes)?;
        durable::replace(&self.path, &bytes)
    }

    /// Saves each later value, until the sender is gone. A value has the fields of a `T`.
    pub async fn save_each<V>(self, values: watch::Receiver<V>)
    where
        T: 'static,
        V: Serialize + Clone + Send + Sync + 'static,
    {
        let (path, what) = (self.path.clone(), self.what);
        let write = move |value: &V, to: &mut io::BufWriter<&fs::File>| self.encode(value, to);
        durable::stream_each(values, write, path, what).await;
    }

    fn encode(&self, content: impl Serialize, to: impl Write) -> io::Result<()> {
        let framed = Framed {
            version: self.version,
            fleet: self.fleet.as_deref(),
            content,
        };
        Ok(serde_json::to_writer(to, &framed)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Content {
        rows: Vec<u64>,
    }

    fn file(directory: &Path, fleet: &str) -> SavedJson<Content> {
        SavedJson::new(directory.join("rows.json"), "the rows", 2).of_fleet(fleet)
    }

    #[test]
    fn a_file_of_this_fleet_is_read_with_any_earlier_version() {
        let directory = tempfile::tempdir().unwrap();
        let own = file(directory.path(), "edge");
        assert_eq!(own.read(), None);
        let content = Content {
            rows: vec![u64::MAX],
        };
        own.write(&content).unwrap();
        let written = fs::read_to_string(&own.path).unwrap();
        assert!(written.starts_with(r#"{"version":2,"fleet":"edge","rows":"#));

        for head in [r#""version":2,"#, r#""version":1,"#, ""] {
            fs::write(&own.path, written.replace(r#""version":2,"#, head)).unwrap();
            assert_eq!(file(directory.path(), "other").read(), None);
            assert_eq!(own.read().as_ref(), Some(&content), "{head}");
        }
    }

    #[test]
    fn a_damaged_or_newer_file_is_renamed_and_kept() {
        const INTACT: &str = r#"{"version":2,"fleet":"edge","rows":[7]}"#;
        let directory = tempfile::tempdir().unwrap();
        let own = file(directory.path(), "edge");
        let cut = (0..INTACT.len()).map(|length| INTACT[..length].to_owned());
        let changed = [(":2,", ":3,"), ("fleet", "flee"), ("[7]", "7")];
        for damaged in cut.chain(changed.map(|(old, new)| INTACT.replace(old, new))) {
            fs::write(&own.path, &damaged).unwrap();
            assert_eq!(own.read(), None, "{damaged}");
            let kept = fs::read_to_string(directory.path().join("rows.json.unreadable"));
            assert_eq!(kept.unwrap(), damaged);
            assert!(!own.path.exists());
        }
    }
}
