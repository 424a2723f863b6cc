//! The packages of the workspace, as `cargo metadata` describes them.

use serde_json::Value;

use crate::metadata::{list, relative};

/// All members of the workspace.
#[derive(Debug)]
pub(super) struct Workspace {
    pub packages: Vec<Package>,
}

/// A member of the workspace.
#[derive(Debug)]
pub(super) struct Package {
    pub name: String,
    /// Its folder in the workspace, with a final slash.
    pub folder: String,
    /// The packages that it is built from.
    pub dependencies: Vec<String>,
    /// The further packages that its tests are built from.
    pub test_dependencies: Vec<String>,
    pub targets: Vec<Target>,
}

/// A library, a program, or a program of tests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Target {
    pub package: String,
    /// The folder of that package.
    pub folder: String,
    /// Cargo's word for it, such as `lib`, `bin` or `test`.
    pub kind: String,
    pub name: String,
    /// The path of its first source file in the workspace.
    pub root: String,
    pub has_tests: bool,
    pub has_examples: bool,
    /// True if it is built only with further features.
    pub needs_features: bool,
}

impl Workspace {
    pub(super) fn of(metadata: &Value) -> Self {
        let packages = list(&metadata["packages"]).iter();
        Self {
            packages: packages
                .map(|package| Package::of(metadata, package))
                .collect(),
        }
    }

    /// Returns a member; `None` for a library from the registry.
    pub(super) fn package(&self, name: &str) -> Option<&Package> {
        self.packages.iter().find(|package| package.name == name)
    }

    /// Returns the innermost package whose folder has a file.
    pub(super) fn owner(&self, path: &str) -> Option<&Package> {
        let above = self
            .packages
            .iter()
            .filter(|package| path.starts_with(&package.folder));
        above.max_by_key(|package| package.folder.len())
    }
}

impl Package {
    fn of(metadata: &Value, package: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let dependencies = |of_tests: bool| {
            let all = list(&package["dependencies"]).iter();
            let wanted = all.filter(|dependency| (dependency["kind"] == "dev") == of_tests);
            wanted.map(|dependency| text(&dependency["name"])).collect()
        };
        let manifest = relative(metadata, &package["manifest_path"]).unwrap_or_default();
        let folder = manifest.trim_end_matches("Cargo.toml");
        let target = |target: &Value| Target {
            package: text(&package["name"]),
            folder: folder.to_owned(),
            kind: text(&target["kind"][0]),
            name: text(&target["name"]),
            root: relative(metadata, &target["src_path"]).unwrap_or_default(),
            has_tests: target["test"] == true,
            has_examples: target["doctest"] == true,
            needs_features: !list(&target["required-features"]).is_empty(),
        };
        Self {
            name: text(&package["name"]),
            folder: folder.to_owned(),
            dependencies: dependencies(false),
            test_dependencies: dependencies(true),
            targets: list(&package["targets"]).iter().map(target).collect(),
        }
    }

    /// Returns the folder of its integration tests.
    pub(super) fn tests_folder(&self) -> String {
        format!("{}tests/", self.folder)
    }
}

impl Target {
    /// Returns the path of the module in a file of this target, such as `gateway::proxy::http2`.
    pub(super) fn module_in(&self, file: &str) -> Option<String> {
        let folder = self.root.strip_suffix("main.rs")?;
        let module = file.strip_prefix(folder)?.strip_suffix(".rs")?;
        Some(module.trim_end_matches("/mod").replace('/', "::"))
    }

    /// Returns true for a program of integration tests.
    pub(super) fn is_test_program(&self) -> bool {
        self.kind == "test"
    }
}
