"""Makes all four kinds of gRPC call, and prints the results: grpc_client.py PORT [slow]"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue

import grpc

# These exceed the gate's default `stall` and `timeout`.
QUIET_SECONDS = 35
LATE_SECONDS = 65

channel = grpc.insecure_channel(f"127.0.0.1:{sys.argv[1]}")
unary = channel.unary_unary("/test.App/Unary")
watch = channel.unary_stream("/test.App/Watch")
collect = channel.stream_unary("/test.App/Collect")
chat = channel.stream_stream("/test.App/Chat")


def conversation(count, size, pause=0):
    """Sends each message only after the response to the last one."""
    outgoing = SimpleQueue()
    incoming = chat(iter(outgoing.get, None))
    for _ in range(count):
        outgoing.put(bytes(size))
        assert next(incoming) == bytes(size)
        time.sleep(pause)
    outgoing.put(None)
    return list(incoming), incoming.code()


def rare_messages():
    for _ in range(2):
        yield b"message"
        time.sleep(QUIET_SECONDS)


response, call = unary.with_call(b"hello", metadata=[("tenant_id", "7"), ("tenant-bin", b"\0\xff")])
print("unary", response, sorted(call.trailing_metadata()))
print("large message", len(unary(bytes(3_000_000))))
failed = unary.future(b"")
print("error", failed.code(), failed.details())
print("deadline", watch(bytes([255]), timeout=0.2).code())
print("server stream", len(list(watch(bytes(1_000)))))
print("client stream", collect(bytes(size) for size in [20] * 3_000 + [100_000] * 30))
print("two-way stream", conversation(30, 100_000))

if "slow" in sys.argv:
    with ThreadPoolExecutor(4) as pool:
        tasks = {
            "quiet server stream": pool.submit(list, watch(bytes([0, QUIET_SECONDS]))),
            "late first event": pool.submit(list, watch(bytes([LATE_SECONDS]), timeout=300)),
            "quiet client stream": pool.submit(collect, rare_messages()),
            "quiet two-way stream": pool.submit(conversation, 2, 10, QUIET_SECONDS),
        }
        for name, task in tasks.items():
            print(name, task.result())
