//! The cases, and their load from `h2load`.

use std::{fs, path::Path, process::Stdio};

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;
use tempfile::NamedTempFile;
use weir_bench_servers::command;

/// The groups into which the paths of the routes are divided.
const GROUPS: usize = 50;
/// A prime by which requests step through the routes.
const ROUTE_STEP: usize = 7_919;

/// A kind of load, with 64 requests in flight. All proxies speak HTTP/1.1 with the backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Case {
    /// 64 connections.
    #[serde(rename = "http1")]
    Http1,
    /// 8 connections with 8 streams each.
    #[serde(rename = "http2")]
    Http2,
    /// As `Http1`, with a hundred times the routes.
    #[serde(rename = "5000-routes")]
    ManyRoutes,
    /// As `ManyRoutes`, with a variable segment in each path.
    #[serde(rename = "5000-patterns")]
    ManyPatterns,
    /// As `Http1`, with a limit for each address and an access log.
    #[serde(rename = "limit-and-log")]
    Limited,
}

impl Case {
    /// Returns the prefixes of its routes.
    pub(crate) fn paths(self) -> Vec<String> {
        let (count, variable) = match self {
            Self::ManyRoutes => (5_000, ""),
            Self::ManyPatterns => (5_000, "/{id}"),
            Self::Http1 | Self::Http2 | Self::Limited => (50, ""),
        };
        let path = |number| format!("/group-{:02}{variable}/route-{number:04}", number % GROUPS);
        (0..count)
            .map(|step| path(step * ROUTE_STEP % count))
            .collect()
    }

    /// Sends requests to a port for some time, and returns the microseconds of each. Fails unless all
    /// get 200.
    pub(crate) fn run(self, port: u16, seconds: u32) -> Result<Vec<u64>> {
        let (urls, log) = (NamedTempFile::new()?, NamedTempFile::new()?);
        let url =
            |path: &String| format!("http://127.0.0.1:{port}{path}/item\n").replace("{id}", "4711");
        fs::write(&urls, String::from_iter(self.paths().iter().map(url)))?;
        let shape = if self == Self::Http2 {
            "-c 8 -m 8"
        } else {
            "--h1 -c 64"
        };
        let mut h2load = command(Path::new("h2load"));
        h2load
            .args(shape.split(' '))
            .arg(format!("--duration={seconds}"));
        h2load
            .arg("-i")
            .arg(urls.path())
            .arg("--log-file")
            .arg(log.path());
        let output = h2load
            .stderr(Stdio::inherit())
            .output()
            .context("cannot run h2load")?;
        let summary = String::from_utf8_lossy(&output.stdout);
        ensure!(
            summary.contains(" 0 failed, 0 errored"),
            "requests have failed:\n{summary}"
        );
        let times = fs::read_to_string(log)?
            .lines()
            .map(microseconds)
            .collect::<Result<Vec<_>>>()?;
        ensure!(!times.is_empty(), "no request was answered:\n{summary}");
        Ok(times)
    }
}

/// Reads a line of the log: start, status, duration.
fn microseconds(line: &str) -> Result<u64> {
    let (_, duration) = line
        .split_once("\t200\t")
        .with_context(|| format!("not 200: {line}"))?;
    Ok(duration.parse()?)
}
