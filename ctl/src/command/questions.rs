//! `weir explain METHOD URL`, `weir explain ACTION` and `weir limits reset`: questions that a gate answers.

use std::{env, net::Ipv4Addr, os::unix::net::UnixStream, path::Path, process::ExitCode};

use anyhow::{Context as _, anyhow, ensure};
use serde::de::DeserializeOwned;
use tonic::{Code, transport::Channel};
use weir_proto::admin::MAX_REPLY_BYTES;
use weir_proto::gate::{
    DEFAULT_STATE_DIR, SOCKET_NAME, socket_of_user,
    v1::{
        CallQuestion, ExplainQuestion, GateQuestion, GateReply, ResetQuestion, gate_question::Kind,
        questions_client::QuestionsClient,
    },
};

use super::{WRONG_USAGE, explain as packets, printable_json, with_runtime};
use crate::{
    address::Address,
    cli::{Cli, Explain, Explained},
    client::{self, ClientError},
};

/// Explains a source of packets, a request or a call.
pub(super) fn explain(cli: &Cli, arguments: &Explain) -> anyhow::Result<ExitCode> {
    let (method, url) = match arguments.explained() {
        Ok(Explained::Source(source)) => return packets::run(cli, source),
        Ok(Explained::Call { action, fields }) => {
            let context = format!("cannot explain the action {action}");
            return ask(cli, Kind::Call(CallQuestion { action, fields })).context(context);
        }
        Ok(Explained::Request { method, url }) => (method, url),
        Err(error) => {
            eprintln!("weir: {error}");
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
    };
    ask(cli, Kind::Explain(question))
}

pub(super) fn reset(cli: &Cli, limit: &str, key: Option<&str>) -> anyhow::Result<ExitCode> {
    let (limit, key) = (limit.to_owned(), key.unwrap_or_default().to_owned());
    ask(cli, Kind::Reset(ResetQuestion { limit, key }))
}

fn ask(cli: &Cli, kind: Kind) -> anyhow::Result<ExitCode> {
    let reply = reply_to(cli, kind)?;
    println!(
        "{}",
        if cli.json {
            printable_json(&reply.json)
        } else {
            reply.text
        }
    );
    Ok(ExitCode::SUCCESS)
}

/// Returns the reply of a gate.
pub(super) fn reply_to(cli: &Cli, kind: Kind) -> anyhow::Result<GateReply> {
    with_runtime(async { reply_on(connect(cli).await?, kind).await })
}

/// Returns the reply of the gate at an address, or of that node's gate.
pub(super) fn reply_at(cli: &Cli, address: &Address, kind: Kind) -> anyhow::Result<GateReply> {
    with_runtime(async {
        reply_on(
            client::channel(address, &cli.certificates, cli.timeout).await?,
            kind,
        )
        .await
    })
}

/// Connects to the node, or else to a gate without a node.
pub(super) async fn connect(cli: &Cli) -> Result<Channel, ClientError> {
    let address = gate_without_node(&cli.address).unwrap_or_else(|| cli.address.clone());
    client::channel(&address, &cli.certificates, cli.timeout).await
}

/// Returns the object in a reply that has only JSON.
pub(super) async fn object_on<T: DeserializeOwned>(
    channel: Channel,
    kind: Kind,
) -> anyhow::Result<T> {
    serde_json::from_str(&reply_on(channel, kind).await?.json)
        .context("the node's reply is malformed")
}

async fn reply_on(channel: Channel, kind: Kind) -> anyhow::Result<GateReply> {
    let mut client = QuestionsClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES);
    let reply = client
        .ask(GateQuestion { kind: Some(kind) })
        .await
        .map_err(|status| match status.code() {
            Code::FailedPrecondition => anyhow!("{}", status.message()),
            _ => ClientError::from(status).into(),
        })?;
    let reply = reply.into_inner();
    ensure!(reply.error.is_empty(), reply.error);
    Ok(reply)
}

/// Returns the socket of this user's `weir gate` or of the service, if that runs and the default socket of a node does
/// not exist.
pub(super) fn gate_without_node(address: &Address) -> Option<Address> {
    let Address::Socket(node) = address else {
        return None;
    };
    let is_default = Address::DEFAULT.parse().as_ref() == Ok(address);
    if !is_default || node.exists() {
        return None;
    }
    let of_service = Path::new(DEFAULT_STATE_DIR).join(SOCKET_NAME);
    let mut sockets = socket_of_user(|name| env::var_os(name))
        .into_iter()
        .chain([of_service]);
    sockets
        .find(|socket| UnixStream::connect(socket).is_ok())
        .map(Address::Socket)
}
