//! The API keys and the overrides of `weir gate`: files beside the requests file, with one JSON object a line. A
//! third file has the ids of revoked keys.

use std::{
    fs::{self, File},
    marker::PhantomData,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, anyhow, ensure};
use weir_language::{
    FileKind, json_lines,
    requests::{self, Scope},
};
use weir_model::requests::{ApiKey, Override, Requests, RevokedKeys};
use weir_system::durable;

use crate::{readers, source::Source};

pub(crate) struct RecordsFile<T> {
    requests: PathBuf,
    records: PathBuf,
    kind: FileKind,
    content: PhantomData<T>,
}

impl RecordsFile<ApiKey> {
    pub(crate) fn of_keys(requests: &Path) -> anyhow::Result<Self> {
        Self::beside(requests, FileKind::Keys, "keys")
    }

    /// Returns the keys that were revoked last.
    pub(crate) fn revoked(&self) -> anyhow::Result<RevokedKeys> {
        let path = self.revoked_path();
        RevokedKeys::from_lines(&self.text_of(&path)?).with_context(|| path.display().to_string())
    }

    /// Remembers keys as revoked. Call it within [`Self::change`], which holds the lock.
    pub(crate) fn add_revoked(&self, keys: &[ApiKey]) -> anyhow::Result<()> {
        let new = RevokedKeys::of_ids(keys.iter().map(ApiKey::id));
        let path = self.revoked_path();
        self.write(&path, &self.revoked()?.followed_by(&new).to_lines())
            .with_context(|| format!("cannot write {}", path.display()))
    }

    fn revoked_path(&self) -> PathBuf {
        self.requests.with_extension("revoked")
    }
}

impl RecordsFile<Override> {
    pub(crate) fn of_overrides(requests: &Path) -> anyhow::Result<Self> {
        Self::beside(requests, FileKind::Overrides, "customers")
    }
}

impl<T: json_lines::Record> RecordsFile<T> {
    fn beside(requests: &Path, kind: FileKind, extension: &str) -> anyhow::Result<Self> {
        let records = requests.with_extension(extension);
        let source = Source::File(requests.to_owned());
        // Keys can be listed and revoked also beside a file that cannot be read.
        if requests.is_file()
            && let Ok(text) = source.read(FileKind::Requests.max_bytes())
        {
            source.kind_among(&text, &[FileKind::Requests])?;
        }
        ensure!(
            requests.is_file() && records != requests,
            "--file needs a requests file, and {} is none",
            requests.display()
        );
        Ok(Self {
            requests: requests.to_owned(),
            records,
            kind,
            content: PhantomData,
        })
    }

    pub(crate) fn read(&self) -> anyhow::Result<Vec<T>> {
        let text = self.text_of(&self.records)?;
        json_lines::parse(&text).with_context(|| self.records.display().to_string())
    }

    /// Returns the content of a file, which is empty if that is missing.
    fn text_of(&self, path: &Path) -> anyhow::Result<String> {
        if path.try_exists().is_ok_and(|exists| !exists) {
            return Ok(String::new());
        }
        Ok(Source::File(path.to_owned()).read(self.kind.max_bytes())?)
    }

    pub(crate) fn requests(&self) -> anyhow::Result<Requests> {
        let source = Source::File(self.requests.clone());
        requests::parse(&source.read(FileKind::Requests.max_bytes())?, Scope::Fleet)
            .map_err(|_| anyhow!("{source} has errors; `weir check` lists them"))
    }

    /// Changes the records under a lock, so that concurrent commands lose none.
    pub(crate) fn change<R>(
        &self,
        change: impl FnOnce(&mut Vec<T>) -> anyhow::Result<R>,
    ) -> anyhow::Result<R> {
        self.change_if(|records| Ok((change(records)?, true)))
    }

    /// Does the same, but leaves the file alone unless `change` also returns true.
    pub(crate) fn change_if<R>(
        &self,
        change: impl FnOnce(&mut Vec<T>) -> anyhow::Result<(R, bool)>,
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
        let (result, is_changed) = change(&mut records)?;
        if is_changed {
            self.write(&self.records, &json_lines::format(&records))
                .with_context(cannot_write)?;
        }
        Ok(result)
    }

    /// Replaces a file at once. The file of the records, or else the requests file, decides who can read it.
    fn write(&self, path: &Path, text: &str) -> std::io::Result<()> {
        let model = fs::metadata(&self.records).or_else(|_| fs::metadata(&self.requests))?;
        // No gate would read a larger file.
        if text.len() as u64 > self.kind.max_bytes() {
            return Err(std::io::ErrorKind::FileTooLarge.into());
        }
        durable::replace_with(path, text.as_bytes(), |file| {
            let may_exclude_gate = readers::restrict(file, &model)?;
            if may_exclude_gate && path == self.records && (path.exists() || is_of_package(path)) {
                eprintln!(
                    "weir: warning: only its owner can read {0}; if the gate runs as another user, it keeps its old \
                     records until you run `sudo chgrp {1} {0} && sudo chmod 640 {0}`, with that user's group",
                    path.display(),
                    readers::GATE_GROUP
                );
            }
            Ok(())
        })
    }
}

/// Returns true for a file in the directory from which the package's gate reads its files.
fn is_of_package(path: &Path) -> bool {
    std::path::absolute(path).is_ok_and(|path| path.starts_with("/etc/weir"))
}
