//! Questions that a gate answers, such as `weir explain METHOD URL` and `weir explain ACTION`.

use std::{env, net::Ipv4Addr, process::ExitCode};

use anyhow::{Context as _, ensure};
use serde::de::DeserializeOwned;
use thiserror::Error;
use tonic::Code;
use weir_language::requests::{self, Scope};
use weir_model::names::{printable, printable_json};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    admin::{MAX_REPLY_BYTES, v1::DocumentRequest},
    gate::{
        socket_of_user,
        v1::{
            CallQuestion, ExplainQuestion, GateQuestion, GateReply, gate_question::Kind,
            questions_client::QuestionsClient,
        },
    },
};

use super::{WRONG_USAGE, ask_requests, explain as packets, key, regions, with_runtime};
use crate::{
    address::Address,
    cli::{Cli, Explain, Explained, is_method},
    client::{self, Channel, ClientError, gate_without_node},
};

/// Maximum size of `--body`, which leaves room in the message for the URL and the headers. A larger file is refused.
const MAX_BODY_BYTES: u64 = MAX_MESSAGE_BYTES as u64 - (32 << 10);

/// The reason why a question has no reply, although the node or gate was reached.
#[derive(Debug, Error)]
pub(super) enum NoReply {
    #[error("{0}")]
    NoGate(String),
    #[error("{0}")]
    OnlyEnvoy(String),
    #[error("{0}")]
    UnknownAction(String),
}

/// Returns true if a question has failed because no gate reads a requests file.
pub(super) fn lacks_gate(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(NoReply::NoGate(_) | NoReply::OnlyEnvoy(_))
    )
}

/// Explains a source of packets, a request or a call.
pub(super) fn explain(cli: &Cli, arguments: &Explain) -> anyhow::Result<ExitCode> {
    let (method, url) = match arguments.explained() {
        Ok(Explained::Source(source)) => return packets::run(cli, source),
        Ok(Explained::Call { action, fields }) => return explain_call(cli, &action, fields),
        Ok(Explained::Request { method, url }) => (method, url),
        Err(error) => {
            eprintln!("weir: {error}");
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let body = arguments
        .body
        .as_ref()
        .map(|file| file.read_bytes(MAX_BODY_BYTES));
    let body = match body.transpose() {
        Ok(body) => body.unwrap_or_default(),
        Err(error) => {
            eprintln!("weir: --body {error}");
            return Ok(ExitCode::from(WRONG_USAGE));
        }
    };
    let question = ExplainQuestion {
        method,
        url,
        headers: arguments.header.clone(),
        client: arguments
            .client
            .unwrap_or(Ipv4Addr::LOCALHOST.into())
            .to_string(),
        customer: arguments.customer.clone(),
        plan: arguments.plan.clone(),
        hides_arms: false,
        body,
    };
    let reply = explanation(cli, &Kind::Explain(question))?;
    Ok(print(cli, &reply))
}

/// Explains a call. A word that names no action is wrong usage, since it may as well be a mistyped address.
fn explain_call(cli: &Cli, action: &str, fields: Vec<String>) -> anyhow::Result<ExitCode> {
    if key::is_generated(action) {
        eprintln!(
            "weir: this is an API key; pass it in a request, as in `weir explain GET URL -H \"x-api-key: $KEY\"`"
        );
        return Ok(ExitCode::from(WRONG_USAGE));
    }
    // A word such as `post` is more likely an action.
    let is_bare_method =
        fields.is_empty() && is_method(action) && action.contains(char::is_uppercase);
    let hint = match fields.is_empty() {
        true if is_method(action) => "\nA request needs a URL after its method.",
        true if action.contains('.') => {
            "\nA source of packets is an IPv4 or IPv6 address, not the name of a host."
        }
        _ => "",
    };
    let question = CallQuestion {
        action: action.to_owned(),
        fields,
    };
    let error = match explanation(cli, &Kind::Call(question)) {
        Ok(reply) => return Ok(print(cli, &reply)),
        Err(error) => error,
    };
    let is_hidden = key::could_be_key(action);
    let context = match is_hidden {
        true => "cannot explain the action".to_owned(),
        false => format!("cannot explain the action {action}"),
    };
    let cause = match error.downcast_ref() {
        Some(NoReply::UnknownAction(message)) if is_hidden => {
            printable(&message.replace(&format!(" {action:?}"), ""))
        }
        Some(NoReply::UnknownAction(message)) => printable(message),
        Some(NoReply::NoGate(_)) if fleet_lacks_action(cli, action) => {
            "the fleet has no such action; a source of packets is an IPv4 or IPv6 address"
                .to_owned()
        }
        _ if is_bare_method && error.is::<ClientError>() => printable(&error.to_string()),
        _ => return Err(error.context(context)),
    };
    eprintln!("weir: {context}: {cause}{hint}");
    Ok(ExitCode::from(WRONG_USAGE))
}

/// Returns a gate's explanation, with the counters of its worldwide limits in all regions.
fn explanation(cli: &Cli, question: &Kind) -> anyhow::Result<GateReply> {
    let own = reply_to(cli, question.clone());
    let (mut reply, counters) = regions::with_counters(cli, question, own)?;
    reply
        .text
        .extend(counters.lines().flat_map(|line| ["\n", line]));
    Ok(reply)
}

/// Returns true if the node has no requests file, or one without this action.
fn fleet_lacks_action(cli: &Cli, name: &str) -> bool {
    let reply = ask_requests(cli, async |mut client| {
        client.document(DocumentRequest {}).await
    });
    reply.is_ok_and(|reply| {
        let requests = requests::parse(&reply.document, Scope::Fleet);
        reply.version == 0
            || requests
                .is_ok_and(|requests| requests.actions.iter().all(|action| action.name != name))
    })
}

/// The error for `--file` without a gate.
pub(super) const NO_GATE_OF_USER: &str = "only a gate has the counts, and this user runs none; start `weir gate`, or name its socket with --address";

/// Returns the gate that `--file` means: that of `--address`, or else this user's. A node of this host has other counts.
pub(super) fn gate_of_file(cli: &Cli) -> Option<Address> {
    if Address::DEFAULT.parse().as_ref() != Ok(&cli.address) {
        return Some(cli.address.clone());
    }
    let socket = socket_of_user(|name| env::var_os(name));
    socket.filter(|socket| socket.exists()).map(Address::Socket)
}

pub(super) fn print(cli: &Cli, reply: &GateReply) -> ExitCode {
    if cli.json {
        println!("{}", printable_json(&reply.json));
    } else {
        println!("{}", cli.hint(&reply.text));
    }
    ExitCode::SUCCESS
}

/// Returns the reply of a gate.
pub(super) fn reply_to(cli: &Cli, kind: Kind) -> anyhow::Result<GateReply> {
    let reply = with_runtime(async { reply_on(connect(cli).await?, kind).await });
    match reply {
        Err(error) if lacks_gate(&error) && cli.responder.is_in_world() && cli.region.is_none() => {
            Err(error.context("name a region that has a gate with --region"))
        }
        reply => reply,
    }
}

/// Returns the reply of the gate at an address, or of that node's gate.
pub(super) fn reply_at(cli: &Cli, address: &Address, kind: Kind) -> anyhow::Result<GateReply> {
    with_runtime(async {
        reply_on(client::channel_at(cli, address, cli.timeout).await?, kind).await
    })
}

/// Connects to the node, or else to a gate without a node.
pub(super) async fn connect(cli: &Cli) -> Result<Channel, ClientError> {
    let gate = gate_without_node(&cli.address).filter(|_| cli.member.is_none());
    let address = gate.unwrap_or_else(|| cli.address.clone());
    client::channel_at(cli, &address, cli.timeout).await
}

/// Returns the object in a reply that has only JSON.
pub(super) async fn object_on<T: DeserializeOwned>(
    channel: Channel,
    kind: Kind,
) -> anyhow::Result<T> {
    serde_json::from_str(&reply_on(channel, kind).await?.json)
        .context("the node's reply is malformed")
}

pub(super) async fn reply_on(channel: Channel, kind: Kind) -> anyhow::Result<GateReply> {
    let mut client = QuestionsClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES);
    let reply = client
        .ask(GateQuestion { kind: Some(kind) })
        .await
        .map_err(|status| match status.code() {
            Code::FailedPrecondition => {
                anyhow::Error::from(NoReply::NoGate(status.message().to_owned()))
            }
            _ => ClientError::from(status).into(),
        })?;
    let reply = reply.into_inner();
    ensure!(
        !reply.is_unknown_action,
        NoReply::UnknownAction(reply.error)
    );
    ensure!(!reply.serves_only_envoy, NoReply::OnlyEnvoy(reply.error));
    ensure!(reply.error.is_empty(), reply.error);
    Ok(reply)
}
