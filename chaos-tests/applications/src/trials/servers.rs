//! The commands and settings that several trials share.

pub(super) const EXPRESS: &str = "node express_server.mjs PORT";
pub(super) const DJANGO: &str =
    "python3 -m gunicorn --no-control-socket --threads 16 --bind 127.0.0.1:PORT django_server";
pub(super) const UVICORN: &str =
    "python3 -m uvicorn --port PORT --lifespan off --no-access-log asgi_server:application";
/// The key of the gate file for a proxy in front of the gate.
pub(super) const TRUST_LOOPBACK: (&str, &str) = ("client.trusted_proxies", "['127.0.0.1/32']");
/// The key of the gate file for a proxy that sends subrequests.
pub(super) const LOOPBACK_MAY_ASK: (&str, &str) = ("client.forward_auth", "['127.0.0.1/32']");
