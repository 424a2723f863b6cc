//! One connection: it reads commands, decides those of a pipeline together, and replies in their order.

use std::{io, iter, pin::pin, time::Duration};

use futures::future::{OptionFuture, join, join_all, poll_immediate};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy, sink},
    task::{coop::consume_budget, yield_now},
    time::{Instant, sleep_until, timeout},
};
use weir_counting::Pipeline;
use weir_serving::listen::{BareStream, Closing};

use super::{command::Command, session::Session};
use crate::api::{Api, MAX_CALL_BYTES, STALL_TIMEOUT};

/// Maximum number of commands of a connection that are decided at once. Further ones wait.
const MAX_BATCH: usize = 256;
/// The first size of the input buffer. It doubles whenever a read fills it, up to [`MAX_CALL_BYTES`].
const MIN_INPUT_BYTES: usize = 1 << 10;
/// Maximum time for which the input of a closed connection is discarded. Unread input would cause a reset, in which
/// the client can lose its last replies.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason why this process stops serving a connection.
pub(super) enum End {
    /// The client has left, has stalled, or has broken the protocol.
    Finished,
    /// The port closes. All complete commands that were read have their replies.
    Interrupted,
}

pub(super) struct Connection {
    pub(super) stream: BareStream,
    pub(super) session: Session,
    /// Before a read it has at most the beginning of one command, and room for more.
    pub(super) input: Vec<u8>,
    output: Vec<u8>,
    pipeline: Pipeline,
}

impl Connection {
    pub(super) fn new(stream: BareStream, session: Session, mut input: Vec<u8>) -> Self {
        input.reserve_exact(
            (input.len() + 1).next_power_of_two().max(MIN_INPUT_BYTES) - input.len(),
        );
        Self {
            stream,
            session,
            input,
            output: Vec::new(),
            pipeline: Pipeline::default(),
        }
    }

    pub(super) async fn serve(&mut self, api: &Api, closing: Closing) -> io::Result<End> {
        let mut closing = pin!(closing.begun());
        let from_now = || Instant::now() + STALL_TIMEOUT;
        // A client without the token must not keep one of the port's connections. After `RESET` its time begins anew.
        let mut token_deadline = None;
        let mut command_deadline = None;
        while !self.session.is_ended() {
            if !self.input.is_empty() || self.session.is_skipping() {
                command_deadline.get_or_insert_with(from_now);
            }
            let deadline = if self.session.is_trusted(api) {
                token_deadline = None;
                command_deadline
            } else {
                Some(*token_deadline.get_or_insert_with(from_now))
            };
            tokio::select! {
                biased;
                () = &mut closing => return Ok(End::Interrupted),
                Some(()) = OptionFuture::from(deadline.map(sleep_until)) => break,
                read = self.stream.read_buf(&mut self.input) => if read? == 0 { break },
            }
            let length = self.input.len();
            if length == self.input.capacity() && length < MAX_CALL_BYTES {
                self.input.reserve(length);
            }
            while !self.input.is_empty() && self.decide_batch(api).await {
                self.write_replies().await?;
                command_deadline = None;
            }
        }
        Ok(End::Finished)
    }

    /// Replaces the first commands of the input by their replies in the output. Returns false if there are none.
    async fn decide_batch(&mut self, api: &Api) -> bool {
        let mut rest = &self.input[..];
        let mut count = 0;
        let commands = iter::from_fn(|| self.session.next_command(api, &mut rest));
        let commands = commands.take(MAX_BATCH).inspect(|_| count += 1);
        run_in_order(commands, api, &self.pipeline, &mut self.output).await;
        self.input.drain(..self.input.len() - rest.len());
        if count > 1 {
            // The pipelines that have arrived are all decided before their replies leave. A client with many connections
            // is then woken once, which saves a tenth of the time. Single calls follow each other too closely to gain.
            yield_now().await;
        }
        !self.output.is_empty()
    }

    async fn write_replies(&mut self) -> io::Result<()> {
        let mut writing = pin!(self.stream.write_all(&self.output));
        // Most writes end at once, and need no timer.
        match poll_immediate(&mut writing).await {
            Some(written) => written?,
            None => timeout(STALL_TIMEOUT, writing).await??,
        }
        self.output.clear();
        Ok(())
    }

    pub(super) async fn close(mut self) {
        if self.stream.shutdown().await.is_ok() {
            let _ = timeout(LINGER_TIMEOUT, copy(&mut self.stream, &mut sink())).await;
        }
    }
}

/// Appends the replies to commands. From the first one that waits for another gate or a disk, all wait together.
async fn run_in_order(
    mut commands: impl Iterator<Item = Command<'_>>,
    api: &Api,
    pipeline: &Pipeline,
    output: &mut Vec<u8>,
) {
    while let Some(command) = commands.next() {
        let mut running = pin!(command.run(api, pipeline));
        if let Some(reply) = poll_immediate(&mut running).await {
            reply.encode(output);
            // Without this, a client with long pipelines keeps the thread for thousands of commands.
            consume_budget().await;
        } else if api.relay.delays_calls() {
            running.await.encode(output);
        } else {
            let others = Vec::from_iter(commands)
                .into_iter()
                .map(|command| command.run(api, pipeline));
            let (first, others) = join(running, join_all(others)).await;
            return iter::once(&first)
                .chain(&others)
                .for_each(|reply| reply.encode(output));
        }
    }
}
