//! A version of a fleet's limits.

use core::hash::{Hash, Hasher};

use crate::{identity::PolicyVersion, policy::Policy, shared::Shared};

/// One version of a fleet's limits: the stored text and its meaning. Copies share both.
#[derive(Clone, Debug)]
pub struct PolicyDocument {
    /// The version, which identifies the document.
    pub version: PolicyVersion,
    /// The limits file, as it is stored.
    pub text: Shared<str>,
    /// The parsed limits.
    pub policy: Policy,
}

/// Hashes the version, which identifies the document.
impl Hash for PolicyDocument {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.version.hash(state);
    }
}
