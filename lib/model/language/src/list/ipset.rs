//! The lines of `ipset save`. The list is the union of all sets in the file.

use std::collections::BTreeMap;

use weir_model::prefix::Prefix;

use super::{MAX_LIST_PREFIXES, columns, too_long};
use crate::{problem::Diagnostic, range::halves};

/// The sets of a file, by name.
#[derive(Default)]
pub(super) struct Sets<'t> {
    sets: BTreeMap<&'t str, Set>,
    members: usize,
}

#[derive(Default)]
struct Set {
    /// True if the members are other sets, whose own lines have the prefixes.
    has_sets: bool,
    /// The length of the prefix that each address stands for.
    netmask: Option<u8>,
    members: Vec<Member>,
}

/// An entry of a set. The narrowest one that contains an address decides about it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    prefix: Prefix,
    /// False with the option `nomatch`.
    matches: bool,
}

impl<'t> Sets<'t> {
    /// Returns the number of members, or of sets if that is larger.
    pub(super) fn entries(&self) -> usize {
        self.members.max(self.sets.len())
    }

    /// Reads `NAME TYPE OPTIONS`.
    pub(super) fn create(&mut self, line: &'t str) -> Result<(), Diagnostic> {
        let mut words = line.split_ascii_whitespace();
        let set = self.sets.entry(words.next().unwrap_or(""));
        let set = set.or_default();
        match words.next() {
            Some("hash:net" | "hash:ip" | "bitmap:ip") => {}
            Some("list:set") => set.has_sets = true,
            _ => return Err(not_only_addresses()),
        }
        while let Some(option) = words.next() {
            if matches!(option, "netmask" | "bitmask") {
                let length = words.next().and_then(|length| length.parse().ok());
                set.netmask = Some(length.ok_or_else(|| no_length(option))?);
            }
        }
        Ok(())
    }

    /// Reads `NAME ENTRY OPTIONS`. Timeouts and counters have no effect.
    pub(super) fn add(&mut self, line: &'t str) -> Result<(), Diagnostic> {
        let line = line.trim_ascii_start();
        let (name, rest) = line.split_once(' ').unwrap_or((line, ""));
        let set = self.sets.entry(name).or_default();
        if set.has_sets {
            return Ok(());
        }
        let (entry, options) = columns::word(rest);
        if options.starts_with([',', '-']) {
            return Err(not_only_addresses());
        }
        let mut prefix = entry.parse().or_else(|_| columns::prefix(entry))?;
        if let Some(length) = set.netmask {
            let network = Prefix::containing(prefix.address(), length);
            prefix = network.ok_or_else(|| no_length("netmask"))?;
        }
        let matches = !has_nomatch(options);
        set.members.push(Member { prefix, matches });
        self.members += 1;
        Ok(())
    }

    /// Adds the prefixes that the sets match.
    pub(super) fn add_to(self, mut prefixes: Vec<Prefix>) -> Result<Vec<Prefix>, Diagnostic> {
        for Set { mut members, .. } in self.sets.into_values() {
            if members.iter().all(|member| member.matches) {
                prefixes.extend(members.iter().map(|member| member.prefix));
                continue;
            }
            members.sort_unstable();
            members.dedup_by_key(|member| member.prefix);
            let mut rest = &members[..];
            while let [outer, others @ ..] = rest {
                let inner = others
                    .iter()
                    .take_while(|one| outer.prefix.contains(one.prefix));
                let (inner, behind) = others.split_at(inner.count());
                divide(*outer, inner, &mut prefixes);
                rest = behind;
            }
        }
        if prefixes.len() > MAX_LIST_PREFIXES {
            return Err(too_long());
        }
        Ok(prefixes)
    }
}

/// Adds the parts of `outer` that match. `inner` has the members within it, in order. It stops once there are
/// too many prefixes.
fn divide(outer: Member, inner: &[Member], prefixes: &mut Vec<Prefix>) {
    match inner {
        _ if prefixes.len() > MAX_LIST_PREFIXES => {}
        [] => prefixes.extend(outer.matches.then_some(outer.prefix)),
        [same, inner @ ..] if same.prefix == outer.prefix => divide(*same, inner, prefixes),
        _ => {
            let [lower, upper] = halves(outer.prefix).expect("it contains a narrower prefix");
            let (below, above) = inner.split_at(inner.partition_point(|one| one.prefix < upper));
            for (prefix, inner) in [(lower, below), (upper, above)] {
                divide(Member { prefix, ..outer }, inner, prefixes);
            }
        }
    }
}

/// Returns true if `nomatch` is among the options, and not only in the quotes of a comment.
fn has_nomatch(options: &str) -> bool {
    const NOMATCH: &str = "nomatch";
    let unquoted = options.split('"').step_by(2);
    let mut words = unquoted.flat_map(str::split_ascii_whitespace);
    // The search is much quicker than the splitting, which few lines need.
    options.contains(NOMATCH) && words.any(|word| word == NOMATCH)
}

fn not_only_addresses() -> Diagnostic {
    Diagnostic::new("this set has other entries than single addresses and prefixes")
        .suggest("save only sets of the types hash:net, hash:ip and bitmap:ip: `ipset save NAME`")
}

fn no_length(option: &str) -> Diagnostic {
    Diagnostic::new(format!("the set's `{option}` is not a prefix length"))
        .suggest("save a set of the type hash:net")
}
