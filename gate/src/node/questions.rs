//! Questions of operators that the node relays.

use std::{convert::Infallible, path::PathBuf, sync::Arc};

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming, transport::Channel};
use tracing::debug;
use weir_node_client::{Subscriber, subscribe};
use weir_proto::gate::v1::{GateQuestion, GateReply, relay_client::RelayClient};

use crate::{parts::RunningGate, questions::answer};

/// Answers the questions of the node with this socket.
pub(crate) async fn follow(socket: PathBuf, parts: Arc<RunningGate>) -> Infallible {
    subscribe(socket, Relay(parts)).await
}

struct Relay(Arc<RunningGate>);

impl Subscriber for Relay {
    type Stream = (Streaming<GateQuestion>, mpsc::Sender<GateReply>);

    async fn open(&mut self, node: Channel) -> Result<Self::Stream, Status> {
        let (replies, sent) = mpsc::channel(1);
        let questions = RelayClient::new(node)
            .answer(ReceiverStream::new(sent))
            .await?;
        Ok((questions.into_inner(), replies))
    }

    async fn follow(&mut self, (mut questions, replies): Self::Stream) -> Result<(), Status> {
        while let Some(question) = questions.message().await? {
            // A broken stream ends the questions too.
            let _ = replies.send(answer(&self.0, question).await).await;
        }
        Ok(())
    }

    async fn disconnected(&mut self, new_failure: Option<&Status>) {
        if let Some(status) = new_failure {
            debug!(error = status.message(), "the node relays no questions");
        }
    }
}
