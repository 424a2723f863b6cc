//! The conditions of a route that the tree does not test: letter case and method.

use weir_model::requests::Route;

use crate::path::{name_of, names};

/// Returns true if `path`, which matches the route apart from letter case, has a case that the route accepts.
pub(super) fn has_spelling(route: &Route, path: &str) -> bool {
    let has_capitals = |text: &str| {
        text.bytes()
            .fold(false, |found, byte| found | may_be_capital(byte))
    };
    path.starts_with(&route.path)
        || !has_capitals(path) && !has_capitals(&route.path)
        || route.segments().zip(names(path)).all(|(own, sent)| {
            own.map(name_of).is_none_or(|own| {
                own == sent || route.ignores_case && own.eq_ignore_ascii_case(&sent)
            })
        })
}

const fn may_be_capital(byte: u8) -> bool {
    byte.is_ascii_uppercase() || byte == b'%' || !byte.is_ascii()
}

/// Returns true if no other route may take the method. Django reads `post` as `POST`, so case is ignored.
pub(super) fn takes(route: &Route, method: &str) -> bool {
    let mut methods = route.methods.iter();
    route.methods.is_empty() || methods.any(|listed| listed.eq_ignore_ascii_case(method))
}
