//! `weir-node`: enforces the fleet's limits on this host.
#![forbid(unsafe_code)]

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, anyhow};
use clap::{Args, CommandFactory as _, Parser, Subcommand};
use weir_abi::maps;
use weir_language::FileKind;
use weir_loader::Sizes;
use weir_node::{
    config::{self, Host, NodeConfig, Overrides},
    logs,
    privileges::{Account, Unprivileged},
    start::{
        self, LimitsFile,
        systemd::{self, NeedsOperator},
    },
    version::Commit,
};

/// Wrong usage, or an invalid configuration.
const EXIT_USAGE: u8 = 2;
/// The commit that this program is built from; see `build.rs`.
const COMMIT: Commit = Commit::last_in(include!(concat!(env!("OUT_DIR"), "/commit.rs")));

/// The daemon of a Weir host. Enforces limits in XDP or at tc, and shares their budgets with the fleet.
#[derive(Parser, Debug)]
#[command(name = "weir-node", version, args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    daemon: DaemonArgs,
}

const EXAMPLES: &str = "Examples:
  weir-node --config /etc/weir/node.toml            run in the foreground
  weir-node --config /etc/weir/node.toml --check    check the node file, and exit
  weir-node --config /etc/weir/node.toml --identity print the node's identity, for its certificate
  weir-node --config /etc/weir/node.toml --detach   remove the program from the interfaces, and exit
  weir-node run --limits limits.toml                enforce limits on one host, without ZooKeeper

Exit codes: 0 stopped, the kernel still enforces the limits; 1 failed; 2 wrong usage or configuration.";

#[derive(Subcommand, Debug)]
enum Command {
    /// Enforce a limits file on one host, without a fleet, until interrupted.
    Run(RunArgs),
    /// Write the manual page, for packages.
    #[command(hide = true)]
    Manual {
        /// The output directory.
        #[arg(value_name = "DIRECTORY")]
        directory: PathBuf,
    },
}

#[derive(Args, Debug)]
struct DaemonArgs {
    /// The node file.
    #[arg(long, value_name = "FILE", default_value = config::DEFAULT_PATH)]
    config: PathBuf,
    /// Check the node file and print every problem, and the hook that each interface would get; then exit.
    #[arg(long)]
    check: bool,
    /// Print the identity of this node, a UUID, then exit. `weir cert node` needs it.
    #[arg(long, conflicts_with_all = ["check", "detach"])]
    identity: bool,
    /// Remove the program from the interfaces and delete its pins, then exit. No limits apply afterwards. Many
    /// network cards interrupt the link for seconds, now and when the next start attaches the program: BGP and
    /// BFD sessions may end.
    #[arg(long, conflicts_with = "check")]
    detach: bool,
    /// Load this version's programs beside the running ones, then exit. The next start then takes over within a lease.
    #[arg(long, conflicts_with_all = ["check", "detach", "detach_all", "identity"])]
    preload: bool,
    /// Like --detach, for every interface that has Weir's program. It reads no node file.
    #[arg(long, conflicts_with_all = ["check", "config", "detach", "identity"])]
    detach_all: bool,
    #[command(flatten)]
    overrides: Overrides,
}

#[derive(Args, Debug)]
struct RunArgs {
    /// An interface to enforce limits on; repeat the flag for several [default: those of the default routes].
    #[arg(long, value_name = "IF", value_delimiter = ',')]
    iface: Vec<String>,
    /// Print the hook that each interface would get, and what native XDP would need; attach nothing.
    #[arg(long)]
    dry_run: bool,
    /// The limits file. With `version = 2` it is read again when it changes, and on SIGHUP.
    #[arg(long, value_name = "FILE")]
    limits: PathBuf,
    /// The point in the packet's path at which the limiter runs.
    #[arg(long, value_name = "MODE", default_value = "auto")]
    xdp_mode: config::XdpMode,
    /// The mount point of bpffs, which is mounted if it is not yet.
    #[arg(long, value_name = "DIR", default_value = config::DEFAULT_BPFFS)]
    bpffs: PathBuf,
    /// Slots of the table of keys, for limits with `per`: a power of two. Each takes 8 bytes.
    #[arg(long, value_name = "N", default_value_t = Sizes::default().key_slots, value_parser = table_slots)]
    table_slots: u32,
    /// The path of the local socket for `weir`.
    #[arg(long, value_name = "PATH", default_value = config::DEFAULT_SOCKET)]
    admin_socket: PathBuf,
    /// A directory that keeps bans for the next run. Without it they end with this one.
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
    /// Print one line of JSON each second instead of text.
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    logs::start();
    let cli = Cli::parse();
    let outcome = match cli.command {
        Some(Command::Run(run)) => run_alone(run),
        Some(Command::Manual { directory }) => manual(&directory),
        None => daemon(cli.daemon),
    };
    match outcome {
        Ok(code) => code,
        Err(error) => {
            tracing::error!("{}", text(&error));
            if systemd::prevents_restart(&error) {
                return ExitCode::from(EXIT_USAGE);
            }
            ExitCode::FAILURE
        }
    }
}

/// Joins an error and its sources, without those that it already contains.
fn text(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

fn daemon(args: DaemonArgs) -> anyhow::Result<ExitCode> {
    if args.detach_all {
        let bpffs = args
            .overrides
            .bpffs
            .unwrap_or_else(|| config::DEFAULT_BPFFS.into());
        start::detach_all(Path::new(&bpffs))?;
        return Ok(ExitCode::SUCCESS);
    }
    if args.check || args.identity {
        sigpipe::reset();
    }
    let Some(config) = read_config(&args.config, &args.overrides).context(NeedsOperator)? else {
        return Ok(ExitCode::from(EXIT_USAGE));
    };
    if args.check {
        if let Err(error) = start::Protection::read(&config) {
            eprintln!("{}: error: {}", args.config.display(), text(&error));
            return Ok(ExitCode::from(EXIT_USAGE));
        }
        println!("{}: no errors", args.config.display());
        start::print_plan(&config);
    } else if args.identity {
        println!("{}", config.node.id);
    } else if args.preload {
        start::preload(&config)?;
    } else if args.detach {
        start::detach(&config)?;
    } else {
        start::serve(&config, COMMIT)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes `weir-node.8`, generated from the definition of the command line.
fn manual(directory: &Path) -> anyhow::Result<ExitCode> {
    fs::create_dir_all(directory).with_context(|| directory.display().to_string())?;
    let page = clap_mangen::Man::new(Cli::command()).section("8");
    page.generate_to(directory)
        .with_context(|| format!("cannot write to {}", directory.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Reads the node file, and prints every problem. Returns `None` if one is an error.
fn read_config(path: &Path, overrides: &Overrides) -> anyhow::Result<Option<NodeConfig>> {
    let text = read_text(
        path,
        FileKind::Node,
        "create a node file, or select another one with --config",
    )?;
    let host = Host {
        machine_id: fs::read_to_string("/etc/machine-id").ok(),
        name: nix::unistd::gethostname()
            .ok()
            .and_then(|name| name.into_string().ok()),
        account: Account::of_name,
    };
    let checked = config::check(&text, &host, overrides).expecting(FileKind::Node, &text);
    for problem in &checked.problems {
        logs::print_problem(path, problem);
    }
    Ok(checked.value)
}

/// Reads the text of a file. `advice` is added to the error if that fails.
fn read_text(path: &Path, kind: FileKind, advice: &str) -> anyhow::Result<String> {
    let name = path.display();
    let bytes = weir_system::bounded::read(path, kind.max_bytes()).map_err(|error| match error
        .kind()
    {
        io::ErrorKind::FileTooLarge => anyhow!("{name}: {error}, the maximum for {}", kind.title()),
        _ => anyhow!(error).context(format!("cannot read {name}; {advice}")),
    })?;
    weir_language::decoded(bytes).map_err(|error| anyhow!("{name}:{}: {error}", error.line()))
}

fn table_slots(text: &str) -> Result<u32, String> {
    let found = weir_language::quantity::whole(text).map_err(|complaint| complaint.to_string())?;
    let found = u32::try_from(found).unwrap_or(u32::MAX);
    let bounds = maps::MIN_KEY_SLOTS as u32..=maps::MAX_KEY_SLOTS as u32;
    if !found.is_power_of_two() || !bounds.contains(&found) {
        let (least, most) = (bounds.start(), bounds.end());
        let nearest = found.clamp(*least, *most).next_power_of_two();
        return Err(format!(
            "expected a power of two from {least} to {most}; write {nearest}"
        ));
    }
    Ok(found)
}

fn run_alone(args: RunArgs) -> anyhow::Result<ExitCode> {
    let interfaces = match config::interfaces_of_flags(&args.iface) {
        Ok(interfaces) => interfaces,
        Err(problem) => {
            eprintln!("error: --iface: {problem}");
            return Ok(ExitCode::from(EXIT_USAGE));
        }
    };
    let text = read_text(
        &args.limits,
        FileKind::Packets,
        "name an existing limits file",
    )?;
    // The unprivileged daemon must be able to read the lists, also when they change.
    let check = || LimitsFile::check(&args.limits, text).ok();
    let limits = match args.dry_run && !nix::unistd::geteuid().is_root() {
        true => check(),
        false => Unprivileged::choose(None)?.run_as_user(check)?,
    };
    let Some(limits) = limits else {
        return Ok(ExitCode::from(EXIT_USAGE));
    };
    let alone = start::Alone {
        interfaces,
        limits,
        mode: args.xdp_mode,
        bpffs: args.bpffs,
        sizes: Sizes {
            key_slots: args.table_slots,
            ..Sizes::default()
        },
        admin_socket: args.admin_socket,
        state_dir: args.state_dir,
        json: args.json,
    };
    if args.dry_run {
        sigpipe::reset();
        return alone.dry_run();
    }
    start::alone(&alone)
}
