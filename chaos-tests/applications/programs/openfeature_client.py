"""Checks the flags of openfeature_edge.toml, and prints each user's arm and value: openfeature_client.py PORT TOKEN USER..."""

import sys

from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider
from openfeature.evaluation_context import EvaluationContext

port, token, *users = sys.argv[1:]


def connect(token):
    headers = {"Authorization": f"Bearer {token}"}
    api.set_provider_and_wait(OFREPProvider(f"http://127.0.0.1:{port}", headers_factory=lambda: headers))
    return api.get_client()


def expect(details, value, reason, error=None):
    assert (repr(details.value), details.reason, details.error_code) == (repr(value), reason, error), details
    assert not details.variant, details


# This user never gets the flag of the experiment, and must not be counted.
bystander = EvaluationContext("bystander", {"plan": "gold"})
expect(connect("wrong").get_string_details("checkout", "fallback", bystander), "fallback", "ERROR", "GENERAL")

client = connect(token)
for evaluate, flag, fallback, value in [
    (client.get_string_details, "text", "fallback", 'Grüße "☃"'),
    (client.get_string_details, "empty", "fallback", ""),
    (client.get_boolean_details, "on", False, True),
    (client.get_boolean_details, "off", True, False),
    (client.get_integer_details, "count", 1, -7),
    (client.get_integer_details, "zero", 1, 0),
    (client.get_float_details, "ratio", 1.0, 2.0),
    (client.get_object_details, "theme", {}, {"color": "red", "sizes": [1, 2.5]}),
]:
    expect(evaluate(flag, fallback, bystander), value, "STATIC")
expect(client.get_string_details("checkout", "fallback"), "classic", "STATIC")
expect(client.get_string_details("unknown", "fallback"), "fallback", "ERROR", "FLAG_NOT_FOUND")
expect(client.get_integer_details("ratio", 1), 1, "ERROR", "TYPE_MISMATCH")
expect(client.get_integer_details("count", 1, EvaluationContext("x" * 257)), 1, "ERROR", "INVALID_CONTEXT")

for user in users:
    details = client.get_string_details("checkout", "fallback", EvaluationContext(user))
    assert (details.reason, details.flag_metadata) == ("SPLIT", {"experiment": "checkout-1"}), details
    print(details.variant, details.value)
