//! The API keys and the overrides of `weir gate`: files beside the requests file, with one JSON object a line.

use std::{
    fs::{self, File},
    marker::PhantomData,
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, anyhow, ensure};
use weir_language::{
    json_lines,
    requests::{self, Scope},
};
use weir_model::requests::{ApiKey, Override, Requests};
use weir_system::durable;

use crate::source::{MAX_BYTES, Source};

/// Maximum size of a file: the most keys, with the longest names and scopes. A larger one is refused.
const MAX_FILE_BYTES: u64 = 320_000_000;

pub(crate) struct RecordsFile<T> {
    requests: PathBuf,
    records: PathBuf,
    content: PhantomData<T>,
}

impl RecordsFile<ApiKey> {
    pub(crate) fn of_keys(requests: &Path) -> anyhow::Result<Self> {
        Self::beside(requests, "keys")
    }
}

impl RecordsFile<Override> {
    pub(crate) fn of_overrides(requests: &Path) -> anyhow::Result<Self> {
        Self::beside(requests, "customers")
    }
}

impl<T: json_lines::Record> RecordsFile<T> {
    fn beside(requests: &Path, extension: &str) -> anyhow::Result<Self> {
        let records = requests.with_extension(extension);
        ensure!(
            requests.is_file() && records != requests,
            "--file needs a requests file, and {} is none",
            requests.display()
        );
        Ok(Self {
            requests: requests.to_owned(),
            records,
            content: PhantomData,
        })
    }

    pub(crate) fn read(&self) -> anyhow::Result<Vec<T>> {
        if self.records.try_exists().is_ok_and(|exists| !exists) {
            return Ok(Vec::new());
        }
        let text = Source::File(self.records.clone()).read(MAX_FILE_BYTES)?;
        json_lines::parse(&text).with_context(|| self.records.display().to_string())
    }

    pub(crate) fn requests(&self) -> anyhow::Result<Requests> {
        let source = Source::File(self.requests.clone());
        requests::parse(&source.read(MAX_BYTES)?, Scope::Fleet)
            .map_err(|_| anyhow!("{source} has errors; `weir check` lists them"))
    }

    /// Changes the records under a lock, so that concurrent commands lose none.
    pub(crate) fn change<R>(
        &self,
        change: impl FnOnce(&mut Vec<T>) -> anyhow::Result<R>,
    ) -> anyhow::Result<R> {
        // The directory is locked, since both files may be replaced.
        let directory = self
            .records
            .parent()
            .filter(|parent| *parent != Path::new(""));
        let cannot_write = || format!("cannot write {}", self.records.display());
        let directory =
            File::open(directory.unwrap_or(Path::new("."))).with_context(cannot_write)?;
        directory.lock().with_context(cannot_write)?;
        let mut records = self.read()?;
        let result = change(&mut records)?;
        self.write(&records).with_context(cannot_write)?;
        Ok(result)
    }

    /// Replaces the file at once. It keeps its owner and mode; a new one gets those of the requests file,
    /// which the gate can read.
    fn write(&self, records: &[T]) -> std::io::Result<()> {
        let model = fs::metadata(&self.records).or_else(|_| fs::metadata(&self.requests))?;
        durable::replace_with(
            &self.records,
            json_lines::format(records).as_bytes(),
            |file| {
                // Only root may give a file away.
                let _ = fchown(file, Some(model.uid()), Some(model.gid()));
                file.set_permissions(model.permissions())
            },
        )
    }
}
