//! A port for applications.

use super::Api;
use crate::serving::listen::{Closing, Stream};

/// Serves one connection.
pub(super) async fn connection(_stream: Stream, _api: Api, _closing: Closing) {}
