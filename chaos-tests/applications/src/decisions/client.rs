//! The real clients behind one interface.
//!
//! A command has the words of the Redis protocol, separated by spaces. A reply has its values separated by commas,
//! or begins with `error: `. A library runs in a program that reads the commands of a pipeline from one line,
//! separated by tabs, and prints their replies in the same way.

use std::process::Command;

use serde_json::{Value, json};
use weir_testkit::{Process, Ran};

use crate::host::command;

/// A client program or library, with its default settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    RedisPy,
    Ioredis,
    NodeRedis,
    RedisCli,
    Curl,
    /// curl with options that repeat a call after a timeout or a broken connection.
    RepeatingCurl,
}

pub(super) struct Client {
    pub kind: Kind,
    token: Option<&'static str>,
    library: Option<Process>,
}

impl Client {
    pub(super) fn start(kind: Kind, token: Option<&'static str>) -> Self {
        let line = match kind {
            Kind::RedisPy => Some("python3 redis_client.py"),
            Kind::Ioredis => Some("node redis_client.mjs ioredis"),
            Kind::NodeRedis => Some("node redis_client.mjs node-redis"),
            Kind::RedisCli | Kind::Curl | Kind::RepeatingCurl => None,
        };
        let library = line.map(|line| Process::spawn_piped(command(line).args(token)));
        Self {
            kind,
            token,
            library,
        }
    }

    /// Sends a command, and returns the rest of its reply, which must begin with `start`.
    #[track_caller]
    pub(super) fn expect(&mut self, command: &str, start: &str) -> String {
        let reply = self.send(&[command]).remove(0);
        let Some(rest) = reply.strip_prefix(start) else {
            panic!("{:?}: `{command}` got `{reply}`, not `{start}…`", self.kind);
        };
        rest.to_owned()
    }

    /// Sends commands on one connection, and returns their replies. Libraries send them as a pipeline.
    pub(super) fn send(&mut self, commands: &[&str]) -> Vec<String> {
        let replies = if let Some(library) = &mut self.library {
            let line = library.ask(&commands.join("\t"));
            line.split('\t').map(str::to_owned).collect()
        } else if matches!(self.kind, Kind::Curl | Kind::RepeatingCurl) {
            self.curl(commands)
        } else {
            self.redis_cli(commands)
        };
        assert_eq!(
            replies.len(),
            commands.len(),
            "{:?}: {replies:?}",
            self.kind
        );
        replies
    }

    fn redis_cli(&self, commands: &[&str]) -> Vec<String> {
        let mut cli = command("redis-cli -p 9603 --csv");
        cli.envs(self.token.map(|token| ("REDISCLI_AUTH", token)));
        let ran = match commands {
            [only] => Ran::of(cli.args(only.split(' '))),
            _ => Ran::with_input(cli, &commands.join("\n")),
        };
        let reply = |line: &str| line.replace('"', "").replace("ERROR,", "error: ");
        ran.text().lines().map(reply).collect()
    }

    fn curl(&self, commands: &[&str]) -> Vec<String> {
        let mut curl = Command::new("curl");
        for (index, command) in commands.iter().enumerate() {
            let (url, body) = http_request(command);
            curl.args((index > 0).then_some("--next"));
            curl.args(["-sS", "--json", &body.to_string(), &url]);
            if self.kind == Kind::RepeatingCurl {
                curl.args("--max-time 3 --retry 30 --retry-delay 1 --retry-all-errors".split(' '));
            }
            if let Some(token) = self.token {
                curl.args(["--oauth2-bearer", token]);
            }
        }
        let output = Ran::of(&mut curl).text();
        let bodies = serde_json::Deserializer::from_str(&output).into_iter();
        bodies
            .map(|body| http_reply(&body.expect("JSON")))
            .collect()
    }
}

/// Returns the URL and the body that stand for a command.
fn http_request(command: &str) -> (String, Value) {
    let words: Vec<&str> = command.split(' ').collect();
    let verb = words[0].trim_start_matches("WEIR.").to_lowercase();
    let mut body = match verb.as_str() {
        "take" | "peek" | "reset" => json!({ "action": words[1] }),
        _ => json!({ "ticket": words[1] }),
    };
    for field in words[2..].chunks(2) {
        body[field[0]] = field[1].parse().unwrap_or_else(|_| json!(field[1]));
    }
    (format!("http://127.0.0.1:9602/v1/{verb}"), body)
}

fn http_reply(body: &Value) -> String {
    if let Some(limits) = body.get("reset") {
        return limits.to_string();
    }
    let Some(allowed) = body["allowed"].as_bool() else {
        return format!("error: {body}");
    };
    let rest =
        ["remaining", "wait_ms", "limit", "reason", "ticket"].map(|key| body[key].to_string());
    format!("{},{}", u8::from(allowed), rest.join(",").replace('"', ""))
}
