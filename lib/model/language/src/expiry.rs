//! The notes of `weir check` about hosts without a grant.

use weir_model::{Amount, Limit, Policy, policy::Mode};

use crate::{Diagnostic, Document, Problem, Severity};

/// Returns a note for each shared limit of a valid file that falls to its floor without writing `on_expiry`.
#[must_use]
pub fn expiry_notes(text: &str, policy: &Policy) -> Vec<Problem> {
    let document = Document::draft(text);
    for mut table in document.root().tables("limit").unwrap_or_default() {
        let Some(name) = table.optional("name") else {
            continue;
        };
        let limit = name
            .string()
            .and_then(|name| policy.limit(weir_model::LimitId::of(name.trim())));
        let falls =
            |limit: &&Limit| limit.is_leased() && !limit.is_kept() && limit.mode == Mode::Enforce;
        if let (Some(limit), None) = (limit.filter(falls), table.optional("on_expiry")) {
            name.remark(Severity::Note, without_grant(limit));
        }
    }
    let mut problems = document.finish(Some(())).problems;
    problems.retain(|problem| problem.severity == Severity::Note);
    problems
}

fn without_grant(limit: &Limit) -> Diagnostic {
    let (rate, unit) = (
        limit.scale.tokens_per_second(limit.floor.rate),
        limit.cost.name(),
    );
    let amount = match rate {
        _ if limit.floor == Amount::ZERO => format!("0 {unit}/s"),
        100.0.. => format!("{rate:.0} {unit}/s"),
        0.01.. => format!("{rate:.2} {unit}/s"),
        _ => format!("less than 0.01 {unit}/s"),
    };
    Diagnostic::new(format!("a host without a grant, as while its daemon or the leader is down, admits {amount} of this limit")).suggest(
        "write `on_expiry = \"keep\"` to go on with its share and accept a bounded excess, or `on_expiry = \"floor\"` to hold the budget at that price",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Draft;

    fn notes(fleet: &str, limit: &str) -> Vec<std::string::String> {
        let text = format!(
            "version = 2\n[fleet]\n{fleet}\n[[limit]]\nname = \"dns\"\nrate = \"10000 packets/s\"\nburst = \"1000 packets\"\n{limit}\n"
        );
        let policy = Draft::of(&text).outcome.into_result().unwrap();
        expiry_notes(&text, &policy)
            .iter()
            .map(|note| note.to_string())
            .collect()
    }

    #[test]
    fn a_strict_limit_without_on_expiry_gets_its_floor_and_both_choices() {
        let [note] = &notes("max_members = 64", "promise = \"strict\"")[..] else {
            panic!("expected one note");
        };

        for part in [
            "5:8: note",
            "admits 1.56 packets/s",
            "on_expiry = \"keep\"",
            "on_expiry = \"floor\"",
        ] {
            assert!(note.contains(part), "{note}");
        }
    }

    #[test]
    fn the_default_and_a_choice_need_no_note() {
        for limit in [
            "",
            "on_expiry = \"floor\"",
            "on_expiry = \"keep\"",
            "promise = \"local\"",
            "promise = \"strict\"\nmode = \"shadow\"",
        ] {
            assert_eq!(notes("", limit), [""; 0], "{limit}");
        }
    }
}
