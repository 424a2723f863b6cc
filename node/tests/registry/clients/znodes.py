"""SERVERS: answers each line of standard input with one line.
"put PATH DATA" writes a znode, "hide PATH" creates one that nobody can read, "delete PATH" deletes one,
"provider INTERFACE URL" registers as Dubbo does, and "owner PATH" prints the session of an ephemeral znode.
"""

import sys
from urllib.parse import quote

from kazoo.client import KazooClient
from kazoo.security import make_acl

retry = {"max_tries": -1, "max_delay": 1}
client = KazooClient(sys.argv[1], timeout=30, command_retry=retry, auth_data=[("digest", sys.argv[2])])
client.start(timeout=60)
for line in sys.stdin:
    verb, path, *data = line.split()
    answer = "done"
    if verb == "put":
        write = client.set if client.exists(path) else lambda *both: client.create(*both, makepath=True)
        write(path, data[0].encode())
    elif verb == "hide":
        client.create(path, acl=[make_acl("world", "anyone", admin=True)])
    elif verb == "delete":
        client.delete(path)
    elif verb == "provider":
        client.create(f"/dubbo/{path}/providers/{quote(data[0], safe='')}", ephemeral=True, makepath=True)
    else:
        stat = client.retry(client.exists, path)
        answer = stat.ephemeralOwner if stat else "none"
    print(answer, flush=True)
