"""Stands in for a language model that streams, and keeps its own sums: customers_server.py PORT

A GET returns the requests and the tokens of each customer.
"""

import json
import random
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PROMPT_TOKENS = 20
sums = {}
lock = threading.Lock()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        tokens = random.randint(1_000, 2_000)
        with lock:
            requests, before = sums.get(self.headers["x-customer"], (0, 0))
            sums[self.headers["x-customer"]] = (requests + 1, before + tokens)
        usage = {"prompt_tokens": PROMPT_TOKENS, "completion_tokens": tokens - PROMPT_TOKENS, "total_tokens": tokens}
        events = [{"choices": [{"index": 0, "delta": {"content": "Gladly"}}]}, {"choices": [], "usage": usage}]
        self.respond("text/event-stream", [f"data: {data}\n\n" for data in [*map(json.dumps, events), "[DONE]"]])

    def do_GET(self):
        self.respond("application/json", [json.dumps(sums)])

    def respond(self, kind, parts):
        self.send_response(200)
        self.send_header("content-type", kind)
        self.send_header("content-length", sum(map(len, parts)))
        self.end_headers()
        for part in parts:
            self.wfile.write(part.encode())

    def log_message(self, *_):
        pass


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
