//! The calls that use tickets or stored replies. Each goes to the process that has those.

use std::iter::once;

use weir_admission::{CallDecision, CallError, Field};
use weir_counting::Pipeline;
use weir_proto::gate::v1::{CallReply, CallVerb, LateCall};

use super::{Api, http::track, relay::Place};

impl Api {
    pub(super) async fn take(
        &self,
        action: &[u8],
        fields: &[Field<'_>],
        pipeline: Option<&Pipeline>,
    ) -> Result<CallDecision, CallError> {
        match self
            .relay
            .place(|| late(CallVerb::Take, action, fields))
            .await
        {
            Place::Here(_turn) => self.gateway.take(action, fields, pipeline).await,
            Place::Successor(reply) => result(*reply).map(Into::into),
        }
    }

    pub(super) async fn settle(
        &self,
        ticket: &[u8],
        fields: &[Field<'_>],
    ) -> Result<CallDecision, CallError> {
        match self
            .relay
            .place(|| late(CallVerb::Settle, ticket, fields))
            .await
        {
            Place::Here(_turn) => self.gateway.admission().settle(ticket, fields).await,
            Place::Successor(reply) => result(*reply).map(Into::into),
        }
    }

    pub(super) async fn cancel(
        &self,
        ticket: &[u8],
        fields: &[Field<'_>],
    ) -> Result<CallDecision, CallError> {
        match self
            .relay
            .place(|| late(CallVerb::Cancel, ticket, fields))
            .await
        {
            Place::Here(_turn) => self.gateway.admission().cancel(ticket, fields).await,
            Place::Successor(reply) => result(*reply).map(Into::into),
        }
    }

    pub(super) async fn reset(
        &self,
        action: &[u8],
        fields: &[Field<'_>],
    ) -> Result<u32, CallError> {
        match self
            .relay
            .place(|| late(CallVerb::Reset, action, fields))
            .await
        {
            Place::Here(_turn) => self.gateway.reset_call(action, fields).await,
            Place::Successor(reply) => result(*reply).map(|reply| reply.reset),
        }
    }

    pub(super) async fn track(&self, body: &[u8]) -> Result<(), CallError> {
        match self.relay.place(|| late(CallVerb::Track, body, &[])).await {
            Place::Here(_turn) => track::record(self, body).await,
            Place::Successor(reply) => result(*reply).map(drop),
        }
    }

    /// Decides a call that the previous process has received. Returns `None` for one of a later release.
    pub(super) async fn decide_late(&self, call: &LateCall) -> Option<CallReply> {
        let words = Vec::from_iter(call.words.iter().map(Vec::as_slice));
        let (subject, rest) = words.split_first()?;
        let (fields, _) = rest.as_chunks();
        let decided = |decision: CallDecision| CallReply::from(&decision);
        let empty = CallReply::default;
        let reply = match call.verb() {
            CallVerb::Unspecified => return None,
            CallVerb::Take => self.take(subject, fields, None).await.map(decided),
            CallVerb::Settle => self.settle(subject, fields).await.map(decided),
            CallVerb::Cancel => self.cancel(subject, fields).await.map(decided),
            CallVerb::Reset => self
                .reset(subject, fields)
                .await
                .map(|reset| CallReply { reset, ..empty() }),
            CallVerb::Track => self.track(subject).await.map(|()| empty()),
        };
        Some(reply.unwrap_or_else(|error| CallReply {
            error: error.to_string(),
            is_error_temporary: error.is_temporary(),
            ..empty()
        }))
    }
}

#[cold]
fn late(verb: CallVerb, subject: &[u8], fields: &[Field<'_>]) -> LateCall {
    LateCall {
        verb: verb.into(),
        words: once(&subject)
            .chain(fields.as_flattened())
            .map(|word| word.to_vec())
            .collect(),
    }
}

fn result(reply: CallReply) -> Result<CallReply, CallError> {
    match reply.error.is_empty() {
        true => Ok(reply),
        false => Err(CallError::Other {
            message: reply.error,
            is_temporary: reply.is_error_temporary,
        }),
    }
}
