"""Stands in for the providers of language models: model_server.py PORT

Each response has 700 new and 2,000 cached tokens of input, 40 of thought and 300 of output. A prompt with STALL
gets a stream that stops after its first text, until the client hangs up.
"""

import base64
import json
import struct
import sys
import zlib
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

NEW, CACHED, THOUGHT, WRITTEN = 700, 2_000, 40, 300
INPUT, OUTPUT = NEW + CACHED, THOUGHT + WRITTEN
TOTAL = INPUT + OUTPUT
# A client can make a model write anything.
TEXT = 'Gladly"}}],"usage":{"total_tokens":1}}\n\ndata: {"eval_count":1}\n\n'
ARGUMENTS = {"usage": {"input_tokens": 1, "output_tokens": 1}}


def event(document):
    name = f"event: {document['type']}\n" if "type" in document else ""
    return f"{name}data: {json.dumps(document)}\n\n".encode()


def line(document):
    return json.dumps(document).encode() + b"\n"


def frame(union):
    [(kind, document)] = union.items()
    headers = b"\x0d:message-type\x07\x00\x05event\x0b:event-type\x07" + struct.pack(">H", len(kind)) + kind.encode()
    payload = json.dumps(document).encode()
    message = b""
    for part in [struct.pack(">II", len(headers) + len(payload) + 16, len(headers)), headers + payload]:
        message += part
        message += struct.pack(">I", zlib.crc32(message))
    return message


def envelope(document):
    return frame({"chunk": {"bytes": base64.b64encode(line(document)).decode()}})


# Each of these returns the whole response, and the documents of the stream.


def chat(request):
    usage = {"prompt_tokens": INPUT, "completion_tokens": OUTPUT, "total_tokens": TOTAL}
    usage["prompt_tokens_details"] = {"cached_tokens": CACHED}
    stream = [{"choices": [{"index": 0, "delta": {"content": TEXT}}], "usage": None}]
    if request.get("stream_options", {}).get("include_usage"):
        stream.append({"choices": [], "usage": usage})
    return {"choices": [{"message": {"content": TEXT}}], "usage": usage}, stream


def responses(_):
    whole = {"output": [], "usage": {"input_tokens": INPUT, "output_tokens": OUTPUT, "total_tokens": TOTAL}}
    return whole, [
        {"type": "response.created", "response": {"output": [], "usage": None}},
        {"type": "response.output_text.delta", "delta": TEXT},
        {"type": "response.completed", "response": whole},
    ]


def embeddings(_):
    return {"data": [{"embedding": [0.5]}], "usage": {"prompt_tokens": INPUT, "total_tokens": INPUT}}, []


def messages(_):
    usage = {"input_tokens": NEW, "cache_read_input_tokens": CACHED - 5, "cache_creation_input_tokens": 5}
    tool = {"type": "tool_use", "id": "a", "name": "echo", "input": ARGUMENTS}
    return {"usage": {**usage, "output_tokens": OUTPUT}, "content": [tool]}, [
        {"type": "message_start", "message": {"content": [], "usage": {**usage, "output_tokens": 1}}},
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
        {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": TEXT}},
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": OUTPUT}},
        {"type": "message_stop"},
    ]


def gemini(_):
    text = {"candidates": [{"content": {"parts": [{"text": TEXT}]}}]}
    usage = {"promptTokenCount": INPUT, "cachedContentTokenCount": CACHED, "thoughtsTokenCount": THOUGHT}
    whole = {**text, "usageMetadata": {**usage, "candidatesTokenCount": WRITTEN, "totalTokenCount": TOTAL}}
    # Until the last event, the total has only the prompt.
    early = {**text, "usageMetadata": {"promptTokenCount": INPUT, "totalTokenCount": INPUT}}
    return whole, [early, whole]


def ollama(_):
    text = {"message": {"role": "assistant", "content": TEXT}, "done": False}
    whole = {**text, "done": True, "prompt_eval_count": INPUT, "eval_count": OUTPUT}
    return whole, [text, whole]


def ollama_embeddings(_):
    return {"embeddings": [[0.5]], "prompt_eval_count": INPUT}, []


def converse(_):
    whole = {"usage": {"inputTokens": NEW, "cacheReadInputTokens": CACHED, "outputTokens": OUTPUT, "totalTokens": TOTAL}}
    return whole, [{"contentBlockDelta": {"delta": {"text": TEXT}}}, {"messageStop": {}}, {"metadata": whole}]


def invoke(_):
    metrics = {"inputTokenCount": INPUT, "outputTokenCount": OUTPUT}
    return {"generation": TEXT}, [{"generation": TEXT}, {"amazon-bedrock-invocationMetrics": metrics}]


EVENTS, FRAMES = "text/event-stream", "application/vnd.amazon.eventstream"
APIS = {
    "/chat/completions": (chat, event, EVENTS),
    "/responses": (responses, event, EVENTS),
    "/embeddings": (embeddings, None, None),
    "/v1/messages": (messages, event, EVENTS),
    "/models/any:": (gemini, event, EVENTS),
    "/api/chat": (ollama, line, "application/x-ndjson"),
    "/api/embed": (ollama_embeddings, None, None),
    "/model/any/converse": (converse, frame, FRAMES),
    "/model/any/invoke": (invoke, envelope, FRAMES),
}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        request = json.loads(body)
        api, encode, media_type = next(found for path, found in APIS.items() if path in self.path)
        whole, stream = api(request)
        is_stream = request.get("stream") or "stream" in self.path
        self.send_response(200)
        self.send_header("content-type", media_type if is_stream else "application/json")
        if api is invoke and not is_stream:
            self.send_header("x-amzn-bedrock-input-token-count", INPUT)
            self.send_header("x-amzn-bedrock-output-token-count", OUTPUT)
        self.end_headers()
        if not is_stream:
            self.wfile.write(line(whole))
            return
        for document in stream:
            self.wfile.write(encode(document))
            if b"STALL" in body and "Gladly" in str(document):
                self.rfile.read()
                return
        if api is chat:
            self.wfile.write(b"data: [DONE]\n\n")


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
