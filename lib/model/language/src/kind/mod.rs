//! The kinds of file that users pass to Weir, with their largest sizes and the commands that take them.

mod detection;

use crate::{Diagnostic, MAX_LIST_BYTES, Outcome, Problem, Severity};

/// A kind of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// Limits on packets.
    Packets,
    /// Routes, actions, flags and their limits.
    Requests,
    /// The regions of a world.
    Regions,
    /// An experiment.
    Experiment,
    /// The settings of `weir-node`.
    Node,
    /// The settings of `weir-gate`.
    Gate,
    /// Limits of the rate limit service, in YAML.
    Descriptors,
    /// Addresses and prefixes.
    PrefixList,
    /// The hashes of API keys, beside a requests file.
    Keys,
    /// The overrides of customers, beside a requests file.
    Overrides,
    /// The output of `weir backup`.
    Backup,
}

impl FileKind {
    /// Returns the size above which a file is refused before it is parsed.
    #[must_use]
    pub const fn max_bytes(self) -> u64 {
        match self {
            // The most packet limits take 12 MB, and the most prefixes 9 MB. The most entries of a requests file have
            // over 1 kB each.
            Self::Packets | Self::Requests => 32_000_000,
            // Their longest lists take about 50 kB, and an experiment has to fit a znode.
            Self::Regions | Self::Experiment | Self::Node | Self::Gate => 1_000_000,
            Self::Descriptors => 8 << 20,
            Self::PrefixList => MAX_LIST_BYTES,
            // The most keys, with the longest names and scopes.
            Self::Keys | Self::Overrides => 320_000_000,
            Self::Backup => 512 << 20,
        }
    }

    /// Returns the name in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Packets => "packets",
            Self::Requests => "requests",
            Self::Regions => "regions",
            Self::Experiment => "experiment",
            Self::Node => "node",
            Self::Gate => "gate",
            Self::Descriptors => "descriptors",
            Self::PrefixList => "list",
            Self::Keys => "keys",
            Self::Overrides => "overrides",
            Self::Backup => "backup",
        }
    }

    /// Returns the name in messages, with its article.
    #[must_use]
    pub const fn title(self) -> &'static str {
        match self {
            Self::Packets => "a packet limits file",
            Self::Requests => "a requests file",
            Self::Regions => "a regions file",
            Self::Experiment => "an experiment file",
            Self::Node => "a node file",
            Self::Gate => "a gate file",
            Self::Descriptors => "a descriptor file",
            Self::PrefixList => "a prefix list",
            Self::Keys => "a file of API keys",
            Self::Overrides => "a file of overrides",
            Self::Backup => "a backup",
        }
    }

    const fn usage(self) -> &'static str {
        match self {
            Self::Packets => {
                "`weir run FILE` enforces it on this host, and `weir apply FILE` on a fleet"
            }
            Self::Requests => {
                "`weir gate FILE` serves it on this host, and `weir apply FILE` on a fleet"
            }
            Self::Regions => "`weir apply FILE` in each of its regions joins their fleets",
            Self::Experiment => "`weir experiment start FILE` starts it",
            Self::Node => "`weir-node --config FILE` starts a node with it",
            Self::Gate => {
                "`weir-gate --config FILE` starts a gate with it, and so does `weir gate REQUESTS_FILE --config FILE`"
            }
            Self::Descriptors => {
                "`ratelimit` serves its directory to Envoy, and so does a gate with [ratelimit] in its gate file"
            }
            Self::PrefixList => {
                "`weir ban --file FILE --for 1h` bans its addresses, and `from_file` names it in a packet limit"
            }
            Self::Keys => {
                "`weir key list --file REQUESTS_FILE` and a gate find it beside their requests file"
            }
            Self::Overrides => {
                "`weir customer list --file REQUESTS_FILE` and a gate find it beside their requests file"
            }
            Self::Backup => "`weir restore FILE` restores it",
        }
    }

    /// Returns the message for a file of this kind where a command takes something else, such as "a node file".
    #[must_use]
    pub fn in_place_of(self, expected: &str) -> Diagnostic {
        Diagnostic::new(format!("this is {}, expected {expected}", self.title()))
            .suggest(self.usage())
    }

    /// Returns the message for a text of another kind. A text that also has keys of an expected kind has none, since its
    /// reader names the stray keys.
    #[must_use]
    pub fn mismatch(text: &str, expected: &[Self]) -> Option<Diagnostic> {
        let found = detection::kinds(text);
        let other = found
            .first()
            .filter(|_| !expected.iter().any(|kind| found.contains(kind)))?;
        Some(
            other.in_place_of(
                &Vec::from_iter(expected.iter().map(|kind| kind.title())).join(" or "),
            ),
        )
    }
}

impl<T> Outcome<T> {
    /// Replaces the errors of a text by a single one, if their cause is that it has another kind.
    #[must_use]
    pub fn expecting(mut self, kind: FileKind, text: &str) -> Self {
        if self.value.is_none()
            && let Some(Diagnostic {
                message,
                suggestion,
            }) = FileKind::mismatch(text, &[kind])
        {
            self.problems = vec![Problem {
                line: 1,
                column: 1,
                severity: Severity::Error,
                message,
                suggestion,
            }];
        }
        self
    }
}
