"""A gRPC service with all four kinds of call. Its messages are plain bytes."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc


def unary(message, context):
    if not message:
        context.abort(grpc.StatusCode.NOT_FOUND, "no such café")
    context.set_trailing_metadata([pair for pair in context.invocation_metadata() if "tenant" in pair.key])
    return message


def watch(pauses, context):
    for seconds in pauses:
        time.sleep(seconds)
        yield b"event"


def collect(messages, context):
    return b"%d" % sum(map(len, messages))


def chat(messages, context):
    yield from messages


methods = {
    "Unary": grpc.unary_unary_rpc_method_handler(unary),
    "Watch": grpc.unary_stream_rpc_method_handler(watch),
    "Collect": grpc.stream_unary_rpc_method_handler(collect),
    "Chat": grpc.stream_stream_rpc_method_handler(chat),
}
server = grpc.server(ThreadPoolExecutor(32), [grpc.method_handlers_generic_handler("test.App", methods)])
server.add_insecure_port(f"127.0.0.1:{sys.argv[1]}")
server.start()
server.wait_for_termination()
