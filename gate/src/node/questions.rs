//! Questions of operators that the node relays.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
    sync::Arc,
};

use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::debug;
use weir_node_client::{RECONNECT_PAUSE, connect};
use weir_proto::gate::v1::relay_client::RelayClient;

use crate::{parts::RunningGate, questions::answer};

/// Answers the questions of the node with this socket.
pub(crate) async fn follow(socket: PathBuf, parts: Arc<RunningGate>) -> Infallible {
    loop {
        if let Err(status) = converse(&socket, &parts).await {
            debug!(error = status.message(), "the node relays no questions");
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

async fn converse(socket: &Path, parts: &RunningGate) -> Result<(), Status> {
    let mut node = RelayClient::new(connect(socket).await?);
    let (replies, sent) = mpsc::channel(1);
    let mut questions = node.answer(ReceiverStream::new(sent)).await?.into_inner();
    while let Some(question) = questions.message().await? {
        // A broken stream ends the questions too.
        let _ = replies.send(answer(parts, question).await).await;
    }
    Ok(())
}
