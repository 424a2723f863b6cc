//! Runs every command of a document, in order and with the document's own files.
//!
//! Commands in blocks run on a host of a fleet, unless a comment before the block says otherwise:
//!
//! | `<!-- test: … -->` | its commands |
//! | --- | --- |
//! | none | run on `edge-1` of a fleet of three |
//! | `first machine`, `second machine`, `both machines` | run on clean machines whose changes are discarded |
//! | `in us`, `in eu`, `in ap`, `in eu and ap` | run in distant fleets of one host each, which have not joined at first |
//! | `by CHORE` | run in that chore |
//! | `not run` | need a program that the tests cannot install, which the document must tell its reader |
//!
//! `scp` copies a file between the two machines, 192.0.2.11 and 192.0.2.12.
//!
//! Chores (`cargo xtask …`), commands that build and install Weir, and commands within sentences are not run.
//! Instead each is called with all its options and `--help`, to check that it exists.

mod markdown;
mod place;
mod scp;
mod shell;

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fs,
    path::Path,
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

use self::{markdown::ShownCommand, place::Machines, shell::Outcome};
pub(crate) use self::{
    markdown::{Step, steps},
    place::ENVOY_DIRECTORY,
    scp::Scp,
    shell::Shell,
};
use crate::{
    command,
    fleet::Fleet,
    interrupt, progress,
    world::{Layout, Region, World},
};

/// Documents without commands for readers: decisions, and other projects' files.
const EXCLUDED: [&str; 2] = [":!docs/internals/adr", ":!*/vendor/*"];
/// Chores that run a document's commands themselves.
const ELSEWHERE: [&str; 5] = [
    "cargo xtask applications test",
    "cargo xtask compose test",
    "cargo xtask kubernetes test",
    "cargo xtask systemd test",
    "cargo test -p weir-gate",
];
/// Directory for the documents' files, below the working directory.
const FILES_DIRECTORY: &str = "target/documents";
/// Limits of the fleet before the first command.
const LIMITS: &str = "version = 1\n[[limit]]\nname = \"dns\"\nproto = \"udp\"\nports = [53]\n\
                      rate = \"30k packets/s\"\n";

/// Result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Number of commands that ran as shown.
    pub run: usize,
    /// Number of commands that were only checked with `--help`.
    pub known: usize,
    /// Failures: document, line, command and output.
    pub failures: Vec<String>,
}

/// Runs the commands of these documents, or of all if the list is empty. A failed command is part of the
/// result, not an error. Commands outside the fleet use the programs in `programs`.
pub(crate) fn run(only: &[String], programs: &Path) -> Result<Tally> {
    let mut tally = Tally::default();
    let mut git = Command::new("git");
    let listing = command::run(git.args(["ls-files", "*.md"]).args(EXCLUDED))?;
    let mut documents = Vec::new();
    let is_wanted = |document: &&str| only.is_empty() || only.iter().any(|one| one == document);
    for document in listing.lines().filter(is_wanted) {
        let text = fs::read_to_string(document).context(document.to_owned())?;
        documents.push((document, markdown::steps(&text)));
    }
    let steps = documents.iter().flat_map(|(_, steps)| steps);
    let known: BTreeSet<String> = steps.filter_map(asked_for_help).collect();
    progress::step("checking other commands", || {
        for command in known {
            interrupt::check()?;
            tally.known += 1;
            if let Err(error) = place::here(&command, programs) {
                tally.failures.push(format!("{error:#}"));
            }
        }
        Ok(())
    })?;
    let workshop = std::path::absolute(FILES_DIRECTORY)?;
    fs::create_dir_all(&workshop)?;
    let mut fleet = None;
    for (document, steps) in &documents {
        interrupt::check()?;
        let directory = workshop.join(document.replace('/', "-"));
        progress::step(document, || {
            perform(
                document, steps, &mut fleet, programs, &directory, &mut tally,
            )
        })?;
    }
    Ok(tally)
}

/// Runs a document's commands.
fn perform(
    document: &str,
    steps: &[Step],
    fleet: &mut Option<Fleet>,
    programs: &Path,
    directory: &Path,
    tally: &mut Tally,
) -> Result<()> {
    // Each document starts without files.
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::create_dir_all(directory)?;
    let mut desk = DocumentShells::new(fleet, programs, directory);
    for piece in steps {
        match piece {
            Step::File { name, text } => desk.files.push((name, text)),
            Step::Command(shown) if !is_chore(&shown.text) => {
                let Some(outcome) = desk.enter(shown, &mut tally.run)? else {
                    continue;
                };
                let how = match outcome.status {
                    Some(status) => format!("exit code {status}"),
                    None => "it did not finish".to_owned(),
                };
                let ShownCommand { line, text, .. } = shown;
                let output = outcome.output.trim_end();
                tally
                    .failures
                    .push(format!("{document}:{line}: {text}: {how}\n{output}"));
                // Later commands depend on this one.
                return Ok(());
            }
            Step::Command(_) | Step::Mention(_) => {}
        }
    }
    Ok(())
}

/// Shells for one document, each opened when it is first needed.
struct DocumentShells<'a> {
    /// The fleet of all documents, once one has needed it.
    fleet: &'a mut Option<Fleet>,
    programs: &'a Path,
    directory: &'a Path,
    /// Files that the document has shown so far.
    files: Vec<(&'a String, &'a String)>,
    /// Number of files that a shell already has.
    written: usize,
    // Fields are dropped in this order: shells end before their machines are removed.
    shells: BTreeMap<Place, Shell>,
    machines: Option<Machines>,
    world: Option<World>,
}

/// The place of a shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Fleet,
    Machine(usize),
    Region(Region),
}

impl<'a> DocumentShells<'a> {
    fn new(fleet: &'a mut Option<Fleet>, programs: &'a Path, directory: &'a Path) -> Self {
        Self {
            fleet,
            programs,
            directory,
            files: Vec::new(),
            written: 0,
            shells: BTreeMap::new(),
            machines: None,
            world: None,
        }
    }

    /// Runs a command in each of its places and counts the runs. Returns the first bad outcome.
    fn enter(&mut self, shown: &ShownCommand, typed: &mut usize) -> Result<Option<Outcome>> {
        let places = places_of(shown)?;
        for place in places {
            let outcome = self.enter_at(*place, &shown.text)?;
            *typed += 1;
            if outcome.status != Some(0) {
                return Ok(Some(outcome));
            }
        }
        if !places.is_empty() {
            self.written = self.files.len();
        }
        Ok(None)
    }

    fn enter_at(&mut self, place: Place, command: &str) -> Result<Outcome> {
        if let Place::Machine(own) = place
            && let Some(scp) = Scp::parse(command, own)
        {
            let sent = self.enter_at(Place::Machine(scp.from), &scp.sender())?;
            return match (sent.status, self.shells.get_mut(&Place::Machine(scp.to))) {
                (Some(0), Some(receiver)) => receiver.command(sent.output.trim()),
                (Some(0), None) => {
                    anyhow::bail!("{command}: no command has run on that machine yet")
                }
                _ => Ok(sent),
            };
        }
        let mut files = Vec::new();
        let shell = match self.shells.entry(place) {
            Entry::Occupied(shell) => shell.into_mut(),
            Entry::Vacant(none) => {
                // A new shell gets the earlier files, except those that belong to another machine.
                let earlier = self.files.iter().take(self.written);
                files.extend(earlier.filter(|(name, _)| !name.starts_with('/')).copied());
                none.insert(match place {
                    Place::Fleet => {
                        let fleet = match &mut *self.fleet {
                            Some(fleet) => fleet,
                            none => none.insert(place::fleet(LIMITS)?),
                        };
                        place::on_fleet(fleet, 0, self.directory)?
                    }
                    Place::Region(region) => {
                        let world = match &mut self.world {
                            Some(world) => world,
                            none => none.insert(World::start(Layout::SMALL)?),
                        };
                        place::on_fleet(&world.fleet, world.hosts(region).start, self.directory)?
                    }
                    Place::Machine(number) => {
                        let machines = match &mut self.machines {
                            Some(machines) => machines,
                            none => none.insert(Machines::two(self.directory)?),
                        };
                        machines.shell(number, self.programs)?
                    }
                })
            }
        };
        // A file is written to each shell of the next command.
        files.extend(self.files.iter().skip(self.written).copied());
        for (name, text) in files {
            let written = match &self.world {
                Some(world) => shell.file(name, &place::with_addresses(world, text))?,
                None => shell.file(name, text)?,
            };
            if written.status != Some(0) {
                return Ok(written);
            }
        }
        shell.command(command)
    }
}

/// Returns the places for a command; none if a chore runs it.
fn places_of(shown: &ShownCommand) -> Result<&'static [Place]> {
    let remark = match shown.remark.as_deref() {
        None => return Ok(&[Place::Fleet]),
        Some("first machine") => return Ok(&[Place::Machine(0)]),
        Some("second machine") => return Ok(&[Place::Machine(1)]),
        Some("both machines") => return Ok(&[Place::Machine(0), Place::Machine(1)]),
        Some("in us") => return Ok(&[Place::Region(Region::Us)]),
        Some("in eu") => return Ok(&[Place::Region(Region::Eu)]),
        Some("in ap") => return Ok(&[Place::Region(Region::Ap)]),
        Some("in eu and ap") => return Ok(&[Place::Region(Region::Eu), Place::Region(Region::Ap)]),
        Some("not run") => return Ok(&[]),
        Some(remark) => remark,
    };
    let chore = remark.strip_prefix("by ");
    ensure!(
        chore.is_some_and(|chore| ELSEWHERE.contains(&chore)),
        "line {}: unknown place or chore: {remark}",
        shown.line
    );
    Ok(&[])
}

/// Returns true for a command that builds, installs or tests Weir.
pub(crate) fn is_chore(command: &str) -> bool {
    const STARTS: [&str; 4] = [
        "cargo xtask ",
        "cargo build ",
        "cargo install ",
        "install -D -t ~/.cargo/bin ",
    ];
    STARTS.iter().any(|start| command.starts_with(start))
}

/// Returns the command line that checks a command without running it.
fn asked_for_help(piece: &Step) -> Option<String> {
    let command = match piece {
        Step::Mention(command) => command,
        Step::Command(shown) if is_chore(&shown.text) => &shown.text,
        Step::Command(_) | Step::File { .. } => return None,
    };
    // The words after `--` belong to another program or a shell.
    let own = command.split(" -- ").next().unwrap_or(command);
    let own = own.split(" > ").next().unwrap_or(own);
    Some(format!("{} --help", without_placeholders(own)))
}

/// Removes placeholders such as `NODE`, which may not have the form of the argument. The value of an option
/// stays, in lower case as names must be.
fn without_placeholders(command: &str) -> String {
    let mut kept: Vec<String> = Vec::new();
    for word in command.split(' ') {
        let is_value = kept.last().is_some_and(|before| before.starts_with("--"));
        let is_placeholder = word.len() > 1 && word.bytes().all(|byte| byte.is_ascii_uppercase());
        if !is_placeholder {
            kept.push(word.to_owned());
        } else if is_value {
            kept.push(word.to_lowercase());
        }
    }
    kept.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(text: &str, remark: Option<&str>) -> Step {
        Step::Command(ShownCommand {
            line: 7,
            text: text.to_owned(),
            remark: remark.map(str::to_owned),
        })
    }

    #[test]
    fn remarks_choose_the_place_of_a_command() {
        let places = |remark| match command("weir status", remark) {
            Step::Command(shown) => places_of(&shown),
            other => panic!("{other:?}"),
        };
        assert_eq!(places(None).unwrap(), [Place::Fleet]);
        let second = places(Some("second machine")).unwrap();
        assert_eq!(second, [Place::Machine(1)]);
        assert_eq!(places(Some("by cargo xtask compose test")).unwrap(), []);
        assert_eq!(places(Some("not run")).unwrap(), []);
        let error = places(Some("by nobody")).unwrap_err();
        assert!(error.to_string().contains("line 7"), "{error}");
    }

    #[test]
    fn other_commands_are_checked_with_help() {
        let help = |piece: &Step| asked_for_help(piece);
        let chore = command("cargo xtask bench control --markdown > tables.md", None);
        let asked = Some("cargo xtask bench control --markdown --help".to_owned());
        assert_eq!(help(&chore), asked);
        assert_eq!(help(&command("weir status", None)), None);
        let mention = Step::Mention("weir remove NODE".to_owned());
        assert_eq!(help(&mention), Some("weir remove --help".to_owned()));
        let option = Step::Mention("weir bans --region NAME".to_owned());
        assert_eq!(help(&option).unwrap(), "weir bans --region name --help");
    }
}
