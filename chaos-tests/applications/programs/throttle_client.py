"""Checks CL.THROTTLE on seeded sequences: throttle_client.py PORT SEED KEYS [PORT_OF_THROTTLECRAB]

The standard is the rule of redis-cell. throttlecrab must agree, apart from the differences listed below.
One unit takes longer to refill than a trial may last, so only the two times in a reply depend on the machine's speed.
"""

# The differences from throttlecrab 0.4.40. In each of them, Weir follows redis-cell.
#
# subject                            Weir                          throttlecrab
# command                            CL.THROTTLE                   THROTTLE
# size of the bucket                 MAX_BURST + 1                 MAX_BURST, and 0 is an error
# first value of an allowed call     0                             1
# time until the call fits           the first of the two times    the last
# fractions of a second              rounded up                    rounded down
# wait of an allowed call            -1                            0
# wait of a quantity above the size  -1                            a positive time
# time until the bucket is full      the true time                 longer, by the refill time of MAX_BURST - 2
# bucket of size 1                   admits one call an interval   admits every call
# key after a pause                  at most the bucket's size     up to nearly twice as much

import random
import sys
import time

import redis

CALLS_PER_KEY = 20

port, seed, keys, *rival_port = map(int, sys.argv[1:])
weir = redis.Redis(port=port)
rival = redis.Redis(port=rival_port[0], protocol=2) if rival_port else None
choices = random.Random(seed)


def expected(size, interval, used, quantity):
    """Returns the reply of redis-cell if no time has passed since the key's first call."""
    if used + quantity <= size:
        return [0, size, size - used - quantity, -1, (used + quantity) * interval]
    retry_after = (used + quantity - size) * interval if quantity <= size else -1
    return [1, size, size - used, retry_after, used * interval]


def check(reply, wanted, slack, context):
    """Checks a reply whose positive times may be up to `slack` seconds shorter."""
    times = zip(reply[3:], wanted[3:], strict=True)
    are_close = all(want - slack <= found <= want if want > 0 else found == want for found, want in times)
    assert reply[:3] == wanted[:3] and are_close, f"seed {seed}, {context}: got {reply}, expected {wanted}"


def sequence(key):
    size = choices.choice([1, 2, 3, 16, 100, 1000])
    count = choices.choice([1, 2, 7, 24])
    interval = choices.choice([900, 1001, 3600])
    used, begun = 0, time.monotonic()
    for _ in range(CALLS_PER_KEY):
        quantity = choices.choice([0, 1, 1, 1, 2, size // 3, size - used, size + 1])
        rest = [count, count * interval] + ([] if quantity == 1 else [quantity])
        wanted = expected(size, interval, used, quantity)
        reply = weir.execute_command("CL.THROTTLE", key, size - 1, *rest)
        check(reply, wanted, time.monotonic() - begun + 0.01, f"{key} {size - 1} {rest} after {used}")
        # throttlecrab forgets a bucket of one at once.
        if rival and size > 1:
            is_allowed = 1 - wanted[0]
            reset_after = wanted[4] + (size - 2) * interval
            retry_after = max(used + quantity - size, 0) * interval
            theirs = rival.execute_command("THROTTLE", key, size, *rest)
            translated = [is_allowed, *reply[1:3], reset_after, retry_after]
            check(theirs, translated, time.monotonic() - begun + 1, f"throttlecrab, {key} {size} {rest} after {used}")
        used = size - wanted[2]


def waiting_for_retry_after_suffices():
    call = ["CL.THROTTLE", "refill", 0, 2, 1]
    while not (reply := weir.execute_command(*call))[0]:
        pass
    time.sleep(reply[3])
    assert weir.execute_command(*call)[0] == 0, reply


def another_period_starts_a_new_counter():
    limited = [weir.execute_command("CL.THROTTLE", "periods", 0, 1, period)[0] for period in [3600, 3600, 7200]]
    assert limited == [0, 1, 0], limited


def other_numbers_keep_the_used_amount():
    for max_burst, count, remaining in [(9, 1, 9), (19, 1, 18), (19, 2, 17), (4, 2, 1), (19, 2, 15)]:
        reply = weir.execute_command("CL.THROTTLE", "changes", max_burst, count, 3600)
        assert reply[2] == remaining, reply


for number in range(keys):
    sequence(f"key-{number}")
print(f"{keys * CALLS_PER_KEY} replies agree")
waiting_for_retry_after_suffices()
another_period_starts_a_new_counter()
other_numbers_keep_the_used_amount()
if rival:
    assert all(rival.execute_command("THROTTLE", "one", 1, 1, 3600)[0] for _ in range(3))
