//! Builds the files of a release: archives, Debian packages, the chart, and their checksums.

use std::{
    env::consts::ARCH,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use serde_json::json;

use crate::{
    arm64, output, package, programs,
    setup::{self, Need},
    shell,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The programs that need no kernel program.
const PORTABLE: [&str; 3] = ["weir", "weir-gate", "ratelimit"];
/// Files of the workspace that every archive has.
const TEXTS: [&str; 4] = [
    "CHANGELOG.md",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "deploy/examples",
];
/// Maximum size of the package and of the rate limit service's program. A larger one fails the release.
const MAX_BYTES: u64 = 20_000_000;

/// Options of a release.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Do not run the gateway's tutorial with the programs for arm64, which needs root
    #[arg(long)]
    skip_tutorial: bool,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
}

/// Builds everything into `target/dist`.
pub(crate) fn run(options: &Options) -> Result<()> {
    ensure!(
        ARCH == "x86_64",
        "releases are built on x86_64, and this is {ARCH}; `cargo xtask package` works here"
    );
    let chart = fs::read_to_string(shell::root().join("deploy/helm/Chart.yaml"))?;
    ensure!(
        chart.contains(&format!(
            "\nversion: {VERSION}\nappVersion: \"{VERSION}\"\n"
        )),
        "deploy/helm/Chart.yaml has another version than {VERSION}"
    );
    let mut needs = vec![Need::Debian, Need::BpfCompiler, Need::Packager, Need::Arm64];
    if !options.skip_tutorial {
        needs.extend([Need::Kernel, Need::Namespaces, Need::Documents, Need::Envoy]);
    }
    setup::run(&needs)?;
    // A missing library should fail before the long builds.
    setup::arm64_library()?;
    let release = Release {
        files: shell::emptied(shell::beside("dist")?)?,
        scratch: shell::emptied(shell::beside("dist-scratch")?)?,
    };

    output::heading("x86_64");
    let build = "build --release --locked --package weir-node --package weir-gate --package weir";
    shell::run(&mut shell::cargo(build))?;
    let all = [&PORTABLE[..], &["weir-node"]].concat();
    release.add_archive("x86_64", &shell::beside("release")?, &all)?;
    release.add_package(&package::run(&package::Options::default())?)?;

    output::heading("arm64");
    let built = arm64::build("release", &all)?;
    let arm64 = release.add_archive("aarch64", &built, &all)?;
    release.add_package(&package::for_arm64(&built)?)?;
    if !options.skip_tutorial {
        output::heading("the gateway's tutorial on arm64");
        run_tutorial(&arm64, &release.scratch)?;
    }

    release.add_chart()?;
    let files = release.add_checksums()?;
    output::success(&format!("released in {}", release.files.display()));
    files
        .iter()
        .for_each(|file| output::note(&file.display().to_string()));
    if options.json {
        println!("{}", json!({ "directory": release.files, "files": files }));
    }
    Ok(())
}

/// The directories of a release in the making.
struct Release {
    files: PathBuf,
    scratch: PathBuf,
}

impl Release {
    /// Packs the stripped programs of an architecture, and returns the archive.
    fn add_archive(&self, architecture: &str, built: &Path, programs: &[&str]) -> Result<PathBuf> {
        let name = format!("weir-{VERSION}-{architecture}-linux");
        let content = shell::emptied(self.scratch.join(&name))?;
        for program in programs {
            let mut strip = Command::new(format!("{architecture}-linux-gnu-strip"));
            shell::run(
                strip
                    .arg(built.join(program))
                    .arg("-o")
                    .arg(content.join(program)),
            )?;
        }
        check_size(&content.join("ratelimit"))?;
        shell::run(shell::command("cp").arg("-R").args(TEXTS).arg(&content))?;
        self.pack(&name, &format!("{name}.tar.gz"))
    }

    fn add_package(&self, package: &Path) -> Result<()> {
        check_size(package)?;
        shell::run(Command::new("cp").arg(package).arg(&self.files))
    }

    fn add_chart(&self) -> Result<()> {
        shell::run(
            shell::command("cp")
                .args(["-R", "deploy/helm"])
                .arg(self.scratch.join("weir")),
        )?;
        self.pack("weir", &format!("weir-{VERSION}.tgz")).map(drop)
    }

    /// Packs a directory of `scratch`, without the owner and the umask of this machine.
    fn pack(&self, directory: &str, archive: &str) -> Result<PathBuf> {
        let archive = self.files.join(archive);
        let mut tar = Command::new("tar");
        tar.args(
            "--create --gzip --sort=name --owner=0 --group=0 --mode=u=rwX,go=rX --file".split(' '),
        );
        shell::run(tar.arg(&archive).arg(directory).current_dir(&self.scratch))?;
        Ok(archive)
    }

    /// Writes `SHA256SUMS`, and returns the files in it.
    fn add_checksums(&self) -> Result<Vec<PathBuf>> {
        let mut files = package::files_below(&self.files)?;
        files.sort();
        let sums = shell::output(
            Command::new("sha256sum")
                .args(&files)
                .current_dir(&self.files),
        )?;
        fs::write(self.files.join("SHA256SUMS"), sums)?;
        Ok(files)
    }
}

fn check_size(file: &Path) -> Result<()> {
    let bytes = file.metadata()?.len();
    let described = format!("{} has {:.1} MB", file.display(), bytes as f64 / 1e6);
    ensure!(
        bytes < MAX_BYTES,
        "{described}; expected less than {MAX_BYTES} bytes"
    );
    output::success(&described);
    Ok(())
}

/// Runs the documents of the gateway and of the rate limit service with the programs of an archive, under `qemu-user`.
fn run_tutorial(archive: &Path, scratch: &Path) -> Result<()> {
    let emulator = setup::unpacked("qemu-user-static", "usr/bin/qemu-aarch64-static")?;
    let launchers = shell::emptied(scratch.join("launchers"))?;
    for program in PORTABLE {
        // `weir gate` would start a `weir-gate` in its own directory without the emulator.
        let directory = shell::emptied(launchers.join(format!("{program}.d")))?;
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--strip-components=1", "--wildcards", "--file"]);
        shell::run(
            tar.arg(archive)
                .arg(format!("*/{program}"))
                .current_dir(directory),
        )?;
        let launcher = launchers.join(program);
        let script = format!(
            "#!/bin/sh\nexec \"$WEIR_EMULATOR\" -L /usr/aarch64-linux-gnu \"$0.d/{program}\" \"$@\"\n"
        );
        fs::write(&launcher, script).context(program)?;
        fs::set_permissions(&launcher, fs::Permissions::from_mode(0o755))?;
    }
    programs::build(&["weir-chaos"])?;
    let mut documents = Command::new(shell::beside("debug")?.join("weir-chaos"));
    documents
        .args([
            "documents",
            "docs/start/gateway.md",
            "docs/start/envoy.md",
            "--programs",
        ])
        .arg(launchers);
    shell::run(
        documents
            .env("WEIR_EMULATOR", emulator)
            .current_dir(shell::root()),
    )
}
