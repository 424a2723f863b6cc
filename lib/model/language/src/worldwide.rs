//! The key `scope`, which limits on packets and on requests have.

use weir_model::{policy::Promise, regions::scope_name};

use crate::{document::Value, problem::Diagnostic};

/// Reads `scope`. Returns true for `"world"`.
pub(super) fn read(value: &Value<'_>) -> Option<bool> {
    value.one_of(&[false, true].map(|is_worldwide| (scope_name(is_worldwide), is_worldwide)))
}

/// Reports the `scope` of a worldwide packet limit, unless the limit is strict and aggregate.
pub(super) fn check_packets(scope: &Value<'_>, blocks: bool, is_keyed: bool, promise: Promise) {
    let (kind, advice) = match promise {
        _ if blocks => (
            "a limit with `block = true`",
            "remove `scope`: it has no budget to share, and blocks in every region",
        ),
        _ if is_keyed => (
            "a limit with `per`",
            "remove `scope`, since routing takes a source to one region; for a customer's addresses, write a limit without `per`",
        ),
        Promise::Elastic => (
            "an elastic packet limit",
            "write `promise = \"strict\"`, or remove `scope`: regions have no common account for its excess",
        ),
        Promise::Local => (
            "a local limit",
            "write `promise = \"strict\"`, or remove `scope`: each host has the whole rate of a local limit",
        ),
        Promise::Strict => return,
    };
    scope.error(Diagnostic::new(format!("{kind} cannot be worldwide")).suggest(advice));
}
