//! The first page of help, which groups the commands by task.

use clap::{
    Command, CommandFactory as _, FromArgMatches as _, Parser as _,
    error::{ContextKind, ContextValue},
};

use super::Cli;

/// The titles of the groups, with their commands.
pub(crate) const GROUPS: [(&str, &[&str]); 7] = [
    ("Start on one host", &["gate", "run"]),
    (
        "See the traffic",
        &["status", "top", "limits", "tail", "explain"],
    ),
    (
        "Change the policy",
        &[
            "check",
            "diff",
            "replay",
            "apply",
            "confirm",
            "rollback",
            "history",
            "experiment",
        ],
    ),
    (
        "Manage clients",
        &["key", "customer", "usage", "ban", "unban", "bans"],
    ),
    (
        "Operate the fleet",
        &[
            "nodes", "voters", "drain", "remove", "secret", "cert", "backup", "restore",
        ],
    ),
    (
        "Coordinate services",
        &["lock", "locks", "unlock", "register"],
    ),
    ("Get help", &["help", "completions", "schema"]),
];
/// The length of the longest name. All groups have their descriptions in the same column.
const NAME_WIDTH: usize = "completions".len();

/// Parses the command line, or exits with help or with an error.
pub(crate) fn parse() -> Cli {
    // The groups take milliseconds to lay out, which only a request for help should cost.
    Cli::try_parse()
        .or_else(|_| Cli::from_arg_matches(&grouped().try_get_matches()?))
        .unwrap_or_else(|error| with_advice(error).exit())
}

/// Replaces the similar name that clap suggests for a command of other products.
fn with_advice(mut error: clap::Error) -> clap::Error {
    let typed = error
        .get(ContextKind::InvalidSubcommand)
        .map(ToString::to_string);
    let advice = match typed.as_deref() {
        Some("version") => "`weir --version` prints the release",
        Some("reload" | "restart") => {
            "`weir gate` and `weir run` follow their files, and `weir apply FILE` changes a fleet; after a change of the gate \
             file, run `systemctl reload weir-gate`"
        }
        Some("init") => "`weir gate --to URL --rate RATE --print` prints a first file",
        Some("validate") => "`weir check FILE` checks a file",
        _ => return error,
    };
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![advice.into()]),
    );
    error
}

/// Returns the command with its groups. clap has one list of commands, so each group is laid out as a command.
fn grouped() -> Command {
    let mut all = Cli::command();
    all.build();
    let style = all.get_styles().get_header();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (title, names) in GROUPS {
        let commands = names.iter().filter_map(|name| {
            Some(
                Command::new(format!("{name:NAME_WIDTH$}"))
                    .about(all.find_subcommand(name)?.get_about()?.clone()),
            )
        });
        let mut group = Command::new("")
            .subcommands(commands)
            .disable_help_subcommand(true)
            .max_term_width(super::MAX_HELP_WIDTH)
            .help_template("{subcommands}");
        template += &format!("{style}{title}:{style:#}\n{}\n", group.render_help().ansi());
    }
    Cli::command().help_template(format!(
        "{template}{style}Options:{style:#}\n{{options}}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_listed_once() {
        let mut command = grouped();
        let help = command.render_help().to_string();
        for one in command.get_subcommands().filter(|one| !one.is_hide_set()) {
            assert_eq!(
                help.matches(&format!("\n  {} ", one.get_name())).count(),
                1,
                "{one} in:\n{help}"
            );
        }
    }
}
