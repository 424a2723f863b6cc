//! This host's copies of the prefix lists that limits refer to.
//!
//! The last good copy of a list is kept in the state directory. It stays in force while the file is missing or
//! has errors, also after a restart.

mod check;
mod file;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, TryRecvError, channel},
    thread,
    time::{Duration, Instant},
};

use tracing::{error, info, warn};
use weir_loader::{DataplaneError, Edition, Listed};
use weir_model::{Limit, LimitId, Policy, message::ListReport, prefix::Prefix};
use weir_system::{durable, follow::FileFollower};

pub(super) use check::ListCheck;
pub(crate) use file::read_list;
use file::{CheckRequest, CheckResult, Content, copy, next};

/// The lists of all policies that this daemon has enforced.
#[derive(Debug)]
pub(super) struct Lists {
    /// The directory of good copies.
    directory: PathBuf,
    known: BTreeMap<String, List>,
    /// Lists of the next policy, which are read before it is prepared.
    awaited: BTreeSet<String>,
    /// The result of the thread that reads the files: a file that hangs blocks nothing else.
    pending_results: Option<Receiver<Vec<CheckResult>>>,
    /// True if the latest check found a changed list.
    has_changed: bool,
    /// The lists in the report to the leader, as of the latest check.
    reports: Vec<ListReport>,
    /// A list of all addresses.
    anywhere: Edition,
}

#[derive(Debug)]
struct List {
    /// The content that the kernel has accepted last.
    content: Content,
    /// A newer content, until the kernel has accepted or refused it. Meanwhile the file is not read again, so a list
    /// that changes faster than it loads still comes into force.
    candidate: Option<Content>,
    /// True until the kernel has accepted the list's first content.
    is_first: bool,
    follower: FileFollower,
    /// The time at which to read the file although it has not changed.
    due: Option<Instant>,
    /// The reason why the file's content is not in force; empty if it is.
    fault: String,
    /// The latest time at which the active policy referred to the list.
    named: Instant,
}

/// Pause before a list that the kernel refused is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// Time after which an unused list is deleted. No trial takes longer.
const UNUSED_LIST_TIMEOUT: Duration = Duration::from_secs(86_400);

impl Lists {
    /// Creates an empty set, with good copies in `directory`.
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            known: BTreeMap::new(),
            awaited: BTreeSet::new(),
            pending_results: None,
            has_changed: false,
            reports: Vec::new(),
            anywhere: Prefix::ANYWHERE.to_vec().into(),
        }
    }

    /// Passes the known lists of a policy to `put`, which writes them to the kernel, and returns `None` until that is
    /// done. If the kernel refuses the new content of a list, the last good copy is used instead.
    pub(super) fn load_policy<T>(
        &mut self,
        policy: &Policy,
        mut put: impl FnMut(&Self) -> Result<Option<T>, DataplaneError>,
    ) -> Result<Option<T>, DataplaneError> {
        let named: BTreeSet<&str> = listed_paths(policy).collect();
        loop {
            match put(self) {
                Ok(None) => return Ok(None),
                Ok(done) => {
                    self.mark_accepted(&named);
                    return Ok(done);
                }
                Err(error) if self.handle_refusal(&named, &error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the newest editions of a limit's lists.
    pub(super) fn of_limit(&self, limit: &Limit) -> Listed {
        let content = |path: &Option<String>| Some(self.known.get(path.as_ref()?)?.newest());
        let edition = |content: &Content| content.prefixes.clone();
        let matches = &limit.matches;
        Listed {
            to: content(&matches.to_file).map(edition),
            from: content(&matches.from_file).map(edition),
            except: content(&matches.except_file).map(|content| match content.digest {
                // Without its exceptions, "all but these" would close the service to everybody.
                0 if limit.is_block() => self.anywhere.clone(),
                _ => edition(content),
            }),
        }
    }

    /// Returns the policy with the prefixes of its known lists in `to`, `from` and `except`.
    pub(super) fn expand(&self, policy: &Policy) -> Policy {
        let limits = policy.limits.iter().cloned().map(|mut limit| {
            let Listed { to, from, except } = self.of_limit(&limit);
            let matches = &mut limit.matches;
            matches.to.extend_from_slice(&to.unwrap_or_default());
            matches.from.extend_from_slice(&from.unwrap_or_default());
            matches
                .except
                .extend_from_slice(&except.unwrap_or_default());
            limit
        });
        Policy {
            limits: limits.collect(),
            fleet: policy.fleet.clone(),
        }
    }

    /// Reads the unknown lists of a policy in this thread, as the daemon starts. The copy that was in force before a
    /// restart counts until the file has been read.
    pub(super) fn read_now(&mut self, policy: &Policy) {
        for path in listed_paths(policy) {
            if self.known.contains_key(path) {
                continue;
            }
            let Some(content) = Content::of_copy(&self.copy_of(path)) else {
                self.process_result(self.first_check(path).run());
                continue;
            };
            let list = List {
                due: Some(Instant::now()),
                ..List::new(content)
            };
            self.known.insert(path.to_owned(), list);
        }
    }

    fn first_check(&self, path: &str) -> CheckRequest {
        CheckRequest {
            path: path.to_owned(),
            copy: self.copy_of(path),
            follower: FileFollower::default(),
            is_due: true,
            known: None,
        }
    }

    /// Returns true if all lists of a policy were read. Otherwise they are read in the background: ask again
    /// later.
    pub(super) fn are_known(&mut self, policy: &Policy) -> bool {
        self.take_results();
        let unknown = listed_paths(policy).filter(|path| !self.known.contains_key(*path));
        self.awaited = unknown.map(str::to_owned).collect();
        self.start_check(&BTreeSet::new());
        self.awaited.is_empty()
    }

    /// Checks the lists of the active policy for changes. Returns true if the prefixes of one have changed.
    /// Call it every second.
    pub(super) fn check_files(&mut self, policy: &Policy) -> bool {
        self.take_results();
        let named: BTreeSet<&str> = listed_paths(policy).collect();
        self.forget(&named);
        self.start_check(&named);
        let known = named.into_iter().filter_map(|path| {
            let list = self.known.get(path)?;
            Some(ListReport {
                path: LimitId::of(path).0,
                digest: list.content.digest,
                has_fault: !list.fault.is_empty(),
            })
        });
        self.reports = known.collect();
        std::mem::take(&mut self.has_changed)
    }

    fn forget(&mut self, named: &BTreeSet<&str>) {
        let now = Instant::now();
        let mut forgotten = Vec::new();
        self.known.retain(|path, list| {
            if named.contains(path.as_str()) {
                list.named = now;
            }
            let is_kept = now - list.named < UNUSED_LIST_TIMEOUT;
            if !is_kept {
                forgotten.push(path.clone());
            }
            is_kept
        });
        for path in forgotten {
            if let Err(error) = fs::remove_file(self.copy_of(&path)) {
                warn!(path, %error, "could not remove the copy of an unused list");
            }
        }
    }

    /// Starts a thread that reads the files, unless one is running.
    fn start_check(&mut self, named: &BTreeSet<&str>) {
        let now = Instant::now();
        let known = named.iter().filter_map(|path| {
            let list = self
                .known
                .get(*path)
                .filter(|list| list.candidate.is_none())?;
            Some(CheckRequest {
                path: (*path).to_owned(),
                copy: self.copy_of(path),
                follower: list.follower.clone(),
                is_due: list.due.is_some_and(|due| due <= now),
                known: Some(list.content.clone()),
            })
        });
        let awaited = self.awaited.iter().map(|path| self.first_check(path));
        let requests: Vec<CheckRequest> = known.chain(awaited).collect();
        if requests.is_empty() || self.pending_results.is_some() {
            return;
        }
        let (sender, answer) = channel();
        thread::spawn(move || sender.send(requests.into_iter().map(CheckRequest::run).collect()));
        self.pending_results = Some(answer);
    }

    /// Takes the thread's result, if it has ended.
    fn take_results(&mut self) {
        let answer = self.pending_results.as_ref().map(Receiver::try_recv);
        let found = match answer {
            None | Some(Err(TryRecvError::Empty)) => return,
            Some(Ok(found)) => found,
            Some(Err(TryRecvError::Disconnected)) => Vec::new(),
        };
        self.pending_results = None;
        for found in found {
            self.process_result(found);
        }
    }

    fn process_result(&mut self, result: CheckResult) {
        let CheckResult {
            path,
            follower,
            kept,
            read,
        } = result;
        self.awaited.remove(&path);
        let is_known = self.known.contains_key(&path);
        let list = self.known.entry(path.clone()).or_insert_with(|| List {
            is_first: kept.is_none() && matches!(read, Some(Ok(_))),
            ..List::new(kept.unwrap_or_default())
        });
        list.follower = follower;
        let Some(read) = read else {
            return;
        };
        list.due = None;
        match read {
            Ok(content) => {
                list.fault.clear();
                if list.content.prefixes != content.prefixes {
                    if is_known {
                        info!(path, prefixes = content.prefixes.len(), "list changed");
                        self.has_changed = true;
                    }
                    list.candidate = Some(content);
                }
            }
            Err(fault) => {
                let kept = list.content.digest != 0;
                error!(path, %fault, kept, "this list cannot be used; keeping the last good copy");
                list.fault = fault;
            }
        }
    }

    /// Marks these lists as valid: the kernel has accepted them.
    fn mark_accepted(&mut self, named: &BTreeSet<&str>) {
        for (path, list) in &mut self.known {
            if let Some(content) = list.candidate.take_if(|_| named.contains(path.as_str())) {
                list.content = content;
                list.is_first = false;
                let copy = copy(&self.directory, path);
                if let Err(error) = durable::put_in_place_soon(&next(&copy), &copy) {
                    warn!(path, %error, "could not save a copy of this list for a restart");
                }
            }
        }
    }

    /// Handles a policy with these lists that the kernel refused. Returns true if a list went back to its last good copy.
    fn handle_refusal(&mut self, named: &BTreeSet<&str>, error: &DataplaneError) -> bool {
        let mut has_reverted = false;
        for (path, list) in &mut self.known {
            if named.contains(path.as_str()) && !list.is_first && list.candidate.take().is_some() {
                error!(path, %error, "this list cannot be enforced here; keeping the last good copy");
                list.fault = error.to_string();
                list.due = Some(Instant::now() + RETRY_PAUSE);
                has_reverted = true;
            }
        }
        if !has_reverted {
            // A list that was never in force is read again with the next policy that refers to it.
            (self.known).retain(|path, list| !(list.is_first && named.contains(path.as_str())));
        }
        has_reverted
    }

    /// Returns the state of the active policy's lists for the report to the leader.
    pub(super) fn report(&self) -> &[ListReport] {
        &self.reports
    }

    /// Returns true if no good copy of a list was ever read, so that it has no prefixes.
    pub(super) fn is_missing(&self, path: &str) -> bool {
        let list = self.known.get(path);
        list.is_some_and(|list| list.content.digest == 0)
    }

    /// Returns true if a list contains this address.
    pub(super) fn contains(&self, path: &str, host: Prefix) -> bool {
        self.known.get(path).is_some_and(|list| {
            let prefixes = &list.content.prefixes;
            let next = prefixes.partition_point(|prefix| *prefix <= host);
            let before = next.checked_sub(1).map(|index| prefixes[index]);
            before.is_some_and(|prefix| prefix.contains(host))
        })
    }

    fn copy_of(&self, path: &str) -> PathBuf {
        copy(&self.directory, path)
    }
}

/// Returns the paths of the lists of all limits.
pub(super) fn listed_paths(policy: &Policy) -> impl Iterator<Item = &str> {
    let limits = policy.limits.iter();
    limits.flat_map(|limit| limit.matches.lists())
}

impl List {
    fn newest(&self) -> &Content {
        self.candidate.as_ref().unwrap_or(&self.content)
    }

    fn new(content: Content) -> Self {
        Self {
            content,
            candidate: None,
            is_first: false,
            follower: FileFollower::default(),
            due: None,
            fault: String::new(),
            named: Instant::now(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn policy(path: &str) -> Policy {
        weir_language::parse(&format!(
            "version = 1\n[[limit]]\nname = \"a\"\nrate = \"9 packets/s\"\nfrom = [\"192.0.2.1\"]\n\
             from_file = \"{path}\"\n"
        ))
        .unwrap()
    }

    /// Passes the policy to a kernel that has room for three sources.
    fn sources(lists: &mut Lists, policy: &Policy) -> Vec<String> {
        lists.read_now(policy);
        let put = lists.load_policy(policy, |lists| {
            let whole = lists.expand(policy);
            let from = &whole.limits[0].matches.from;
            if from.len() > 3 {
                return Err(DataplaneError::TooLarge {
                    what: "sources",
                    found: from.len(),
                    most: 3,
                });
            }
            Ok(Some(from.iter().map(ToString::to_string).collect()))
        });
        put.unwrap().unwrap()
    }

    /// Checks the files until the condition holds.
    fn until(lists: &mut Lists, policy: &Policy, is_done: impl Fn(&Lists, bool) -> bool) {
        let begin = Instant::now();
        while begin.elapsed() < Duration::from_secs(20) {
            let has_changed = lists.check_files(policy);
            if is_done(lists, has_changed) {
                return;
            }
        }
        panic!("timed out: {lists:?}");
    }

    #[test]
    fn a_block_waits_for_the_first_copy_of_its_exceptions() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("home.txt");
        let keys = format!("except = [\"192.0.2.1\"]\nexcept_file = {file:?}\n");
        let policy = weir_language::parse(&format!(
            "version = 2\n[[limit]]\nname = \"a\"\nblock = true\n{keys}\
             [[limit]]\nname = \"b\"\nrate = \"9 packets/s\"\n{keys}"
        ))
        .unwrap();
        let exceptions = |lists: &mut Lists| {
            let of = |limit: &weir_model::Limit| {
                limit
                    .matches
                    .except
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            lists.read_now(&policy);
            Vec::from_iter(lists.expand(&policy).limits.iter().map(of))
        };
        let mut lists = Lists::new(directory.path());
        assert_eq!(
            exceptions(&mut lists),
            ["192.0.2.1/32 0.0.0.0/0 ::/0", "192.0.2.1/32"]
        );
        fs::write(&file, "10.0.0.0/8\n").unwrap();
        until(&mut lists, &policy, |_, has_changed| has_changed);
        assert_eq!(exceptions(&mut lists), ["192.0.2.1/32 10.0.0.0/8"; 2]);
    }

    #[test]
    fn the_last_good_copy_survives_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("prefixes.txt");
        let policy = policy(file.to_str().unwrap());
        let mut lists = Lists::new(directory.path());
        fs::write(&file, "10.0.0.0/8 # ours\n").unwrap();
        assert_eq!(sources(&mut lists, &policy), ["192.0.2.1/32", "10.0.0.0/8"]);
        assert!(!lists.check_files(&policy));
        let good = lists.report()[0];
        assert!(good.digest != 0 && !good.has_fault);

        // Invalid, too long for the kernel, missing.
        let broken = ListReport {
            has_fault: true,
            ..good
        };
        let long = "10.1.0.1\n10.1.0.2\n10.1.0.3\n";
        for text in [Some("10.1.0.0/16\nnonsense\n"), Some(long), None] {
            match text {
                Some(text) => fs::write(&file, text).unwrap(),
                None => fs::remove_file(&file).unwrap(),
            }
            let mut restarted = Lists::new(directory.path());
            sources(&mut restarted, &policy);
            for lists in [&mut lists, &mut restarted] {
                until(lists, &policy, |lists, has_changed| {
                    has_changed || (text != Some(long) && lists.report() == [broken])
                });
                assert_eq!(sources(lists, &policy), ["192.0.2.1/32", "10.0.0.0/8"]);
                lists.check_files(&policy);
                assert_eq!(lists.report(), [broken], "{text:?}");
            }
        }

        fs::write(&file, "10.1.0.0/16\n2001:db8::/32\n").unwrap();
        let mut restarted = Lists::new(directory.path());
        assert_eq!(sources(&mut restarted, &policy).len(), 2);
        until(&mut restarted, &policy, |_, has_changed| has_changed);
        let expected = ["192.0.2.1/32", "10.1.0.0/16", "2001:db8::/32"];
        assert_eq!(sources(&mut restarted, &policy), expected);
        restarted.check_files(&policy);
        let now = restarted.report()[0];
        assert!(!now.has_fault && now.digest != good.digest);
        let path = file.to_str().unwrap();
        for (host, is_in) in [
            ("10.1.2.3", true),
            ("10.2.0.1", false),
            ("2001:db8::1", true),
        ] {
            assert_eq!(
                restarted.contains(path, host.parse().unwrap()),
                is_in,
                "{host}"
            );
        }
    }

    #[test]
    fn a_list_that_never_stops_changing_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("prefixes.txt");
        let append = |line: u32| {
            let mut file = fs::File::options()
                .create(true)
                .append(true)
                .open(&file)
                .unwrap();
            writeln!(file, "10.{}.{}.0/24", line / 256, line % 256).unwrap();
        };
        append(0);
        let policy = policy(file.to_str().unwrap());
        let mut lists = Lists::new(directory.path());
        assert_eq!(sources(&mut lists, &policy).len(), 2);
        let has_changed = (1..100).any(|line| {
            append(line);
            let has_changed = lists.check_files(&policy);
            while lists.pending_results.is_some() {
                lists.take_results();
            }
            has_changed
        });
        assert!(has_changed);
    }

    #[test]
    fn lists_of_the_next_policy_are_read_in_the_background() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("prefixes.txt");
        fs::write(&file, "10.0.0.0/8\n").unwrap();
        let policy = policy(file.to_str().unwrap());
        let mut lists = Lists::new(directory.path());
        assert!(!lists.are_known(&policy));
        let begin = Instant::now();
        while !lists.are_known(&policy) {
            assert!(begin.elapsed() < Duration::from_secs(20));
        }
        assert!(lists.known.len() == 1 && lists.pending_results.is_none());
    }

    #[test]
    fn a_missing_list_matches_no_source() {
        let directory = tempfile::tempdir().unwrap();
        let mut lists = Lists::new(directory.path());
        let file = directory.path().join("prefixes.txt");
        let policy = policy(file.to_str().unwrap());
        assert_eq!(sources(&mut lists, &policy), ["192.0.2.1/32"]);
        // First the file is missing, then too long for the kernel, then valid.
        for (text, expected) in [
            ("10.1.0.1\n10.1.0.2\n10.1.0.3\n", &["192.0.2.1/32"][..]),
            ("10.0.0.0/8\n", &["192.0.2.1/32", "10.0.0.0/8"]),
        ] {
            assert!(!lists.check_files(&policy));
            assert!(lists.is_missing(file.to_str().unwrap()));
            assert!(lists.report()[0].digest == 0 && lists.report()[0].has_fault);
            fs::write(&file, text).unwrap();
            until(&mut lists, &policy, |_, has_changed| has_changed);
            assert_eq!(sources(&mut lists, &policy), expected);
        }
        lists.check_files(&policy);
        assert!(lists.report()[0].digest != 0 && !lists.report()[0].has_fault);
    }
}
