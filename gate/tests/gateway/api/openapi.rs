//! The server does all that its description says, and the description says all that the server does.
//!
//! The server's errors list its paths and its fields, which gives the second direction.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{HEADERS, SMS, post, start, with_token};
use crate::gateway::support::{Client, Gate, Reply, free_address, get, request};

/// The headers that belong to HTTP itself.
const PROTOCOL_HEADERS: [&str; 4] = ["connection", "content-length", "content-type", "date"];

/// Returns a requests file with the actions of the examples, and the flag `checkout`.
fn requests() -> String {
    format!(
        "{SMS}flag = [{{ name = 'checkout', value = 'classic' }}, {{ name = 'size', value = 3 }}]"
    )
    .replace("name = \"all\",", "name = \"all\", reset = true,")
}

/// Prepares a gate whose node never starts.
fn without_policy() -> Gate {
    let gate = Gate::new("").without("requests").with_api();
    let socket = gate.directory().join("absent.sock");
    gate.set_text("node.socket", socket.display())
        .set_text("peers.listen", free_address())
}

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
    let list = list.split(" at line").next().unwrap();
    list.split([' ', ',', '`'])
        .filter(is_name)
        .map(|name| name.replace("NAME", "{key}"))
        .collect()
}

/// Returns true if a value has a type of the schema, and is within its bounds.
fn fits(value: &Value, schema: &Value) -> bool {
    let name = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.as_f64() < schema["minimum"].as_f64() => return false,
        Value::Number(number)
            if schema["maximum"]
                .as_f64()
                .is_some_and(|most| number.as_f64() > Some(most)) =>
        {
            return false;
        }
        Value::Number(number) if number.is_i64() => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let types = schema["type"].to_string();
    types.contains(name) || (value.is_number() && types.contains("number"))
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

/// Checks that a value has all required properties and only described ones, at every depth.
fn assert_conforms(value: &Value, schema: &Value) {
    assert!(fits(value, schema), "{value} does not fit {schema}");
    for name in schema["required"].as_array().into_iter().flatten() {
        assert!(
            value.get(name.as_str().unwrap()).is_some(),
            "{value} lacks {name}"
        );
    }
    for (name, inner) in value.as_object().into_iter().flatten() {
        assert_conforms(inner, schema["properties"].get(name).expect(name));
    }
    for item in value.as_array().into_iter().flatten() {
        assert_conforms(item, &schema["items"]);
    }
}

fn assert_described(reply: &Reply, response: &Value) {
    let body: Value = serde_json::from_str(&reply.body).unwrap_or_default();
    match response.get("content") {
        Some(content) => assert_conforms(
            &reply.json(),
            &content[reply.header("content-type").unwrap()]["schema"],
        ),
        None => assert_eq!(reply.body, ""),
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
    let requests = requests();
    let (gate, guarded, waiting) = tokio::join!(
        start(&requests),
        with_token(SMS).start(),
        without_policy().start()
    );
    let server = gate.api_http();
    let paths = description(&guarded).await["paths"].take();
    let unknown = post(server, "/v1/other", "{}").await;
    assert_eq!(
        (unknown.status, expected_names(&unknown)),
        (404, keys(&paths))
    );
    let mut client = Client::http1(server).await;
    for (template, described) in paths.as_object().unwrap() {
        let path = &template.replace("{key}", "checkout");
        let body = example(body_schema(described)).to_string();
        for method in ["GET", "PUT", "DELETE", "OPTIONS"] {
            let reply = client.send(request(method, path, &HEADERS, &body)).await;
            let allowed = BTreeSet::from([reply.header("allow").unwrap().to_lowercase()]);
            assert_eq!((reply.status, allowed), (405, keys(described)));
        }
        let mut replies = vec![
            post(server, path, &body).await,
            post(server, path, "{").await,
            post(guarded.api_http(), path, &body).await,
            client
                .send(request("POST", path, &HEADERS[1..], &body))
                .await,
            post(server, path, &format!("{body:16385}")).await,
            client
                .send(request("POST", path, &HEADERS[..1], &body))
                .await,
        ];
        if let Some(tag) = replies[0].header("etag") {
            let headers = [HEADERS[0], HEADERS[1], ("if-none-match", tag)];
            replies.push(client.send(request("POST", path, &headers, &body)).await);
        }
        if path != template {
            replies.push(post(server, &template.replace("{key}", "other"), &body).await);
        }
        let early = post(waiting.api_http(), path, &body).await;
        replies.extend((early.status == 503).then_some(early));
        let responses = &described["post"]["responses"];
        let mut statuses = Vec::from_iter(replies.iter().map(|reply| reply.status.to_string()));
        statuses.sort();
        assert_eq!(Vec::from_iter(keys(responses)), statuses, "{path}");
        for reply in &replies {
            assert_described(reply, &responses[reply.status.to_string()]);
        }
    }
}

#[tokio::test]
async fn fields_and_their_types_are_as_described() {
    let gate = start(&requests()).await;
    let server = gate.api_http();
    for (path, described) in description(&gate).await["paths"].as_object().unwrap() {
        let path = &path.replace("{key}", "checkout");
        let schema = body_schema(described);
        let with = async |name: &str, value: &Value| {
            let mut body = example(schema);
            // These calls differ, so they cannot share a key.
            body.as_object_mut().unwrap().remove("idempotency_key");
            body[name] = value.clone();
            post(server, path, &body.to_string()).await
        };
        let subject = ["action", "ticket"]
            .into_iter()
            .find(|name| schema["required"][0] == *name);
        let with_other = with("other", &json!(1)).await;
        if schema["additionalProperties"].is_null() {
            assert_eq!(with_other.status, 200, "{path}");
        } else {
            let mut known = expected_names(&with_other);
            known.extend(subject.map(str::to_owned));
            assert_eq!(known, keys(&schema["properties"]), "{path}");
        }
        for (name, property) in schema["properties"].as_object().unwrap() {
            let mut values = vec![json!(null), json!(true), json!(1.5), json!([]), json!({})];
            // A number in place of an action or a ticket is only an unknown one.
            if subject != Some(name) {
                values.extend([json!(7), json!(-7)]);
            }
            for value in values {
                let reply = with(name, &value).await;
                assert_eq!(
                    matches!(reply.status, 200 | 202),
                    fits(&value, property),
                    "{path} {name} {value}: {reply:?}"
                );
            }
        }
    }
}
