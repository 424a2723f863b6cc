//! Comparisons of a JSON Schema in `lib/model/schemas` with its reader, the shipped examples and the manual.
//!
//! Readers have no list of their keys, but their messages name what they expect. So each key gets wrong values.
//! Callers name all files, since `cargo xtask check` finds the inputs of a test by the paths in its source.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::{Map, Value, json};

use crate::Ran;

/// A word that resembles no key or value, so that a reader lists all that it knows.
const UNKNOWN: &str = "zzzzzzzzzzzz";

/// The beginnings of the names of files in `deploy`, each with its kind.
const EXAMPLES: [(&str, &str); 5] = [
    ("edge", "requests"),
    ("limits", "packets"),
    ("gate", "gate"),
    ("node", "node"),
    ("console", "requests"),
];

/// A program for Debian's `python3-jsonschema` that prints a line for each violation.
const VALIDATOR: &str = "
import json, sys
from jsonschema import Draft7Validator
schema, files = json.load(sys.stdin)
Draft7Validator.check_schema(schema)
for name, content in files:
    for error in Draft7Validator(schema).iter_errors(content):
        print(name, list(error.path), error.message)
";

/// The JSON Schema of one kind of file.
pub struct Schema {
    kind: &'static str,
    root: Value,
}

/// The file itself, one of its keys, or the elements of a list.
struct Place<'s> {
    /// The keys from the root. `None` stands for the elements of a list.
    path: Vec<Option<&'s str>>,
    schema: &'s Value,
}

impl Schema {
    /// Parses the schema that `weir schema KIND` prints.
    #[must_use]
    pub fn parse(kind: &'static str, text: &str) -> Self {
        let root = serde_json::from_str(text).expect("the schema is JSON");
        Self { kind, root }
    }

    /// Asserts that schema and reader have the same tables, keys, words and bounds of numbers, and that each key
    /// has a description. `check` returns the reader's problems with a text.
    pub fn assert_describes<P: ToString>(&self, check: impl Fn(&str) -> Vec<P>) {
        for place in self.places() {
            let name = format!("{}.json at `{}`", self.kind, place.keys().join("."));
            let schema = place.schema;
            // Returns the end of the message with `subject` about a wrong value.
            let probe = |value: &str, subject: &str, before: &str| {
                let problems = check(&place.file_with(value));
                let mut messages = problems.iter().map(P::to_string);
                let message =
                    messages.find(|text| text.contains(subject) && text.contains(before))?;
                Some(message.split_once(before)?.1.to_owned())
            };

            let known = probe(&format!("{{ {UNKNOWN} = 0 }}"), UNKNOWN, "known here: ");
            let is_closed = schema["additionalProperties"] == false;
            let keys = known.iter().flat_map(|keys| keys.split(", "));
            assert_same(&name, keys, properties(schema).map(|(key, _)| key));
            assert_eq!(is_closed, known.is_some(), "{name}: `additionalProperties`");
            if place.path.is_empty() {
                continue;
            }

            let quoted = format!("\"{UNKNOWN}\"");
            let words = probe(&quoted, UNKNOWN, ", expected \"").unwrap_or_default();
            assert_same(
                &name,
                words.split_terminator('"').step_by(2),
                self.words(schema),
            );

            if let Some(least) = schema.get("minimum") {
                let bounds = format!("{least} to {}", schema["maximum"]);
                assert_eq!(probe("-1", "is -1", ", expected "), Some(bounds), "{name}");
            }
            let is_described = schema["description"]
                .as_str()
                .is_some_and(|text| text.ends_with('.'));
            assert!(is_described || place.is_element(), "{name}: no description");
        }
    }

    /// Asserts that a validator accepts all files of this kind in `deploy`, and the schema's own defaults and examples.
    pub fn assert_accepts_examples(&self, deploy: &str) {
        let mut files = Vec::new();
        for (path, text) in toml_files(Path::new(deploy)) {
            if kind_of_example(&path) == self.kind {
                files.push(json!([path, parse(&text)]));
            }
        }
        assert!(!files.is_empty(), "no example of {}", self.kind);
        assert_eq!(violations(&self.root, &files), "");

        let mut schemas = Vec::new();
        let mut values = Vec::new();
        for Place { schema, .. } in self.places() {
            for value in elements(&schema["examples"]).chain(schema.get("default")) {
                schemas.push(schema);
                values.push(value);
            }
        }
        let mut tuple = json!({ "items": schemas });
        if let Some(definitions) = self.root.get("definitions") {
            tuple["definitions"] = definitions.clone();
        }
        assert_eq!(violations(&tuple, &[json!(["example", values])]), "");
    }

    /// Returns a line for each violation of the schema by a TOML file.
    #[must_use]
    pub fn violations(&self, text: &str) -> String {
        violations(&self.root, &[json!([self.kind, parse(text)])])
    }

    /// Asserts that the text of a page has a row for each key, which begins with `[table] key` and ends with the schema's default.
    pub fn assert_listed_in(&self, page: &str) {
        let text = page.replace("[[", "[").replace("]]", "]");
        for place in self.places() {
            if place.schema.get("properties").is_some() {
                continue;
            }
            let key = match place.keys().as_slice() {
                [tables @ .., key] if !tables.is_empty() => format!("[{}] {key}", tables.join(".")),
                key => key.concat(),
            };
            let start = format!("| `{key}` |");
            let row = text.lines().find(|line| line.starts_with(&start));
            let row = row.unwrap_or_else(|| panic!("the page has no row for `{key}`"));
            if let Some(default) = place.schema.get("default") {
                let cell = row.rsplit(" | ").next().unwrap_or_default();
                assert!(
                    cell.contains(&format!("`{default}`")),
                    "the default of `{key}` is {default}"
                );
            }
        }
    }

    fn places(&self) -> Vec<Place<'_>> {
        let mut places = Vec::new();
        let mut pending = vec![(Vec::new(), &self.root)];
        while let Some((path, schema)) = pending.pop() {
            let schema = self.resolve(schema);
            let keys = properties(schema).map(|(key, inner)| (Some(key), inner));
            // The `items` of a table only lead Taplo back to that table.
            let items = schema.get("items").filter(|_| schema["type"] != "object");
            let items = items.map(|inner| (None, inner));
            for (step, inner) in keys.chain(items) {
                pending.push(([&path[..], &[step]].concat(), inner));
            }
            places.push(Place { path, schema });
        }
        places
    }

    /// Returns the words of `enum`, also those in alternatives.
    fn words<'s>(&'s self, schema: &'s Value) -> Vec<&'s str> {
        let schema = self.resolve(schema);
        let own = elements(&schema["enum"]).filter_map(Value::as_str);
        let inner = elements(&schema["anyOf"]).flat_map(|inner| self.words(inner));
        own.chain(inner).collect()
    }

    fn resolve<'s>(&'s self, schema: &'s Value) -> &'s Value {
        schema["$ref"].as_str().map_or(schema, |reference| {
            let target = self.root.pointer(reference.trim_start_matches('#'));
            target.unwrap_or_else(|| panic!("{}.json has no {reference}", self.kind))
        })
    }
}

impl Place<'_> {
    fn keys(&self) -> Vec<&str> {
        self.path.iter().flatten().copied().collect()
    }

    fn is_element(&self) -> bool {
        self.path.last() == Some(&None)
    }

    /// Returns a file that has only this value, at this place.
    fn file_with(&self, value: &str) -> String {
        let table = self
            .path
            .iter()
            .rfold(value.to_owned(), |inner, step| match step {
                Some(key) => format!("{{ {key} = {inner} }}"),
                None => format!("[{inner}]"),
            });
        // The outermost table has no braces.
        table[1..table.len() - 1].to_owned()
    }
}

fn assert_same<'w>(
    name: &str,
    of_reader: impl IntoIterator<Item = &'w str>,
    of_schema: impl IntoIterator<Item = &'w str>,
) {
    let of_reader = BTreeSet::from_iter(of_reader);
    let of_schema = BTreeSet::from_iter(of_schema);
    assert!(
        of_reader == of_schema,
        "{name}: only the reader has {:?}, and only the schema has {:?}",
        &of_reader - &of_schema,
        &of_schema - &of_reader
    );
}

fn properties(schema: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let all = schema["properties"]
        .as_object()
        .into_iter()
        .flat_map(Map::iter);
    all.map(|(key, inner)| (key.as_str(), inner))
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Runs the validator on pairs of a name and a content.
fn violations(schema: &Value, files: &[Value]) -> String {
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-c", VALIDATOR]);
    Ran::with_input(python, &json!([schema, files]).to_string()).text()
}

/// Returns the TOML files at or below a path, with those in the manifests of Kubernetes.
fn toml_files(path: &Path) -> Vec<(PathBuf, String)> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries
            .flatten()
            .flat_map(|entry| toml_files(&entry.path()))
            .collect();
    }
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("toml") => vec![(path.to_owned(), read(path))],
        Some("yaml") => files_in_manifest(path),
        _ => Vec::new(),
    }
}

fn files_in_manifest(path: &Path) -> Vec<(PathBuf, String)> {
    let manifest = read(path);
    let blocks = manifest.match_indices(".toml: |\n").map(|(at, mark)| {
        let name = manifest[..at].rsplit(' ').next().unwrap_or_default();
        let lines = manifest[at + mark.len()..].lines();
        let lines = lines.take_while(|line| line.is_empty() || line.starts_with("    "));
        (path.join(name), Vec::from_iter(lines).join("\n"))
    });
    blocks.collect()
}

fn kind_of_example(path: &Path) -> &'static str {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match EXAMPLES.iter().find(|(start, _)| name.starts_with(start)) {
        Some((_, kind)) => kind,
        None => panic!("add the kind of {} to `EXAMPLES`", path.display()),
    }
}

fn parse(text: &str) -> Value {
    toml::from_str(text).unwrap_or_else(|error| panic!("{error}"))
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
