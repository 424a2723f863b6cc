"""Signs in with the manual's recipe. A line has an account and passwords, which are tried at once. It gets their sorted results."""

import ipaddress
import sys
from concurrent.futures import ThreadPoolExecutor

from penalty import sign_in

# Each attempt has its own address, so that only the account's limit refuses.
addresses = map(str, ipaddress.ip_network("198.18.0.0/15"))
with ThreadPoolExecutor(16) as threads:
    for line in sys.stdin:
        account, *passwords = line.split()
        attempts = [threads.submit(sign_in, account, password, next(addresses)) for password in passwords]
        print(*sorted(attempt.result() for attempt in attempts), sep=", ", flush=True)
