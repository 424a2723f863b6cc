//! Receivers for each class of senders, before and behind every host's limiter.

use anyhow::Result;

use crate::{
    fleet::{
        Plan,
        plan::{INTERFACE, LIMITED_PORT},
    },
    receiver::{Receiver, Side},
    series::Series,
    traffic::Class,
};

/// Receivers at the limited port. They consume what they count behind a limiter, as those of a
/// [`Stage`](super::Stage) do, so only one of the two can count there at a time.
pub(crate) struct ClassReceivers(Vec<Pair>);

/// The receivers of one class at one host.
struct Pair {
    class: Class,
    host: usize,
    offered: Receiver,
    admitted: Receiver,
}

impl ClassReceivers {
    /// Starts to count these classes.
    pub(crate) fn attach(plan: &Plan, classes: &[Class]) -> Result<Self> {
        let mut pairs = Vec::new();
        for (host, site) in plan.hosts.iter().enumerate() {
            for &class in classes {
                let attach = |namespace, interface, side| {
                    Receiver::attach_from(
                        namespace,
                        interface,
                        side,
                        LIMITED_PORT,
                        class.source_port(),
                    )
                };
                pairs.push(Pair {
                    class,
                    host,
                    offered: attach(&plan.router, &site.router_interface, Side::Offered)?,
                    admitted: attach(&site.namespace, INTERFACE, Side::Admitted)?,
                });
                // On a busy machine, loading all programs may take longer than the first ones keep their counts.
                Self::read_pairs(&mut pairs)?;
            }
        }
        Ok(Self(pairs))
    }

    /// Reads all receivers. They keep their counts for eight seconds.
    pub(crate) fn read(&mut self) -> Result<()> {
        Self::read_pairs(&mut self.0)
    }

    fn read_pairs(pairs: &mut [Pair]) -> Result<()> {
        for pair in pairs {
            pair.offered.read()?;
            pair.admitted.read()?;
        }
        Ok(())
    }

    /// Returns the packets before the limiters, of the classes and hosts that `is_wanted` selects.
    pub(crate) fn offered(&self, is_wanted: impl Fn(Class, usize) -> bool) -> Series {
        self.total(is_wanted, |pair| &pair.offered)
    }

    /// Returns the packets behind the limiters, of the classes and hosts that `is_wanted` selects.
    pub(crate) fn admitted(&self, is_wanted: impl Fn(Class, usize) -> bool) -> Series {
        self.total(is_wanted, |pair| &pair.admitted)
    }

    fn total(
        &self,
        is_wanted: impl Fn(Class, usize) -> bool,
        side: fn(&Pair) -> &Receiver,
    ) -> Series {
        let wanted = self
            .0
            .iter()
            .filter(|pair| is_wanted(pair.class, pair.host));
        Series::total(Vec::from_iter(wanted.map(|pair| side(pair).series())))
    }
}
