//! Mistakes in calls.

use std::{collections::BTreeMap, fmt, sync::Arc};

use weir_language::closest;

use crate::repetitions::{KeyReused, MAX_KEY_BYTES};

/// Maximum length of a caller's text in a message. The rest is left out.
const MAX_QUOTED_BYTES: usize = 64;
/// Maximum number of names before and after an unknown action that are compared with it, since other calls wait
/// meanwhile.
const MAX_NEIGHBOURS: usize = 8;

/// A mistake in a call, which has counted nothing, or a failure that no refusal can express. Its message is one line.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum CallError {
    #[error("unknown action {name}; {advice}")]
    UnknownAction { name: Quoted, advice: String },
    #[error("unknown field {name}; expected {expected}")]
    UnknownField { name: Quoted, expected: String },
    #[error("the field {0} appears twice")]
    Repeated(Quoted),
    #[error("the field \"{field}\" is {value}; expected {expected}")]
    Value {
        field: &'static str,
        value: Quoted,
        expected: &'static str,
    },
    #[error("the field {field:?} is missing or empty; the limit {limit:?} needs it")]
    Missing { field: String, limit: Arc<str> },
    #[error(
        "the limit {0:?} is `concurrent`, so the call needs the field \"hold\" with a time such as 30s"
    )]
    NeedsHold(Arc<str>),
    #[error("the field \"idempotency_key\" has {0} bytes; expected at most {MAX_KEY_BYTES}")]
    LongKey(usize),
    #[error(transparent)]
    KeyReused(#[from] KeyReused),
    #[error(
        "no limit of the action {0:?} can be reset; add `reset = true` to a limit in the requests file"
    )]
    NotResettable(String),
    #[error("the gate has no requests file yet; try again")]
    NoPolicy,
    #[error("the owner of a counter did not confirm the reset; try again")]
    Unconfirmed,
    #[error("not all regions have confirmed the reset: {0}; try again")]
    UnconfirmedElsewhere(String),
    #[error("{message}")]
    Other { message: String, is_temporary: bool },
}

impl CallError {
    /// Returns true if the same call may succeed later.
    pub const fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::NoPolicy
                | Self::Unconfirmed
                | Self::UnconfirmedElsewhere(_)
                | Self::Other {
                    is_temporary: true,
                    ..
                }
        )
    }

    pub(super) fn unknown_action<T>(name: &[u8], actions: &BTreeMap<String, T>) -> Self {
        let name = Quoted::new(name);
        let before = actions
            .range::<String, _>(..&name.0)
            .rev()
            .take(MAX_NEIGHBOURS);
        let after = actions.range::<String, _>(&name.0..).take(MAX_NEIGHBOURS);
        let advice = match closest(&name.0, before.chain(after).map(|(known, _)| &**known)) {
            Some(similar) => format!("did you mean {similar:?}?"),
            None => "add an [[action]] with this name to the requests file".to_owned(),
        };
        Self::UnknownAction { name, advice }
    }
}

/// The beginning of a caller's text, which is formatted in quotes and with escapes.
#[derive(Debug)]
pub struct Quoted(String);

impl Quoted {
    /// Keeps the start of a caller's text.
    pub fn new(text: &[u8]) -> Self {
        let (shown, rest) = text.split_at(text.len().min(MAX_QUOTED_BYTES));
        let ellipsis = if rest.is_empty() { "" } else { "..." };
        Self(String::from_utf8_lossy(shown).into_owned() + ellipsis)
    }
}

impl fmt::Display for Quoted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}
