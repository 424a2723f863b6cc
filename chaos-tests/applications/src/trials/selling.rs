//! Follows the manual's page for sellers of an API: writes its files, runs its commands, and compares the output.

use std::{fs, process::Command};

use weir_testkit::{Process, Ran, avoid_midnight, wait_until};

use crate::{
    host::{GATE, SERVICE, serve_with},
    pages::{blocks, shell, steps, title},
};

const PAGE: &str = include_str!("../../../../docs/guides/selling.md");

/// The units of the times in an output.
const UNITS: [&str; 5] = ["ms", "s", "min", "h", "days"];

pub(super) fn run() {
    avoid_midnight();
    let mut servers = Vec::new();
    for (language, text) in blocks([PAGE]) {
        if language == "console" {
            steps(text).for_each(|(line, shown)| enter(line, shown, &mut servers));
        } else if let Some(name) = title(text) {
            fs::write(name, text).expect("a file");
        }
    }
    assert_eq!(servers.len(), 2, "the page starts a service and a gate");
}

fn enter(line: &str, shown: &str, servers: &mut Vec<Process>) {
    println!("$ {line}");
    if let Some(server) = line.strip_suffix(" &") {
        let port = if line.starts_with("weir gate") {
            GATE
        } else {
            SERVICE
        };
        return servers.push(serve_with(&mut as_user(server), port));
    }
    let run = || Ran::of(&mut as_user(line)).text();
    let loads = || {
        servers
            .last()
            .map(|gate| gate.log().matches("overrides in force").count())
    };
    let before = loads();
    if line.starts_with("weir usage") {
        wait_until("the gate has written these records", || {
            words(&run()) == words(shown)
        });
    }
    let printed = run();
    assert!(
        words(&printed) == words(shown),
        "the manual shows:\n{shown}\nThe command has printed:\n{printed}"
    );
    if line.starts_with("weir customer set") || line.starts_with("weir customer unset") {
        wait_until("the gate has read the overrides", || loads() > before);
    }
}

fn as_user(line: &str) -> Command {
    let mut shell = shell(line);
    shell.env("USER", "root");
    shell
}

/// Returns the words of an output, without times and without the name of this host.
fn words(output: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for word in output.split_whitespace() {
        if UNITS.contains(&word.trim_end_matches(';')) {
            words.pop();
        } else {
            words.extend(word.split('@').next());
        }
    }
    words
}
