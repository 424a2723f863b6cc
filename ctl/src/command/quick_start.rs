//! The requests file for which `weir gate --to URL --rate RATE` stands.

use weir_language::{
    Problem, Severity,
    requests::{self, Scope},
};

/// A requests file that was made from options.
pub(super) struct Generated {
    /// Its text; `None` if an option is invalid.
    pub(super) text: Option<String>,
    /// Errors and warnings, each with its option.
    pub(super) messages: Vec<String>,
}

impl Generated {
    fn refused(message: &str) -> Self {
        Self {
            text: None,
            messages: vec![message.to_owned()],
        }
    }
}

/// Returns the file that forwards all requests to these servers, with this rate for each address.
pub(super) fn requests_file(servers: &[String], rate: Option<&str>) -> Generated {
    let (urls, paths): (Vec<_>, Vec<_>) = servers
        .iter()
        .flat_map(|list| list.split(','))
        .map(|server| url_and_path(server.trim()))
        .unzip();
    if paths.iter().any(|path| *path != paths[0]) {
        return Generated::refused("--to: the servers have different paths, expected the same one");
    }
    if rate.is_some_and(|rate| {
        ["burst", "delay", "zone"]
            .iter()
            .any(|word| rate.contains(word))
    }) {
        return Generated::refused(
            "--rate: expected only a rate, like 10r/s; for a `burst` or a `wait`, save the file with --print and add them there",
        );
    }
    let endpoints = Vec::from_iter(urls.iter().map(|url| quoted(url))).join(", ");
    let mut text = format!(
        "version = 2\n\n\
         [[service]]\nname      = \"site\"\nendpoints = [{endpoints}]\n\n\
         [[route]]\nname    = \"site\"\npath    = \"/\"\nservice = \"site\"\n"
    );
    if let Some(path) = paths.first().filter(|path| !path.is_empty()) {
        text += &format!("add_prefix = {}\n", quoted(path));
    }
    let lines_of_servers = text.lines().count();
    if let Some(rate) = rate.map(in_own_spelling) {
        // Months differ in length, so only a quota can have one.
        let key = if rate.to_ascii_lowercase().ends_with("month") {
            "quota"
        } else {
            "rate"
        };
        text += &format!(
            "\n[[limit]]\nname = \"client\"\nper  = [\"address\"]\n{key} = {}\n",
            quoted(&rate)
        );
    }
    let outcome = requests::check(&text, Scope::OneHost);
    let message = |problem: &Problem| {
        let severity = if problem.severity == Severity::Error {
            String::new()
        } else {
            format!("{}: ", problem.severity)
        };
        let option = if problem.line as usize > lines_of_servers {
            "--rate"
        } else {
            "--to"
        };
        let advice = problem
            .suggestion
            .as_ref()
            .map(|advice| format!("; {advice}"));
        format!(
            "{severity}{option}: {}{}",
            problem.message,
            advice.unwrap_or_default()
        )
    };
    Generated {
        messages: outcome.problems.iter().map(message).collect(),
        text: outcome.value.map(|_| text),
    }
}

/// Divides a server into the URL of its endpoint and a path. The defaults are `http://`, or `https://` for port 443, and this host.
fn url_and_path(server: &str) -> (String, &str) {
    if server.starts_with('/') || server.starts_with("unix:/") || server.contains("//unix:") {
        return (server.to_owned(), "");
    }
    let (scheme, rest) = server.split_once("://").unzip();
    let rest = rest.unwrap_or(server);
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let scheme = scheme.unwrap_or(if authority.ends_with(":443") {
        "https"
    } else {
        "http"
    });
    let url = match authority
        .strip_prefix(':')
        .unwrap_or(authority)
        .parse::<u64>()
    {
        Ok(port) => format!("{scheme}://127.0.0.1:{port}"),
        Err(_) => format!("{scheme}://{authority}"),
    };
    (url, path.trim_end_matches('/'))
}

/// Translates the rates of nginx, such as `rate=30r/m`, and adds the unit to `30/min`.
fn in_own_spelling(rate: &str) -> String {
    let rate = rate
        .trim()
        .trim_start_matches("rate=")
        .trim_end_matches(';');
    let Some((amount, period)) = rate.split_once('/').or_else(|| rate.split_once(" per ")) else {
        return rate.to_owned();
    };
    let number = amount.strip_suffix('r').unwrap_or(amount).trim_end();
    match period {
        _ if !number
            .trim_end_matches(['k', 'M', 'G'])
            .ends_with(|last: char| last.is_ascii_digit()) =>
        {
            rate.to_owned()
        }
        "m" if amount.ends_with('r') => format!("{number} requests/min"),
        _ => format!("{number} requests/{period}"),
    }
}

/// Returns a string of TOML, whose escapes include those of JSON.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generated(server: &str, rate: &str) -> Generated {
        requests_file(&[server.to_owned()], Some(rate))
    }

    #[test]
    fn usual_spellings_work() {
        for (server, rate, expected) in [
            (
                "9000, 9001",
                "1k per day",
                [":9000\", \"http://127.0.0.1:9001\"", "\"1k requests/day\""],
            ),
            (
                "127.0.0.1:9000",
                "10r/s",
                ["\"http://127.0.0.1:9000\"", "\"10 requests/s\""],
            ),
            (
                "9000",
                "rate=30r/m;",
                ["\"http://127.0.0.1:9000\"", "\"30 requests/min\""],
            ),
            (
                ":9000/",
                "30/min",
                ["\"http://127.0.0.1:9000\"", "\"30 requests/min\""],
            ),
            (
                "[::1]:9000",
                "5 rps",
                ["\"http://[::1]:9000\"", "\"5 rps\""],
            ),
            (
                "example.net:443/api/",
                "9/s",
                ["\"https://example.net:443\"", "add_prefix = \"/api\""],
            ),
            (
                "unix:/run/app.sock",
                "9/month",
                ["\"unix:/run/app.sock\"", "quota = \"9 requests/month\""],
            ),
        ] {
            let Generated { text, messages } = generated(server, rate);
            assert_eq!(messages, [""; 0], "{server} {rate}");
            assert!(
                expected
                    .iter()
                    .all(|part| text.as_ref().unwrap().contains(part)),
                "{text:?}"
            );
        }
    }

    #[test]
    fn an_error_names_its_option_and_the_right_spelling() {
        for (server, rate, option, advice) in [
            ("9000", "10r/s burst=20", "--rate: ", "--print"),
            ("9000", "10", "--rate: ", "\"10 requests/s\""),
            ("9000", "10/m", "--rate: ", "\"10 requests/min\""),
            ("grpc://app:9000", "9/s", "--to: ", "\"h2c://app:9000\""),
        ] {
            let Generated { text, messages } = generated(server, rate);
            assert!(
                text.is_none() && messages[0].starts_with(option) && messages[0].contains(advice),
                "{messages:?}"
            );
        }
    }

    #[test]
    fn options_never_add_to_the_file() {
        const PIECES: [&str; 12] = [
            "",
            "",
            "",
            "",
            "/",
            "a",
            ":",
            "\"",
            "\\",
            "ü",
            "\"\nburst = \"7 requests",
            "\"]\n[[flag]]#",
        ];
        let mut valid = 0;
        for seed in 0..2_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let [server, rate] = ["9000", "5r/s"].map(|start| {
                start.to_owned() + &String::from_iter((0..2).filter_map(|_| random.choice(PIECES)))
            });
            let Generated { text, messages } = generated(&server, &rate);
            assert!(text.is_some() || !messages.is_empty(), "seed {seed}");
            if let Some(text) = text {
                valid += 1;
                assert_eq!(
                    text.lines()
                        .filter(|line| !line.starts_with("add_prefix"))
                        .count(),
                    15,
                    "seed {seed}"
                );
            }
        }
        assert!(valid > 0);
    }
}
