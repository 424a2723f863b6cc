//! `weir voters`.

use std::process::ExitCode;

use weir_proto::admin::v1;

use super::{ask, print_json};
use crate::{
    FAILED,
    cli::Cli,
    table::{Align, Cell, Table, Tone, output_has_colour},
    view::Voters,
};

/// Lists the voters. Fails if less than a majority is live, or if nothing shows which are.
pub(super) fn run(cli: &Cli) -> anyhow::Result<ExitCode> {
    let reply = ask(cli, async |mut client| {
        client.status(v1::StatusRequest {}).await
    })?;
    // The latest registrations that this host has read may be outdated.
    let is_unknown = reply.lacks_leader && reply.lacks_zookeeper();
    let voters = Voters::from(reply);
    if cli.json {
        print_json(&voters)?;
    } else if is_unknown {
        println!(
            "NO COMMITS here: this host has neither a leader nor ZooKeeper, so it cannot tell which voters run"
        );
    } else {
        print!("{}", summary(&voters, output_has_colour()));
    }
    Ok(if voters.live >= voters.majority && !is_unknown {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(FAILED)
    })
}

fn summary(voters: &Voters, has_colour: bool) -> String {
    if voters.voters.is_empty() {
        return String::from("no voters: this host runs alone, or the fleet has no leader yet\n");
    }
    let columns = [
        ("VOTER", Align::Left),
        ("ADDRESS", Align::Left),
        ("STATE", Align::Left),
    ];
    let mut table = Table::new(&columns, has_colour);
    for voter in &voters.voters {
        table.row([
            voter.node.name.clone().into(),
            voter.node.address.clone().into(),
            match voter.live {
                true => Cell::new("live", Tone::Good),
                false => Cell::new("gone", Tone::Bad),
            },
        ]);
    }
    let (live, all, needed) = (voters.live, voters.voters.len(), voters.majority);
    let verdict = if live >= needed {
        "commits continue"
    } else {
        "NO COMMITS: hosts fall to their floors or kept shares until more voters are back"
    };
    format!("{table}\n{live} of {all} live, {needed} needed: {verdict}\n")
}
