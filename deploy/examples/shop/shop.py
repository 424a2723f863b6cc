"""A shop with two checkouts, for docs/start/ab-tests.md. It listens on port 9000, behind a gate."""

import http.client
import json
import sys
import uuid
from http.cookies import SimpleCookie
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

GATE_API = "127.0.0.1:9602"
CHECKOUTS = {"classic": "Step 1 of 4", "one-page": "All on one page"}
FORM = '<form method="post" action="/buy"><button name="amount" value="49.90">Buy</button></form>'


def track(event, user, amount):
    """Reports an outcome to the gate. A failure is logged, and does not affect the purchase."""
    gate = http.client.HTTPConnection(GATE_API, timeout=2)
    body = json.dumps({"event": event, "user": user, "amount": amount})
    try:
        gate.request("POST", "/v1/track", body, {"Content-Type": "application/json"})
        response = gate.getresponse()
        if response.status != 202:
            print(f"the gate refused a {event}: {response.read().decode()}", file=sys.stderr)
    except (OSError, http.client.HTTPException) as error:
        print(f"cannot report a {event}: {error}", file=sys.stderr)
    finally:
        gate.close()


class Shop(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        if self.path == "/checkout":
            checkout = self.headers.get("x-checkout", "classic")
            self.respond(f"<h1>{CHECKOUTS[checkout]}</h1>\n{FORM}\n")
        else:
            self.respond('<a href="/checkout">To the checkout</a>\n')

    def do_POST(self):
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        if user := self.user():
            track("purchase", user, float(form["amount"][0]))
        self.respond("Thank you.\n")

    def user(self):
        cookie = SimpleCookie(self.headers.get("Cookie", "")).get("uid")
        return cookie.value if cookie else None

    def respond(self, page):
        body = page.encode()
        self.send_response(200)
        # The first page sets the cookie, so that the request for the checkout has it.
        if not self.user():
            self.send_header("Set-Cookie", f"uid={uuid.uuid4()}; Path=/; Max-Age=31536000; HttpOnly")
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, *_):
        pass


ThreadingHTTPServer(("127.0.0.1", 9000), Shop).serve_forever()
