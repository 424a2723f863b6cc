//! A reboot clears the kernel's tables.
//! Guarantee 1.

use crate::support::{Host, START, keyed, udp};

/// Time between two packets of a key that uses its share of the limit, in nanoseconds: ten an hour.
const INTERVAL: u64 = 360_000_000_000;
const BURST: u64 = 4;
/// A reboot takes less time than a key has to wait for its next token.
const BOOT: u64 = 20_000_000_000;

fn booted() -> Host {
    Host::new([(keyed(INTERVAL, BURST), 0)])
}

fn admitted(host: &mut Host, now: u64) -> u64 {
    host.now = now;
    host.passed(&udp(53), 100) as u64
}

/// This excess has to be added for each reboot, as for each policy that resets a key.
#[test]
fn a_reboot_gives_a_key_one_more_burst_at_most() {
    let mut host = booted();
    assert_eq!(admitted(&mut host, START), BURST);
    assert_eq!(admitted(&mut host, START + BOOT), 0, "without a reboot");
    let mut host = booted();
    assert_eq!(admitted(&mut host, START + BOOT), BURST, "it has booted");
    assert_eq!(admitted(&mut host, START + 2 * BOOT), 0);
}
