"""SERVERS PATH mutex MILLISECONDS: takes a lock in time, and holds it until standard input ends.
SERVERS PATH count STEPS FILE: once standard input ends, increments the number in a file under the lock.
The variable LOGIN has USER:PASSWORD.
"""

import os
import sys
import time
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import LockTimeout
from kazoo.recipe.lock import Lock


class CuratorLock(Lock):
    """A lock whose places Curator respects too."""

    _NODE_NAME = "-lock-"
    _EXCLUDE_NAMES = ["-lock-"]


servers, path, mode, number, *files = sys.argv[1:]
client = KazooClient(servers, auth_data=[("digest", os.environ["LOGIN"])])
client.start(timeout=60)
lock = client.Lock(path, extra_lock_patterns=("-lock-",))
if mode == "count":
    print("ready", flush=True)
    sys.stdin.read()
    counter = Path(files[0])
    for _ in range(int(number)):
        # ZooKeeper may have removed the empty directory, and a Lock creates it only once.
        with CuratorLock(client, path):
            count = int(counter.read_text())
            time.sleep(0.01)
            counter.write_text(str(count + 1))
else:
    try:
        lock.acquire(timeout=int(number) / 1000)
        print("held", flush=True)
    except LockTimeout:
        print("busy", flush=True)
    sys.stdin.read()
client.stop()
