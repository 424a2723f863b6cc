//! The view that counters have of a request or of an application's call.

use weir_counting::{Counting, Pipeline};
use weir_model::{prefix::Prefix, requests::RequestLimit};

/// A request or a call, as far as it selects counters.
pub(crate) trait Requester {
    fn counting(&self) -> &Counting;

    /// Returns the calls of its connection that are decided at the same time, if there can be any.
    fn pipeline(&self) -> Option<&Pipeline> {
        None
    }

    /// Returns the key of its own counter.
    fn key(&self, limit: &RequestLimit) -> String;

    /// Returns the key of its holder within that counter; `None` if it has no minimum.
    fn holder_key(&self, limit: &RequestLimit) -> Option<String>;

    /// Returns the plan that applies to it.
    fn plan(&self) -> Option<&str>;

    /// Returns the key that has `network` in place of all values that the client can make up.
    fn shared_key(&self, limit: &RequestLimit, network: Prefix) -> String;

    /// Returns the networks that answer for its key; none if the client cannot make up other keys.
    fn networks(&self, limit: &RequestLimit) -> Vec<Prefix>;
}
