//! A request's slot in a throttle. The time that a client takes for its body is not the service's.

use std::{hash::Hash, net::IpAddr, rc::Rc, time::Duration};

use tokio::time::timeout;
use weir_admission::{Identity, client_network};

use crate::{
    throttle::{Completion, Permit},
    upstream::upload::UploadReport,
};

/// The time for which a slot waits for the client's body, in all. Then the request goes on without it.
const MAX_UPLOAD_WAIT: Duration = Duration::from_millis(250);
/// The interval at which that time is examined.
const UPLOAD_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the customer for a throttle: without authentication, the network that limits count.
pub(super) fn customer(identity: Option<&Identity>, address: IpAddr) -> impl Hash + Copy {
    let known = identity.map(|known| (&*known.auth, &*known.customer));
    known.ok_or(client_network(address))
}

/// A permit. Dropping it without [`Slot::finish`] means that the client has left.
pub(super) struct Slot {
    permit: Option<Permit>,
    upload: Option<Rc<UploadReport>>,
}

impl Slot {
    pub(super) const fn new(permit: Permit, upload: Option<Rc<UploadReport>>) -> Self {
        let permit = Some(permit);
        Self { permit, upload }
    }

    /// Runs `call`, and frees the slot early if the client's body is too slow.
    pub(super) async fn during<F: Future + Unpin>(&mut self, mut call: F) -> F::Output {
        while let Some(upload) = &self.upload {
            if upload.waited() >= MAX_UPLOAD_WAIT {
                self.finish(Completion::Failed);
            } else if let Ok(output) = timeout(UPLOAD_INTERVAL, &mut call).await {
                return output;
            }
        }
        call.await
    }

    /// Frees the slot, unless that is done.
    pub(super) fn finish(&mut self, mut outcome: Completion) {
        let Some(mut permit) = self.permit.take() else {
            return;
        };
        if let Some(upload) = self.upload.take() {
            permit.discount(upload.waited());
            if upload.is_waiting() && outcome != Completion::Overloaded {
                outcome = Completion::Failed;
            }
        }
        permit.finish(outcome);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.finish(Completion::Abandoned);
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher as _, RandomState};

    use super::*;

    #[test]
    fn a_network_of_ipv6_is_one_customer() {
        let hasher = RandomState::new();
        let [first, neighbour, other] = ["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1"]
            .map(|address| hasher.hash_one(customer(None, address.parse().unwrap())));
        assert!(first == neighbour && first != other);
    }
}
