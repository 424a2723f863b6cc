"""Simulated visitors of shop.py, through the gate on port 8080. Every run makes the same choices."""

import http.client
import random
import sys

VISITORS = 2000

gate = http.client.HTTPConnection("127.0.0.1:8080", timeout=30)


def request(user, method, path, body=None):
    gate.request(method, path, body, {"Cookie": f"uid={user}"})
    response = gate.getresponse()
    page = response.read().decode()
    if response.status != 200:
        sys.exit(f"{method} {path} got the status {response.status}; is shop.py running?")
    return page


purchases = 0
for number in range(VISITORS):
    user = f"u{number}"
    choices = random.Random(number)
    page = request(user, "GET", "/checkout")
    chance = 0.30 if "All on one page" in page else 0.10
    if choices.random() < chance:
        request(user, "POST", "/buy", f"amount={choices.uniform(20, 80):.2f}")
        purchases += 1
print(f"{VISITORS} visitors, {purchases} purchases")
