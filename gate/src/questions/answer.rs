//! The reply to one question.

use std::error::Error;

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{CONTENT_LENGTH, TRANSFER_ENCODING},
};
use serde::Serialize;
use serde_json::json;
use tracing::info;
use weir_admission::{CallError, Identity};
use weir_language::experiment::no_such;
use weir_model::names::printable;
use weir_proto::gate::v1::{
    CallQuestion, CustomerQuestion, ExplainQuestion, GateQuestion, GateReply, ResetQuestion,
    TailQuestion, gate_question::Kind,
};
use weir_proxy::{DescribedRequest, Gateway};
use weir_system::in_background;

use super::{files, text};
use crate::parts::RunningGate;

/// Maximum number of headers in a question, as in a request.
const MAX_HEADERS: usize = 100;
const NO_POLICY: &str = "the gate has no requests file in force; apply one";

/// The reason why there is no answer, for the operator.
type Obstacle = Box<dyn Error + Send + Sync>;

/// Returns the reply to a question, or the reason why there is none.
pub(crate) async fn answer(parts: &RunningGate, question: GateQuestion) -> GateReply {
    let reply = match question.kind {
        Some(Kind::Explain(question)) => explain(&parts.gateway, question).await,
        Some(Kind::Call(question)) => explain_call(&parts.gateway, question).await,
        Some(Kind::Reset(question)) => reset(&parts.gateway, question).await,
        Some(Kind::CallReset(question)) => repeat_reset(&parts.gateway, question).await,
        Some(Kind::Customer(question)) => customer(&parts.gateway, question).await,
        Some(Kind::Figures(question)) => {
            let figures = parts.figures(question).await;
            in_background(move || reply(&figures, String::new())).await
        }
        Some(Kind::Tail(question)) => tail(&parts.gateway, question),
        Some(Kind::Files(question)) => {
            let problems = files::problems(&parts.gateway, question).await;
            reply(&problems, String::new())
        }
        Some(Kind::Traffic(_)) => Err("only a node answers this question".into()),
        None => Err("the gate does not know this command: it is older than this `weir`".into()),
    };
    reply.unwrap_or_else(|obstacle| GateReply {
        error: obstacle.to_string(),
        is_unknown_action: matches!(
            obstacle.downcast_ref(),
            Some(CallError::UnknownAction { .. })
        ),
        serves_only_envoy: !parts.needs_document,
        ..GateReply::default()
    })
}

async fn explain(gateway: &Gateway, question: ExplainQuestion) -> Result<GateReply, Obstacle> {
    if question.headers.len() > MAX_HEADERS {
        return Err(format!("a request has at most {MAX_HEADERS} headers").into());
    }
    let headers = question.headers.iter().map(|line| {
        let (name, value) = line.split_once(':').ok_or("a header has no colon")?;
        Ok((
            name.parse::<HeaderName>()?,
            HeaderValue::from_bytes(value.trim().as_bytes())?,
        ))
    });
    let mut headers: HeaderMap = headers.collect::<Result<_, Obstacle>>()?;
    if !question.body.is_empty() && !headers.contains_key(TRANSFER_ENCODING) {
        let length = question.body.len().into();
        headers.entry(CONTENT_LENGTH).or_insert(length);
    }
    let assumed = question.customer.map(|name| {
        let names = name.split_once('/');
        let (auth, customer) =
            names.ok_or(format!("expected the customer as AUTH/NAME, not {name:?}"))?;
        Ok::<_, String>(Identity {
            auth: auth.into(),
            customer: customer.into(),
            user: None,
            plan: question.plan,
            scopes: Vec::new(),
            claims: Vec::new(),
        })
    });
    let trial = DescribedRequest {
        method: question.method,
        url: question.url.parse()?,
        headers,
        body: question.body,
        client: question.client.parse()?,
        assumed: assumed.transpose()?,
        hides_arms: question.hides_arms,
    };
    let explanation = gateway.explain(trial).await.ok_or(NO_POLICY)?;
    Ok(GateReply {
        // Release 0.8.0 tests this.
        has_read_body: true,
        ..reply(&explanation, text::page(&explanation))?
    })
}

async fn explain_call(
    gateway: &Gateway,
    CallQuestion { action, fields }: CallQuestion,
) -> Result<GateReply, Obstacle> {
    let fields = fields.iter().map(|field| {
        let (name, value) = field.split_once('=')?;
        Some([name.as_bytes(), value.as_bytes()])
    });
    let fields: Vec<_> = fields
        .collect::<Option<_>>()
        .ok_or("expected each field as NAME=VALUE")?;
    gateway.document().ok_or(NO_POLICY)?;
    let preview = gateway.explain_call(action.as_bytes(), &fields).await?;
    let mut object = json!(preview.decision);
    object["action"] = json!(action);
    object["limits"] = json!(preview.limits);
    reply(&object, text::page_of_call(&action, &preview))
}

async fn customer(
    gateway: &Gateway,
    CustomerQuestion { customer, plan }: CustomerQuestion,
) -> Result<GateReply, Obstacle> {
    let report = gateway
        .report_customer(customer, plan)
        .await
        .ok_or(NO_POLICY)?;
    reply(
        &report.map_err(|problem| problem.to_string())?,
        String::new(),
    )
}

async fn reset(
    gateway: &Gateway,
    ResetQuestion { limit, key }: ResetQuestion,
) -> Result<GateReply, Obstacle> {
    let weir_admission::ResetKey {
        key,
        parts,
        was_used,
        is_worldwide,
    } = gateway.reset(&limit, &key).await.ok_or(NO_POLICY)??;
    info!(limit, ?key, "reset a counter");
    let mut text = match key.as_str() {
        key if !was_used && !key.is_empty() => format!(
            "{} had used nothing of the limit {limit}; `weir explain` shows the key of a request or a call",
            printable(key)
        ),
        "" => format!("limit {limit} is whole again"),
        key => format!("{} has the whole limit {limit} again", printable(key)),
    };
    if parts.len() > 1 || !was_used {
        text.extend(
            parts
                .iter()
                .map(|(name, value)| format!("\n  {name}: {}", printable(value))),
        );
    }
    let parts = serde_json::Value::from_iter(parts);
    let mut object = json!({ "limit": limit, "key": key, "existed": was_used, "parts": parts });
    if is_worldwide {
        object["worldwide"] = true.into();
    }
    reply(&object, text)
}

async fn repeat_reset(
    gateway: &Gateway,
    ResetQuestion { limit, key }: ResetQuestion,
) -> Result<GateReply, Obstacle> {
    gateway
        .repeat_reset(&limit, &key)
        .await
        .ok_or(NO_POLICY)??;
    Ok(GateReply::default())
}

fn tail(gateway: &Gateway, question: TailQuestion) -> Result<GateReply, Obstacle> {
    if let Some(document) = gateway.document() {
        let requests = &document.requests;
        if requests
            .limits
            .iter()
            .any(|limit| limit.is_shadow && question.limit.as_ref() == Some(&limit.name))
        {
            return Err("this limit is in shadow mode, and refuses nothing; `weir limits --top` shows whom it would refuse".into());
        }
        let routes = requests.routes.iter().map(|route| &*route.name);
        check_name(
            "route or action",
            question.route.as_deref(),
            routes.chain(requests.actions.iter().map(|action| &*action.name)),
        )?;
        check_name(
            "limit",
            question.limit.as_deref(),
            requests.limits.iter().map(|limit| &*limit.name),
        )?;
    }
    let client = question.client.as_deref().map(str::parse).transpose()?;
    reply(
        &gateway.admission().tail().read(question, client)?,
        String::new(),
    )
}

/// Refuses a filter that nothing could match.
fn check_name<'a>(
    kind: &str,
    name: Option<&str>,
    known: impl Iterator<Item = &'a str> + Clone,
) -> Result<(), String> {
    match name.filter(|name| known.clone().all(|one| one != *name)) {
        Some(name) => Err(no_such(kind, name, &Vec::from_iter(known)).to_string()),
        None => Ok(()),
    }
}

fn reply(object: &impl Serialize, text: String) -> Result<GateReply, Obstacle> {
    Ok(GateReply {
        json: serde_json::to_string(object)?,
        text,
        ..GateReply::default()
    })
}
