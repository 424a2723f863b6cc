//! The relay of questions to this host's gate.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use weir_proto::{
    admin::MAX_REPLY_BYTES,
    gate::v1::{
        GateQuestion, GateReply,
        relay_server::{Relay, RelayServer},
    },
};

/// Maximum time for a gate's reply; it may have to fetch an issuer's keys. Then its stream is closed.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum number of questions that wait for a gate. Further ones are refused.
const MAX_WAITING_QUESTIONS: usize = 64;

type Asked = (GateQuestion, oneshot::Sender<GateReply>);

/// The gates that are connected to this node, oldest first. There are two during a reload.
#[derive(Clone, Debug, Default)]
pub struct GateRelay(Arc<Mutex<Vec<mpsc::Sender<Asked>>>>);

impl GateRelay {
    /// Creates the gRPC server for the socket of gates.
    #[must_use]
    pub fn server(self) -> RelayServer<Self> {
        RelayServer::new(self).max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// Returns the reply of this host's newest gate.
    ///
    /// # Errors
    ///
    /// `FAILED_PRECONDITION` without a gate, `UNAVAILABLE` if it is busy, `DEADLINE_EXCEEDED` if it
    /// does not reply.
    pub async fn ask(&self, question: GateQuestion) -> Result<GateReply, Status> {
        let gate = self.gates().last().cloned();
        let gate = gate.ok_or_else(|| Status::failed_precondition("no gate runs on this host"))?;
        let (reply_to, reply) = oneshot::channel();
        let sent = gate.try_send((question, reply_to));
        sent.map_err(|_| Status::unavailable("the gate has too many questions"))?;
        reply
            .await
            .map_err(|_| Status::deadline_exceeded("the gate did not reply"))
    }

    fn gates(&self) -> MutexGuard<'_, Vec<mpsc::Sender<Asked>>> {
        let mut gates = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        gates.retain(|gate| !gate.is_closed());
        gates
    }
}

#[tonic::async_trait]
impl Relay for GateRelay {
    type AnswerStream = ReceiverStream<Result<GateQuestion, Status>>;

    async fn answer(
        &self,
        request: Request<Streaming<GateReply>>,
    ) -> Result<Response<Self::AnswerStream>, Status> {
        let (gate, asked) = mpsc::channel(MAX_WAITING_QUESTIONS);
        let (questions, sent) = mpsc::channel(1);
        self.gates().push(gate);
        tokio::spawn(relay(asked, questions, request.into_inner()));
        Ok(Response::new(ReceiverStream::new(sent)))
    }
}

/// Passes one question at a time to a gate, until the gate leaves or fails to reply.
async fn relay(
    mut asked: mpsc::Receiver<Asked>,
    questions: mpsc::Sender<Result<GateQuestion, Status>>,
    mut replies: Streaming<GateReply>,
) -> Option<()> {
    loop {
        let (question, reply_to) = tokio::select! {
            asked = asked.recv() => asked?,
            _ = replies.message() => return None,
        };
        questions.try_send(Ok(question)).ok()?;
        let reply = timeout(REPLY_TIMEOUT, replies.message())
            .await
            .ok()?
            .ok()??;
        let _ = reply_to.send(reply);
    }
}
