//! Builds the Debian package: programs, units, the manual, examples.

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result};
use clap::Args;

use crate::{
    output,
    setup::{self, Need},
    shell,
};

/// Version of the package, with Debian's revision.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-1");
const HOMEPAGE: &str = env!("CARGO_PKG_REPOSITORY");
const LICENCES: &str = env!("CARGO_PKG_LICENSE");
/// Packaged programs, which have the names of their crates.
pub(crate) const PROGRAMS: [&str; 3] = ["weir-node", "weir-gate", "weir"];
/// Shells, with the places of their completions.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/weir"),
    ("zsh", "usr/share/zsh/vendor-completions/_weir"),
    ("fish", "usr/share/fish/vendor_completions.d/weir.fish"),
];
/// Units in `deploy/systemd`.
const UNITS: [&str; 5] = [
    "weir-node.service",
    "weir-gate.service",
    "weir-gate.socket",
    "weir-gate-api.socket",
    "weir-unlock-reboot.service",
];
/// The place of the gate file, which the operator may change.
const HOST_FILE: &str = "etc/weir/gate.toml";
/// The libraries of the programs for arm64, in the versions of Debian 12, whose cross compiler links them.
/// `dpkg-shlibdeps` could find lower bounds only where those packages are installed.
const ARM64_LIBRARIES: &str = "libc6 (>= 2.36), libgcc-s1 (>= 12)";
/// The manual, with the files to which it links. They keep their paths below `/usr/share/doc/weir`.
const DOCUMENTS: [&str; 7] = [
    "README.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "docs",
    "deploy",
];
/// The options of `dpkg-deb` for a release. Only the dictionary of the highest level spans the programs, which share much code.
const RELEASE_COMPRESSION: &str = "-Zxz -z9";
/// Scripts in `deploy/debian`.
const SCRIPTS: [&str; 4] = ["preinst", "postinst", "prerm", "postrm"];

/// Options of the package.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Package the programs of a development build, which tests install
    #[arg(long)]
    pub(crate) development: bool,
}

/// Builds missing parts and the package, and returns its path.
pub(crate) fn run(options: &Options) -> Result<PathBuf> {
    setup::run(&[Need::BpfCompiler, Need::Packager])?;
    let (profile, directory, compression) = if options.development {
        ("dev", "debug", "-Znone")
    } else {
        ("release", "release", RELEASE_COMPRESSION)
    };
    shell::run(&mut build(profile))?;

    let tree = Tree::empty(shell::beside("debian")?)?;
    let built = shell::beside(directory)?;
    tree.add_all(&built, "strip", &built)?;
    let architecture = shell::output(Command::new("dpkg").arg("--print-architecture"))?;
    tree.pack(compression, architecture.trim(), &tree.libraries()?)
}

/// Packages the programs for arm64 in a directory, after the release for this machine was built. Returns the path.
pub(crate) fn for_arm64(built: &Path) -> Result<PathBuf> {
    let tree = Tree::empty(shell::beside("debian-arm64")?)?;
    tree.add_all(built, "aarch64-linux-gnu-strip", &shell::beside("release")?)?;
    tree.pack(RELEASE_COMPRESSION, "arm64", ARM64_LIBRARIES)
}

/// Returns the command that builds the packaged programs with a profile of Cargo.
fn build(profile: &str) -> Command {
    // Other packages of the workspace would switch on features that are meant for tests.
    let mut build = shell::cargo("build --profile");
    build.arg(profile);
    for name in PROGRAMS {
        build.args(["--package", name, "--bin", name]);
    }
    build
}

/// The files of the package, at the places where it installs them.
struct Tree {
    /// Directory for the package and for intermediate files.
    directory: PathBuf,
    root: PathBuf,
}

impl Tree {
    fn empty(directory: PathBuf) -> Result<Self> {
        let root = shell::emptied(directory.join("weir"))?;
        Ok(Self { directory, root })
    }

    /// Adds the programs in `built`, and all other files. `runnable` has the same programs for this machine.
    fn add_all(&self, built: &Path, strip: &str, runnable: &Path) -> Result<()> {
        self.add_programs(built, strip)?;
        self.add_manual(runnable)
            .context("cannot generate manual pages and completions")?;
        self.add_documents()?;
        self.add_deployment()
    }

    fn add_programs(&self, built: &Path, strip: &str) -> Result<()> {
        for program in PROGRAMS {
            let place = self.place(&format!("usr/bin/{program}"))?;
            let mut strip = Command::new(strip);
            strip.args(["--strip-unneeded", "-o"]).arg(place);
            shell::run(strip.arg(built.join(program)))?;
        }
        Ok(())
    }

    /// Generates manual pages and completions with the programs themselves.
    fn add_manual(&self, runnable: &Path) -> Result<()> {
        let program = |name: &str| Command::new(runnable.join(name));
        let pages = self.root.join("pages");
        for name in PROGRAMS {
            shell::run(program(name).arg("manual").arg(&pages))?;
        }
        for page in files_below(&pages)? {
            let section = page.extension().context("a manual page has no section")?;
            let place = format!(
                "usr/share/man/man{}/{}.gz",
                section.display(),
                page.display()
            );
            self.compress(&pages.join(&page), &place)?;
        }
        fs::remove_dir_all(&pages)?;
        for (name, place) in COMPLETIONS {
            let script = shell::output(program("weir").args(["completions", name]))?;
            fs::write(self.place(place)?, script)?;
        }
        Ok(())
    }

    fn add_documents(&self) -> Result<()> {
        // A clone may have keys and data that git ignores. Sources without git have none.
        let listed = shell::listed_files().ok();
        for document in DOCUMENTS {
            let source = shell::root().join(document);
            let files = match source.is_dir() {
                true => Vec::from_iter(
                    files_below(&source)?
                        .iter()
                        .map(|file| format!("{document}/{}", file.display())),
                ),
                false => vec![document.to_owned()],
            };
            for file in files
                .iter()
                .filter(|file| listed.as_ref().is_none_or(|listed| listed.contains(file)))
            {
                self.copy(file, &format!("usr/share/doc/weir/{file}"))?;
            }
        }
        // Debian's policy has this name for release notes.
        self.compress(
            &shell::root().join("CHANGELOG.md"),
            "usr/share/doc/weir/NEWS.gz",
        )
    }

    fn add_deployment(&self) -> Result<()> {
        for unit in UNITS {
            let place = format!("usr/lib/systemd/system/{unit}");
            self.copy(&format!("deploy/systemd/{unit}"), &place)?;
        }
        self.copy(
            "deploy/systemd/weir.sysusers",
            "usr/lib/sysusers.d/weir.conf",
        )?;
        self.copy("deploy/debian/gate.toml", HOST_FILE)?;
        fs::write(self.place("DEBIAN/conffiles")?, format!("/{HOST_FILE}\n"))?;
        for example in files_below(&shell::root().join("deploy/examples"))? {
            let example = example.display();
            let place = format!("usr/share/doc/weir/examples/{example}");
            self.copy(&format!("deploy/examples/{example}"), &place)?;
        }
        let licence = fs::read_to_string(shell::root().join("LICENSE-APACHE"))?;
        let copyright = format!("Source: {HOMEPAGE}\nLicense: {LICENCES}\n\n{licence}");
        fs::write(self.place("usr/share/doc/weir/copyright")?, copyright)?;
        for script in SCRIPTS {
            self.copy(
                &format!("deploy/debian/{script}"),
                &format!("DEBIAN/{script}"),
            )?;
        }
        Ok(())
    }

    /// Writes the package, and returns its path.
    fn pack(&self, compression: &str, architecture: &str, libraries: &str) -> Result<PathBuf> {
        let mut bytes = 0;
        for file in files_below(&self.root)? {
            bytes += self.root.join(file).metadata()?.len();
        }
        let control = format!(
            "{}Version: {VERSION}\nArchitecture: {architecture}\nHomepage: {HOMEPAGE}\n\
             Installed-Size: {}\n",
            fs::read_to_string(shell::root().join("deploy/debian/control"))?
                .replace("${shlibs:Depends}", libraries),
            bytes.div_ceil(1024),
        );
        fs::write(self.place("DEBIAN/control")?, control)?;
        self.set_modes()?;
        let path = self
            .directory
            .join(format!("weir_{VERSION}_{architecture}.deb"));
        let mut pack = Command::new("dpkg-deb");
        pack.args(compression.split(' '))
            .args(["--root-owner-group", "--build"]);
        shell::output(pack.arg(&self.root).arg(&path))?;
        output::success(&format!("packaged: {}", path.display()));
        Ok(path)
    }

    /// Returns the packages with the shared libraries of the programs, as a part of `Depends`.
    fn libraries(&self) -> Result<String> {
        // The tool refuses to run outside a source package, though it needs nothing from one here.
        fs::create_dir_all(self.directory.join("debian"))?;
        fs::write(self.directory.join("debian/control"), "")?;
        let mut find = Command::new("dpkg-shlibdeps");
        find.arg("-O").current_dir(&self.directory);
        find.args(PROGRAMS.map(|program| self.root.join("usr/bin").join(program)));
        let printed = shell::output(&mut find)?;
        let (_, packages) = printed
            .split_once("shlibs:Depends=")
            .with_context(|| format!("dpkg-shlibdeps named no libraries: {printed}"))?;
        Ok(packages.trim().to_owned())
    }

    /// Sets the modes of all files and directories, which would otherwise depend on the user's umask.
    fn set_modes(&self) -> Result<()> {
        let set = |path: &Path, mode| {
            fs::set_permissions(self.root.join(path), fs::Permissions::from_mode(mode))
        };
        for file in files_below(&self.root)? {
            let is_script = SCRIPTS
                .iter()
                .any(|script| file == Path::new("DEBIAN").join(script));
            let is_program = is_script || file.starts_with("usr/bin");
            set(&file, if is_program { 0o755 } else { 0o644 })?;
            for directory in file.ancestors().skip(1) {
                set(directory, 0o755)?;
            }
        }
        Ok(())
    }

    fn compress(&self, source: &Path, place: &str) -> Result<()> {
        let mut gzip = Command::new("gzip");
        gzip.args(["--best", "--no-name", "--stdout"]).arg(source);
        shell::output(gzip.stdout(File::create(self.place(place)?)?)).map(drop)
    }

    /// Copies a file of the workspace.
    fn copy(&self, source: &str, place: &str) -> Result<()> {
        fs::copy(shell::root().join(source), self.place(place)?).context(source.to_owned())?;
        Ok(())
    }

    /// Returns the path for a file of the package, and creates its directory.
    fn place(&self, place: &str) -> Result<PathBuf> {
        let path = self.root.join(place);
        fs::create_dir_all(path.parent().unwrap_or(&self.root)).context(place.to_owned())?;
        Ok(path)
    }
}

/// Returns all files below a directory, relative to it.
pub(crate) fn files_below(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        if entry.file_type()?.is_dir() {
            files.extend(
                files_below(&entry.path())?
                    .iter()
                    .map(|file| name.join(file)),
            );
        } else {
            files.push(name);
        }
    }
    Ok(files)
}
