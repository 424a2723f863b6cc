//! The server does all that its description says, and the description says all that the server does.
//!
//! The server's errors list its paths and its fields, which gives the second direction.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{HEADERS, SMS, post, start, with_token};
use crate::gateway::support::{Client, Gate, Reply, get, request};

/// The headers that belong to HTTP itself.
const PROTOCOL_HEADERS: [&str; 4] = ["connection", "content-length", "content-type", "date"];

/// Returns the description that a gate serves, with each reference replaced by its target.
async fn description(gate: &Gate) -> Value {
    fn resolved(value: &Value, root: &Value) -> Value {
        match (value["$ref"].as_str(), value.as_object()) {
            (Some(target), _) => resolved(root.pointer(&target[1..]).expect(target), root),
            (None, Some(object)) => object
                .iter()
                .map(|(key, inner)| (key, resolved(inner, root)))
                .collect(),
            (None, None) => value.clone(),
        }
    }
    let mut client = Client::http1(gate.api_http()).await;
    let root = client.send(get("/openapi.json", &[])).await.json();
    resolved(&root, &root)
}

fn keys(object: &Value) -> BTreeSet<String> {
    object
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, _)| key.to_lowercase())
        .collect()
}

/// Returns the names that follow "expected" in an error.
fn expected_names(reply: &Reply) -> BTreeSet<String> {
    let problem = reply.json();
    let (_, list) = problem["detail"]
        .as_str()
        .unwrap()
        .split_once("expected")
        .unwrap();
    let is_name = |word: &&str| !["", "one", "of", "or", "none", "/openapi.json"].contains(word);
    list.split([' ', ','])
        .filter(is_name)
        .map(str::to_owned)
        .collect()
}

/// Returns true if a value has a type of the schema, and is not below its minimum.
fn fits(value: &Value, schema: &Value) -> bool {
    let name = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.as_i64() < schema["minimum"].as_i64() => return false,
        Value::Number(number) if number.is_i64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    schema["type"].to_string().contains(name)
}

fn body_schema(path: &Value) -> &Value {
    &path["post"]["requestBody"]["content"]["application/json"]["schema"]
}

/// Returns a body with the example of each property.
fn example(schema: &Value) -> Value {
    let properties = schema["properties"].as_object().unwrap().iter();
    properties
        .map(|(name, property)| (name, property["examples"][0].clone()))
        .collect()
}

fn assert_described(reply: &Reply, response: &Value) {
    let schema = &response["content"][reply.header("content-type").unwrap()]["schema"];
    let body = reply.json();
    assert_eq!(keys(&body), keys(&schema["properties"]), "{reply:?}");
    for (name, value) in body.as_object().unwrap() {
        assert!(
            fits(value, &schema["properties"][name]),
            "{name}: {reply:?}"
        );
    }
    let names = reply.headers.keys().map(ToString::to_string);
    let headers: BTreeSet<_> = names
        .filter(|name| !PROTOCOL_HEADERS.contains(&name.as_str()))
        .collect();
    let has_limit = body["remaining"] != -1;
    assert_eq!(
        headers,
        keys(if has_limit {
            &response["headers"]
        } else {
            &Value::Null
        })
    );
}

#[tokio::test]
async fn paths_methods_and_responses_are_as_described() {
    let (gate, guarded) = tokio::join!(start(SMS), with_token(SMS).start());
    let server = gate.api_http();
    let paths = description(&guarded).await["paths"].take();
    let unknown = post(server, "/v1/other", "{}").await;
    assert_eq!(
        (unknown.status, expected_names(&unknown)),
        (404, keys(&paths))
    );
    let mut client = Client::http1(server).await;
    for (path, described) in paths.as_object().unwrap() {
        let body = example(body_schema(described)).to_string();
        for method in ["GET", "PUT", "DELETE", "OPTIONS"] {
            let reply = client.send(request(method, path, &HEADERS, &body)).await;
            let allowed = BTreeSet::from([reply.header("allow").unwrap().to_lowercase()]);
            assert_eq!((reply.status, allowed), (405, keys(described)));
        }
        let replies = [
            post(server, path, &body).await,
            post(server, path, "{}").await,
            post(guarded.api_http(), path, &body).await,
            client
                .send(request("POST", path, &HEADERS[1..], &body))
                .await,
            post(server, path, &format!("{body:16385}")).await,
            client
                .send(request("POST", path, &HEADERS[..1], &body))
                .await,
        ];
        let responses = &described["post"]["responses"];
        let statuses = replies.each_ref().map(|reply| reply.status.to_string());
        assert_eq!(Vec::from_iter(keys(responses)), statuses, "{path}");
        for (reply, status) in replies.iter().zip(statuses) {
            assert_described(reply, &responses[status]);
        }
    }
}

#[tokio::test]
async fn fields_and_their_types_are_as_described() {
    let gate = start(SMS).await;
    let server = gate.api_http();
    for (path, described) in description(&gate).await["paths"].as_object().unwrap() {
        let schema = body_schema(described);
        let with = async |name: &str, value: &Value| {
            let mut body = example(schema);
            body[name] = value.clone();
            post(server, path, &body.to_string()).await
        };
        let required = schema["required"][0].as_str().unwrap();
        let mut known = expected_names(&with("other", &json!(1)).await);
        known.insert(required.to_owned());
        assert_eq!(known, keys(&schema["properties"]), "{path}");
        for (name, property) in schema["properties"].as_object().unwrap() {
            let mut values = vec![json!(null), json!(true), json!(1.5), json!([]), json!({})];
            // A number in place of an action or a ticket is only an unknown one.
            if name != required {
                values.extend([json!(7), json!(-7)]);
            }
            for value in values {
                let reply = with(name, &value).await;
                assert_eq!(
                    reply.status == 200,
                    fits(&value, property),
                    "{path} {name} {value}: {reply:?}"
                );
            }
        }
    }
}
