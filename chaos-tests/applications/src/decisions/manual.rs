//! Follows the manual's pages for applications: writes their files, runs their commands, and compares the output.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write as _,
};

use weir_testkit::{Process, Ran, avoid_midnight, wait_until};

use super::REDIS;
use crate::{
    host::serve_with,
    pages::{blocks, shell, steps, title},
};

/// The pages in reading order. The later ones use the gate that the first one starts.
const PAGES: [&str; 3] = [
    include_str!("../../../../docs/start/applications.md"),
    include_str!("../../../../docs/guides/application-recipes.md"),
    include_str!("../../../../docs/reference/calls.md"),
];
/// The beginnings of commands that run until they are interrupted, with their ports.
const SERVERS: [(&str, u16); 3] = [
    ("weir gate ", REDIS),
    ("python3 -m uvicorn ", 8000),
    ("node sms.mjs", 3000),
];

pub(crate) fn run() {
    avoid_midnight();
    let servers = follow_pages();
    assert_eq!(
        servers.len(),
        SERVERS.len(),
        "the manual starts each server"
    );
    suspend_customer();
}

/// Checks that both web applications respond to a suspended customer with 403, and ask for no retry.
fn suspend_customer() {
    let run = |line: &str| Ran::of(&mut shell(line)).text();
    run("weir customer set acme --suspend --file app.toml");
    let peek = format!("redis-cli -p {REDIS} WEIR.PEEK send-sms customer acme phone 1");
    wait_until("the gate has the suspension", || {
        run(&peek).contains("suspended")
    });
    for (_, port) in &SERVERS[1..] {
        let response =
            run(&format!("curl -si -X POST http://127.0.0.1:{port}/sms/1")).to_lowercase();
        assert!(
            response.starts_with("http/1.1 403") && !response.contains("retry-after"),
            "{response}"
        );
    }
}

/// Follows the pages, and returns the servers that they have started.
fn follow_pages() -> Vec<Process> {
    let mut servers = Vec::new();
    let mut written = BTreeSet::new();
    for (language, text) in blocks(PAGES) {
        if language == "console" {
            for (line, shown) in steps(text) {
                servers.extend(enter(line, shown));
            }
        } else if let Some(title) = title(text) {
            match title.strip_suffix(", continued") {
                Some(name) => add_action(name, text),
                None if written.insert(title) => fs::write(title, text).expect("a file"),
                None => assert_eq!(text, file(title), "two pages show a different {title}"),
            }
        }
    }
    servers
}

/// Returns a file that the manual shows.
pub(super) fn file(name: &str) -> &'static str {
    let found = blocks(PAGES).find(|(_, text)| title(text) == Some(name));
    found
        .unwrap_or_else(|| panic!("the manual has no {name}"))
        .1
}

/// Returns the entries that a recipe adds to the requests file for an action.
pub(super) fn entries(action: &str) -> &'static str {
    let found = blocks(PAGES)
        .find(|&(language, text)| language == "toml" && text.split('"').nth(1) == Some(action));
    found
        .unwrap_or_else(|| panic!("the manual has no action {action}"))
        .1
}

/// Writes a file of the manual to the working directory.
pub(super) fn write_file(name: &str) {
    fs::write(name, file(name)).expect("a file");
}

/// Appends entries to the requests file, and waits until the running gate has read them.
fn add_action(name: &str, entries: &str) {
    let action = entries.split('"').nth(1).expect("the name of an action");
    let peek = || {
        Ran::of(&mut shell(&format!(
            "redis-cli -p {REDIS} WEIR.PEEK {action}"
        )))
        .text()
    };
    let unknown = peek();
    let mut file = File::options().append(true).open(name).expect("a file");
    file.write_all(entries.as_bytes()).expect("a file");
    wait_until(&format!("the gate has {action}"), || peek() != unknown);
}

/// Runs a command that must print what is shown, or starts a server and returns it.
fn enter(line: &str, shown: &str) -> Option<Process> {
    println!("$ {line}");
    if let Some((_, port)) = SERVERS.iter().find(|(start, _)| line.starts_with(start)) {
        return Some(serve_with(&mut shell(line), *port));
    }
    let printed = Ran::of(&mut shell(line)).text();
    assert!(
        without_waits(&printed) == without_waits(shown),
        "the manual shows:\n{shown}\nThe command has printed:\n{printed}"
    );
    None
}

/// Divides an output at each `wait_ms`, and removes the values that depend on the time of day.
fn without_waits(output: &str) -> Vec<&str> {
    let mut parts: Vec<&str> = output.trim_end().split("\"wait_ms\":").collect();
    for part in parts
        .iter_mut()
        .skip(1)
        .filter(|part| !part.starts_with('0'))
    {
        *part = part.trim_start_matches(|digit: char| digit.is_ascii_digit());
    }
    parts
}
