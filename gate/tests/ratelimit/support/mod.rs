//! Servers, Envoys and clients. Every address is one of the test's own, on loopback.

mod authority;
mod envoy;
mod http;
mod server;

use std::{
    net::{Ipv4Addr, SocketAddr},
    panic::{AssertUnwindSafe, resume_unwind},
    sync::atomic::{AtomicU32, Ordering},
    time::SystemTime,
};

use futures::FutureExt as _;
use tokio::net::TcpSocket;
pub(crate) use weir_testkit::{DEADLINE, Process, until};

pub(crate) use self::{
    authority::Authority,
    envoy::{Envoy, EnvoyConfig, header_action, route},
    http::{Reply, http},
    server::{PROGRAM, Server, limits, request},
};

/// Returns a free port on a loopback address that nothing else uses, so that it stays free.
pub(crate) fn free_address() -> SocketAddr {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let [.., high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let process = (std::process::id() % 250 + 1) as u8;
    // It does not listen, so that a copy in a process that is just starting blocks no server.
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    let address = Ipv4Addr::new(127, process, high, low);
    socket.bind((address, 0).into()).unwrap();
    socket.local_addr().unwrap()
}

/// Runs a case that starts its own servers. If it fails across the end of a window of this length, it
/// runs again.
pub(crate) async fn in_one_window(seconds: u64, case: impl AsyncFn()) {
    const REPETITIONS: usize = 3;
    let window = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() / seconds;
    for _ in 0..REPETITIONS {
        let begun = window();
        match AssertUnwindSafe(case()).catch_unwind().await {
            Ok(()) => return,
            Err(failure) if window() == begun => resume_unwind(failure),
            Err(_) => eprintln!("a window ended during the case; repeating it"),
        }
    }
    case().await;
}
