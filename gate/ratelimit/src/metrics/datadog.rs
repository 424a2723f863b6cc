//! The variables that give tags and new names to metrics for DogStatsD.

use regex_lite::Regex;

use super::dialect::{Dialect, Mogrifier};
use crate::{
    forms,
    variables::{Result, VariableError, Variables},
};

const ENTITY: &str = "DD_ENTITY_ID";
/// The variables that Datadog's library turns into tags.
const TAGS: [(&str, &str); 4] = [
    (ENTITY, "dd.internal.entity_id"),
    ("DD_ENV", "env"),
    ("DD_SERVICE", "service"),
    ("DD_VERSION", "version"),
];

/// Reads the variables. A mogrifier that cannot be applied gets a warning.
pub(super) fn dialect(variables: &Variables, extra_tags: &[(String, String)]) -> Dialect {
    let detects_origin = variables
        .text("DD_ORIGIN_DETECTION_ENABLED")
        .and_then(forms::boolean);
    if detects_origin == Some(true) && variables.text(ENTITY).is_none() {
        variables.warn(format!(
            "DD_ORIGIN_DETECTION_ENABLED has no effect; set {ENTITY} to the pod's UID to get its tags"
        ));
    }
    let tags = TAGS
        .into_iter()
        .filter_map(|(name, tag)| Some((tag.to_owned(), variables.text(name)?.to_owned())));
    let mogrifiers = variables
        .list("USE_DOG_STATSD_MOGRIFIERS")
        .filter_map(|key| {
            let consequence = format!("the mogrifier {key} is skipped");
            variables.or_warn(mogrifier(variables, key), &consequence)
        });
    Dialect::Datadog {
        tags: tags.chain(extra_tags.iter().cloned()).collect(),
        mogrifiers: mogrifiers.collect(),
    }
}

fn mogrifier(variables: &Variables, key: &str) -> Result<Mogrifier> {
    let prefix = format!("DOG_STATSD_MOGRIFIER_{}", key.to_uppercase());
    // All three are read before the first error, so that none is reported as unknown.
    let [pattern, name] = ["PATTERN", "NAME"].map(|part| {
        let text = variables.text(&format!("{prefix}_{part}"));
        text.ok_or_else(|| VariableError(format!("{prefix}_{part} is missing")))
    });
    let tags = variables.pairs(&format!("{prefix}_TAGS"), ':')?;
    let unusable = |error| VariableError(format!("{prefix}_PATTERN: {error}"));
    Ok(Mogrifier {
        pattern: Regex::new(pattern?).map_err(unusable)?,
        name: name?.to_owned(),
        tags,
    })
}
