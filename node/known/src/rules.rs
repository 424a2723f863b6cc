//! The rules that tests break one at a time, to prove that the checks detect each.
//!
//! Only builds with the feature `mutations` can break one. Other builds have no code for it.

/// One broken rule about known sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// The history learns and ages under pressure.
    LearnsUnderPressure,
    /// The oldest sources are suspended first.
    OldestSuspended,
}

impl Mutation {
    /// Every mutation.
    pub const ALL: [Self; 2] = [Self::LearnsUnderPressure, Self::OldestSuspended];
}

/// The broken rule, if any.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules(#[cfg(feature = "mutations")] pub(crate) Option<Mutation>);

impl Rules {
    #[cfg(feature = "mutations")]
    pub(crate) fn breaks(self, mutation: Mutation) -> bool {
        self.0 == Some(mutation)
    }

    #[cfg(not(feature = "mutations"))]
    pub(crate) const fn breaks(self, _: Mutation) -> bool {
        false
    }
}
