//! The command line.

mod backup;
mod ban;
mod customer;
mod experiment;
mod help;
mod import;
mod key;
mod questions;
mod register;
mod tail;
mod usage;

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{Args, Parser, Subcommand, ValueEnum};
use weir_language::quantity;
use weir_model::regions::{MAX_NAME_BYTES, is_region_name};
use weir_tls::FleetSecret;

pub(crate) use self::{
    backup::{Backup, Restore},
    ban::{Ban, Targets, Unban},
    customer::{CustomerCommand, Customers, SetOverrides, UnsetOverrides},
    experiment::{ExperimentCommand, Experiments, Plan, Rollout},
    help::{GROUPS, parse},
    import::Import,
    key::{AddKey, ImportKeys, KeyCommand, Keys},
    questions::{Explain, Explained, LimitsCommand, is_method},
    register::RegisterArguments,
    tail::Tail,
    usage::{Division, Month, Usage},
};
use crate::{address::Address, hints, responder::Responder, source::Source};

/// The shortest interval of a live view. Hosts do not count more often.
pub(crate) const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// Help is wrapped at the width of the terminal, or at this one if that is larger or unknown.
const MAX_HELP_WIDTH: usize = 100;
/// The heading in the help of the options that all commands have.
const GLOBAL: &str = "Options of all commands";
/// The longest interval.
pub(crate) const MAX_INTERVAL: Duration = Duration::from_secs(3_600);

/// Bounds for the time within which a change must be confirmed.
const MIN_CONFIRMATION_TIME: Duration = Duration::from_secs(1);
const MAX_CONFIRMATION_TIME: Duration = Duration::from_secs(86_400);

/// The shortest time for which a host keeps a lock. It leaves the command a second to end.
const MIN_KEEPING_TIME: Duration = Duration::from_secs(5);

/// Weir enforces one rate limit across all your servers, without Redis or any other central counter.
#[derive(Parser, Debug)]
#[command(
    name = "weir",
    version,
    max_term_width = MAX_HELP_WIDTH,
    after_help = "Example: weir gate --to http://127.0.0.1:9000 --rate \"2 requests/min\""
)]
pub(crate) struct Cli {
    /// Address of any node of the fleet: unix:/PATH, https://HOST:PORT, or http://HOST:PORT for an
    /// insecure node.
    #[arg(
        long,
        global = true, help_heading = GLOBAL,
        env = "WEIR_ADDRESS",
        default_value = Address::DEFAULT,
        value_name = "URL"
    )]
    pub(crate) address: Address,
    #[command(flatten)]
    pub(crate) certificates: Certificates,
    /// Run the command in this region of the node's world.
    #[arg(long, global = true, help_heading = GLOBAL, value_parser = region_name, value_name = "NAME")]
    pub(crate) region: Option<String>,
    /// Show the data of this member, by name or identity, which the node asks for you. For status, limits, nodes, top,
    /// replay, and explain with an address.
    #[arg(long = "node", global = true, help_heading = GLOBAL, value_name = "NAME")]
    pub(crate) member: Option<String>,
    /// Maximum time to wait for a response.
    #[arg(
        long,
        global = true, help_heading = GLOBAL,
        default_value = "20s",
        value_parser = timeout,
        value_name = "DURATION"
    )]
    pub(crate) timeout: Duration,
    /// Print one line of JSON instead of text.
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: Command,
    #[arg(skip)]
    pub(crate) responder: Responder,
}

impl Cli {
    /// Returns a text whose suggested commands run in the same region as this one.
    pub(crate) fn hint(&self, text: &str) -> String {
        hints::in_region(self.region.as_deref(), text)
    }
}

/// Files for https://HOST:PORT.
#[derive(Args, Clone, Debug)]
pub(crate) struct Certificates {
    /// The fleet's secret, for https://HOST:PORT [default: /etc/weir/fleet.secret].
    #[arg(long, global = true, help_heading = GLOBAL, env = FleetSecret::VARIABLE, value_name = "FILE")]
    pub(crate) secret_file: Option<PathBuf>,
    /// Certificate of the CA, for a fleet with certificates of its own.
    #[arg(long, global = true, help_heading = GLOBAL, env = "WEIR_CA", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// Your certificate. It contains a role, read or operate.
    #[arg(long, global = true, help_heading = GLOBAL, env = "WEIR_CERTIFICATE", value_name = "FILE")]
    pub(crate) certificate: Option<PathBuf>,
    /// Key of your certificate.
    #[arg(long, global = true, help_heading = GLOBAL, env = "WEIR_KEY", value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Check a file of any kind, and print every problem. Nothing is applied.
    #[command(after_help = "Example: weir check /etc/weir/limits.toml\n\n\
                      The content shows the kind of the file. A node file needs weir-node on this host, a gate file \
                      weir-gate, and a descriptor file ratelimit.")]
    Check {
        /// The files; - for standard input. With a regions file, worldwide limits are checked against its portions.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<Source>,
        /// Check the arms of an experiment against the flags, routes and limits of this requests file.
        #[arg(long, value_name = "FILE")]
        requests: Option<Source>,
    },
    /// Print the JSON Schema of a kind of file, with which editors complete and explain its keys.
    #[command(
        after_help = "Example: weir schema requests > requests.schema.json\n\n\
                      For Taplo and Even Better TOML, begin the file with the line `#:schema ./requests.schema.json`."
    )]
    Schema {
        /// The kind of file.
        #[arg(value_name = "KIND", ignore_case = true)]
        kind: SchemaKind,
    },
    /// Apply a packet limits file or a requests file to the whole fleet, or a regions file.
    #[command(
        after_help = "Examples:\n  weir apply limits.toml --dry-run             show the changes only\n  \
                      weir apply limits.toml                       apply them\n  \
                      weir apply limits.toml --to 10%              try them on a tenth of the users\n  \
                      weir apply limits.toml --region eu           try them in one region of a world\n  \
                      weir apply limits.toml --confirm-within 60s  apply them, and roll back\n  \
                      weir confirm                                 unless this follows in time"
    )]
    Apply(Apply),
    /// Show the changes that a file would make, entry by entry.
    #[command(after_help = "Example: weir diff limits.toml")]
    Diff(File),
    /// Keep a change that was applied with --confirm-within.
    #[command(after_help = "Example: weir apply limits.toml --confirm-within 60s && weir confirm")]
    Confirm(Confirm),
    /// Restore an earlier revision of the packet limits or of the requests file, under a new number.
    #[command(
        after_help = "Examples:\n  weir rollback                       the previous packet limits\n  \
                      weir rollback --document requests   the previous requests file\n  \
                      weir rollback 4                     revision 4; `weir history` lists them\n\n\
                      This also cancels a change that was not confirmed yet. If the requests file was changed last and \
                      --document is missing, it asks in a terminal, and elsewhere fails and changes nothing."
    )]
    Rollback(Rollback),
    /// List the stored revisions of the packet limits or of the requests file, latest first.
    #[command(after_help = "Example: weir history --json | jq '.versions[0].version'")]
    History(DocumentChoice),
    /// Drop the packets and refuse the requests of addresses on all hosts, for a limited time.
    Ban(Ban),
    /// Lift bans before their end.
    Unban(Unban),
    /// List the bans: prefix, time left, origin and reason.
    #[command(after_help = "Example: weir bans --json | jq -r '.bans[].prefix'")]
    Bans,
    /// Compare limits, backends or timeouts on real users.
    Experiment(Experiments),
    /// Add, import, list or revoke the API keys that gates accept.
    #[command(after_help = "Example: weir key add partners acme --plan gold --scopes orders")]
    Key(Keys),
    /// Change or show the plan and the limits of one customer, without a new requests file.
    #[command(after_help = "Example: weir customer set partners/acme --plan gold")]
    Customer(Customers),
    /// Add up the usage records of gates, for invoices.
    Usage(Usage),
    /// Save the fleet's two files with their history, its API keys, overrides, bans, seeds and experiments.
    Backup(Backup),
    /// Give the fleet what a backup has and the fleet lacks.
    Restore(Restore),
    /// Drain a member for maintenance: it returns its share and keeps its floors.
    #[command(after_help = "Examples:\n  weir drain edge-3\n  weir drain edge-3 --undo")]
    Drain(Drain),
    /// Remove a member from the fleet, and release what was reserved for it.
    #[command(
        after_help = "Examples:\n  weir remove edge-3                 a running host\n  \
                      weir remove edge-3 --powered-off   a host that is lost for good\n\n\
                      With --powered-off you state that the host has no power, and will have none \
                      before its data is wiped. If it still runs, the fleet may exceed its limits."
    )]
    Remove(Remove),
    /// List the voters. A majority of them must be reachable.
    #[command(after_help = "Example: weir voters")]
    Voters,
    /// Run a command while no other host of the fleet runs one with the same lock.
    #[command(
        after_help = "Examples:\n  weir lock backup -- /usr/local/bin/backup\n  \
                      0 * * * * weir lock report --once $(date +\\%F-\\%H) -- report   # in each crontab\n  \
                      weir lock reboot --keep --slots 2 --drain -- systemctl reboot\n\n\
                      With --once a command that fails runs again on another host: at least once, not at most \
                      once. The newest 1,000 keys of a lock are kept.\n\n\
                      The command has ended before anybody else can hold the lock, also if ZooKeeper or the daemon \
                      fails. A host that freezes as a whole wakes up with the command running: compare \
                      $WEIR_LOCK_FENCE, which grows with each holder, where data is written.\n\n\
                      Exit codes: the command's; 128 + n after signal n; 2 for wrong usage; 69 without ZooKeeper or a \
                      daemon; 74 if the lock was lost and the command stopped; 75, or --if-busy, if the lock was not \
                      free; 126 or 127 if the command cannot be run. Locks need the local socket as --address."
    )]
    Lock(LockArguments),
    /// Register a service of this host in ZooKeeper, so that gates and Curator clients find it.
    Register(RegisterArguments),
    /// List the locks that somebody holds.
    #[command(after_help = "Example: weir locks backup")]
    Locks(LocksArguments),
    /// Ask the holder of a lock to stop its command, or free a slot that a host keeps.
    #[command(after_help = "Examples:\n  weir unlock backup\n  \
                      weir unlock reboot edge-3          for a host that does not come back\n  \
                      weir unlock reboot --after-boot    in a unit of every host")]
    Unlock(UnlockArguments),
    /// Show the state of the fleet, or of a standalone gate. If that does not work, name cause and remedy, and exit with 1.
    #[command(
        after_help = "Examples:\n  weir status\n  weir --node edge-2 status            with the problems of that host"
    )]
    Status,
    /// List every limit and action, summed over the fleet.
    #[command(
        after_help = "Examples:\n  weir limits --json | jq '.limits[].admitted'\n  \
                      weir limits --top 3                with the heaviest sources\n\n\
                      Sources are those of the answering node, estimated from sampled \
                      packets of the last 10 to 20 seconds. A network (/24, /16, /48, /32) is \
                      listed if no longer prefix explains its traffic. A flood from random \
                      sources appears as \"(unlisted)\". Of more than 256 limits with \
                      traffic, only those with the most are tracked."
    )]
    Limits(Limits),
    /// List every limit on every node: share, floor, traffic, remaining lease.
    #[command(after_help = "Example: weir nodes")]
    Nodes,
    /// Watch limits, routes, nodes and the heaviest clients on a full screen.
    #[command(
        after_help = "Examples:\n  weir top                              ? lists the keys, q quits\n  \
                      weir top --json --ticks 1 --limit dns  one line, with every node's share of dns\n\n\
                      With --json it prints a line for each tick. NO_COLOR disables colours. \
                      Sources are those of the answering node."
    )]
    Top(Top),
    /// Print the requests and calls that gates refuse, as they happen.
    Tail(Tail),
    /// Explain how the answering node treats a source of packets, or its gate a request or a call.
    #[command(after_help = "Examples:\n  weir explain 198.51.100.7\n  \
                      weir --node edge-2 explain 2001:db8::7\n  \
                      weir explain GET https://api.example.net/v1/orders -H \"x-api-key: $KEY\"\n  \
                      weir explain POST https://api.example.net/v1/chat --body prompt.json\n  \
                      weir explain send-sms phone=+15550100\n\n\
                      Requests and calls are neither sent nor counted.\n\
                      Each node answers for itself: --node asks the one that receives the source's packets. Rates \
                      are estimates from sampled packets. Management traffic passes before limits \
                      apply.")]
    Explain(Explain),
    /// Create the secret that closes a fleet.
    #[command(subcommand, after_help = "Example: weir secret new")]
    Secret(Secret),
    /// Create a development CA, and certificates for nodes, gates and operators.
    #[command(subcommand, after_help = "Example: weir cert ca --out weir-ca")]
    Cert(Cert),
    /// Show the traffic that a file would have limited, from the hosts' recorded demand or from an access log.
    #[command(after_help = "Examples:\n  weir replay limits.toml\n  \
                      weir replay old.toml --save monday.json && weir replay new.toml --demand monday.json\n  \
                      weir replay edge.toml --log access.log\n\n\
                      Each host records the demand for each limit during the last ten minutes, \
                      second by second, and longer while it is constant. The node asks all members. A \
                      fleet is replayed as one bucket. For keyed limits, the heaviest sources of the \
                      answering node are used. Numbers in brackets are from limits in shadow mode.")]
    Replay(Replay),
    /// Enforce a packet limits file on this host alone, without ZooKeeper, until interrupted.
    #[command(after_help = "Examples:\n  sudo weir run limits.toml\n  \
                      sudo weir run --iface eth0 --iface eth1 limits.toml\n  \
                      weir run --dry-run limits.toml\n\n\
                      Many network cards interrupt their link for some seconds when native XDP starts or ends; \
                      `--xdp-mode tc` avoids that.\n\n\
                      With `version = 2`, a changed file is in force within a second. If it has errors, the \
                      old one stays.")]
    Run(Run),
    /// Limit the requests to a server, or serve a requests file, without root and ZooKeeper, until interrupted.
    #[command(
        after_help = "Examples:\n  weir gate --to http://127.0.0.1:9000 --rate \"2 requests/min\"\n  \
                      weir gate --to 9000 --rate 10r/s --print > edge.toml\n  \
                      weir gate edge.toml\n  \
                      weir gate edge.toml --listen [::]:8080\n  \
                      WEIR_PEERS=gate-1:7947,gate-2:7947 weir gate edge.toml   share limits with gates that have the same secret\n\n\
                      It prints the address of its console, which shows the traffic.\n\n\
        If the file has an [[action]] at the start, applications can call 127.0.0.1:9603 with a Redis \
                      client, and 127.0.0.1:9602 over HTTP. A [[flag]] opens the second port too. \
                      [api] in a gate file sets other addresses.\n\n\
                      A changed file is in force within a second. If it has errors, the old one stays."
    )]
    Gate(Gate),
    /// Print a shell script that completes commands and options.
    #[command(after_help = "Example: weir completions bash > /etc/bash_completion.d/weir")]
    Completions(Completions),
    /// Write the manual pages for packages.
    #[command(hide = true)]
    Manual(Manual),
}

#[derive(Args, Debug)]
pub(crate) struct File {
    /// The packet limits file, requests file or regions file; - for standard input.
    #[arg(value_name = "FILE")]
    pub(crate) file: Source,
}

#[derive(Args, Debug)]
pub(crate) struct Apply {
    /// The packet limits file, requests file or regions file; - for standard input.
    #[arg(value_name = "FILE")]
    pub(crate) file: Source,
    /// Show the changes without making them.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Refuse unless this revision is active; 0 means that there is no policy yet.
    #[arg(long, value_name = "REVISION")]
    pub(crate) expected_version: Option<u64>,
    /// Roll back unless `weir confirm` follows within this time, 1 s to 1 day.
    #[arg(long, value_parser = confirmation, value_name = "DURATION", conflicts_with = "dry_run")]
    pub(crate) confirm_within: Option<Duration>,
    /// Apply a file that drops the counts of a quota of an hour or more, or locks API keys out. For a regions file also:
    /// let the source's data replace this fleet's, or let a removed region go on alone.
    #[arg(long)]
    pub(crate) force: bool,
    /// For a regions file: the fleet of this region is gone for good. If it still runs, the world may exceed its limits.
    /// Repeat the flag for several.
    #[arg(long, value_parser = region_name, value_name = "NAME", conflicts_with = "to")]
    pub(crate) powered_off: Vec<String>,
    /// For a regions file: take this fleet out of its world at once, without the other regions. It then admits the whole
    /// of each worldwide limit.
    #[arg(long, requires = "force", conflicts_with_all = ["powered_off", "to"])]
    pub(crate) leave: bool,
    #[command(flatten)]
    pub(crate) rollout: Rollout,
}

/// One of a fleet's two policy documents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Document {
    #[default]
    Packets,
    Requests,
}

impl Document {
    /// Returns its name in messages.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Packets => "the packet limits",
            Self::Requests => "the requests file",
        }
    }
}

/// A kind of file with a schema.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum SchemaKind {
    Requests,
    Packets,
    Regions,
    Gate,
    Node,
}

#[derive(Args, Debug)]
pub(crate) struct DocumentChoice {
    /// The packet limits or the requests file. Each has its own revisions [default: packets].
    #[arg(long, value_name = "DOCUMENT", ignore_case = true)]
    pub(crate) document: Option<Document>,
}

#[derive(Args, Debug)]
pub(crate) struct Confirm {
    #[command(flatten)]
    pub(crate) choice: DocumentChoice,
    /// Confirm only this revision. Default: any revision that waits for it.
    #[arg(value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) version: Option<u64>,
}

#[derive(Args, Debug)]
pub(crate) struct Drain {
    /// The member's name or UUID.
    #[arg(value_name = "NODE")]
    pub(crate) node: String,
    /// Undo: give it a share again.
    #[arg(long)]
    pub(crate) undo: bool,
}

#[derive(Args, Debug)]
pub(crate) struct Remove {
    /// The member's name or UUID.
    #[arg(value_name = "NODE")]
    pub(crate) node: String,
    /// The host is powered off, so do not wait for its answer.
    #[arg(long)]
    pub(crate) powered_off: bool,
}

/// `weir lock`.
#[derive(Args, Debug)]
pub(crate) struct LockArguments {
    /// The lock's name: 1 to 100 letters, digits, `.`, `_` and `-`. Or a path in ZooKeeper, below one of
    /// `[locks] paths` in the node file.
    #[arg(value_name = "NAME")]
    pub(crate) name: String,
    /// Give up if the lock is not free within this time. Default: wait as long as necessary.
    /// A number without a unit is seconds.
    #[arg(long, short = 'w', value_parser = wait, value_name = "DURATION", conflicts_with = "no_wait")]
    pub(crate) wait: Option<Duration>,
    /// Give up at once if the lock is not free.
    #[arg(long, short = 'n', aliases = ["nonblock", "nb"])]
    no_wait: bool,
    /// Exit code if the lock was not free.
    #[arg(long, short = 'E', default_value = "75", value_name = "CODE")]
    pub(crate) if_busy: u8,
    /// Number of holders at once [default: the number that the lock had last, or 1].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) slots: Option<u32>,
    /// Move this host's share of the budgets to other hosts while it holds the lock. Needs the operators'
    /// socket.
    #[arg(long)]
    pub(crate) drain: bool,
    /// Let the host keep the lock after the command, also over a reboot, until `weir unlock`.
    #[arg(long)]
    pub(crate) keep: bool,
    /// Free a kept lock after this time, at least 5s [default: never].
    #[arg(long, value_parser = at_most, value_name = "DURATION", requires = "keep")]
    pub(crate) at_most: Option<Duration>,
    /// Run nothing if a command with this key has succeeded under this lock, on any host.
    #[arg(long, value_name = "KEY")]
    pub(crate) once: Option<String>,
    /// Time for the command between SIGTERM and SIGKILL, if the lock is lost [default: 5s, or less if ZooKeeper's
    /// sessions are short].
    #[arg(long, value_parser = timeout, value_name = "DURATION")]
    pub(crate) kill_after: Option<Duration>,
    /// Free the lock when the command itself ends. Processes that it has started go on without the lock, and may run
    /// beside the next holder.
    #[arg(long, short = 'o')]
    pub(crate) close: bool,
    /// Does nothing: it is the default of `flock`.
    #[arg(long = "exclusive", short = 'x', hide = true)]
    _is_exclusive: bool,
    /// Run this line with $SHELL, or else /bin/sh, in place of a command after `--`.
    #[arg(
        long = "command",
        short = 'c',
        value_name = "LINE",
        conflicts_with = "words"
    )]
    script: Option<OsString>,
    /// The command and its arguments, without a shell.
    #[arg(
        value_name = "COMMAND",
        required_unless_present = "script",
        last = true
    )]
    words: Vec<OsString>,
}

impl LockArguments {
    /// Returns the program and its arguments.
    pub(crate) fn command(&self) -> Vec<OsString> {
        let shell = std::env::var_os("SHELL").filter(|shell| !shell.is_empty());
        match &self.script {
            Some(line) => vec![
                shell.unwrap_or_else(|| "/bin/sh".into()),
                "-c".into(),
                line.clone(),
            ],
            None => self.words.clone(),
        }
    }

    /// Returns the time to wait for the lock; `None` is for ever.
    pub(crate) fn patience(&self) -> Option<Duration> {
        if self.no_wait {
            Some(Duration::ZERO)
        } else {
            self.wait
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct LocksArguments {
    /// List only this lock.
    #[arg(value_name = "NAME")]
    pub(crate) name: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct UnlockArguments {
    /// The lock's name.
    #[arg(value_name = "NAME")]
    pub(crate) name: String,
    /// The holder, as `weir locks` shows it. Default: this host, or else the only holder.
    #[arg(value_name = "HOST")]
    pub(crate) holder: Option<String>,
    /// Wait until this node is ready, then free the slot that this host keeps. Succeeds if it keeps none.
    #[arg(long, conflicts_with_all = ["holder", "force"])]
    pub(crate) after_boot: bool,
    /// Take the lock away at once, although its command may still run.
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Args, Debug)]
pub(crate) struct Rollback {
    #[command(flatten)]
    pub(crate) choice: DocumentChoice,
    /// The revision to restore. Default: the previous one.
    #[arg(value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) version: Option<u64>,
}

#[derive(Args, Debug)]
pub(crate) struct Limits {
    /// Show the N heaviest sources and networks of each packet limit on the answering node, and the N most refused and
    /// nearest keys of each request limit on all gates.
    #[arg(
        long,
        value_name = "N",
        num_args = 0..=1,
        default_missing_value = "5",
        value_parser = clap::value_parser!(u32).range(1..=100)
    )]
    pub(crate) top: Option<u32>,
    #[command(subcommand)]
    pub(crate) command: Option<LimitsCommand>,
}

#[derive(Args, Debug)]
pub(crate) struct Top {
    /// Interval between two ticks, 100 ms to 1 h.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = interval)]
    pub(crate) interval: Duration,
    /// End after this number of ticks.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) ticks: Option<u64>,
    /// Tick again as soon as the last answer is drawn, to measure the time for a tick.
    #[arg(long, hide = true, conflicts_with = "json")]
    pub(crate) flat_out: bool,
    /// Start with this limit: every node's share of it, and its heaviest sources.
    #[arg(long, value_name = "NAME")]
    pub(crate) limit: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct Replay {
    /// The packet limits file or requests file to test; - for standard input.
    #[arg(value_name = "FILE")]
    pub(crate) file: Source,
    /// Use demand from this file instead of asking the fleet.
    #[arg(long, value_name = "RECORD")]
    pub(crate) demand: Option<Source>,
    /// Save the demand to this file.
    #[arg(long, value_name = "RECORD")]
    pub(crate) save: Option<PathBuf>,
    /// For a requests file: the gates' access log; - for standard input [default: /var/log/weir/access.log].
    #[arg(long, value_name = "LOG")]
    pub(crate) log: Option<Source>,
}

#[derive(Args, Debug)]
pub(crate) struct Run {
    /// A network interface on which limits are enforced; repeat the flag for several [default: those of the default
    /// routes].
    #[arg(long, value_name = "IF")]
    pub(crate) iface: Vec<String>,
    /// Print the hook that each interface would get, and what native XDP would need; attach nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// The packet limits file.
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// The hook of the limiter; auto is native XDP where that works, and tc otherwise [default: auto].
    #[arg(long, value_name = "MODE", value_parser = ["auto", "native", "tc", "generic"])]
    pub(crate) xdp_mode: Option<String>,
    /// Mount point of bpffs. It is mounted if necessary.
    #[arg(long, value_name = "DIR")]
    pub(crate) bpffs: Option<PathBuf>,
    /// Number of slots in the table of keys, for limits with `per`: a power of two [default:
    /// 1048576].
    #[arg(long, value_name = "N", value_parser = slots)]
    pub(crate) table_slots: Option<u32>,
    /// A directory that keeps bans and known sources for the next run. Without it they end with this one.
    #[arg(long, value_name = "DIR")]
    pub(crate) state_dir: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct Gate {
    /// The requests file: routes, actions, services, authentication and limits.
    #[arg(value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// In place of a file: forward all requests to this URL, HOST:PORT or local port. Repeat it for several servers.
    #[arg(long, value_name = "URL")]
    pub(crate) to: Vec<String>,
    /// With --to: the limit for each client address, such as "100 requests/min" or 10r/s [default: no limit].
    #[arg(long, value_name = "RATE", requires = "to")]
    pub(crate) rate: Option<String>,
    /// Print the requests file for which --to and --rate stand, and exit.
    #[arg(long, requires = "to")]
    pub(crate) print: bool,
    /// The address for HTTP [default: 127.0.0.1:8080].
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) listen: Option<String>,
    /// A gate file, for HTTPS, the ports for applications, trusted proxies, peers, logs and metrics.
    #[arg(long, value_name = "GATE_FILE")]
    pub(crate) config: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct Completions {
    /// The shell.
    #[arg(value_name = "SHELL")]
    pub(crate) shell: clap_complete::Shell,
}

#[derive(Args, Debug)]
pub(crate) struct Manual {
    /// The output directory.
    #[arg(value_name = "DIRECTORY", required_unless_present = "markdown")]
    pub(crate) directory: Option<PathBuf>,
    /// Print the reference of commands instead.
    #[arg(long, conflicts_with = "directory")]
    markdown: bool,
}

/// `weir secret`.
#[derive(Subcommand, Debug)]
pub(crate) enum Secret {
    /// Write a new secret, which only its owner can read. An existing file is never replaced.
    #[command(
        after_help = "Example: weir secret new && scp -p /etc/weir/fleet.secret edge-2:/etc/weir/\n\n\
                      Every host of a fleet, and every region of a world, needs a copy of the same file."
    )]
    New {
        /// The file [default: that of --secret-file].
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
    },
}

/// `weir cert`.
#[derive(Subcommand, Debug)]
pub(crate) enum Cert {
    /// Create a CA: ca.pem for all hosts, and ca.key, which must stay secret.
    #[command(after_help = "Example: weir cert ca --out weir-ca")]
    Ca(CertCa),
    /// Create a node's certificate: NAME.pem and NAME.key. The host also needs a copy of ca.pem.
    #[command(after_help = "Example:\n  \
                      weir cert node edge-1 --id $(ssh edge-1 weir-node --identity) --ca-dir weir-ca\n\n\
                      On the host, /etc/weir/node.toml names the files:\n  \
                      [grpc] tls = { ca_file = \"…/ca.pem\", certificate_file = \"…/edge-1.pem\", key_file = \"…/edge-1.key\" }\n\
                      They belong to root and the daemon's group: chgrp weir, chmod 0640.")]
    Node(CertNode),
    /// Create a gate's certificate: NAME.pem and NAME.key. Only other gates accept it.
    #[command(after_help = "Example:\n  \
                      weir cert gate edge-1-gate --id $(ssh edge-1 weir-node --identity) --ca-dir weir-ca\n\n\
                      On the host, [peers.tls] in /etc/weir/gate.toml names the files. They belong to root \
                      and the gate's group: chgrp weir-gate, chmod 0640.")]
    Gate(CertNode),
    /// Create an operator's certificate with a role: NAME.pem and NAME.key.
    #[command(
        after_help = "Examples:\n  weir cert operator ada --role operate --ca-dir weir-ca\n  \
                      weir cert operator prometheus --role read --days 30 --ca-dir weir-ca"
    )]
    Operator(CertOperator),
}

#[derive(Args, Debug)]
pub(crate) struct CertCa {
    /// Output directory. It is created if necessary.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) out: PathBuf,
    /// Validity of the certificate.
    #[arg(long, value_name = "DAYS", default_value_t = 3_650, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    pub(crate) days: u32,
}

#[derive(Args, Debug)]
pub(crate) struct CertNode {
    /// Name of the files.
    #[arg(value_name = "NAME", value_parser = file_name)]
    pub(crate) name: String,
    /// The node's identity, a UUID. `weir-node --identity` prints it on the host.
    #[arg(long, value_name = "UUID")]
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) signing: Signing,
}

#[derive(Args, Debug)]
pub(crate) struct CertOperator {
    /// Name of the files.
    #[arg(value_name = "NAME", value_parser = file_name)]
    pub(crate) name: String,
    /// read: view the fleet; operate: change it as well.
    #[arg(long, value_name = "ROLE", value_parser = ["read", "operate"])]
    pub(crate) role: String,
    #[command(flatten)]
    pub(crate) signing: Signing,
}

#[derive(Args, Debug)]
pub(crate) struct Signing {
    /// Directory of ca.pem and ca.key.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) ca_dir: PathBuf,
    /// Output directory. It is created if necessary.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) out: PathBuf,
    /// Validity of the certificate. Replace its files with new ones before it ends; daemons load
    /// them without a restart.
    #[arg(long, value_name = "DAYS", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    pub(crate) days: u32,
}

/// Parses a file name without directories.
fn file_name(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_name = (1..=63).contains(&text.len()) && text.bytes().all(is_allowed);
    if !is_name || text.starts_with('.') || text == "ca" {
        return Err("expected 1 to 63 letters, digits, -, _ and ., other than `ca`".to_owned());
    }
    Ok(text.to_owned())
}

fn region_name(text: &str) -> Result<String, String> {
    if !is_region_name(text) {
        return Err(format!(
            "expected 1 to {MAX_NAME_BYTES} lower-case letters, digits and -"
        ));
    }
    Ok(text.to_owned())
}

fn timeout(text: &str) -> Result<Duration, String> {
    quantity::duration(text).map_err(|complaint| complaint.to_string())
}

/// Parses a duration, or seconds without a unit as `flock` takes them.
fn wait(text: &str) -> Result<Duration, String> {
    match text.parse::<f64>() {
        Ok(seconds) => timeout(&format!("{seconds}s")),
        Err(_) => timeout(text),
    }
}

fn at_most(text: &str) -> Result<Duration, String> {
    let time = timeout(text)?;
    if time >= MIN_KEEPING_TIME {
        Ok(time)
    } else {
        Err(format!("expected at least {MIN_KEEPING_TIME:?}"))
    }
}

fn confirmation(text: &str) -> Result<Duration, String> {
    let within = timeout(text)?;
    if (MIN_CONFIRMATION_TIME..=MAX_CONFIRMATION_TIME).contains(&within) {
        Ok(within)
    } else {
        Err(String::from("expected 1s to 24h"))
    }
}

fn slots(text: &str) -> Result<u32, String> {
    let number = quantity::whole(text).map_err(|complaint| complaint.to_string())?;
    u32::try_from(number).map_err(|_| String::from("expected at most 134217728"))
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = timeout(text)?;
    if (MIN_INTERVAL..=MAX_INTERVAL).contains(&interval) {
        Ok(interval)
    } else {
        Err(String::from("expected 100ms to 1h"))
    }
}
