//! The keys of `weir gate`: a file beside the requests file, with one JSON object a line.

use std::{
    fs::{self, File},
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, anyhow, ensure};
use weir_model::{
    file::requests::{self, Scope},
    requests::{ApiKey, Requests},
};

use crate::source::{MAX_BYTES, Source};

pub(super) struct KeysFile {
    requests: PathBuf,
    keys: PathBuf,
}

impl KeysFile {
    pub(super) fn beside(requests: &Path) -> anyhow::Result<Self> {
        let (keys, name) = (requests.with_extension("keys"), requests.display());
        ensure!(
            requests.is_file() && keys != requests,
            "--file needs a requests file, and {name} is none"
        );
        let requests = requests.to_owned();
        Ok(Self { requests, keys })
    }

    pub(super) fn read(&self) -> anyhow::Result<Vec<ApiKey>> {
        if self.keys.try_exists().is_ok_and(|exists| !exists) {
            return Ok(Vec::new());
        }
        let text = Source::File(self.keys.clone()).read(MAX_BYTES)?;
        let keys = serde_json::Deserializer::from_str(&text).into_iter();
        let keys: Result<Vec<ApiKey>, _> = keys.collect();
        keys.with_context(|| self.keys.display().to_string())
    }

    pub(super) fn requests(&self) -> anyhow::Result<Requests> {
        let source = Source::File(self.requests.clone());
        requests::parse(&source.read(MAX_BYTES)?, Scope::Fleet)
            .map_err(|_| anyhow!("{source} has errors; `weir check` lists them"))
    }

    pub(super) fn add(&self, key: ApiKey) -> anyhow::Result<()> {
        let requests = self.requests()?;
        self.change(|keys| {
            key.check(&requests, keys)?;
            keys.push(key);
            Ok(())
        })
    }

    pub(super) fn remove(&self, revoked: &[ApiKey]) -> anyhow::Result<()> {
        self.change(|keys| {
            keys.retain(|key| !revoked.contains(key));
            Ok(())
        })
    }

    /// Changes the keys under a lock, so that concurrent commands lose none.
    fn change(
        &self,
        change: impl FnOnce(&mut Vec<ApiKey>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        // The directory is locked, since both files may be replaced.
        let directory = self.keys.parent().filter(|parent| *parent != Path::new(""));
        let cannot_write = || format!("cannot write {}", self.keys.display());
        let directory =
            File::open(directory.unwrap_or(Path::new("."))).with_context(cannot_write)?;
        directory.lock().with_context(cannot_write)?;
        let mut keys = self.read()?;
        change(&mut keys)?;
        self.write(&keys).with_context(cannot_write)
    }

    /// Replaces the file at once. It keeps its owner and mode; a new one gets those of the requests file,
    /// which the gate can read.
    fn write(&self, keys: &[ApiKey]) -> std::io::Result<()> {
        let model = fs::metadata(&self.keys).or_else(|_| fs::metadata(&self.requests))?;
        let mut text = String::new();
        for key in keys {
            text += &(serde_json::to_string(key)? + "\n");
        }
        weir_durable::replace_with(&self.keys, text.as_bytes(), |file| {
            // Only root may give a file away.
            let _ = fchown(file, Some(model.uid()), Some(model.gid()));
            file.set_permissions(model.permissions())
        })
    }
}
