//! Calls that change bans, and their failures.

use std::{process::ExitCode, time::Duration};

use serde::Serialize;
use thiserror::Error;
use tonic::{Code, Response, Status};
use weir_model::prefix::Prefix;
use weir_proto::{
    admin::{
        MAX_REPLY_BYTES,
        v1::{self, bans_client::BansClient},
    },
    bans::MAX_FLEET_BANS,
};

use crate::{
    FAILED,
    author::author,
    cli::Cli,
    client::{self, Channel, ClientError},
    number::counted,
};

/// The time that each entry of a request adds to `--timeout`: 40 s for the longest list.
const TIME_PER_ENTRY: Duration = Duration::from_micros(300);

/// A call without a reply.
#[derive(Debug, Error)]
pub(super) enum CallError {
    /// The daemon has not received the request, or has refused it.
    #[error(transparent)]
    Unchanged(#[from] ClientError),
    /// The daemon may have performed the request.
    #[error("{0}")]
    Unknown(String),
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        let (code, message) = (status.code(), status.message().to_owned());
        match (code, ClientError::from(status)) {
            (_, ClientError::TimedOut) => Self::Unknown("the daemon did not answer in time".into()),
            (_, ClientError::Unfinished(cause)) => Self::Unknown(cause),
            (_, error @ ClientError::NotGrpc) => Self::Unchanged(error),
            (Code::Unavailable | Code::Unknown | Code::Internal, _) => {
                Self::Unknown(format!("the call to the daemon failed: {message}"))
            }
            (_, error) => Self::Unchanged(error),
        }
    }
}

/// The part of a change that is not done. Its keys are part of the output of `--json`.
#[derive(Debug, Default, Serialize)]
pub(super) struct Shortfall {
    /// The number of entries that the store may or may not have changed.
    pub(super) unknown: u64,
    /// The number of entries that the store has certainly not changed.
    pub(super) unchanged: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
}

impl Shortfall {
    pub(super) fn of_reply(failure: Option<v1::BanFailure>) -> Self {
        let Some(failure) = failure else {
            return Self::default();
        };
        let outcome = match (failure.unknown, failure.unchanged) {
            (0, 0) => "the change is stored, but this host does not enforce it yet".to_owned(),
            (0, unchanged) => format!("the change was not made for {unchanged} of the prefixes"),
            (unknown, _) => format!("the outcome is unknown for {unknown} of the prefixes"),
        };
        Self {
            unknown: failure.unknown,
            unchanged: failure.unchanged,
            error: Some(format!(
                "{}; {outcome}. Repeating the command is safe",
                failure.message
            )),
        }
    }

    /// Describes a call with this number of entries that has no reply.
    pub(super) fn of_call(error: CallError, entries: usize) -> Self {
        match error {
            CallError::Unknown(message) => Self::of_reply(Some(v1::BanFailure {
                message,
                unknown: entries as u64,
                unchanged: 0,
            })),
            CallError::Unchanged(error) => Self::refused(error.to_string(), entries),
        }
    }

    /// Describes a change with this number of entries that was not begun.
    pub(super) fn refused(reason: String, entries: usize) -> Self {
        Self {
            unknown: 0,
            unchanged: entries as u64,
            error: Some(reason),
        }
    }

    /// Prints the error, if there is one, and returns the exit code.
    pub(super) fn report(&self) -> ExitCode {
        let Some(error) = &self.error else {
            return ExitCode::SUCCESS;
        };
        eprintln!("weir: {error}");
        ExitCode::from(FAILED)
    }
}

/// Connects to the daemon's service for bans, for a request with this number of entries.
pub(super) async fn connect(cli: &Cli, entries: usize) -> Result<BansClient<Channel>, ClientError> {
    let further = TIME_PER_ENTRY.saturating_mul(entries.try_into().unwrap_or(u32::MAX));
    let timeout = cli.timeout.saturating_add(further);
    let channel = client::channel(cli, timeout).await?;
    Ok(BansClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES))
}

/// Sends a request to store bans, in the name of the user.
pub(super) async fn ban(cli: &Cli, mut request: v1::BanRequest) -> Result<v1::BanReply, CallError> {
    request.author = author();
    let mut client = connect(cli, request.bans.len()).await?;
    Ok(client.ban(request).await.map(Response::into_inner)?)
}

/// Sends a request to remove bans, in the name of the user.
pub(super) async fn unban(
    cli: &Cli,
    bans: Vec<v1::BanSelector>,
    reach: v1::UnbanReach,
) -> Result<v1::UnbanReply, CallError> {
    let mut client = connect(cli, bans.len()).await?;
    let request = v1::UnbanRequest {
        bans,
        author: author(),
        reach: reach.into(),
    };
    let reply = client.unban(request).await;
    Ok(reply.map(Response::into_inner)?)
}

/// Returns the words after a prefix that must not be banned.
pub(super) fn overlap(protected: &v1::ProtectedPrefix) -> String {
    format!("must not be banned: it overlaps {}", protected.protected_by)
}

/// Returns one line for all bans that have found no room.
pub(super) fn lack_of_room(reply: &v1::BanReply, example: Option<Prefix>) -> String {
    let example = example.map(|prefix| format!(", such as {prefix}"));
    format!(
        "there is no room for {}{}: a fleet has at most {MAX_FLEET_BANS}, and fewer if many share a part of its store; \
         lift others with `weir unban`, or move long lists to a limit with `block = true`",
        counted(reply.without_room.len(), "ban"),
        example.unwrap_or_default()
    )
}

/// Returns the warnings about hosts and packets that stored bans do not affect.
pub(super) fn gaps(reply: &v1::BanReply) -> Vec<String> {
    let mut gaps = Vec::new();
    if !reply.open_management.is_empty() {
        let has_ssh = |entry: &String| entry.split([' ', ',']).any(|word| word == "22");
        let traffic = match reply.open_management.iter().any(has_ssh) {
            true => "SSH stays open to banned addresses. These entries",
            false => "banned addresses still reach some services. These entries",
        };
        gaps.push(format!(
            "note: {traffic} of `management` pass every source until the node file gives them a `from`: {}",
            reply.open_management.join("; ")
        ));
    }
    gaps
}
