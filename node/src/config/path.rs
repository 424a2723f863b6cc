//! Paths of files and directories.

pub(super) use weir_language::host::absolute_path;
