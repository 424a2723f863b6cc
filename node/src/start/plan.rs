//! The hooks that a start would choose, for `--dry-run` and `--check`.

use std::process::ExitCode;

use weir_loader::{Hook, LoadOptions, Plan};
use weir_model::Nanos;

use super::options::load_options;
use crate::config::NodeConfig;

/// Prints the plan of a node file. A file may be checked on another host, so nothing in it is an error.
pub fn print_plan(config: &NodeConfig) {
    if config.interfaces.is_empty() {
        return;
    }
    match weir_loader::plan(&load_options(config, None, Nanos::NEVER)) {
        Ok(plan) => print!("{}", text(&plan)),
        Err(error) => println!("on this host: {error}"),
    }
}

/// Prints the plan of `weir run`. Succeeds if every interface would get a hook.
pub(super) fn dry_run(options: &LoadOptions, json: bool) -> anyhow::Result<ExitCode> {
    let plan = weir_loader::plan(options)?;
    if json {
        let interfaces = plan.interfaces.iter();
        let interfaces = interfaces.map(|one| serde_json::json!({ "name": one.name, "hook": name(one.hook), "reason": one.reason }));
        println!(
            "{}",
            serde_json::json!({ "interfaces": Vec::from_iter(interfaces), "problems": plan.problems })
        );
    } else {
        print!("{}", text(&plan));
    }
    let is_whole =
        !plan.interfaces.is_empty() && plan.interfaces.iter().all(|one| one.hook.is_some());
    Ok(if is_whole {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn name(hook: Option<Hook>) -> &'static str {
    hook.map_or("none", Hook::name)
}

/// Returns a line for each interface, with an indented line for each part of its reason.
fn text(plan: &Plan) -> String {
    let mut text = String::new();
    for interface in &plan.interfaces {
        text += &format!("{}: {}\n", interface.name, name(interface.hook));
        for part in interface.reason.split_terminator("; ") {
            text += &format!("    {part}\n");
        }
    }
    text.extend(
        plan.problems
            .iter()
            .map(|problem| format!("problem: {problem}\n")),
    );
    text
}
