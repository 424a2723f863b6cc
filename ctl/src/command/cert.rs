//! `weir cert`: a development authority and its certificates.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, bail};
use serde::Serialize;
use weir_model::NodeId;
use weir_system::durable;
use weir_tls::{
    Role,
    issue::{Authority, Subject},
};

use super::print_json;
use crate::{
    cli::{Cert, CertCa, CertNode, Cli, Signing},
    number::counted,
};

const DAY: Duration = Duration::from_secs(86_400);
/// Mode of a new directory.
const DIRECTORY_MODE: u32 = 0o700;
const AUTHORITY_CERTIFICATE: &str = "ca.pem";
const AUTHORITY_KEY: &str = "ca.key";

/// The created files.
#[derive(Serialize)]
struct CreatedFiles {
    certificate: PathBuf,
    key: PathBuf,
    days: u32,
}

pub(super) fn run(cli: &Cli, arguments: &Cert) -> anyhow::Result<ExitCode> {
    let made = match arguments {
        Cert::Ca(arguments) => authority(arguments)?,
        Cert::Node(arguments) => issue_for_host(Subject::Node, arguments)?,
        Cert::Gate(arguments) => issue_for_host(Subject::Gate, arguments)?,
        Cert::Operator(arguments) => {
            let role = match arguments.role.as_str() {
                "operate" => Role::Operate,
                _ => Role::Read,
            };
            issue(Subject::Operator(role), &arguments.name, &arguments.signing)?
        }
    };
    if cli.json {
        print_json(&made)?;
    } else {
        println!("certificate  {}", made.certificate.display());
        println!("key          {}", made.key.display());
        println!("valid for    {}", counted(made.days as usize, "day"));
    }
    Ok(ExitCode::SUCCESS)
}

fn authority(arguments: &CertCa) -> anyhow::Result<CreatedFiles> {
    let authority = Authority::create(DAY * arguments.days)?;
    let certificate = arguments.out.join(AUTHORITY_CERTIFICATE);
    let key = arguments.out.join(AUTHORITY_KEY);
    write_both(
        (&certificate, authority.certificate()),
        (&key, &authority.key()),
    )?;
    Ok(CreatedFiles {
        certificate,
        key,
        days: arguments.days,
    })
}

fn issue_for_host(
    subject: fn(NodeId) -> Subject,
    arguments: &CertNode,
) -> anyhow::Result<CreatedFiles> {
    let id = arguments.id.trim();
    let host = id.parse().map(NodeId).map_err(|_| {
        anyhow::anyhow!("--id {id:?} is not a UUID; `weir-node --identity` prints it on the host")
    })?;
    issue(subject(host), &arguments.name, &arguments.signing)
}

fn issue(subject: Subject, name: &str, signing: &Signing) -> anyhow::Result<CreatedFiles> {
    let read = |file: &str| {
        let path = signing.ca_dir.join(file);
        fs::read_to_string(&path).with_context(|| {
            format!(
                "{}: `weir cert ca --out {}` creates an authority",
                path.display(),
                signing.ca_dir.display()
            )
        })
    };
    let authority = Authority::from_pem(&read(AUTHORITY_CERTIFICATE)?, &read(AUTHORITY_KEY)?)?;
    let issued = authority.issue(subject, name, DAY * signing.days)?;
    let certificate = signing.out.join(format!("{name}.pem"));
    let key = signing.out.join(format!("{name}.key"));
    write_both((&certificate, &issued.certificate), (&key, &issued.key))?;
    Ok(CreatedFiles {
        certificate,
        key,
        days: signing.days,
    })
}

/// Writes the key first, since existing keys must not be overwritten.
fn write_both(certificate: (&Path, &str), key: (&Path, &str)) -> anyhow::Result<()> {
    if let Some(directory) = certificate.0.parent() {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(DIRECTORY_MODE);
        builder
            .create(directory)
            .with_context(|| directory.display().to_string())?;
    }
    if let Some(there) = [key.0, certificate.0]
        .into_iter()
        .find(|path| path.exists())
    {
        bail!(
            "{} exists and is not overwritten; remove it, or choose another --out",
            there.display()
        );
    }
    for (path, text) in [key, certificate] {
        durable::create(path, text.as_bytes()).with_context(|| path.display().to_string())?;
    }
    Ok(())
}
