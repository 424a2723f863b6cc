//! Open connections on their way to the new process of a reload.
//!
//! Each is one byte with its file descriptor, the length of its state in four bytes, and that state. The two
//! processes may be different versions, so this form must stay.

use std::{
    io::{self, IoSlice, IoSliceMut},
    os::fd::{AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd},
    sync::Arc,
    time::Duration,
};

use futures::stream::{self, Stream};
use nix::{
    cmsg_space,
    sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, Interest},
    net::UnixStream,
    sync::Mutex,
    time::timeout,
};
use tracing::warn;

/// Time limit for sending one connection. Then it and all further ones are closed instead.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// The way to the next process, once there is one. It closes with the last clone.
#[derive(Clone, Default)]
pub struct Successor(Arc<Mutex<Option<UnixStream>>>);

impl Successor {
    /// Sets the channel to a process that takes connections.
    pub async fn connect(self, channel: Option<UnixStream>) {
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
