//! TCP sockets whose system calls run in batches.
//!
//! A system call displaces the gate's code from the processor's caches, and some mitigations clear its branch
//! predictions too. So one task of each worker, the pump, reads all sockets that have become readable. Their requests
//! are then handled one after the other, and the pump sends what they have written. Nothing waits for a batch to fill.
//! Long reads and writes bypass the pump, and are not copied.

use std::{
    cell::RefCell,
    future::poll_fn,
    io::{self, IoSlice},
    mem::{MaybeUninit, replace, swap},
    os::fd::AsRawFd as _,
    pin::{Pin, pin},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Wake, Waker, ready},
    time::Duration,
};

use bytes::Bytes;
use nix::libc;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    task::{coop::unconstrained, yield_now},
};

use crate::body::allowance::SMALL_READ_BYTES;

/// The most that the pump reads from a socket, or holds for it. A read or write of this size is long, so even the
/// smallest parts of a long body are not copied.
const MAX_PUMPED_BYTES: usize = SMALL_READ_BYTES;

/// The bytes after which a socket that always has more lets the worker look for other events.
const MAX_TURN_BYTES: u32 = 1 << 20;

thread_local! {
    static WORK: RefCell<Work> = RefCell::default();
}

/// A connection. The pump sends short writes before the worker sleeps, and a shutdown waits for them.
pub(crate) struct Socket(Arc<Shared>);

/// The state, until the socket is dropped. Only one thread takes the lock; hyper and wakers demand it.
struct Shared(Mutex<Option<State>>);

struct State {
    stream: TcpStream,
    /// The result of the pump's read, as far as it has not been returned. Without bytes, the stream is read directly.
    input: io::Result<Vec<u8>>,
    /// The task that waits for bytes. The stream then wakes the pump.
    reader: Option<Waker>,
    /// True if the last read was too long for the pump.
    is_bulk: bool,
    /// The bytes that were read directly since the reader last waited.
    turn_bytes: u32,
    /// True if the kernel has not taken all of the last long write. Its rest is not copied either.
    is_blocked: bool,
    /// The bytes that the kernel has not accepted yet.
    output: Vec<u8>,
    /// True while the pump has to send them. Otherwise a task waits until they are sent.
    is_queued: bool,
    write_error: Option<io::ErrorKind>,
}

/// A view of a socket that does not keep it open.
pub(crate) struct SendQueue(Arc<Shared>);

impl SendQueue {
    /// Returns the time since the peer last took a byte, if written bytes wait for it here or in the kernel.
    pub(crate) fn pause(&self) -> Option<Duration> {
        let state = self.0.lock();
        let state = state.as_ref()?;
        let info = tcp_info(&state.stream);
        (state.has_unsent() || info.tcpi_notsent_bytes > 0)
            .then(|| Duration::from_millis(info.tcpi_last_data_sent.into()))
    }
}

/// Returns the kernel's view of a connection. Values that it does not report are zero.
fn tcp_info(stream: &TcpStream) -> libc::tcp_info {
    let mut info = MaybeUninit::<libc::tcp_info>::zeroed();
    let mut length = size_of_val(&info) as libc::socklen_t;
    let socket = stream.as_raw_fd();
    // SAFETY: the kernel writes at most `length` bytes, and any bytes are valid in this structure of integers.
    unsafe {
        libc::getsockopt(
            socket,
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            info.as_mut_ptr().cast(),
            &raw mut length,
        );
        info.assume_init()
    }
}

impl Socket {
    /// Takes a stream of a thread that runs [`pump`].
    pub(crate) fn new(stream: TcpStream) -> Self {
        let state = State {
            stream,
            input: Ok(Vec::new()),
            reader: None,
            is_bulk: false,
            turn_bytes: 0,
            is_blocked: false,
            output: Vec::new(),
            is_queued: false,
            write_error: None,
        };
        Self(Arc::new(Shared(Mutex::new(Some(state)))))
    }

    /// Sends the written bytes now. Returns false if some are left.
    pub(crate) fn try_flush(&self) -> bool {
        self.with(|state| {
            state.send(&self.0);
            !state.has_unsent()
        })
    }

    /// Returns true if the peer has reset the connection. The kernel reports that only once, perhaps to a write.
    pub(crate) fn has_failed(&self) -> bool {
        self.with(|state| {
            state.write_error.is_some() || !matches!(state.stream.take_error(), Ok(None))
        })
    }

    pub(crate) fn send_queue(&self) -> SendQueue {
        SendQueue(self.0.clone())
    }

    pub(crate) fn with_stream<T>(&self, action: impl FnOnce(&TcpStream) -> T) -> T {
        self.with(|state| action(&state.stream))
    }

    fn with<T>(&self, action: impl FnOnce(&mut State) -> T) -> T {
        action(
            self.0
                .lock()
                .as_mut()
                .expect("only a drop removes the state"),
        )
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Some(state) = self
            .0
            .lock()
            .take()
            .filter(|state| !state.output.is_empty())
        {
            let _ = state.stream.try_write(&state.output);
        }
    }
}

impl State {
    const fn has_unsent(&self) -> bool {
        self.is_blocked || !self.output.is_empty()
    }

    /// Reads for the task that waits, and wakes it.
    fn receive(&mut self, buffer: &mut ReadBuf<'_>) {
        let Some(reader) = self.reader.take() else {
            return;
        };
        if !self.is_bulk {
            // Without bytes, the reader waits anew or finds the end itself.
            let read = Pin::new(&mut self.stream)
                .poll_read(&mut Context::from_waker(Waker::noop()), buffer);
            if let Poll::Ready(read) = read {
                self.input = read.map(|()| buffer.filled().to_vec());
            }
        }
        reader.wake();
    }

    /// Reads from the stream itself. After `Pending`, its next bytes wake the pump.
    fn poll_directly(
        &mut self,
        socket: &Arc<Shared>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        let pump = Waker::from(socket.clone());
        let pump = &mut Context::from_waker(&pump);
        let read = match self.turn_bytes < MAX_TURN_BYTES {
            true => Pin::new(&mut self.stream).poll_read(pump, buffer),
            false => pin!(yield_now())
                .poll(pump)
                .map(|()| unreachable!("its first poll yields")),
        };
        let length = room - buffer.remaining();
        match read {
            Poll::Pending => self.turn_bytes = 0,
            // The kernel reports a reset only once. It must not pass for the end of the stream.
            Poll::Ready(Ok(()))
                if length == 0 && self.write_error == Some(io::ErrorKind::ConnectionReset) =>
            {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            Poll::Ready(_) => {
                self.is_bulk = length >= MAX_PUMPED_BYTES;
                self.turn_bytes += length as u32;
            }
        }
        read
    }

    /// Sends the output for the pump, which is woken again if the kernel takes only a part.
    #[inline]
    fn send(&mut self, socket: &Arc<Shared>) {
        if self.is_queued {
            let pump = Waker::from(socket.clone());
            self.is_queued = self
                .poll_drain(&mut Context::from_waker(&pump))
                .is_pending();
        }
    }

    /// Takes the output from the pump, and sends it.
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_queued = false;
        while !self.output.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.output)) {
                Ok(sent) => discard(&mut self.output, sent),
                Err(error) => {
                    self.write_error = Some(error.kind());
                    self.output = Vec::new();
                }
            }
        }
        Poll::Ready(self.write_error.map_or(Ok(()), |kind| Err(kind.into())))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.with(|state| {
            if let Some(reader) = &mut state.reader {
                reader.clone_from(cx.waker());
                return Poll::Pending;
            }
            let mut input = replace(&mut state.input, Ok(Vec::new()))?;
            if input.is_empty() {
                let read = state.poll_directly(&self.0, buffer);
                if read.is_pending() {
                    state.reader = Some(cx.waker().clone());
                }
                return read;
            }
            let length = input.len().min(buffer.remaining());
            buffer.put_slice(&input[..length]);
            discard(&mut input, length);
            state.input = Ok(input);
            // The pump has left the rest of a long message in the kernel.
            if length == MAX_PUMPED_BYTES && buffer.remaining() > 0 {
                if let Poll::Ready(Err(error)) = state.poll_directly(&self.0, buffer) {
                    state.input = Err(error);
                }
                state.is_bulk = true;
            }
            Poll::Ready(Ok(()))
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        self.with(|state| {
            if !state.is_queued || state.output.len() + length >= MAX_PUMPED_BYTES {
                ready!(state.poll_drain(cx))?;
                if length >= MAX_PUMPED_BYTES || state.is_blocked {
                    let written = Pin::new(&mut state.stream).poll_write_vectored(cx, slices);
                    state.is_blocked = match written {
                        Poll::Ready(Ok(sent)) => sent < length,
                        Poll::Ready(Err(_)) => false,
                        Poll::Pending => true,
                    };
                    return written;
                }
                state.is_queued = true;
                Work::add(|work| work.writes.push(self.0.clone()));
            }
            state.output.reserve(length);
            slices
                .iter()
                .for_each(|slice| state.output.extend_from_slice(slice));
            Poll::Ready(Ok(length))
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|state| match state.is_queued {
            true => Poll::Ready(Ok(())),
            false => state.poll_drain(cx),
        })
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|state| {
            ready!(state.poll_drain(cx))?;
            Pin::new(&mut state.stream).poll_shutdown(cx)
        })
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Option<State>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An event of the stream wakes the pump.
impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        Work::add(|work| work.events.push(self));
    }
}

/// The sockets that wait for the pump's next turn. Their number is bounded by that of the connections.
#[derive(Default)]
struct Work {
    events: Vec<Arc<Shared>>,
    writes: Vec<Arc<Shared>>,
    pump: Option<Waker>,
}

/// Reads and writes for the sockets of this thread. It never ends.
pub(crate) async fn pump() {
    let mut work = Work::default();
    unconstrained(poll_fn(|cx| {
        work.pump = Some(cx.waker().clone());
        WORK.with_borrow_mut(|waiting| swap(waiting, &mut work));
        for socket in work.writes.drain(..) {
            if let Some(state) = socket.lock().as_mut() {
                state.send(&socket);
            }
        }
        let mut buffer = [MaybeUninit::uninit(); MAX_PUMPED_BYTES];
        for socket in work.events.drain(..) {
            if let Some(state) = socket.lock().as_mut() {
                state.send(&socket);
                state.receive(&mut ReadBuf::uninit(&mut buffer));
            }
        }

        Poll::Pending
    }))
    .await
}

impl Work {
    fn add(add: impl FnOnce(&mut Self)) {
        let pump = WORK.with_borrow_mut(|work| {
            add(work);
            work.pump.take()
        });
        pump.into_iter().for_each(Waker::wake);
    }
}

/// Waits for the next bytes of any transport, or for their end, without holding a buffer.
#[inline]
pub(crate) fn poll_bytes(
    transport: &mut (impl AsyncRead + Unpin),
    cx: &mut Context<'_>,
) -> Poll<io::Result<Bytes>> {
    let mut buffer = [MaybeUninit::uninit(); MAX_PUMPED_BYTES];
    let mut buffer = ReadBuf::uninit(&mut buffer);
    ready!(Pin::new(transport).poll_read(cx, &mut buffer))?;
    Poll::Ready(Ok(Bytes::copy_from_slice(buffer.filled())))
}

/// Removes the first bytes. An empty buffer keeps no memory.
fn discard(bytes: &mut Vec<u8>, count: usize) {
    if count == bytes.len() {
        *bytes = Vec::new();
    } else {
        bytes.drain(..count);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use futures::FutureExt as _;
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn a_socket_that_always_has_bytes_yields_and_then_continues() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let (mut peer, _) = listener.accept().unwrap();
        let mut socket = Socket::new(stream);
        let mut block = [0; 2 * MAX_PUMPED_BYTES];
        tokio::spawn(pump());
        peer.set_nodelay(true).unwrap();
        peer.write_all(&block.repeat(2)).unwrap();
        socket.read_exact(&mut block).await.unwrap();
        let mut bytes = 0;
        while let Some(read) = socket.read(&mut block).now_or_never() {
            bytes += read.unwrap();
            assert!(bytes <= MAX_TURN_BYTES as usize + block.len());
            peer.write_all(&block).unwrap();
        }
        socket.read_exact(&mut block).await.unwrap();
    }
}
