//! The key `users` of arms.

use std::collections::BTreeMap;

use weir_model::experiment::{Experiment, MAX_NAME_BYTES, user_identity};

use crate::{Diagnostic, Value};

/// Maximum number of users in one arm. A file with more is refused.
const MAX_USERS: usize = 100;

/// A user, with its place in the file.
pub(super) type User<'d> = (&'d str, Value<'d>);

/// Reads the list of one arm, and reports each element that is not a user.
pub(super) fn read<'d>(value: &Value<'d>) -> Vec<User<'d>> {
    let elements = value.list(MAX_USERS).into_iter().flatten();
    elements
        .filter_map(|element| Some((element.parsed(name)?, element)))
        .collect()
}

fn name(text: &str) -> Result<&str, Diagnostic> {
    match text.len() {
        1..=MAX_NAME_BYTES => Ok(text),
        bytes => Err(Diagnostic::new(format!(
            "the user has {bytes} bytes, expected 1 to {MAX_NAME_BYTES}"
        ))),
    }
}

/// Checks that the users of all arms fit the unit, and that each is listed once.
pub(super) fn check(experiment: &Experiment, users: &[User<'_>]) {
    if let Some((_, first)) = users.first().filter(|_| experiment.changes_packets()) {
        let error = Diagnostic::new(
            "an arm changes a packet limit, and the kernel assigns sources only by their hash",
        );
        first.error(error.suggest("remove `users`"));
        return;
    }
    let mut lines = BTreeMap::new();
    for (user, value) in users {
        let Some(identity) = user_identity(experiment, user) else {
            value.error(Diagnostic::new(format!(
                "the unit is \"source\", and {user:?} is not an IPv4 or IPv6 address"
            )));
            continue;
        };
        if let Some(line) = lines.insert(identity, value.line()) {
            let error = Diagnostic::new(format!(
                "the user {user:?} is already listed on line {line}"
            ));
            value.error(error.suggest("list each user once, in one arm"));
        }
    }
}
