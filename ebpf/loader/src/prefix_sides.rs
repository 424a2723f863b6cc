//! The addresses of the kernel's two sides.
//!
//! Only the differences from the present content of a side are written. Work on lists may take seconds, so a thread
//! does it, on the side that no packet uses. Both sides keep the lists between changes: a policy with the same lists
//! then needs no such work.

use std::{
    sync::{Arc, Mutex, PoisonError},
    thread::{self, JoinHandle},
};

use tracing::warn;

use crate::{
    error::DataplaneError,
    maps::PrefixMaps,
    prefixes::{Prefixes, Recipe},
};

/// The content of a side after a write, if it is known, and the result of that write.
type Outcome = (Option<Prefixes>, Result<(), DataplaneError>);

/// A thread that writes a side.
struct Job {
    side: u32,
    recipe: Arc<Recipe>,
    thread: JoinHandle<Outcome>,
}

/// The maps, and their content. While a job runs, the content of its side is `None`, and no packet uses that side.
pub(crate) struct PrefixSides {
    maps: Arc<Mutex<PrefixMaps>>,
    /// `None` if an earlier daemon or a failed write has left it.
    content: [Option<Prefixes>; 2],
    job: Option<Job>,
    /// True if unknown content may be long.
    has_had_lists: bool,
}

impl PrefixSides {
    pub(crate) const fn new(maps: Arc<Mutex<PrefixMaps>>) -> Self {
        Self {
            maps,
            content: [None, None],
            job: None,
            has_had_lists: false,
        }
    }

    /// Brings the unused side to a recipe. Returns false while a thread works on lists: then call it again.
    pub(crate) fn stage(&mut self, side: u32, recipe: Arc<Recipe>) -> Result<bool, DataplaneError> {
        if self
            .job
            .as_ref()
            .is_some_and(|job| !job.thread.is_finished())
        {
            return Ok(false);
        }
        self.finish_job(&recipe)?;
        if !self.is_long(side, &recipe) {
            return self.write(side, recipe).map(|_| true);
        }
        let work = self.work(side, Arc::clone(&recipe));
        let thread = thread::Builder::new().name("lists".to_owned()).spawn(work);
        let thread = thread.map_err(|source| DataplaneError::System {
            what: "starting a thread for lists",
            source,
        })?;
        self.job = Some(Job {
            side,
            recipe,
            thread,
        });
        Ok(false)
    }

    /// Brings the unused side to a recipe in this thread, and returns its tables.
    pub(crate) fn write(
        &mut self,
        side: u32,
        recipe: Arc<Recipe>,
    ) -> Result<Prefixes, DataplaneError> {
        self.finish_job(&recipe)?;
        let (content, result) = self.work(side, recipe)();
        self.content[side as usize].clone_from(&content);
        result.map(|()| content.unwrap_or_default())
    }

    /// Like [`Self::stage`], with the lists of the other side.
    pub(crate) fn mirror(&mut self, side: u32) -> Result<bool, DataplaneError> {
        let active = self.content[1 - side as usize].as_ref();
        let recipe = active.map(|active| Arc::clone(&active.recipe));
        let recipe = recipe.filter(|recipe| recipe.has_lists());
        self.stage(side, recipe.unwrap_or_default())
    }

    /// Empties a side that packets have left, unless lists are involved: [`Self::mirror`] handles those.
    pub(crate) fn release(&mut self, side: u32) -> Result<(), DataplaneError> {
        let empty = Arc::default();
        if self.is_long(side, &empty) {
            return Ok(());
        }
        self.write(side, empty).map(drop)
    }

    fn is_long(&self, side: u32, recipe: &Recipe) -> bool {
        match &self.content[side as usize] {
            Some(content) => content.recipe.differs_in_lists(recipe),
            None => self.has_had_lists || recipe.has_lists(),
        }
    }

    /// Waits for the thread. Returns its error if it was started for this recipe.
    fn finish_job(&mut self, recipe: &Recipe) -> Result<(), DataplaneError> {
        let Some(job) = self.job.take() else {
            return Ok(());
        };
        let outcome = job.thread.join();
        let (content, result) = outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        self.content[job.side as usize] = content;
        match result {
            Err(error) if *job.recipe != *recipe => {
                warn!(%error, "could not write lists that others have replaced meanwhile");
                Ok(())
            }
            result => result,
        }
    }

    /// Returns the function that builds the tables of a recipe and writes them.
    fn work(&mut self, side: u32, recipe: Arc<Recipe>) -> impl FnOnce() -> Outcome + use<> {
        self.has_had_lists |= recipe.has_lists();
        let maps = Arc::clone(&self.maps);
        let before = self.content[side as usize].take();
        let active = self.content[1 - side as usize].clone();
        move || {
            let known = Vec::from_iter(before.iter().chain(&active));
            let after = match Prefixes::build(recipe, &known) {
                Ok(after) => after,
                Err(error) => return (before, Err(error)),
            };
            let mut maps = maps.lock().unwrap_or_else(PoisonError::into_inner);
            let written = maps.write(side, before.as_ref(), &after);
            (written.is_ok().then_some(after), written)
        }
    }
}

/// The thread must not write to a side that the next owner of the maps uses.
impl Drop for PrefixSides {
    fn drop(&mut self) {
        if let Some(job) = self.job.take() {
            drop(job.thread.join());
        }
    }
}

impl PrefixMaps {
    fn write(
        &mut self,
        side: u32,
        before: Option<&Prefixes>,
        after: &Prefixes,
    ) -> Result<(), DataplaneError> {
        let destinations = before.map(|before| &before.destinations);
        if !destinations.is_some_and(|before| Arc::ptr_eq(before, &after.destinations)) {
            let before = destinations.map(|before| &before.entries[..]);
            self.destinations
                .replace(side, before, &after.destinations.entries)?;
        }
        let sources = before.map(|before| &before.sources);
        if !sources.is_some_and(|before| Arc::ptr_eq(before, &after.sources)) {
            let before = sources.map(|before| &before[..]);
            self.sources.replace(side, before, &after.sources)?;
            self.index.write_sources(side, &after.sources);
        }
        Ok(())
    }
}
