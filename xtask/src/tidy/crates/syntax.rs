//! Recognises paths, imports and attributes among tokens.
//!
//! Tokens serve better than a syntax tree here, since they include the arguments of macros such as `select!`.

use proc_macro2::{Delimiter, Group, TokenTree};

/// The last segment of a glob import.
pub(super) const GLOB: &str = "*";

/// One leaf of a `use` declaration.
pub(super) struct Import {
    pub path: Vec<String>,
    /// The name that it brings into scope.
    pub name: String,
}

/// Returns the imports of the tree at the start of `tokens`, such as `a::{b, c as d}`, with `prefix` before each path.
pub(super) fn imports(prefix: &[String], tokens: &[TokenTree]) -> Vec<Import> {
    let (segments, rest) = split_path(tokens);
    let mut path = [prefix, &segments].concat();
    path.retain(|segment| segment != "self");
    let alias = match rest {
        [TokenTree::Group(group), ..] => {
            return content(group)
                .split(|token| is_punctuation(token, ','))
                .flat_map(|branch| imports(&path, branch))
                .collect();
        }
        [star, ..] if is_punctuation(star, '*') => {
            path.push(GLOB.to_owned());
            None
        }
        // This follows a trailing comma, or begins with `::` and so names another crate.
        _ if segments.is_empty() => return Vec::new(),
        [keyword, alias, ..] if is_word(keyword, &["as"]) => Some(alias.to_string()),
        _ => None,
    };
    let name = alias.or_else(|| path.last().cloned());
    Vec::from_iter(name.map(|name| Import { path, name }))
}

/// Returns the segments of the path at the start of `tokens`, and the tokens after it.
pub(super) fn split_path(mut tokens: &[TokenTree]) -> (Vec<String>, &[TokenTree]) {
    let mut segments = Vec::new();
    while let [TokenTree::Ident(segment), rest @ ..] = tokens {
        segments.push(segment.to_string());
        match rest {
            [first, second, rest @ ..]
                if is_punctuation(first, ':') && is_punctuation(second, ':') =>
            {
                tokens = rest;
            }
            _ => return (segments, rest),
        }
    }
    (segments, tokens)
}

/// Splits `tokens` after the item, statement, field, variant or match arm at their start.
///
/// In doubt it splits too early, as at the comma of `field: Map<K, V>`, so the first part never includes a neighbour.
pub(super) fn split_element(tokens: &[TokenTree]) -> (&[TokenTree], &[TokenTree]) {
    /// The first words of elements that have commas only within them, as in `impl<K, V>`.
    const KEYWORDS: &[&str] = &[
        "async", "const", "enum", "fn", "impl", "let", "static", "struct", "trait", "type",
    ];
    let is_declaration = tokens
        .iter()
        .find(|token| matches!(token, TokenTree::Ident(word) if word != "pub"))
        .is_some_and(|word| is_word(word, KEYWORDS));
    let last = tokens.iter().position(|token| match token {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        _ => is_punctuation(token, ';') || (is_punctuation(token, ',') && !is_declaration),
    });
    tokens.split_at(last.map_or(tokens.len(), |last| last + 1))
}

/// Returns true if `brackets` have the form `[name(argument)]`, possibly with further arguments.
pub(super) fn is_attribute(brackets: &Group, name: &str, argument: &str) -> bool {
    let [first, TokenTree::Group(arguments)] = &content(brackets)[..] else {
        return false;
    };
    is_word(first, &[name])
        && content(arguments)
            .iter()
            .any(|token| is_word(token, &[argument]))
}

pub(super) fn is_word(token: &TokenTree, words: &[&str]) -> bool {
    matches!(token, TokenTree::Ident(found) if words.iter().any(|word| found == word))
}

pub(super) fn is_punctuation(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(found) if found.as_char() == character)
}

/// Returns the tokens between the delimiters of a group.
pub(super) fn content(group: &Group) -> Vec<TokenTree> {
    group.stream().into_iter().collect()
}
