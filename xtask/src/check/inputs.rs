//! The files that can affect each suite, and their distances from it.
//!
//! Sources follow from the dependencies of packages, and other files from [relative paths](references) in those
//! sources. A suite declares only the rest. A file that no suite claims affects all suites.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    iter,
};

use super::{
    references,
    snapshot::Snapshot,
    suite::{Action, Role, Suite, Tests},
    workspace::{Package, Workspace},
};

/// The distance of a file from a suite. Each step through a dependency adds one.
pub(super) type Distance = u32;

/// The suite's own files, the files that these name, and the sources that have the name of its module.
const OWN: Distance = 0;
/// The other sources of the suite's package.
const PACKAGE: Distance = 1;
/// The other files that a step with a fleet reads. A change of code and of a page begins with the code's tests.
const READ_BY_FLEET: Distance = 2;
/// The sources of a step's own program.
const DRIVER: Distance = 3;
/// The sources of another program that the suite starts.
const STARTED: Distance = 4;
/// The files that affect all suites.
const FAR: Distance = 100;

/// The sources that decide how suites are built and run.
const RUNNER: [&str; 5] = [
    "xtask/src/check/",
    "xtask/src/setup/",
    "xtask/src/programs.rs",
    "xtask/src/selection.rs",
    "xtask/src/shell.rs",
];

/// A set of files with their distances.
type Files<'a> = HashMap<&'a str, Distance>;

/// The inputs of all suites, by their names.
#[derive(Debug)]
pub(super) struct Inputs(BTreeMap<String, BTreeMap<String, Distance>>);

impl Inputs {
    /// Finds the inputs among `paths`, which has the files of the snapshot and those that were deleted.
    pub(super) fn of<'a>(
        suites: &[Suite],
        workspace: &'a Workspace,
        snapshot: &'a Snapshot,
        paths: impl Iterator<Item = &'a str>,
    ) -> Self {
        let graph = Graph::new(workspace, snapshot, paths.collect());
        let mut inputs = Vec::from_iter(suites.iter().map(|suite| graph.claimed_by(suite)));
        let claimed = BTreeSet::from_iter(inputs.iter().flat_map(|files| files.keys().copied()));
        let is_shared = |path: &&str| !claimed.contains(path) || matches(&RUNNER, path);
        let shared = Vec::from_iter(graph.paths.iter().copied().filter(is_shared));
        for (suite, files) in suites.iter().zip(&mut inputs) {
            // The tests of this program read the whole checkout.
            let reads_all = suite
                .target()
                .is_some_and(|target| target.package == "xtask");
            for path in if reads_all { &graph.paths } else { &shared } {
                add(files, path, FAR);
            }
        }
        let owned = |files: Files<'_>| {
            files
                .into_iter()
                .map(|(path, distance)| (path.to_owned(), distance))
                .collect()
        };
        let names = suites.iter().map(|suite| suite.name.clone());
        Self(names.zip(inputs.into_iter().map(owned)).collect())
    }

    /// Returns the inputs of a suite, in the order of their paths.
    pub(super) fn files(&self, suite: &str) -> impl Iterator<Item = (&str, Distance)> {
        let files = self.0.get(suite).into_iter().flatten();
        files.map(|(path, distance)| (path.as_str(), *distance))
    }
}

/// The files of the workspace, with their packages and their references.
struct Graph<'a> {
    workspace: &'a Workspace,
    paths: Vec<&'a str>,
    /// The files of each package outside its folder `tests`.
    sources: HashMap<&'a str, Vec<&'a str>>,
    references: HashMap<&'a str, Vec<&'a str>>,
}

impl<'a> Graph<'a> {
    fn new(workspace: &'a Workspace, snapshot: &'a Snapshot, paths: Vec<&'a str>) -> Self {
        let mut sources = HashMap::<_, Vec<_>>::new();
        let mut references = HashMap::new();
        for &path in &paths {
            let owner = workspace.owner(path);
            if let Some(owner) = owner.filter(|owner| !path.starts_with(&owner.tests_folder())) {
                sources.entry(owner.name.as_str()).or_default().push(path);
            }
            let folder = owner.map_or("", |owner| &owner.folder);
            // The tests of this program are full of examples.
            if !matches(&RUNNER, path) {
                references.insert(path, references::of(path, folder, snapshot));
            }
        }
        Self {
            workspace,
            paths,
            sources,
            references,
        }
    }

    fn claimed_by(&self, suite: &Suite) -> Files<'a> {
        let mut files = Files::new();
        let package = suite
            .target()
            .and_then(|target| self.workspace.package(&target.package));
        if let Some(package) = package {
            self.add_package(&mut files, &package.name, PACKAGE);
            for name in &package.test_dependencies {
                self.add_package(&mut files, name, PACKAGE + 2);
            }
            if let Action::Tests(tests) = &suite.action {
                self.add_tests(&mut files, package, tests);
            }
        }
        for (index, name) in suite.starts.iter().enumerate() {
            let is_own = index == 0 && package.is_none();
            self.add_package(&mut files, name, if is_own { DRIVER } else { STARTED });
        }
        let read = if suite.has_fleet() {
            READ_BY_FLEET
        } else {
            OWN
        };
        let is_lint = matches!(suite.role, Role::Lint | Role::Documentation);
        for &path in &self.paths {
            if matches(suite.reads, path) {
                // A folder with sources has tests that are nearer.
                let distance = if path.ends_with(".rs") { STARTED } else { read };
                add(&mut files, path, distance);
            } else if is_lint && self.workspace.owner(path).is_some() {
                self.add_source(&mut files, path, FAR);
            }
        }
        files
    }

    /// Adds the files of integration tests. The files that a module names affect only its own suite.
    fn add_tests(&self, files: &mut Files<'a>, package: &Package, tests: &Tests) {
        let folder = package.tests_folder();
        for &path in self.paths.iter().filter(|path| path.starts_with(&folder)) {
            let module = tests.target.module_in(path);
            match module.as_deref().and_then(|module| tests.module_of(module)) {
                // Unit tests may read the fixtures there.
                _ if !tests.target.is_test_program() && path.ends_with(".rs") => {}
                Some(module) if module == tests.module => self.add_source(files, path, OWN),
                Some(module) if !module.is_empty() => add(files, path, PACKAGE + 1),
                _ => self.add_source(files, path, PACKAGE),
            }
        }
        let subject = tests.module.rsplit("::").next().unwrap_or_default();
        // The package's own sources, and those of the libraries in its folder, such as `gate/proxy`.
        let sources = iter::once(&package.name)
            .chain(&package.dependencies)
            .filter_map(|name| self.sources.get(name.as_str()));
        for path in sources.flatten() {
            let below = path.strip_prefix(package.folder.as_str());
            if below.is_some_and(|below| below.split(['/', '.']).any(|name| name == subject)) {
                add(files, path, OWN);
            }
        }
    }

    /// Adds the sources of a package, and of all that it is built from.
    fn add_package(&self, files: &mut Files<'a>, name: &str, distance: Distance) {
        let mut seen = BTreeSet::new();
        let mut waiting = VecDeque::from([(name, distance)]);
        while let Some((name, distance)) = waiting.pop_front() {
            let Some(package) = self.workspace.package(name).filter(|_| seen.insert(name)) else {
                continue;
            };
            for path in self.sources.get(name).into_iter().flatten() {
                self.add_source(files, path, distance);
            }
            waiting.extend(
                package
                    .dependencies
                    .iter()
                    .map(|name| (name.as_str(), distance + 1)),
            );
        }
    }

    /// Adds a file, and all that it refers to.
    fn add_source(&self, files: &mut Files<'a>, path: &'a str, distance: Distance) {
        let mut seen = BTreeSet::new();
        let mut waiting = vec![path];
        while let Some(path) = waiting.pop() {
            if seen.insert(path) {
                add(files, path, distance);
                waiting.extend(self.references.get(path).into_iter().flatten());
            }
        }
    }
}

/// Adds a file, which keeps its shortest distance.
fn add<'a>(files: &mut Files<'a>, path: &'a str, distance: Distance) {
    let known = files.entry(path).or_insert(distance);
    *known = distance.min(*known);
}

/// Returns true if a path begins with one of the patterns, or ends with what follows the `*` of one.
fn matches(patterns: &[&str], path: &str) -> bool {
    patterns
        .iter()
        .any(|pattern| match pattern.strip_prefix('*') {
            Some(suffix) => path.ends_with(suffix),
            None => path.starts_with(pattern),
        })
}
