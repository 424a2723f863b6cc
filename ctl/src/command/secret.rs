//! `weir secret`.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, bail};
use serde::Serialize;
use weir_system::durable;
use weir_tls::FleetSecret;

use super::print_json;
use crate::cli::{Cli, Secret};

#[derive(Serialize)]
struct Created {
    file: PathBuf,
}

/// Writes a new secret file.
pub(super) fn run(cli: &Cli, Secret::New { file }: &Secret) -> anyhow::Result<ExitCode> {
    let named = file.as_ref().or(cli.certificates.secret_file.as_ref());
    let file = named.map_or(Path::new(FleetSecret::DEFAULT_PATH), PathBuf::as_path);
    let name = file.display();
    if file == "-" {
        bail!("a secret is never printed; name a file for it");
    }
    let secret = FleetSecret::generate().context("the system has no random numbers")?;
    let directory = file.parent().unwrap_or(file);
    let advice = || format!("cannot create {name}; become root, or name another file");
    fs::create_dir_all(directory).with_context(advice)?;
    match durable::create(file, secret.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            bail!(
                "{name} exists and is not replaced; to change a fleet's secret, begin with a new file under another name"
            )
        }
        created => created.with_context(advice)?,
    }
    if cli.json {
        print_json(&Created {
            file: file.to_owned(),
        })?;
    } else {
        println!(
            "created {name}; every host of a fleet needs the same secret, in a file with the mode 0600"
        );
    }
    Ok(ExitCode::SUCCESS)
}
