//! The manual's reference of commands, generated from the definition of the command line.

use std::process::ExitCode;

use clap::{Arg, Command, CommandFactory as _};

use crate::cli::{Cli, GROUPS};

/// The parts of the page that the command line does not define.
const INTRODUCTION: &str = include_str!("reference.txt");

/// Prints the page as Markdown.
pub(super) fn print() -> ExitCode {
    let mut weir = Cli::command().disable_help_subcommand(true);
    weir.build();
    let groups = GROUPS.map(|(title, names)| {
        (
            title,
            Vec::from_iter(names.iter().filter_map(|name| weir.find_subcommand(name))),
        )
    });
    let mut index = String::from("| task | commands |\n| --- | --- |");
    for (title, commands) in &groups {
        let links = Vec::from_iter(
            commands
                .iter()
                .map(|name| format!("[{name}](#weir-{name})")),
        );
        index += &format!("\n| {title} | {} |", links.join(", "));
    }
    print!("{}", INTRODUCTION.replace("{index}", &index));
    println!("\n## Options of all commands");
    print_arguments(weir.get_arguments());
    for (title, commands) in groups {
        println!("\n## {title}");
        commands
            .into_iter()
            .for_each(|command| print_command("weir", command));
    }
    ExitCode::SUCCESS
}

fn print_command(parent: &str, command: &Command) {
    let name = format!("{parent} {command}");
    let about = command
        .get_long_about()
        .or(command.get_about())
        .unwrap_or_default();
    println!("\n### {name}\n\n{}", sentences(&about.to_string()));
    println!("\n```text\n{}\n```", command.clone().render_usage());
    print_arguments(
        command
            .get_arguments()
            .filter(|argument| !argument.is_global_set() && argument.get_id() != "help"),
    );
    let notes = command.get_after_help().unwrap_or_default().to_string();
    for paragraph in notes.split_terminator("\n\n") {
        if paragraph.starts_with("Example") || paragraph.contains("\n  ") {
            println!("\n```text\n{paragraph}\n```");
        } else {
            println!("\n{}", sentences(paragraph));
        }
    }
    for inner in command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set())
    {
        print_command(&name, inner);
    }
}

fn print_arguments<'c>(arguments: impl Iterator<Item = &'c Arg>) {
    for (index, argument) in arguments
        .filter(|argument| !argument.is_hide_set())
        .enumerate()
    {
        if index == 0 {
            println!("\n| argument | meaning |\n| --- | --- |");
        }
        let short = argument.get_short().map(|letter| format!("`-{letter}`, "));
        let cells = [
            format!("{}`{argument}`", short.unwrap_or_default()),
            meaning(argument),
        ];
        println!(
            "| {} |",
            cells.map(|cell| cell.replace('|', "\\|")).join(" | ")
        );
    }
}

fn meaning(argument: &Arg) -> String {
    let help = argument
        .get_long_help()
        .or(argument.get_help())
        .unwrap_or_default()
        .to_string();
    let mut text = sentences(&match help.split_once(" [default: ") {
        Some((start, default)) => {
            format!("{start}. Default: {}", default.trim_end_matches([']', '.']))
        }
        None => help,
    });
    let facts: [(_, Vec<String>); 3] = [
        (
            "Values",
            argument
                .get_possible_values()
                .iter()
                .map(|value| value.get_name().to_owned())
                .collect(),
        ),
        (
            "Default",
            argument
                .get_default_values()
                .iter()
                .map(|value| value.display().to_string())
                .collect(),
        ),
        (
            "Variable",
            argument
                .get_env()
                .iter()
                .map(|name| name.display().to_string())
                .collect(),
        ),
    ];
    for (title, values) in facts {
        if !values.is_empty() && argument.get_action().takes_values() {
            text += &format!(" {title}: `{}`.", values.join("`, `"));
        }
    }
    text
}

/// Returns a text on one line with its final full stop, which clap removes. Outside code, it escapes the signs of Markdown.
fn sentences(text: &str) -> String {
    let mut line = String::new();
    let mut is_code = false;
    for letter in text.trim_end_matches('.').chars() {
        is_code ^= letter == '`';
        if !is_code && "<*$\\".contains(letter) {
            line.push('\\');
        }
        line.push(if letter == '\n' { ' ' } else { letter });
    }
    line + "."
}
