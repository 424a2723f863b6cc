//! `weir locks`.

use std::process::ExitCode;

use serde_json::{Value, json};
use weir_proto::locks::v1::{ListRequest, Lock, Place};

use crate::{
    cli::{Cli, LocksArguments},
    client::{ClientError, connect_to_locks},
    command::{print_json, with_runtime},
    number::{ago, span},
    table::{Align, Cell, Table, Tone, output_has_colour},
};

/// Prints the holders of locks, and those who wait.
pub(in crate::command) fn list(cli: &Cli, arguments: &LocksArguments) -> anyhow::Result<ExitCode> {
    let request = ListRequest {
        name: arguments.name.clone().unwrap_or_default(),
    };
    let locks = with_runtime(async {
        let mut client = connect_to_locks(&cli.address, cli.timeout).await?;
        let reply = client.list(request).await.map_err(ClientError::from)?;
        Ok(reply.into_inner().locks)
    })?;
    if cli.json {
        let locks: Vec<Value> = locks.iter().map(lock_json).collect();
        print_json(&json!({ "locks": locks }))?;
    } else if locks.is_empty() {
        println!("nobody holds a lock");
    } else {
        print!("{}", table(&locks));
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns each place, and true if it holds a slot.
fn places(lock: &Lock) -> impl Iterator<Item = (&Place, bool)> {
    let places = lock.places.iter().zip(0..);
    places.map(move |(place, index)| (place, index < lock.holders))
}

fn lock_json(lock: &Lock) -> Value {
    let places = places(lock).map(|(place, holds)| {
        json!({
            "holder": place.holder,
            "holds": holds,
            "since_ms": place.since_ms,
            "fence": place.fence,
            "left_behind": Some(&place.left_behind).filter(|names| !names.is_empty()),
            "kept": place.kept.map(|kept| json!({ "gone": kept.is_gone, "left_ms": kept.left_ms })),
        })
    });
    json!({ "name": lock.name, "slots": lock.slots.max(1), "places": places.collect::<Vec<_>>() })
}

fn table(locks: &[Lock]) -> Table {
    let columns = [
        ("LOCK", Align::Left),
        ("SLOTS", Align::Right),
        ("HOST", Align::Left),
        ("SINCE", Align::Right),
        ("STATE", Align::Left),
    ];
    let mut table = Table::new(&columns, output_has_colour());
    for lock in locks {
        for (place, holds) in places(lock) {
            table.row([
                lock.name.clone().into(),
                lock.slots.max(1).to_string().into(),
                place.holder.clone().into(),
                ago(place.since_ms).into(),
                state(place, holds),
            ]);
        }
    }
    table
}

fn state(place: &Place, holds: bool) -> Cell {
    let behind = match place.left_behind.as_str() {
        "" => String::new(),
        names => format!("; the command has ended, and left {names}"),
    };
    let Some(kept) = place.kept else {
        return if holds {
            format!("holds{behind}").into()
        } else {
            Cell::new("waits", Tone::Quiet)
        };
    };
    let left = kept
        .left_ms
        .map(|left| format!(", at most {} more", span(left)));
    let left = left.unwrap_or_default();
    if kept.is_gone {
        Cell::new(format!("keeps it{left}; the host is gone"), Tone::Bad)
    } else {
        format!("keeps it{left}{behind}").into()
    }
}
