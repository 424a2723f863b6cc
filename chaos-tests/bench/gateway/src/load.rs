//! The cases, and their load from `h2load`.

use std::{fs, path::Path, process::Stdio};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use serde::Serialize;
use tempfile::NamedTempFile;
use weir_bench_servers::command;

/// The groups into which the paths of the routes are divided.
const GROUPS: usize = 50;
/// A prime by which requests step through the routes.
const ROUTE_STEP: usize = 7_919;

/// Maximum number of requests in a turn that a limit of one a minute admits.
const MAX_ADMITTED: usize = 2;

/// A kind of load, with 64 requests in flight unless it says otherwise. All proxies speak HTTP/1.1 with the backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Case {
    /// 64 connections.
    Http1,
    /// 8 connections with 8 streams each.
    Http2,
    /// As `Http1`, with a hundred times the routes.
    #[serde(rename = "5000-routes")]
    #[value(name = "5000-routes")]
    ManyRoutes,
    /// As `ManyRoutes`, with a variable segment in each path.
    #[serde(rename = "5000-patterns")]
    #[value(name = "5000-patterns")]
    ManyPatterns,
    /// As `Http1`, with a limit for each address and an access log.
    #[serde(rename = "limit-and-log")]
    #[value(name = "limit-and-log")]
    Limited,
    /// As `Http1`, with a limit that refuses all but the first request.
    Refused,
    /// As `Http2`, with TLS 1.3, a limit for each address and an access log.
    Tls,
    /// As `Http1`, with responses of 1 MB.
    Large,
    /// As `Http1`, with 900 connections.
    #[serde(rename = "900-connections")]
    #[value(name = "900-connections")]
    ManyConnections,
}

impl Case {
    /// The cases in which Weir has to be ahead of nginx and HAProxy.
    pub(crate) const CONTESTED: [Self; 6] = [
        Self::Http1,
        Self::Limited,
        Self::Refused,
        Self::Tls,
        Self::Large,
        Self::ManyConnections,
    ];

    pub(crate) const fn has_limit(self) -> bool {
        matches!(self, Self::Limited | Self::Refused | Self::Tls)
    }

    pub(crate) const fn has_log(self) -> bool {
        matches!(self, Self::Limited | Self::Tls)
    }

    /// Returns the options of `h2load`. All proxies get the same cipher.
    const fn options(self) -> &'static str {
        match self {
            Self::Http2 => "-c 8 -m 8",
            Self::Tls => "-c 8 -m 8 --tls13-ciphers=TLS_AES_128_GCM_SHA256",
            Self::ManyConnections => "--h1 -c 900",
            _ => "--h1 -c 64",
        }
    }

    /// Returns the prefixes of its routes.
    pub(crate) fn paths(self) -> Vec<String> {
        let (count, variable) = match self {
            Self::ManyRoutes => (5_000, ""),
            Self::ManyPatterns => (5_000, "/{id}"),
            _ => (50, ""),
        };
        let path = |number| format!("/group-{:02}{variable}/route-{number:04}", number % GROUPS);
        (0..count)
            .map(|step| path(step * ROUTE_STEP % count))
            .collect()
    }

    /// Sends requests to a port for some time, and returns their number. Fails unless their statuses have the class of
    /// the case.
    pub(crate) fn count(self, port: u16, seconds: u32) -> Result<usize> {
        let summary = self.run(port, seconds, None)?;
        let (status, exceptions) = self.expected();
        // The line reads `status codes: 9 2xx, 0 3xx, 0 4xx, 0 5xx`.
        let line = summary
            .lines()
            .find_map(|line| line.strip_prefix("status codes: "));
        let classes = line
            .unwrap_or_default()
            .split(", ")
            .filter_map(|class| class.split_once(' '));
        let (mut expected, mut others) = (0, 0);
        for (count, class) in classes {
            match class.starts_with(&status[..1]) {
                true => expected += count.parse::<usize>()?,
                false => others += count.parse::<usize>()?,
            }
        }
        ensure!(
            expected > 0 && others <= exceptions,
            "requests have failed:\n{summary}"
        );
        Ok(expected)
    }

    /// Does the same, but checks each status, and returns the p99 of the durations in milliseconds. `h2load` then writes
    /// to a file for each request, and is too slow to keep a fast proxy busy.
    pub(crate) fn p99_ms(self, port: u16, seconds: u32) -> Result<f64> {
        let log = NamedTempFile::new()?;
        let summary = self.run(port, seconds, Some(log.path()))?;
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
            "requests have failed:\n{summary}"
        );
        times.sort_unstable();
        Ok(times[times.len() * 99 / 100] as f64 / 1e3)
    }

    /// Returns the status of its responses, and the number that may have another one.
    const fn expected(self) -> (&'static str, usize) {
        match self {
            Self::Refused => ("429", MAX_ADMITTED),
            _ => ("200", 0),
        }
    }

    /// Runs `h2load`, and returns its summary.
    fn run(self, port: u16, seconds: u32, log: Option<&Path>) -> Result<String> {
        let urls = NamedTempFile::new()?;
        let scheme = if self == Self::Tls { "https" } else { "http" };
        let url = |path: &String| {
            format!("{scheme}://127.0.0.1:{port}{path}/item\n").replace("{id}", "4711")
        };
        fs::write(&urls, String::from_iter(self.paths().iter().map(url)))?;
        let mut h2load = command(Path::new("h2load"));
        h2load
            .args(self.options().split(' '))
            .arg(format!("--duration={seconds}"));
        h2load.arg("-i").arg(urls.path());
        if let Some(log) = log {
            h2load.arg("--log-file").arg(log);
        }
        let output = h2load
            .stderr(Stdio::inherit())
            .output()
            .context("cannot run h2load")?;
        let summary = String::from_utf8(output.stdout)?;
        ensure!(
            summary.contains(" 0 errored"),
            "requests have failed:\n{summary}"
        );
        Ok(summary)
    }
}
