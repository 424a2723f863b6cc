//! Reads a crate from its root, through all `mod` declarations.

use std::collections::{BTreeMap, BTreeSet};

use proc_macro2::{TokenStream, TokenTree};

use super::{
    graph::Edge,
    syntax::{self, GLOB, Import, content, is_attribute, is_punctuation, is_word},
};
use crate::tidy::files::Files;

/// The top-level modules that only group others, each with the root of its crate. Their modules count as top-level ones.
const GROUPS: [(&str, &str); 1] = [("node/src/lib.rs", "regions")];

/// The facts about a crate that the rules need.
#[derive(Default)]
pub(super) struct Outline<'f> {
    /// The path of the root file.
    pub root: &'f str,
    pub has_unsafe: bool,
    pub forbids_unsafe: bool,
    /// A message for each place that may hide a dependency.
    pub gaps: Vec<String>,
    /// The top-level modules.
    modules: BTreeSet<String>,
    /// The names that the root imports or re-exports, each with the first segment of its path.
    origins: BTreeMap<String, String>,
    references: Vec<Reference<'f>>,
}

/// A path that leads from a top-level module through the root.
struct Reference<'f> {
    module: String,
    /// The segment that is looked up in the root.
    name: String,
    file: &'f str,
}

/// The place of some tokens.
#[derive(Clone, Copy)]
struct Scope<'f, 'm> {
    files: &'f Files,
    file: &'f str,
    /// The path of the module; empty for the root.
    module: &'m [String],
    /// True under `#[cfg(test)]`.
    is_test: bool,
    /// True between delimiters, where the root's imports and attributes do not apply to the whole crate.
    is_nested: bool,
}

impl Scope<'_, '_> {
    fn is_top_of_root(self) -> bool {
        self.module.is_empty() && !self.is_nested
    }

    /// Returns the segments after the root, if a path in this scope reaches the root.
    fn after_root(self, path: &[String]) -> Option<&[String]> {
        if path.first()? == "crate" {
            return Some(&path[1..]);
        }
        let (upwards, rest) = path.split_at_checked(self.module.len())?;
        upwards
            .iter()
            .all(|segment| segment == "super")
            .then_some(rest)
    }

    /// Returns a path from the root on, if it begins with `crate` or `super`.
    fn resolve(self, path: &[String]) -> Option<Vec<String>> {
        let upwards = path
            .iter()
            .take_while(|segment| *segment == "super")
            .count();
        match upwards {
            0 => self.after_root(path).map(<[String]>::to_vec),
            _ => {
                let base = &self.module[..self.module.len().checked_sub(upwards)?];
                Some([base, &path[upwards..]].concat())
            }
        }
    }
}

impl<'f> Outline<'f> {
    pub(super) fn read(root: &'f str, files: &'f Files) -> Self {
        let mut outline = Self {
            root,
            ..Self::default()
        };
        outline.read_file(Scope {
            files,
            file: root,
            module: &[],
            is_test: false,
            is_nested: false,
        });
        outline
    }

    /// Returns an edge for each path outside tests that leads from a top-level module into one.
    pub(super) fn dependencies(&self) -> impl Iterator<Item = Edge<'_>> {
        self.references.iter().filter_map(|reference| {
            Some(Edge {
                from: &reference.module,
                to: self.module_of(&reference.name)?,
                file: reference.file,
            })
        })
    }

    /// Returns the first segment of a path from the root, or the first two within a group.
    fn top_of(&self, path: &[String]) -> Option<String> {
        match path {
            [group, name, ..] if GROUPS.contains(&(self.root, group)) => {
                Some(format!("{group}::{name}"))
            }
            _ => path.first().cloned(),
        }
    }

    fn is_group(&self, module: &[String]) -> bool {
        matches!(module, [name] if GROUPS.contains(&(self.root, name)))
    }

    /// Returns the top-level module that a name in the root comes from, through any number of imports.
    fn module_of(&self, name: &String) -> Option<&String> {
        std::iter::successors(Some(name), |name| self.origins.get(*name))
            // An import such as `anyhow::anyhow` is its own origin.
            .take(self.origins.len() + 1)
            .find_map(|name| self.modules.get(name))
    }

    fn read_file(&mut self, scope: Scope<'f, '_>) {
        match scope.files.text(scope.file).parse::<TokenStream>() {
            Ok(tokens) => self.read_tokens(&Vec::from_iter(tokens), scope),
            Err(_) => self.gaps.push(format!(
                "{} is not valid Rust; `cargo check` shows the place",
                scope.file
            )),
        }
    }

    fn read_tokens(&mut self, mut tokens: &[TokenTree], scope: Scope<'f, '_>) {
        while !tokens.is_empty() {
            tokens = self.read_next(tokens, scope);
        }
    }

    /// Reads at least one token, and returns the remaining ones.
    fn read_next<'t>(&mut self, tokens: &'t [TokenTree], scope: Scope<'f, '_>) -> &'t [TokenTree] {
        use TokenTree::{Group, Ident};

        match tokens {
            [hash, Group(brackets), rest @ ..]
                if is_punctuation(hash, '#') && is_attribute(brackets, "cfg", "test") =>
            {
                let (element, rest) = syntax::split_element(rest);
                self.read_tokens(
                    element,
                    Scope {
                        is_test: true,
                        ..scope
                    },
                );
                rest
            }
            [hash, bang, Group(brackets), rest @ ..]
                if is_punctuation(hash, '#') && is_punctuation(bang, '!') =>
            {
                self.forbids_unsafe |=
                    scope.is_top_of_root() && is_attribute(brackets, "forbid", "unsafe_code");
                rest
            }
            [Ident(keyword), Ident(name), body, rest @ ..] if keyword == "mod" => {
                self.read_module(name.to_string(), body, scope);
                rest
            }
            // `use<'a>` is a bound, not an import.
            [Ident(keyword), next, ..] if keyword == "use" && !is_punctuation(next, '<') => {
                let (tree, rest) = syntax::split_element(&tokens[1..]);
                let is_in_macro = is_punctuation(next, '$');
                for import in syntax::imports(&[], &tree[usize::from(is_in_macro)..]) {
                    self.add_import(import, scope);
                }
                rest
            }
            [Ident(first), ..] if first == "crate" || first == "super" => {
                let (path, rest) = syntax::split_path(tokens);
                self.add_path(&path, scope);
                rest
            }
            [Group(group), rest @ ..] => {
                self.read_tokens(
                    &content(group),
                    Scope {
                        is_nested: true,
                        ..scope
                    },
                );
                rest
            }
            [other, rest @ ..] => {
                self.has_unsafe |= is_word(other, &["unsafe"]);
                rest
            }
            [] => tokens,
        }
    }

    /// Reads a module, whose `body` is a block or a semicolon.
    fn read_module(&mut self, name: String, body: &TokenTree, parent: Scope<'f, '_>) {
        let module = &[parent.module, &[name]].concat();
        if parent.is_top_of_root() || self.is_group(parent.module) {
            self.modules.extend(self.top_of(module));
        }
        let scope = Scope { module, ..parent };
        if let TokenTree::Group(block) = body {
            return self.read_tokens(&content(block), scope);
        }
        let folder = self.root.trim_end_matches(|character| character != '/');
        let stem = format!("{folder}{}", module.join("/").replace("r#", ""));
        let find = |suffix| scope.files.0.get_key_value(&format!("{stem}{suffix}"));
        match find(".rs").or_else(|| find("/mod.rs")) {
            Some((file, _)) => self.read_file(Scope { file, ..scope }),
            None if scope.is_test => {}
            None => self.gaps.push(format!(
                "{} declares a module that is neither in {stem}.rs nor in {stem}/mod.rs; move it there",
                parent.file
            )),
        }
    }

    fn add_import(&mut self, import: Import, scope: Scope<'f, '_>) {
        if self.is_group(scope.module) {
            return self.gaps.push(format!(
                "{} only groups modules, so its import hides dependencies between them; remove it",
                scope.file
            ));
        }
        let Some(path) = scope.after_root(&import.path).filter(|_| !scope.is_test) else {
            return self.add_path(&import.path, scope);
        };
        let imports_root = path.first().is_none_or(|first| first == GLOB);
        if imports_root || (scope.is_top_of_root() && import.name == GLOB) {
            self.gaps.push(format!(
                "{} imports `{}`, which hides dependencies between modules; list the names",
                scope.file,
                import.path.join("::")
            ));
        } else if scope.is_top_of_root() {
            self.origins.insert(import.name, path[0].clone());
        } else {
            self.add_path(&import.path, scope);
        }
    }

    fn add_path(&mut self, path: &[String], scope: Scope<'f, '_>) {
        if !scope.is_test
            && let Some(module) = self.top_of(scope.module)
            && let Some(name) = scope.resolve(path).and_then(|path| self.top_of(&path))
        {
            self.references.push(Reference {
                module,
                name,
                file: scope.file,
            });
        }
    }
}
