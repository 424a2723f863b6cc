//! Simulated nodes with gates.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tokio::net::TcpListener;
use tonic::{
    Request, Response, Status,
    transport::{Server, server::TcpIncoming},
};
use weir_model::NodeId;
use weir_proto::{
    admin::v1,
    gate::v1::{
        GateQuestion, GateReply,
        questions_server::{Questions, QuestionsServer},
    },
};

/// Starts three nodes with gates, and returns the status of their fleet. A fourth gate has ended.
pub(crate) async fn status() -> v1::StatusReply {
    let mut members = Vec::new();
    for (number, partitions) in [(1, 90), (2, 84), (3, 82), (4, 0)] {
        let address = serve(Gate(number)).await.to_string();
        let (id, name) = (NodeId::from_u128(number.into()), format!("edge-0{number}"));
        members.push(v1::Member {
            node: Some(v1::Node::new(id, name, address)),
            live: true,
            last_report_ms: Some(80),
            gate: Some(v1::GateState {
                live: true,
                lacks_disk: number == 3,
                partitions,
                backups: partitions,
                incomplete: 0,
                awaited: 0,
                blocks_strict_limits: false,
            }),
            ..v1::Member::default()
        });
    }
    v1::StatusReply {
        members,
        ..v1::StatusReply::default()
    }
}

async fn serve(gate: Gate) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (service, incoming) = (QuestionsServer::new(gate), TcpIncoming::from(listener));
    tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
    address
}

struct Gate(u32);

#[tonic::async_trait]
impl Questions for Gate {
    async fn ask(&self, _: Request<GateQuestion>) -> Result<Response<GateReply>, Status> {
        if self.0 == 4 {
            return Err(Status::failed_precondition("no gate runs on this host"));
        }
        Ok(Response::new(GateReply {
            json: figures(self.0 == 1).to_string(),
            ..GateReply::default()
        }))
    }
}

/// Returns the figures of one gate, with a key that only a newer version has.
fn figures(avoids_one: bool) -> Value {
    let count = |rate: u64| json!({"total": rate * 600, "rate": rate});
    let limit = |promise: &str, per: &[&str], allows: &str, admitted, refused| {
        let (admitted, refused) = (count(admitted), count(refused));
        json!({"promise": promise, "per": per, "allows": allows, "admitted": admitted, "refused": refused})
    };
    let route = |path: &str, service: &str, forwarded, refused: Value| {
        let (matches, forwarded) = (format!("api.example.net{path}"), count(forwarded));
        json!({"matches": matches, "service": service, "forwarded": forwarded, "refused": refused})
    };
    let endpoint = |is_out: bool, in_flight: u32| {
        let [healthy, out] = [!is_out, is_out].map(u8::from);
        json!({"healthy_at": healthy, "unhealthy_at": out, "in_flight": in_flight})
    };
    json!({
        "newer": true,
        "gates": [{"version": 7, "forwarded": count(1_264), "refused": count(93)}],
        "limits": {
            "address": limit("elastic", &["address"], "500 requests/s", 1_357, 0),
            "customer": limit("elastic", &["customer"], "20 requests/s", 1_292, 61),
            "assistant-tokens": limit("strict", &["customer"], "1000000 tokens/day", 12, 0),
        },
        "routes": {
            "orders": route("/v1/orders", "orders", 1_240, json!({"limit": count(61), "no_credential": count(3)})),
            "export": route("/v1/orders/export", "orders", 12, json!({"throttled": count(28)})),
            "assistant": route("/v1/assistant", "assistant", 12, json!({"timeout": {"total": 1}})),
            "": {"refused": {"no_route": count(1)}},
        },
        "services": {
            "orders": {
                "endpoints": {
                    "http://192.0.2.21:8080": endpoint(false, 19),
                    "http://192.0.2.22:8080": endpoint(avoids_one, 17),
                    "http://192.0.2.23:8080": endpoint(true, 0),
                },
                "throttle": {"limit": 36, "in_flight": 36, "queued": 5, "level": 41, "refusing": "low"},
            },
            "assistant": {"endpoints": {"https://assistant.example.net": endpoint(false, 9)}},
        },
    })
}
