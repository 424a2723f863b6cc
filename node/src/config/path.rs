//! Paths of files and directories.

pub(super) use weir_model::file::host::absolute_path;
