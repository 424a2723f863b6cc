//! The problems of files whose latest edit is not in force.

use std::collections::BTreeMap;

use weir_model::names::join_names;
use weir_proto::admin::v1;
use weir_traffic::figures::{Figures, RejectedFile};

use crate::number::span;

/// Returns a problem for each file that the answering node has rejected.
pub(super) fn of_node(status: &v1::StatusReply) -> impl Iterator<Item = String> {
    let files = status.rejected_files.iter().cloned();
    files.map(
        |v1::RejectedFile {
             file,
             problem,
             since_ms,
         }| {
            described(
                "this node",
                &RejectedFile {
                    file,
                    problem,
                    since_ms,
                },
            )
        },
    )
}

/// Returns a problem for each file that gates have rejected. Gates with the same problem share a line.
pub(crate) fn of_gates(figures: &Figures) -> Vec<String> {
    let mut files = BTreeMap::new();
    for gate in &figures.gates {
        for rejected in &gate.rejected_files {
            let (_, hosts) = files
                .entry((&rejected.file, &rejected.problem))
                .or_insert((rejected, Vec::new()));
            hosts.extend(Some(&*gate.node).filter(|name| !name.is_empty()));
        }
    }
    let problems = files
        .into_values()
        .map(|(rejected, hosts)| match join_names(hosts) {
            Some(hosts) => described(&format!("the gate of {hosts}"), rejected),
            None => described("the gate", rejected),
        });
    problems.collect()
}

fn described(process: &str, rejected: &RejectedFile) -> String {
    format!(
        "{process} rejected {} {} ago, so its content is not in force: {}",
        rejected.file,
        span(rejected.since_ms),
        rejected.cause()
    )
}
