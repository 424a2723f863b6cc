"""Reads usage-*.log with the SDK of CloudEvents, and prints the requests and the tokens of each customer."""

import json
from pathlib import Path

from cloudevents.core.formats.json import JSONFormat
from cloudevents.core.v1.event import CloudEvent

sums, seen = {}, set()
for file in Path().glob("usage-*.log"):
    for line in file.read_bytes().splitlines():
        event = JSONFormat().read(CloudEvent, line)
        assert event.get_type() == "weir.usage" and event.get_time().timestamp() % 10 == 0, line
        assert (event.get_source(), event.get_id()) not in seen, line
        seen.add((event.get_source(), event.get_id()))
        requests, tokens = sums.get(event.get_subject(), (0, 0))
        sums[event.get_subject()] = (requests + event.get_data()["requests"], tokens + event.get_data()["tokens"])
print(json.dumps(sums))
