//! Patterns and variables of other products. Taken as text they do nothing, which may leave a path unguarded.

mod features;
mod path;

use weir_model::requests::Version;

pub use self::features::absent_feature;
pub(super) use self::path::{in_path, unreadable_path};
use crate::{Diagnostic, Severity, Value};

/// Variables of other proxies, in lower case, with their counterparts.
const VARIABLES: [(&[&str], &str); 5] = [
    (
        &["remote_addr", "forwarded_for", "[src]"],
        "write {address}; the gate always sends it in X-Forwarded-For",
    ),
    (
        &["$host", "$http_host"],
        "remove it, since the gate sends Host and X-Forwarded-Host",
    ),
    (
        &["$scheme"],
        "remove it, since the gate sends X-Forwarded-Proto",
    ),
    (
        &["$request_id"],
        "remove it, since the gate sends X-Request-Id",
    ),
    (&["customer", "consumer", "remote_user"], "write {customer}"),
];

/// Returns the severity of text that does not mean what it seems to.
pub(super) const fn severity(version: Version) -> Severity {
    if version.defaults().refuses_misleading_text {
        Severity::Error
    } else {
        Severity::Warning
    }
}

/// Reports the result of `find` for a text: as an error, or as a warning in a version that accepts the text.
pub(super) fn report(
    value: &Value<'_>,
    version: Version,
    find: impl FnOnce(&str) -> Option<Diagnostic>,
) {
    if let Some(diagnostic) = value.string().and_then(find) {
        value.remark(severity(version), diagnostic);
    }
}

/// Finds a variable of nginx, Kong, HAProxy, Envoy or a shell in the value of a header.
pub(super) fn in_header(text: &str) -> Option<Diagnostic> {
    let text = text.replace("$$", "").to_ascii_lowercase();
    let begins_name = |next: char| next.is_ascii_alphabetic() || "_({".contains(next);
    let has_variable = text
        .split('$')
        .skip(1)
        .any(|rest| rest.starts_with(begins_name))
        || ["%[", "%req(", "%downstream_"]
            .iter()
            .any(|start| text.contains(start));
    let known = VARIABLES
        .iter()
        .find(|(names, _)| names.iter().any(|name| text.contains(name)));
    // The value may be a secret, so it is not quoted.
    has_variable.then(|| {
        Diagnostic::new("the gate fills in no variables, so it would send this value as it is written").suggest(known.map_or(
            "write the value itself, or for the service {secret:NAME}, {customer}, {auth} or {plan}; with `version = 2`, \"$$\" is a dollar sign",
            |(_, advice)| advice,
        ))
    })
}
