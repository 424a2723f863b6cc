//! A host that was alone and joins a fleet.
//!
//! A host alone has all of every limit, without an expiry. Members share the limits, so the host has to give
//! everything up before it becomes one. Until it has registered with ZooKeeper, its old limits stay in force.

use tracing::{error, info};
use weir_coord_core::{follower::Grant, host::Host};
use weir_language::Scope;
use weir_loader::KernelGrant;
use weir_model::{Amount, Nanos};

use super::Enforcement;

impl Enforcement {
    /// Gives up the limits of a host alone. Returns false if it may still hold something: then call it again.
    pub(super) fn give_up_local_limits(&mut self) -> bool {
        if self.scope == Scope::OneHost || !self.host.state_file.was_alone() {
            return true;
        }
        let limits = self
            .dataplane()
            .into_iter()
            .flat_map(|maps| maps.limits().map(|limit| (limit, maps.held(limit))));
        let mut leased = Vec::new();
        for (limit, held) in limits {
            let held = match held {
                Ok(held) => held,
                Err(error) => {
                    error!(%error, %limit, "could not read the limit's grant from the kernel; will retry");
                    return false;
                }
            };
            let has_something =
                |held: &KernelGrant| (held.amount, held.floor) != (Amount::ZERO, Amount::ZERO);
            // Without an expiry: a local limit, which every host has for itself.
            if held.is_some_and(|held| held.expires != Nanos::NEVER && has_something(&held)) {
                leased.push(Grant {
                    expires: Nanos::ZERO,
                    ..Grant::floor(limit, Amount::ZERO)
                });
            }
        }
        let given_up = self.host.install(&leased);
        if given_up.is_none_or(|given_up| given_up.len() < leased.len()) {
            return false;
        }
        if self.policy().is_none() {
            // The kernel still enforces another fleet's document. The new fleet's document follows, if there is
            // one.
            let lifted = self.host.remove_limits();
            if let Err(error) = lifted {
                error!(%error, "could not remove the former limits; will retry");
                return false;
            }
        }
        if !self.limits.withdraw_unleased_share(&mut self.host) {
            return false;
        }
        self.host.state_file.leave_alone();
        self.limits.reset_follower(&self.host);
        info!("this host is no longer alone; the fleet shares its limits");
        true
    }
}
