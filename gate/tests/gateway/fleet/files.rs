//! The files in a gate's state directory, when they cannot be written or are damaged.

use std::fs;

use super::hosts::Fleet;
use crate::gateway::support::{Gate, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_write_of_the_keys_is_repeated() {
    let block = |gate: Gate| {
        gate.write(
            "state/requests/obstacle",
            "a directory in place of the file",
        );
        gate
    };
    let fleet = Fleet::<1>::start("", block).await;
    let gate = &fleet.gates[0];
    gate.logs("cannot save the document and the keys").await;
    let copy = gate.directory().join("state/requests");
    fs::remove_dir_all(&copy).unwrap();
    until("the copy is written", async || copy.is_file()).await;
}
