//! Open connections on their way to the new process of a reload.
//!
//! Each is one byte with its file descriptor, the length of its state in four bytes, and that state. The two
//! processes may be different versions, so this form must stay.
//!
//! A request travels in the same form, with a socket for its response. Both begin with a zero byte, which no state of a
//! connection does. A version that knows no requests closes that socket.

use std::{
    io::{self, IoSlice, IoSliceMut},
    os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd},
    sync::Arc,
    time::Duration,
};

use futures::stream::{self, Stream};
use nix::{
    cmsg_space,
    sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recv, recvmsg, sendmsg},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, Interest},
    net::UnixStream,
    sync::Mutex,
    time::timeout,
};
use tracing::warn;

/// Time limit for sending one connection. Then it and all further ones are closed instead.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for the response to a request. Then its effect is unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The first byte of a request and of its response.
const REQUEST: u8 = 0;

/// The reason why a request has no response.
#[derive(Debug, PartialEq, Eq)]
pub enum NoResponse {
    /// There is no next process, or it does not know the request.
    Refused,
    /// The next process has the request, and may still carry it out.
    Overdue,
}

/// The way to the next process, once there is one. It closes with the last clone.
#[derive(Clone, Default)]
pub struct Successor(Arc<Mutex<Option<UnixStream>>>);

impl Successor {
    /// Sets the channel to a process that takes connections.
    pub async fn connect(&self, channel: Option<UnixStream>) {
        *self.0.lock().await = channel;
    }

    /// Returns true if the next process gets the connection. The caller must then drop it without a shutdown.
    pub async fn pass(&self, connection: BorrowedFd<'_>, state: &[u8]) -> bool {
        let mut place = self.0.lock().await;
        let Some(mut channel) = place.take() else {
            return false;
        };
        let sent = timeout(SEND_TIMEOUT, send(&mut channel, connection, state)).await;
        match sent.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(()) => *place = Some(channel),
            Err(error) => warn!(%error, "cannot pass connections to the new process; closing them"),
        }
        place.is_some()
    }

    /// Sends a request to the next process, and returns its response.
    pub async fn ask(&self, request: &[u8]) -> Result<Vec<u8>, NoResponse> {
        let (mut own, other) = UnixStream::pair().map_err(|_| NoResponse::Refused)?;
        if !self
            .pass(other.as_fd(), &[&[REQUEST], request].concat())
            .await
        {
            return Err(NoResponse::Refused);
        }
        drop(other);
        let mut response = Vec::new();
        match timeout(RESPONSE_TIMEOUT, own.read_to_end(&mut response)).await {
            Err(_) => Err(NoResponse::Overdue),
            Ok(_) => request_in(&response)
                .map(Vec::from)
                .ok_or(NoResponse::Refused),
        }
    }
}

/// Returns the request that an arrival has in place of a state.
pub fn request_in(state: &[u8]) -> Option<&[u8]> {
    state.strip_prefix(&[REQUEST])
}

/// Returns true if the previous process no longer waits for the response on this socket.
pub fn is_abandoned(socket: &OwnedFd) -> bool {
    recv(socket.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT) == Ok(0)
}

/// Sends the response to the request that came with this socket.
pub async fn respond(socket: OwnedFd, response: &[u8]) {
    if let Ok(mut socket) = UnixStream::from_std(socket.into()) {
        // This fails only if the previous process no longer waits.
        let _ = timeout(
            SEND_TIMEOUT,
            socket.write_all(&[&[REQUEST], response].concat()),
        )
        .await;
    }
}

/// Returns the connections of the previous process with their states, until it closes the channel.
pub fn arrivals(channel: Option<UnixStream>) -> impl Stream<Item = (OwnedFd, Vec<u8>)> {
    stream::unfold(channel, |mut channel| async {
        loop {
            // The kernel closes a connection for which this process has no file descriptor left.
            if let (Some(connection), state) = receive(channel.as_mut()?).await.ok()? {
                return Some(((connection, state), channel));
            }
        }
    })
}

async fn send(
    channel: &mut UnixStream,
    connection: BorrowedFd<'_>,
    state: &[u8],
) -> io::Result<()> {
    let length = u32::try_from(state.len()).map_err(io::Error::other)?;
    let socket = channel.as_raw_fd();
    let send_descriptor = || {
        let rights = ControlMessage::ScmRights(&[connection.as_raw_fd()]);
        Ok(sendmsg::<()>(
            socket,
            &[IoSlice::new(&[0])],
            &[rights],
            MsgFlags::MSG_NOSIGNAL,
            None,
        )?)
    };
    channel
        .async_io(Interest::WRITABLE, send_descriptor)
        .await?;
    channel.write_u32(length).await?;
    channel.write_all(state).await
}

async fn receive(channel: &mut UnixStream) -> io::Result<(Option<OwnedFd>, Vec<u8>)> {
    let socket = channel.as_raw_fd();
    let connection = channel
        .async_io(Interest::READABLE, || receive_descriptor(socket))
        .await?;
    let mut state = vec![0; channel.read_u32().await? as usize];
    channel.read_exact(&mut state).await?;
    Ok((connection, state))
}

fn receive_descriptor(socket: RawFd) -> io::Result<Option<OwnedFd>> {
    let mut byte = [0];
    let mut parts = [IoSliceMut::new(&mut byte)];
    let mut control = cmsg_space!(RawFd);
    let message = recvmsg::<()>(
        socket,
        &mut parts,
        Some(&mut control),
        MsgFlags::MSG_CMSG_CLOEXEC,
    )?;
    let Some(ControlMessageOwned::ScmRights(numbers)) =
        message.cmsgs().into_iter().flatten().next()
    else {
        return Ok(None);
    };
    // SAFETY: the kernel has just opened it for this process, so it has no other owner.
    Ok(numbers
        .first()
        .map(|&number| unsafe { OwnedFd::from_raw_fd(number) }))
}
