//! The data that regions copy from each other.

mod bans;
mod documents;

pub(crate) use bans::{BanCopiesService, copy_bans};
pub(crate) use documents::{DocumentsService, copy_documents, differences};
