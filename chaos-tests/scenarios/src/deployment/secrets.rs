//! A requests file that shows whether a deployed gate reads its secrets.

/// Returns a file by which the gate on `port` is its own service, and demands that the secret `key` has `value`.
/// The response is then `accepted VALUE`.
pub(super) fn requests_file(port: u16, value: &str) -> String {
    format!(
        r#"version = 2
service = [{{ name = "itself", endpoints = ["http://127.0.0.1:{port}"] }}]
limit = [{{ name = "key", routes = ["inner"], quota = "0 requests/s", except.headers.x-key = ["{value}"] }}]
[[route]]
name = "outer"
path = "/"
service = "itself"
add_prefix = "/inner"
request_headers.set.x-key = "{{secret:key}}"
[[route]]
name = "inner"
path = "/inner"
respond = {{ status = 200, body = "accepted {value}" }}
"#
    )
}
