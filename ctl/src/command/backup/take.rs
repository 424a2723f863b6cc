//! `weir backup`.

use std::{
    fs::{self, File},
    io::{self, IsTerminal as _, Write as _},
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::ExitCode,
};

use anyhow::{Context as _, ensure};
use nix::unistd::geteuid;
use serde::Serialize;
use tokio::time::timeout;
use weir_proto::{
    admin::v1::{self, backups_client::BackupsClient},
    backup::{Assembly, MAX_PART_BYTES},
};
use weir_system::durable;

use super::file::{self, MAX_FILE_BYTES};
use crate::{
    cli::{Backup, Cli},
    client::{self, ClientError},
    closed_pipe,
    command::{WRONG_USAGE, print_json, with_runtime},
    table::printable,
};

/// The output of `--json`.
#[derive(Serialize)]
struct Taken {
    ok: bool,
    file: String,
    fleet: String,
    taken_at_ms: i64,
    znodes: usize,
    bytes: usize,
    contains_secrets: bool,
}

/// Writes a backup of the fleet.
pub(in crate::command) fn take(cli: &Cli, arguments: &Backup) -> anyhow::Result<ExitCode> {
    let is_piped = arguments.file == Path::new("-");
    if is_piped && (cli.json || io::stdout().is_terminal()) {
        eprintln!(
            "weir: a backup has secrets, and goes neither to a terminal nor into --json; name a file"
        );
        return Ok(ExitCode::from(WRONG_USAGE));
    }
    let backup = with_runtime(receive(cli))?;
    let mut taken = Taken {
        ok: true,
        file: arguments.file.display().to_string(),
        fleet: backup.fleet.clone(),
        taken_at_ms: backup.taken_at_ms,
        znodes: backup.znodes.len(),
        bytes: 0,
        contains_secrets: true,
    };
    let text = file::encode(backup);
    taken.bytes = text.len();
    ensure!(
        text.len() as u64 <= MAX_FILE_BYTES,
        "the backup would have more than {MAX_FILE_BYTES} bytes, and could not be restored"
    );
    let name = printable(&taken.file);
    let written = match is_piped {
        true => io::stdout().write_all(text.as_bytes()),
        false => replace(&arguments.file, &text),
    };
    if written
        .as_ref()
        .is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
    {
        return Ok(ExitCode::from(closed_pipe::EXIT_CODE));
    }
    written.with_context(|| format!("cannot write {name}"))?;
    if cli.json {
        print_json(&taken)?;
    } else if !is_piped {
        println!(
            "saved {} znodes of the fleet {} in {name}; it contains secrets, so only its owner may read it",
            taken.znodes,
            printable(&taken.fleet)
        );
    }
    Ok(ExitCode::SUCCESS)
}

async fn receive(cli: &Cli) -> anyhow::Result<v1::Backup> {
    let channel = client::channel(cli, cli.timeout).await?;
    let mut client = BackupsClient::new(channel).max_decoding_message_size(MAX_PART_BYTES);
    let parts = client.take(v1::TakeBackupRequest {}).await;
    let mut parts = parts.map_err(ClientError::from)?.into_inner();
    let mut assembly = Assembly::default();
    loop {
        let next = timeout(cli.timeout, parts.message())
            .await
            .or(Err(ClientError::TimedOut))?;
        match next.map_err(ClientError::from)? {
            Some(part) => assembly.add(part)?,
            None => return Ok(assembly.finish()?),
        }
    }
}

/// Replaces a file at once by one with the mode 0600, so that a failure leaves the earlier backup. A symbolic link
/// is refused, since another user of the directory could aim it at any file.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other("it exists, and is not a regular file"));
    }
    durable::replace_with(path, text.as_bytes(), check_private)
}

/// Returns an error unless the file is this process's own, since the directory may be open to others.
fn check_private(file: &File) -> io::Result<()> {
    let found = file.metadata()?;
    let is_private = found.uid() == geteuid().as_raw() && found.mode() & 0o077 == 0;
    if is_private && found.len() == 0 {
        return Ok(());
    }
    Err(io::Error::other(
        "other users could read a file in this directory; choose another one",
    ))
}
