//! FleetLock, the protocol by which Fedora CoreOS hosts take turns to reboot.
//!
//! A client's slot is a kept slot of the lock `reboot`, or `reboot-GROUP`. The protocol is described in
//! `docs/development/fleetlock/protocol.md` of `coreos/zincati`.

use std::time::Duration;

use axum::{
    Router,
    body::to_bytes,
    extract::{Request, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::post,
};
use serde::Deserialize;
use serde_json::json;
use uuid::Uuid;
use weir_coord::locks::{Keep, LOCK_NAME_MAX, LockFailure};
use weir_model::NodeId;

use super::host::LocksService;

/// The header that every request has to have, so that no redirect or web form can send one.
const PROTOCOL: &str = "fleet-lock-protocol";
/// The longest body.
const BODY_BYTES_MAX: usize = 4_096;
/// The longest `id`.
const ID_BYTES_MAX: usize = 256;
/// The lock of the group `default`.
const LOCK: &str = "reboot";
/// The longest `group`.
const GROUP_BYTES_MAX: usize = LOCK_NAME_MAX - LOCK.len() - 1;
/// The namespace of identities that are derived from an `id`.
const CLIENTS: Uuid = Uuid::from_u128(0x3c0e_8a51_77d2_4b6f_a1e4_5f90_c2d7_18b3);

pub(in crate::serve) fn routes(service: LocksService) -> Router {
    Router::new()
        .route("/fleetlock/v1/pre-reboot", post(pre_reboot))
        .route("/fleetlock/v1/steady-state", post(steady_state))
        .with_state(service)
}

/// Takes a slot, unless the client has one.
async fn pre_reboot(State(service): State<LocksService>, request: Request) -> Result<(), Refusal> {
    let client = Client::of(request).await?;
    let (lock, keeper) = (client.lock(), client.keeper());
    let wanted = service.locks().lock(&lock).wait(Duration::ZERO);
    let mut held = wanted.for_keeper(keeper).await?;
    let terms = Keep {
        keeper,
        holder: client.id,
        at_most: None,
        has_drained: false,
    };
    let kept = held.keep(&terms).await;
    held.release().await;
    Ok(kept?)
}

/// Gives the client's slot back, if it has one.
async fn steady_state(
    State(service): State<LocksService>,
    request: Request,
) -> Result<(), Refusal> {
    let client = Client::of(request).await?;
    service
        .locks()
        .give_back(&client.lock(), client.keeper())
        .await?;
    Ok(())
}

#[derive(Deserialize)]
struct Body {
    client_params: Client,
}

#[derive(Deserialize)]
struct Client {
    id: String,
    group: String,
}

impl Client {
    async fn of(request: Request) -> Result<Self, Refusal> {
        let protocol = request.headers().get(PROTOCOL);
        if protocol.is_none_or(|value| value != "true") {
            return Err(Refusal::malformed(format!(
                "send the header `{PROTOCOL}: true`"
            )));
        }
        let body = to_bytes(request.into_body(), BODY_BYTES_MAX).await;
        let body = body.map_err(|_| {
            Refusal::malformed(format!("send a body of at most {BODY_BYTES_MAX} bytes"))
        })?;
        let body = serde_json::from_slice::<Body>(&body);
        let client = body
            .map_err(|error| Refusal::malformed(format!("body: {error}")))?
            .client_params;
        if !(1..=ID_BYTES_MAX).contains(&client.id.len()) {
            return Err(Refusal::malformed(format!(
                "`id`: expected 1 to {ID_BYTES_MAX} bytes"
            )));
        }
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b".-".contains(&byte);
        if !(1..=GROUP_BYTES_MAX).contains(&client.group.len())
            || !client.group.bytes().all(is_legal)
        {
            return Err(Refusal::malformed(format!(
                "`group`: expected 1 to {GROUP_BYTES_MAX} of a-z, A-Z, 0-9, `.` and `-`"
            )));
        }
        Ok(client)
    }

    fn lock(&self) -> String {
        match self.group.as_str() {
            "default" => LOCK.to_owned(),
            group => format!("{LOCK}-{group}"),
        }
    }

    fn keeper(&self) -> NodeId {
        NodeId(Uuid::new_v5(&CLIENTS, self.id.as_bytes()))
    }
}

/// The answer to a request that was not performed. Clients use `kind` as a label of metrics, so it has few
/// values.
struct Refusal {
    status: StatusCode,
    kind: &'static str,
    value: String,
}

impl Refusal {
    const fn malformed(value: String) -> Self {
        Self {
            status: StatusCode::BAD_REQUEST,
            kind: "malformed_request",
            value,
        }
    }
}

impl From<LockFailure> for Refusal {
    fn from(failure: LockFailure) -> Self {
        let (status, kind) = match failure {
            LockFailure::Busy => (StatusCode::LOCKED, "failed_lock_semaphore_full"),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
        };
        Self {
            status,
            kind,
            value: failure.to_string(),
        }
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let body = json!({ "kind": self.kind, "value": self.value }).to_string();
        (
            self.status,
            [(header::CONTENT_TYPE, "application/json")],
            body,
        )
            .into_response()
    }
}
