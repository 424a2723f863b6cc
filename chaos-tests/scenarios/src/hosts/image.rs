//! The root file system of an emulated machine, as an archive for its kernel.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result};
use weir_chaos_arguments::hosts::Machine;

use crate::{command, deployment::repository, process, receiver};

/// The modules of every machine. Those that its kernel has built in are left out.
const BASIC_MODULES: &str = "virtio_pci virtio_net sch_ingress cls_bpf";
/// The further modules for every kind of interface.
const MORE_MODULES: &str = "e1000 vmxnet3 bonding 8021q bridge veth ip_gre ipip wireguard xfrm_user xfrm_interface \
    esp4 crypto_null authenc echainiv";
/// The programs of xdp-filter, which it reads from this directory.
const FILTERS: &str = "/usr/lib/x86_64-linux-gnu/bpf";
/// The C library of the cross compiler.
const ARM64_LIBRARIES: &str = "/usr/aarch64-linux-gnu/lib";

/// Returns a path below the directory of the unpacked tools.
pub(super) fn tool(path: impl AsRef<Path>) -> PathBuf {
    repository().join("target/tools").join(path)
}

/// Builds the archive in a directory, and returns its path.
pub(super) fn build(machine: Machine, directory: &Path) -> Result<PathBuf> {
    let root = Root(directory.join("root"));
    for path in [
        "proc", "sys", "dev", "run", "tmp", "var/run", "var/lib", "modules",
    ] {
        fs::create_dir_all(root.0.join(path))?;
    }
    fs::set_permissions(root.0.join("tmp"), fs::Permissions::from_mode(0o1777))?;
    let kernel = tool(machine.kernel_directory());
    root.copy(&kernel.join("bin/busybox"), "bin/busybox")?;
    root.write("init", include_bytes!("init.sh"))?;
    root.write("etc/machine-id", b"0123456789abcdef0123456789abcdef\n")?;
    let mut modules = BASIC_MODULES.to_owned();
    if machine == Machine::Arm64 {
        root.add_arm64_programs()?;
    } else {
        root.add_programs()?;
    }
    if matches!(machine, Machine::Oldest | Machine::Newer) {
        root.add_neighbours()?;
        modules += &format!(" {MORE_MODULES}");
    }
    let mut added = Vec::new();
    for module in modules.split(' ') {
        root.add_module(&kernel, module, &mut added)?;
    }
    // The unprivileged daemon reads files, whatever the umask is here.
    let pack = "chmod -R a+rX . && find . | \"$0\" cpio -o -H newc -R 0:0 -F ../root.cpio";
    let busybox = tool(Machine::Oldest.kernel_directory()).join("bin/busybox");
    command::run(
        Command::new("sh")
            .args(["-c", pack])
            .arg(busybox)
            .current_dir(&root.0),
    )?;
    fs::remove_dir_all(&root.0)?;
    Ok(directory.join("root.cpio"))
}

/// Returns the only file below a directory whose name matches a pattern of `find`; `None` if there is none.
pub(super) fn find(directory: &Path, pattern: &str) -> Result<Option<PathBuf>> {
    let found = command::run(
        Command::new("find")
            .arg(directory)
            .args(["-type", "f", "-name", pattern]),
    )?;
    Ok(found.lines().next().map(PathBuf::from))
}

/// The directory that becomes the root.
struct Root(PathBuf);

impl Root {
    fn add_programs(&self) -> Result<()> {
        for name in ["weir", "weir-node"] {
            let program = process::program(name)?;
            self.add_stripped("strip", &program)?;
            self.add_libraries(&program)?;
        }
        Ok(())
    }

    fn add_arm64_programs(&self) -> Result<()> {
        let built = repository().join("target/arm64/aarch64-unknown-linux-gnu/debug");
        for name in ["weir", "weir-node"] {
            self.add_stripped("aarch64-linux-gnu-strip", &built.join(name))?;
        }
        for library in [
            "ld-linux-aarch64.so.1",
            "libc.so.6",
            "libm.so.6",
            "libgcc_s.so.1",
        ] {
            self.copy(
                &Path::new(ARM64_LIBRARIES).join(library),
                &format!("lib/{library}"),
            )?;
        }
        Ok(())
    }

    /// Adds the tools that make the interfaces, and the other programs on them.
    fn add_neighbours(&self) -> Result<()> {
        let installed = command::run(Command::new("which").args(["ip", "tc", "bpftool"]))?;
        let unpacked = [
            tool("wireguard-tools/usr/bin/wg"),
            tool("xdp-tools/usr/sbin/xdp-filter"),
        ];
        for program in installed.lines().map(PathBuf::from).chain(unpacked) {
            self.copy(&program, &in_path(&program))?;
            self.add_libraries(&program)?;
        }
        for filter in fs::read_dir(FILTERS).context(FILTERS)? {
            let path = filter?.path();
            self.copy(&path, &path.to_string_lossy())?;
        }
        self.write("neighbours.o", receiver::object())?;
        self.write("interfaces.sh", include_bytes!("interfaces.sh"))
    }

    /// Adds a program without its symbols, which the emulated processor would have to unpack.
    fn add_stripped(&self, strip: &str, program: &Path) -> Result<()> {
        command::run(
            Command::new(strip)
                .arg(program)
                .arg("-o")
                .arg(self.place(&in_path(program))?),
        )
        .map(drop)
    }

    fn add_libraries(&self, program: &Path) -> Result<()> {
        let listed = command::run(Command::new("ldd").arg(program))?;
        let mut libraries = listed
            .split_whitespace()
            .filter(|word| word.starts_with('/'));
        libraries.try_for_each(|library| self.copy(Path::new(library), library))
    }

    /// Adds a module after those that it needs. The names of the files have the order of loading.
    fn add_module(&self, kernel: &Path, name: &str, added: &mut Vec<String>) -> Result<()> {
        if added.iter().any(|one| one == name) {
            return Ok(());
        }
        let Some(path) = find(kernel, &format!("{name}.ko*"))? else {
            return Ok(());
        };
        let code = Command::new("xz")
            .args(["--decompress", "--stdout", "--force"])
            .arg(&path)
            .output();
        let code = code.context("cannot run xz")?.stdout;
        let needed = code
            .split(|byte| *byte == 0)
            .find_map(|text| text.strip_prefix(b"depends="));
        for needed in String::from_utf8_lossy(needed.unwrap_or_default()).split_terminator(',') {
            self.add_module(kernel, needed, added)?;
        }
        added.push(name.to_owned());
        self.write(&format!("modules/{:02}-{name}.ko", added.len()), &code)
    }

    fn copy(&self, source: &Path, place: &str) -> Result<()> {
        let copied = fs::copy(source, self.place(place)?);
        copied
            .map(drop)
            .with_context(|| source.display().to_string())
    }

    fn write(&self, place: &str, content: &[u8]) -> Result<()> {
        let path = self.place(place)?;
        fs::write(&path, content)?;
        Ok(fs::set_permissions(
            path,
            fs::Permissions::from_mode(0o755),
        )?)
    }

    /// Returns the path for a file, and creates its directory.
    fn place(&self, place: &str) -> Result<PathBuf> {
        let path = self.0.join(place.trim_start_matches('/'));
        fs::create_dir_all(path.parent().unwrap_or(&self.0))?;
        Ok(path)
    }
}

fn in_path(program: &Path) -> String {
    format!(
        "usr/bin/{}",
        program.file_name().unwrap_or_default().display()
    )
}
