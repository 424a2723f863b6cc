//! Delay on the control network. Packets between hosts and servers pass through this process, which holds
//! each of them back.
//!
//! A TUN device in the router takes the packets out and brings them back. Only packets that arrive over the
//! link of a host or server, and go to another one, are sent there. So packets from the device do not return
//! to it, and test traffic is not delayed.

#![allow(unsafe_code)]

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    fs::{File, OpenOptions},
    io::{Read as _, Write as _},
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    thread::JoinHandle,
    time::Duration,
};

use anyhow::{Context as _, Result};
use weir_reference::rng::Rng;

use super::plan::{MANAGEMENT, Plan};
use crate::{clock, interrupt::Flag, namespace::Namespace};

const DEVICE: &str = "detour";
/// Routing table of the detour.
const TABLE: u32 = 1_007;
/// Preference of its rules, which come before all others.
const PREFERENCE: u32 = 7;
/// Maximum size of a packet.
const PACKET_BYTES: usize = 1_600;
/// Maximum number of waiting packets. Further packets are dropped, as on a full link.
const MAX_WAITING: usize = 20_000;
/// Interval between two checks for the end of the thread.
const POLL_INTERVAL_MS: u64 = 20;

/// A packet with the time to forward it, ordered by time.
type Waiting = Reverse<(Duration, u64, Vec<u8>)>;

/// A running detour. Dropping it ends the delay.
#[derive(Debug)]
pub(crate) struct PacketDelay {
    router: Namespace,
    rules: Vec<String>,
    stop: Flag,
    thread: Option<JoinHandle<()>>,
}

impl PacketDelay {
    /// Starts to delay all packets on the control network by `delay`, plus up to `jitter`, so packets are
    /// reordered.
    pub(crate) fn begin(plan: &Plan, delay: Duration, jitter: Duration, seed: u64) -> Result<Self> {
        let router = plan.router.clone();
        let device = router.inside(open)??;
        let up = format!("link set {DEVICE} up\nroute add default dev {DEVICE} table {TABLE}\n");
        router.ip(&up)?;
        let links = plan.hosts.iter().chain(&plan.servers);
        let rules: Vec<String> = links
            .map(|site| {
                let link = &site.router_interface;
                format!("iif {link} to {MANAGEMENT} lookup {TABLE} pref {PREFERENCE}")
            })
            .collect();
        let stop = Flag::default();
        let thread = std::thread::spawn({
            let stop = stop.clone();
            move || relay(device, delay, jitter, Rng::new(seed), &stop)
        });
        let packet_delay = Self {
            router,
            rules,
            stop,
            thread: Some(thread),
        };
        packet_delay.change("add")?;
        Ok(packet_delay)
    }

    fn change(&self, verb: &str) -> Result<()> {
        let lines = self
            .rules
            .iter()
            .map(|rule| format!("rule {verb} {rule}\n"));
        self.router.ip(&lines.collect::<String>())
    }
}

impl Drop for PacketDelay {
    fn drop(&mut self) {
        // If the router was removed, its rules are gone too.
        let _removed = self.change("delete");
        self.stop.raise();
        if let Some(thread) = self.thread.take() {
            // A panic of the thread was already printed.
            let _ended = thread.join();
        }
    }
}

/// Creates a TUN device in the current namespace. Closing the file removes it.
fn open() -> Result<File> {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open("/dev/net/tun")
        .context("no TUN devices: /dev/net/tun")?;
    // SAFETY: an interface request of all zeroes is a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(DEVICE.bytes()) {
        *to = libc::c_char::try_from(from).context("the interface's name is not ASCII")?;
    }
    request.ifr_ifru.ifru_flags = i16::try_from(libc::IFF_TUN | libc::IFF_NO_PI)?;
    // SAFETY: the request lives during the call and has the type that the call takes.
    let made = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request) };
    if made < 0 {
        return Err(std::io::Error::last_os_error()).context("cannot make a TUN device");
    }
    Ok(file)
}

fn relay(mut device: File, delay: Duration, jitter: Duration, mut rng: Rng, stop: &Flag) {
    let mut waiting: BinaryHeap<Waiting> = BinaryHeap::new();
    let mut buffer = vec![0; PACKET_BYTES];
    let mut number = 0;
    while !stop.is_raised() {
        let now = clock::boot_time();
        while let Some(Reverse((due, ..))) = waiting.peek()
            && *due <= now
            && let Some(Reverse((_, _, packet))) = waiting.pop()
        {
            // Packets that the router has no room for are lost, as on any link.
            let _written = device.write(&packet);
        }
        let next = waiting
            .peek()
            .map(|Reverse((due, ..))| due.saturating_sub(now));
        wait_for_packet(&device, next);
        while let Ok(length) = device.read(&mut buffer) {
            if waiting.len() < MAX_WAITING {
                let extra = Duration::from_micros(rng.below(jitter.as_micros() as u64 + 1));
                let due = clock::boot_time() + delay + extra;
                waiting.push(Reverse((due, number, buffer[..length].to_vec())));
                number += 1;
            }
        }
    }
}

/// Waits until a packet can be read or the next one is due.
fn wait_for_packet(device: &File, next: Option<Duration>) {
    let most = Duration::from_millis(POLL_INTERVAL_MS);
    let time = next.map_or(most, |next| next.min(most));
    let mut poll = libc::pollfd {
        fd: device.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    // Rounded up: a wait of zero would spin.
    let time_ms = time.as_micros().div_ceil(1_000) as libc::c_int;
    // SAFETY: the call gets one entry, which lives during the call.
    let _ready = unsafe { libc::poll(&raw mut poll, 1, time_ms) };
}
