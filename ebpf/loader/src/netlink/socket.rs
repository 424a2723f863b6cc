//! Requests to the kernel, and its notifications.

use std::{
    io,
    os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd},
    time::Duration,
};

use super::message::{self, Message};

/// Timeout for the kernel's response, which normally arrives at once.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a datagram. One interface takes a few kilobytes, and the kernel splits longer lists.
const DATAGRAM_BYTES: usize = 32 * 1024;
/// Maximum number of datagrams in a response. That is enough for more than ten million routes.
const MAX_PARTS: usize = 1 << 16;
/// Maximum number of notifications that are read at once. The others wait for the next call.
const MAX_NOTIFICATIONS: usize = 1_024;

/// A netlink socket.
#[derive(Debug)]
pub(super) struct Socket(OwnedFd);

/// Sends a request about interfaces, routes or tc, and calls `found` for each message of the response.
pub(super) fn ask(
    kind: u16,
    flags: i32,
    body: &[u8],
    found: impl FnMut(Message<'_>),
) -> io::Result<()> {
    Socket::open(libc::NETLINK_ROUTE)?.ask(kind, flags, body, found)
}

impl Socket {
    pub(super) fn open(protocol: i32) -> io::Result<Self> {
        let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC;
        // SAFETY: the call takes no pointers.
        let fd = checked(unsafe { libc::socket(libc::AF_NETLINK, kind, protocol) })?;
        // SAFETY: the descriptor was created just now.
        let socket = Self(unsafe { OwnedFd::from_raw_fd(fd) });
        let timeout = libc::timeval {
            tv_sec: RESPONSE_TIMEOUT.as_secs() as libc::time_t,
            tv_usec: 0,
        };
        socket.set(libc::SO_RCVTIMEO, &timeout)?;
        Ok(socket)
    }

    /// Opens a socket that receives the notifications of these groups (`RTMGRP_…`), as far as they pass a filter. An
    /// empty filter passes all.
    pub(super) fn subscribe(groups: i32, filter: &[libc::sock_filter]) -> io::Result<Self> {
        let socket = Self::open(libc::NETLINK_ROUTE)?;
        if !filter.is_empty() {
            let program = libc::sock_fprog {
                len: filter.len() as u16,
                filter: filter.as_ptr().cast_mut(),
            };
            socket.set(libc::SO_ATTACH_FILTER, &program)?;
        }
        // SAFETY: all zeros are a valid address.
        let mut address: libc::sockaddr_nl = unsafe { std::mem::zeroed() };
        address.nl_family = libc::AF_NETLINK as u16;
        address.nl_groups = groups.cast_unsigned();
        let bytes = size_of_val(&address) as libc::socklen_t;
        // SAFETY: the address has the given size.
        checked(unsafe { libc::bind(socket.0.as_raw_fd(), (&raw const address).cast(), bytes) })?;
        Ok(socket)
    }

    /// Sends a request, and calls `found` for each message of the response.
    pub(super) fn ask(
        &self,
        kind: u16,
        flags: i32,
        body: &[u8],
        mut found: impl FnMut(Message<'_>),
    ) -> io::Result<()> {
        // A list ends with a message of its own, and any other response with the acknowledgement.
        let request = message::request(kind, flags | libc::NLM_F_ACK, body);
        // SAFETY: the buffer has the given length.
        let sent = unsafe {
            libc::send(
                self.0.as_raw_fd(),
                request.as_ptr().cast(),
                request.len(),
                0,
            )
        };
        checked(sent as i32)?;
        let mut buffer = vec![0; DATAGRAM_BYTES];
        for _ in 0..MAX_PARTS {
            for message in message::messages(self.receive(&mut buffer, 0)?)? {
                if !matches!(message.kind.into(), libc::NLMSG_DONE | libc::NLMSG_ERROR) {
                    found(message);
                    continue;
                }
                return match message::word(message.body, 0).unwrap_or(0).cast_signed() {
                    code @ ..0 => Err(io::Error::from_raw_os_error(code.wrapping_neg())),
                    _ => Ok(()),
                };
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }

    /// Calls `found` for each notification that waits. Returns false if the kernel has dropped some.
    pub(super) fn drain(&self, mut found: impl FnMut(Message<'_>)) -> io::Result<bool> {
        let mut buffer = [0; DATAGRAM_BYTES];
        let mut is_complete = true;
        for _ in 0..MAX_NOTIFICATIONS {
            match self.receive(&mut buffer, libc::MSG_DONTWAIT) {
                Ok(datagram) => message::messages(datagram)?
                    .into_iter()
                    .for_each(&mut found),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => is_complete = false,
                Err(error) => return Err(error),
            }
        }
        Ok(is_complete)
    }

    fn receive<'b>(&self, buffer: &'b mut [u8], flags: i32) -> io::Result<&'b [u8]> {
        // SAFETY: the buffer has the given length.
        let bytes = unsafe {
            libc::recv(
                self.0.as_raw_fd(),
                buffer.as_mut_ptr().cast(),
                buffer.len(),
                flags,
            )
        };
        Ok(&buffer[..checked(bytes as i32)? as usize])
    }

    fn set<T>(&self, option: i32, value: &T) -> io::Result<()> {
        let bytes = size_of::<T>() as libc::socklen_t;
        let value = std::ptr::from_ref(value).cast();
        // SAFETY: the value has the given size.
        checked(unsafe {
            libc::setsockopt(self.0.as_raw_fd(), libc::SOL_SOCKET, option, value, bytes)
        })
        .map(drop)
    }
}

fn checked(result: i32) -> io::Result<i32> {
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(result)
}
