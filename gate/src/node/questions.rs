//! Questions of operators that the node relays.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
};

use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::debug;
use weir_proto::gate::v1::relay_client::RelayClient;

use super::link::{RECONNECT_PAUSE, connect};
use crate::{proxy::Gateway, questions::answer};

/// Answers the questions of the node with this socket.
pub async fn follow(socket: PathBuf, gateway: Gateway) -> Infallible {
    loop {
        if let Err(status) = converse(&socket, &gateway).await {
            debug!(error = status.message(), "the node relays no questions");
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

async fn converse(socket: &Path, gateway: &Gateway) -> Result<(), Status> {
    let mut node = RelayClient::new(connect(socket).await?);
    let (replies, sent) = mpsc::channel(1);
    let mut questions = node.answer(ReceiverStream::new(sent)).await?.into_inner();
    while let Some(question) = questions.message().await? {
        // A broken stream ends the questions too.
        let _ = replies.send(answer(gateway, question).await).await;
    }
    Ok(())
}
