//! The keys of one `[[arm]]`, and their meaning in the documents in force.

use std::{collections::BTreeMap, time::Duration};

use weir_model::{
    experiment::{Arm, DescriptorRate, Edit, Keys, Section},
    requests::{FlagKind, RequestLimit, changes},
};

use super::{
    documents::{Documents, parse_requests, sentence},
    outline::{ON_EXPIRY, Outline, has_default_expiry, inline},
    splittable::{self, MAX_EDITS},
    users::{self, User},
};
use crate::{
    Diagnostic, Scope, Table, Value, quantity,
    requests::{
        self,
        amount::{self, Counted},
        web,
    },
    suggest::closest,
    syntax,
};

const MAX_WEIGHT: u64 = 10_000;
/// Maximum number of names that a message lists.
const MAX_LISTED_NAMES: usize = 16;
/// The keys of which a request limit has one.
const KINDS: [&str; 3] = ["rate", "quota", "concurrent"];
/// The other keys of packet limits and request limits that an arm may change.
const LIMIT_KEYS: &str = "burst per promise excess mode plans routes actions cost reserve wait drop_for to to_file \
    from from_file except except_file replies proto ports source_ports tcp_flags icmp_types length fragments \
    overhead quic only prefix count refusal";
/// The periods that the rate limit service has, in seconds.
const DESCRIPTOR_PERIODS: [u64; 4] = [1, 60, 3_600, 86_400];

/// An arm whose changes have not been compared with the documents in force.
pub(super) struct ArmText<'d> {
    /// The arm, without its edits.
    pub(super) arm: Arm,
    pub(super) name: Value<'d>,
    pub(super) overrides: Vec<Override<'d>>,
    pub(super) users: Vec<User<'d>>,
}

/// New values for some keys of a limit, a route or a flag.
pub(super) struct Override<'d> {
    /// The kinds of entries that the name may refer to.
    sections: &'static [Section],
    name: &'d str,
    keys: Keys,
    value: Value<'d>,
    /// The type of the value, if the entry is a flag.
    flag_kind: Option<FlagKind>,
}

pub(super) fn read(mut table: Table<'_>) -> Option<ArmText<'_>> {
    let name_value = table.required("name", "\"now\"");
    let name = name_value.as_ref().and_then(|one| one.parsed(syntax::name));
    let weight = table.optional_as("weight", |value| value.integer(1..=MAX_WEIGHT));
    let limits = table.optional_as("limit", |value| value.entries(MAX_EDITS));
    let routes = table.optional_as("route", |value| value.entries(MAX_EDITS));
    let flags = table.optional_as("flag", |value| value.entries(MAX_EDITS));
    let users = table
        .optional("users")
        .map(|value| users::read(&value))
        .unwrap_or_default();
    table.finish();
    let (mut overrides, mut descriptor_rates) = (Vec::new(), Vec::new());
    for (name, value) in limits.flatten().unwrap_or_default() {
        // The name of a limit in Weir's own files has no dot.
        match name.contains('.') {
            true => descriptor_rates.extend(descriptor_rate(name, &value)),
            false => overrides.extend(limit(name, value)),
        }
    }
    let routes = routes.flatten().unwrap_or_default().into_iter();
    overrides.extend(routes.filter_map(|(name, value)| route(name, value)));
    let flags = flags.flatten().unwrap_or_default().into_iter();
    overrides.extend(flags.filter_map(|(name, value)| flag(name, value)));
    Some(ArmText {
        arm: Arm {
            name: name?,
            weight: u32::try_from(weight?.unwrap_or(1)).ok()?,
            edits: Vec::new(),
            descriptor_rates,
            users: users.iter().map(|&(user, _)| user.to_owned()).collect(),
        },
        name: name_value?,
        overrides,
        users,
    })
}

fn limit<'d>(name: &'d str, value: Value<'d>) -> Option<Override<'d>> {
    let mut table = value.table()?;
    let known = KINDS.into_iter().chain(LIMIT_KEYS.split(' '));
    let values: Vec<Value<'_>> = known.filter_map(|key| table.optional(key)).collect();
    table.finish();
    let mut sections: &[Section] = &[Section::PacketLimit, Section::RequestLimit];
    if let Some(rate) = values.iter().find(|value| value.key() == "rate") {
        sections = rate.parsed(section_of_rate)?;
    }
    let pair = |value: &Value<'_>| (value.key().to_string(), inline(value.value.get_ref()));
    Some(Override {
        flag_kind: None,
        sections,
        name,
        keys: values.iter().map(pair).collect(),
        value,
    })
}

/// Returns the kind of limit that can have this rate.
fn section_of_rate(text: &str) -> Result<&'static [Section], Diagnostic> {
    let Err(of_packets) = quantity::rate(text) else {
        return Ok(&[Section::PacketLimit]);
    };
    let of_requests = amount::rate(text, Counted::Requests)
        .or_else(|error| amount::rate(text, Counted::Cost).map_err(|_| error));
    match of_requests {
        Ok(_) => Ok(&[Section::RequestLimit]),
        Err(error) if text.contains("re") => Err(error),
        Err(_) => Err(of_packets),
    }
}

fn route<'d>(name: &'d str, value: Value<'d>) -> Option<Override<'d>> {
    let mut table = value.table()?;
    let (to, service) = (table.optional("to"), table.optional("service"));
    let timeout = table.optional("timeout");
    table.finish();
    if let Some(service) = service.as_ref().filter(|_| to.is_some()) {
        service
            .key_error(Diagnostic::new("`service` is another name for `to`").suggest("remove one"));
    }
    let mut keys = Keys::new();
    if let Some(service) = to.or(service) {
        service.parsed(syntax::name)?;
        keys.insert("service".to_string(), inline(service.value.get_ref()));
    }
    if let Some(timeout) = timeout {
        amount::duration(
            &timeout,
            Duration::from_millis(1)..=Duration::from_secs(86_400),
        )?;
        keys.insert("timeout".to_string(), inline(timeout.value.get_ref()));
    }
    Some(Override {
        flag_kind: None,
        sections: &[Section::Route],
        name,
        keys,
        value,
    })
}

fn flag<'d>(name: &'d str, value: Value<'d>) -> Option<Override<'d>> {
    Some(Override {
        flag_kind: Some(requests::flag::value(&value)?.kind),
        sections: &[Section::Flag],
        name,
        keys: Keys::from([("value".to_string(), inline(value.value.get_ref()))]),
        value,
    })
}

/// Checks that all arms give a flag the same type, which needs no document in force.
pub(super) fn check_flag_types(arms: &[ArmText<'_>]) {
    let mut kinds = BTreeMap::new();
    for one in arms.iter().flat_map(|arm| &arm.overrides) {
        let Some(kind) = one.flag_kind else { continue };
        let first = *kinds.entry(one.name).or_insert(kind);
        if first != kind {
            one.value.error(Diagnostic::new(splittable::other_type(
                &one.name.escape_debug().to_string(),
                first,
                kind,
            )));
        }
    }
}

fn descriptor_rate(path: &str, value: &Value<'_>) -> Option<DescriptorRate> {
    let mut table = value.table()?;
    let written = table.required("rate", "\"20 requests/min\"");
    table.finish();
    let path = web::bounded(path)
        .map_err(|error| value.error(error))
        .ok()?;
    let written = written?;
    let rate = written.amount(|text| amount::rate(text, Counted::Requests))?;
    if !DESCRIPTOR_PERIODS.contains(&rate.seconds.get()) {
        let error = "the rate limit service counts whole requests per s, min, h or day";
        written.error(Diagnostic::new(error));
    }
    Some(DescriptorRate {
        path: path.to_string(),
        requests: rate.tokens.get(),
        seconds: rate.seconds.get(),
    })
}

impl Override<'_> {
    /// Returns the replacement of the entry in force, or reports that there is none.
    fn edit(&self, in_force: &Documents<'_>) -> Option<Edit> {
        let entry = |section: &Section| {
            let found = in_force.outline(*section).entry(*section, self.name);
            Some((*section, found?))
        };
        let found: Vec<_> = self.sections.iter().filter_map(entry).collect();
        let [(section, before)] = found[..] else {
            self.value.error(match found.is_empty() {
                true => self.unknown(in_force),
                false => Diagnostic::new(format!("both files have a limit \"{}\"", self.name))
                    .suggest("add its `rate`, whose unit says which is meant"),
            });
            return None;
        };
        let mut after = before.clone();
        if KINDS.iter().any(|kind| self.keys.contains_key(*kind)) {
            after.retain(|key, _| !KINDS.contains(&key.as_str()));
        }
        // The stored default belongs to the former promise.
        if self.keys.contains_key("promise") && has_default_expiry(before) {
            after.remove(ON_EXPIRY);
        }
        after.extend(self.keys.clone());
        Some(Edit {
            section,
            name: self.name.to_string(),
            before: Some(before.clone()),
            after: Some(after),
        })
    }

    fn unknown(&self, in_force: &Documents<'_>) -> Diagnostic {
        let kind = match self.sections {
            [Section::PacketLimit] => "packet limit",
            [Section::RequestLimit] => "request limit",
            [Section::Route] => "route",
            [Section::Flag] => "flag",
            _ => "limit",
        };
        let sections = self.sections.iter();
        let names = sections.flat_map(|section| in_force.outline(*section).names(*section));
        let names: Vec<_> = names.collect();
        let error = no_such(kind, self.name, &names);
        // TOML reads `a.b = 1` as `a = { b = 1 }`.
        let start = format!("{}.", self.name);
        match names.iter().find(|name| name.starts_with(&start)) {
            Some(dotted) if self.flag_kind == Some(FlagKind::Table) => error.suggest(format!(
                "write a name with a dot in quotation marks, like {{ \"{dotted}\" = VALUE }}"
            )),
            _ => error,
        }
    }
}

/// Returns the error for a name that does not exist, with those that do.
#[must_use]
pub fn no_such(kind: &str, name: &str, names: &[&str]) -> Diagnostic {
    let listed = names[..names.len().min(MAX_LISTED_NAMES)].join(", ");
    let existing = match names.len() {
        0 => "there is none".to_string(),
        1..=MAX_LISTED_NAMES => format!("there are: {listed}"),
        all => format!("there are: {listed} and {} more", all - MAX_LISTED_NAMES),
    };
    let error = Diagnostic::new(format!("no {kind} \"{}\"", name.escape_debug()));
    error.suggest(match closest(name, names.iter().copied()) {
        Some(meant) => format!("did you mean \"{meant}\"? T{}", &existing[1..]),
        None => existing,
    })
}

impl ArmText<'_> {
    pub(super) fn sets_only_flags(&self) -> bool {
        self.arm.descriptor_rates.is_empty()
            && self.overrides.iter().all(|one| one.flag_kind.is_some())
    }

    /// Sets the edits of the arm, and returns the request limits that they change, before and after.
    pub(super) fn resolve(&mut self, in_force: &Documents<'_>) -> Vec<RequestLimit> {
        let edits: Vec<_> = self
            .overrides
            .iter()
            .map(|one| one.edit(in_force))
            .collect();
        let Some(mut edits) = edits.into_iter().collect::<Option<Vec<Edit>>>() else {
            return Vec::new();
        };
        let checked = check_packets(&mut edits, in_force);
        let limits = checked.and_then(|()| check_requests(&mut edits, in_force));
        for one in &self.overrides {
            if limits.is_ok()
                && edits
                    .iter()
                    .all(|edit| edit.name != one.name || edit.before == edit.after)
            {
                let warning = format!("\"{}\" has these values already", one.name);
                one.value.warning(Diagnostic::new(warning));
            }
        }
        self.arm.edits = edits;
        limits.unwrap_or_else(|reason| {
            let error = format!("arm \"{}\": {reason}", self.arm.name);
            self.name.error(Diagnostic::new(error));
            Vec::new()
        })
    }
}

/// Checks the edits of packet limits, completes them as `weir apply` would, and drops those without effect.
fn check_packets(edits: &mut Vec<Edit>, in_force: &Documents<'_>) -> Result<(), String> {
    let text = in_force.limits_with(edits)?;
    let draft = Scope::Fleet.draft(text.as_deref().unwrap_or(in_force.limits));
    let after = draft.outcome.into_result().map_err(|all| sentence(&all))?;
    // With the same defaults, so that those which the stored document lacks are no change.
    let before = Scope::Fleet.draft(in_force.limits).outcome.into_result();
    let before = before.map_err(|all| sentence(&all))?;
    let changed = weir_model::change::changes(&before, &after);
    edits.retain(|edit| {
        !edit.section.is_for_packets() || changed.iter().any(|(name, _)| *name == edit.name)
    });
    let stored = Outline::of(&draft.document);
    for edit in edits.iter_mut().filter(|one| one.section.is_for_packets()) {
        splittable::check_packet_limit(&edit.name, [&before, &after])?;
        // An arm differs only in what it names, also if the entry in force lacks this default.
        let has_no_expiry = |keys: &Keys| !keys.contains_key(ON_EXPIRY);
        let lacks_default = [&edit.before, &edit.after]
            .iter()
            .all(|keys| keys.as_ref().is_some_and(has_no_expiry));
        edit.after = stored.entry(edit.section, &edit.name).cloned();
        if let Some(keys) = edit.after.as_mut().filter(|_| lacks_default) {
            keys.remove(ON_EXPIRY);
        }
    }
    Ok(())
}

/// Checks the other edits, drops those without effect, and returns the limits that they change.
fn check_requests(
    edits: &mut Vec<Edit>,
    in_force: &Documents<'_>,
) -> Result<Vec<RequestLimit>, String> {
    let text = in_force.requests_with(edits)?;
    let after = parse_requests(text.as_deref().unwrap_or(in_force.requests))?;
    let before = in_force.parsed_requests()?;
    let changed = changes(before, &after);
    edits.retain(|edit| {
        let entry = (edit.section.table(), &edit.name);
        // A flag with its present value still says which requests and calls take part.
        edit.section == Section::Flag
            || edit.section.is_for_packets()
            || changed.iter().any(|one| (one.table, &one.name) == entry)
    });
    let mut limits = Vec::new();
    for change in &changed {
        splittable::check_request_change(change, [before, &after])?;
        if change.table == "limit" {
            limits.extend(splittable::request_limits(&change.name, [before, &after]));
        }
    }
    Ok(limits.into_iter().cloned().collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::Problem;

    /// The keys of limits that arms must not change.
    const FIXED_KEYS: [&str; 13] = [
        "name",
        "block",
        "floor",
        "on_expiry",
        "prefer",
        "ban_for",
        "minimum",
        "block_for",
        "advertise",
        "compressed_prompt",
        "reset",
        "time_zone",
        "scope",
    ];

    /// Returns the keys that a reader asked for, which it lists in its error about an unknown key.
    fn known_keys(problems: &[Problem]) -> impl Iterator<Item = &str> {
        let listed = problems
            .iter()
            .find_map(|problem| problem.suggestion.as_ref()?.strip_prefix("known here: "));
        listed.expect("an error about the unknown key").split(", ")
    }

    #[test]
    fn arms_accept_every_key_of_limits_except_the_fixed_ones() {
        let text = "version = 1\n[[limit]]\nname = \"a\"\nzzzzzzzz = 1\n";
        let of_packets = crate::parse(text).unwrap_err();
        let of_requests = requests::parse(text, requests::Scope::Fleet).unwrap_err();
        let read: BTreeSet<&str> = known_keys(&of_packets)
            .chain(known_keys(&of_requests))
            .collect();
        let changeable: BTreeSet<&str> = KINDS.into_iter().chain(LIMIT_KEYS.split(' ')).collect();

        let fixed: BTreeSet<&str> = read.difference(&changeable).copied().collect();
        assert_eq!(
            fixed,
            BTreeSet::from(FIXED_KEYS),
            "each key of a limit belongs in either LIMIT_KEYS or FIXED_KEYS"
        );
        let unread: Vec<_> = changeable.difference(&read).collect();
        assert!(unread.is_empty(), "no limit has the keys {unread:?}");
    }
}
