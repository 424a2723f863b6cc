//! Tests of `deploy/examples/bans` with Debian's fail2ban and CrowdSec, on three hosts with XDP.
//!
//! The programs are unpacked among the tools, and run in the namespaces of the fleet, which have no route out.

mod crowdsec;
mod fail2ban;
mod programs;
mod rival;
mod test;

pub(crate) use self::{fail2ban::Fail2ban, test::test};
