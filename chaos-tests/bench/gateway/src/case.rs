//! The cases: the requests, the responses and the features of the proxies in each.

use clap::ValueEnum;
use serde::Serialize;

use crate::backend::Content;

/// The groups into which the paths of the routes are divided.
const GROUPS: usize = 50;
/// A prime by which requests step through the routes.
const ROUTE_STEP: usize = 7_919;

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
    /// As `Limited`, with a POST of 2 kB.
    Post,
    /// As `Limited`, with a chunked response of 2 kB.
    Chunked,
    /// As `Limited`, with a browser's head of 1.4 kB in 16 fields, and a page of 20 kB.
    Browser,
    /// As `Limited`, with a stream of 200 small events in each response.
    Events,
    /// As `Limited`, with a JWT that is signed with RS256.
    Jwt,
    /// As `Limited`, with TLS 1.3.
    TlsHttp1,
}

impl Case {
    pub(crate) const fn has_limit(self) -> bool {
        self.has_log() || matches!(self, Self::Refused)
    }

    pub(crate) const fn has_log(self) -> bool {
        matches!(
            self,
            Self::Limited
                | Self::Tls
                | Self::Post
                | Self::Chunked
                | Self::Browser
                | Self::Events
                | Self::Jwt
                | Self::TlsHttp1
        )
    }

    pub(crate) const fn has_tls(self) -> bool {
        matches!(self, Self::Tls | Self::TlsHttp1)
    }

    /// Returns the number of connections, and that of the requests in flight on each.
    pub(crate) const fn concurrency(self) -> (usize, usize) {
        match self {
            Self::Http2 | Self::Tls => (8, 8),
            Self::ManyConnections => (900, 1),
            _ => (64, 1),
        }
    }

    /// Returns the body of the backend's responses.
    pub(crate) const fn content(self) -> Content {
        match self {
            Self::Large => Content::Large,
            Self::Chunked => Content::Chunked,
            Self::Browser => Content::Page,
            Self::Events => Content::Events,
            _ => Content::Small,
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
}
