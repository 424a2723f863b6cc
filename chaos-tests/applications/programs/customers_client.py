"""Plays the customers of a language model with OpenAI's SDK: customers_client.py SECONDS GATE...

One floods the shared rate. Meanwhile two stay at 80 % of their minimums, and one uses up its quota and gets more.
"""

import itertools
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import openai

SECONDS, GATES = int(sys.argv[1]), sys.argv[2:]
QUIET_TOKENS_PER_SECOND = 800
RESERVE = 2_000
DEADLINE_SECONDS = 90
is_saturated, is_over = threading.Event(), threading.Event()


def weir(*words):
    return subprocess.run(["weir", *words], check=True, stdout=subprocess.PIPE, text=True).stdout


def wait_until(holds):
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not holds():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.02)


class Customer:
    http = openai.DefaultHttpxClient()

    def __init__(self, *words):
        key = weir("key", "add", "partners", *words).strip()
        header = {"authorization": f"Bearer {key}"}
        wait_until(lambda: all(self.http.get(f"http://{gate}/ping", headers=header).is_success for gate in GATES))
        options = {"api_key": key, "max_retries": 0, "http_client": self.http}
        self.clients = itertools.cycle([openai.OpenAI(base_url=f"http://{gate}/v1", **options) for gate in GATES])
        self.tokens = 0

    def chat(self):
        """Sends a request to the next gate, and returns the limit that refuses it, if any."""
        try:
            *_, last = next(self.clients).chat.completions.create(
                model="stand-in",
                messages=[{"role": "user", "content": "Hello"}],
                stream=True,
                stream_options={"include_usage": True},
            )
        except openai.APIStatusError as refusal:
            return refusal.response.json()["limit"]
        self.tokens += last.usage.total_tokens
        return None


def flood(customer):
    deadline = time.monotonic() + SECONDS + 3 * DEADLINE_SECONDS
    while not is_over.is_set() and time.monotonic() < deadline:
        if customer.chat() == "provider":
            is_saturated.set()
            time.sleep(0.01)


def stay_within_minimum(customer):
    begun = time.monotonic()
    while (due := customer.tokens / QUIET_TOKENS_PER_SECOND) < SECONDS:
        time.sleep(max(0, begun + due - time.monotonic()))
        assert customer.chat() is None, "a request within the minimum was refused"


def use_up(customer, quota):
    def is_used_up():
        limit = customer.chat()
        assert limit != "provider", "a request within the minimum was refused"
        return limit == "monthly" and customer.tokens + RESERVE > quota

    wait_until(is_used_up)
    assert customer.tokens <= quota


noisy, *quiet = (Customer(name, "--plan", "large") for name in ["noisy", "quiet-1", "quiet-2"])
growing = Customer("growing")
with ThreadPoolExecutor(3) as pool:
    flooding = pool.submit(flood, noisy)
    try:
        wait_until(lambda: is_saturated.is_set() or flooding.done())
        others = [pool.submit(stay_within_minimum, customer) for customer in quiet]
        use_up(growing, 6_000)
        weir("customer", "set", "partners/growing", "--limit", "monthly=15k tokens/month", "--reason", "ticket 4711")
        use_up(growing, 15_000)
        for other in others:
            other.result()
    finally:
        is_over.set()
    flooding.result()
print(weir("customer", "show", "partners/growing"))
