//! The load of a case from `h2load`, and the checks of its responses.

use std::{fs, path::Path, process::Stdio};

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use weir_bench_servers::command;

use crate::{case::Case, issuer::Issuer};

/// Maximum number of requests in a turn that a limit of one a minute admits.
const MAX_ADMITTED: usize = 2;
/// The length of the body in [`Case::Post`].
const POSTED_BYTES: usize = 2_000;

/// The fields of a browser, apart from its host and its cookies.
const BROWSER_FIELDS: [&str; 14] = [
    "user-agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36",
    "accept: text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,image/apng,*/*;q=0.8",
    "accept-encoding: gzip, deflate, br, zstd",
    "accept-language: en-GB,en;q=0.9,de;q=0.8",
    "cache-control: max-age=0",
    "referer: https://www.example.org/catalogue/garden?page=2",
    r#"sec-ch-ua: "Chromium";v="140", "Not=A?Brand";v="24", "Google Chrome";v="140""#,
    "sec-ch-ua-mobile: ?0",
    r#"sec-ch-ua-platform: "Linux""#,
    "sec-fetch-dest: document",
    "sec-fetch-mode: navigate",
    "sec-fetch-site: same-origin",
    "sec-fetch-user: ?1",
    "upgrade-insecure-requests: 1",
];

/// The requests of a case to one proxy.
pub(crate) struct Load<'a> {
    pub(crate) case: Case,
    pub(crate) port: u16,
    pub(crate) issuer: &'a Issuer,
}

impl Load<'_> {
    /// Sends requests for some time, and returns their number. Fails unless their statuses have the class of the case,
    /// and their bodies its length.
    pub(crate) fn count(&self, seconds: u32) -> Result<f64> {
        let summary = self.run(&[format!("--duration={seconds}")])?;
        let responses = self.responses(&summary)?;
        let Some(length) = self.body_bytes() else {
            return Ok(responses as f64);
        };
        // The responses in flight at the end count by the part that has arrived.
        let bodies = summary.body_bytes()? as f64 / length as f64;
        let (connections, streams) = self.case.concurrency();
        ensure!(
            (bodies - responses as f64).abs() <= (connections * streams) as f64,
            "the bodies do not have {length} bytes each:\n{}",
            summary.0
        );
        Ok(bodies)
    }

    /// Sends this number of requests on each stream, and returns their sum. Fails unless all bytes of all bodies arrive.
    pub(crate) fn complete(&self, each: usize) -> Result<usize> {
        let (connections, streams) = self.case.concurrency();
        let requests = each * connections * streams;
        let summary = self.run(&[format!("--requests={requests}")])?;
        let responses = self.responses(&summary)?;
        if let Some(length) = self.body_bytes() {
            ensure!(
                responses == requests && summary.body_bytes()? == requests * length,
                "expected {requests} bodies of {length} bytes:\n{}",
                summary.0
            );
        }
        Ok(requests)
    }

    /// Fails unless the proxy passes whole responses on, and refuses a token with a wrong signature.
    pub(crate) fn check(&self) -> Result<()> {
        self.complete(2)?;
        if self.case != Case::Jwt {
            return Ok(());
        }
        let summary = h2load(&[
            "--h1".to_owned(),
            format!("--header=authorization: Bearer {}", self.issuer.forgery),
            self.url(&self.case.paths()[0]),
        ])?;
        ensure!(
            summary.statuses(4)? == (1, 0),
            "a forged token was not refused:\n{}",
            summary.0
        );
        Ok(())
    }

    /// Sends requests for some time, checks each status, and returns the p99 of the durations in milliseconds. `h2load`
    /// then writes to a file for each request, and is too slow to keep a fast proxy busy.
    pub(crate) fn p99_ms(&self, seconds: u32) -> Result<f64> {
        let log = NamedTempFile::new()?;
        let summary = self.run(&[
            format!("--duration={seconds}"),
            format!("--log-file={}", log.path().display()),
        ])?;
        let log = fs::read_to_string(log)?;
        let (status, exceptions) = self.expected();
        // A line has the start, the status and the microseconds.
        let status = format!("\t{status}\t");
        let times = log
            .lines()
            .filter_map(|line| line.split_once(&status)?.1.parse().ok());
        let mut times: Vec<u64> = times.collect();
        ensure!(
            !times.is_empty() && log.lines().count() <= times.len() + exceptions,
            "requests have failed:\n{}",
            summary.0
        );
        times.sort_unstable();
        Ok(times[times.len() * 99 / 100] as f64 / 1e3)
    }

    /// Returns the status of the responses, and the number that may have another one.
    const fn expected(&self) -> (u16, usize) {
        match self.case {
            Case::Refused => (429, MAX_ADMITTED),
            _ => (200, 0),
        }
    }

    /// Returns the length of each body. Every proxy has its own text for a refusal.
    fn body_bytes(&self) -> Option<usize> {
        (self.case != Case::Refused).then(|| self.case.content().bytes())
    }

    /// Returns the number of responses whose status has the class of the case. Fails if there are others.
    fn responses(&self, summary: &Summary) -> Result<usize> {
        let (status, exceptions) = self.expected();
        let (expected, others) = summary.statuses(status / 100)?;
        ensure!(
            expected > 0 && others <= exceptions,
            "requests have failed:\n{}",
            summary.0
        );
        Ok(expected)
    }

    fn url(&self, path: &str) -> String {
        let scheme = if self.case.has_tls() { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{}{path}/item", self.port).replace("{id}", "4711")
    }

    fn fields(&self) -> Vec<String> {
        match self.case {
            Case::Post => vec!["content-type: application/json".to_owned()],
            Case::Jwt => vec![format!("authorization: Bearer {}", self.issuer.token)],
            Case::Browser => {
                let cookies = (0..10).map(|number| format!("name{number}={}", "c".repeat(60)));
                let cookies = format!("cookie: {}", Vec::from_iter(cookies).join("; "));
                Vec::from_iter(
                    BROWSER_FIELDS
                        .map(str::to_owned)
                        .into_iter()
                        .chain([cookies]),
                )
            }
            _ => Vec::new(),
        }
    }

    /// Runs `h2load` with these further options. All proxies get the same cipher.
    fn run(&self, further: &[String]) -> Result<Summary> {
        let urls = NamedTempFile::new()?;
        let paths = self.case.paths();
        let lines = paths.iter().map(|path| self.url(path) + "\n");
        fs::write(&urls, String::from_iter(lines))?;
        let (connections, streams) = self.case.concurrency();
        let mut options = vec![
            format!("--input-file={}", urls.path().display()),
            format!("--clients={connections}"),
            format!("--max-concurrent-streams={streams}"),
            "--tls13-ciphers=TLS_AES_128_GCM_SHA256".to_owned(),
        ];
        if streams == 1 {
            options.push("--h1".to_owned());
        }
        let body = NamedTempFile::new()?;
        if self.case == Case::Post {
            fs::write(&body, format!("\"{}\"", "x".repeat(POSTED_BYTES - 2)))?;
            options.push(format!("--data={}", body.path().display()));
        }
        options.extend(self.fields().iter().map(|line| format!("--header={line}")));
        options.extend_from_slice(further);
        h2load(&options)
    }
}

/// The output of `h2load`.
struct Summary(String);

fn h2load(options: &[String]) -> Result<Summary> {
    let output = command(Path::new("h2load"))
        .args(options)
        .stderr(Stdio::inherit())
        .output()
        .context("cannot run h2load")?;
    let summary = String::from_utf8(output.stdout)?;
    ensure!(
        summary.contains(" 0 errored"),
        "requests have failed:\n{summary}"
    );
    Ok(Summary(summary))
}

impl Summary {
    /// Returns the number of statuses that begin with a digit, and that of all others.
    fn statuses(&self, digit: u16) -> Result<(usize, usize)> {
        // The line reads `status codes: 9 2xx, 0 3xx, 0 4xx, 0 5xx`.
        let classes = self.line("status codes: ")?.split(", ");
        let (mut expected, mut others) = (0, 0);
        for (count, class) in classes.filter_map(|class| class.split_once(' ')) {
            match class == format!("{digit}xx") {
                true => expected += count.parse::<usize>()?,
                false => others += count.parse::<usize>()?,
            }
        }
        Ok((expected, others))
    }

    /// Returns the bytes of all bodies, without their framing.
    fn body_bytes(&self) -> Result<usize> {
        // The line ends with `1.95KB (2000) data`.
        let count = self.line("traffic: ")?.strip_suffix(") data");
        let count = count.and_then(|start| start.rsplit_once('('));
        Ok(count.context("h2load has counted no data")?.1.parse()?)
    }

    fn line(&self, label: &str) -> Result<&str> {
        let line = self.0.lines().find_map(|line| line.strip_prefix(label));
        line.with_context(|| format!("h2load has no line `{label}`:\n{}", self.0))
    }
}
