//! Reads the output of `cargo metadata`.

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::shell;

/// Returns the description of the workspace's own packages.
pub(crate) fn read() -> Result<Value> {
    let printed = shell::output(&mut shell::cargo("metadata --no-deps --format-version 1"))?;
    serde_json::from_str(&printed).context("cargo metadata")
}

/// Returns the elements of an array; none for any other value.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a path of `cargo metadata` relative to the workspace.
pub(crate) fn relative(metadata: &Value, path: &Value) -> Option<String> {
    let path = path
        .as_str()?
        .strip_prefix(metadata["workspace_root"].as_str()?)?;
    Some(path.trim_start_matches('/').to_owned())
}
