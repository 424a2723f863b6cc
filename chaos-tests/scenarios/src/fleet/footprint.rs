//! Resources of a fleet on the machine, and their removal.
//!
//! A fleet consists of namespaces, a directory in memory with a bpffs, and processes in the namespaces. All of them
//! follow from the fleet's plan, which is written first. So removal needs no other records, and also works
//! after a run was killed.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};
use weir_chaos_arguments::fleet::{DIRECTORY, missing};

use super::plan::Plan;
use crate::{namespace::Namespace, process::Process, resources};

const STATE: &str = "fleet.json";

/// A fleet on this machine: complete, half created or left over.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Footprint {
    /// Name of the fleet.
    pub name: String,
    /// Number of hosts.
    pub hosts: usize,
    /// Number of clients.
    pub clients: usize,
    /// Number of ZooKeeper servers.
    pub zookeeper: usize,
    /// Process whose end makes the fleet a leftover; `None` if the fleet stays until it is removed.
    pub owner: Option<Process>,
}

impl Footprint {
    /// Returns the resources of a fleet with this plan.
    pub(crate) fn of(plan: &Plan, owner: Option<Process>) -> Self {
        Self {
            name: plan.name.clone(),
            hosts: plan.hosts.len(),
            clients: plan.clients.len(),
            zookeeper: plan.servers.len(),
            owner,
        }
    }

    /// Returns the fleet with this name, if it exists.
    pub(crate) fn find(name: &str) -> Result<Option<Self>> {
        let path = Path::new(DIRECTORY).join(name).join(STATE);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).context(path.display().to_string()),
        };
        let footprint = serde_json::from_slice(&text);
        footprint
            .map(Some)
            .with_context(|| format!("{} does not describe a fleet", path.display()))
    }

    /// Returns the fleet with this name, which must exist.
    pub(crate) fn existing(name: &str) -> Result<Self> {
        let found = Self::find(name)?;
        found.with_context(|| missing(name))
    }

    /// Returns all fleets of this machine.
    pub(crate) fn all() -> Result<Vec<Self>> {
        let entries = match fs::read_dir(DIRECTORY) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error).context(DIRECTORY),
        };
        let mut all = Vec::new();
        for entry in entries {
            all.extend(Self::find(&entry?.file_name().to_string_lossy())?);
        }
        all.sort_by(|a: &Self, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Removes every fleet whose owner has exited, and returns the names.
    pub(crate) fn remove_left_overs() -> Result<Vec<String>> {
        let orphaned = |footprint: &Self| footprint.owner.is_some_and(|owner| !owner.is_alive());
        let left: Vec<Self> = Self::all()?.into_iter().filter(orphaned).collect();
        for footprint in &left {
            footprint.remove()?;
        }
        Ok(left.into_iter().map(|footprint| footprint.name).collect())
    }

    /// Returns the plan of the fleet.
    pub(crate) fn plan(&self) -> Result<Plan> {
        Plan::new(&self.name, self.hosts, self.clients, self.zookeeper)
    }

    /// Returns the directory of its files.
    pub(crate) fn directory(&self) -> PathBuf {
        Path::new(DIRECTORY).join(&self.name)
    }

    /// Returns the file with its secret.
    pub(crate) fn secret_file(&self) -> PathBuf {
        self.directory().join("fleet.secret")
    }

    /// Returns the mount point of its bpffs.
    pub(crate) fn bpffs(&self) -> PathBuf {
        self.directory().join("bpf")
    }

    /// Writes the plan before any other part is created. Leftovers of a fleet with the same name are removed
    /// first.
    pub(crate) fn claim(&self) -> Result<()> {
        if let Some(earlier) = Self::find(&self.name)? {
            if let Some(owner) = earlier.owner.filter(Process::is_alive) {
                bail!(
                    "the fleet '{}' is in use by process {}",
                    self.name,
                    owner.pid
                );
            }
            if earlier.owner.is_none() && !resources::processes(&earlier.namespaces()?)?.is_empty()
            {
                bail!(
                    "the fleet '{0}' exists: remove it with `cargo xtask fleet down \
                     --name {0}`, or choose another --name",
                    self.name
                );
            }
            earlier.remove()?;
        }
        // On some machines `/run` is on the disk, which a build stalls for all hosts and servers at once.
        resources::mount_tmpfs(&self.directory())?;
        self.write()
    }

    /// Writes the current state.
    pub(crate) fn write(&self) -> Result<()> {
        let directory = self.directory();
        fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
        let unfinished = directory.join("fleet.json.new");
        fs::write(&unfinished, serde_json::to_vec(self)?)?;
        fs::rename(&unfinished, directory.join(STATE))?;
        Ok(())
    }

    /// Removes everything that still exists.
    pub(crate) fn remove(&self) -> Result<()> {
        resources::remove(&self.namespaces()?, &self.directory())
            .with_context(|| format!("the fleet '{}'", self.name))
    }

    fn namespaces(&self) -> Result<Vec<Namespace>> {
        Ok(self.plan()?.namespaces().cloned().collect())
    }
}
