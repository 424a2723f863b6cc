"""Calls a model with the providers' SDKs, and checks each cost in the gate's access log: model_client.py PORT"""

import gc
import itertools
import json
import sys
import time
from pathlib import Path

import anthropic
import botocore.session
import ollama
import openai
from google import genai

URL = f"http://127.0.0.1:{sys.argv[1]}"
PROMPT_TOKENS = 2_700
PROMPT = "word" * PROMPT_TOKENS
STALLING = PROMPT + "STALL"
# An estimate also has the JSON around the prompt, and the first text.
ESTIMATE = range(PROMPT_TOKENS + 1, PROMPT_TOKENS + 100)
DEADLINE_SECONDS = 60
positions = itertools.count()


def charged(name, expected):
    """Waits for the next line of the access log, whose cost must be among the expected ones."""
    position = next(positions)
    deadline = time.monotonic() + DEADLINE_SECONDS
    while len(lines := Path("access.log").read_text().split("\n")[:-1]) <= position:
        assert time.monotonic() < deadline, f"{name}: the request has not ended"
        time.sleep(0.01)
    cost = json.loads(lines[position])["cost"]
    assert cost in expected, f"{name}: the cost is {cost}, and not in {expected}"
    print(f"{name}: {cost}")


def hang_up(name, stream):
    next(item for item in stream if "Gladly" in str(item))
    stream.close()
    # Some SDKs leave the connection to the collector.
    gc.collect()
    charged(f"{name}, hanging up", ESTIMATE)


def check(name, whole, streamed, tokens, last_tokens=None):
    """Compares the costs with the tokens that the SDK finds in a response, and in the last item of a stream."""
    charged(name, [tokens(whole(PROMPT))])
    charged(f"{name}, streamed", [(last_tokens or tokens)(list(streamed(PROMPT))[-1])])
    hang_up(name, streamed(STALLING))


def said(content):
    return [{"role": "user", "content": content}]


def try_openai():
    client = openai.OpenAI(base_url=URL, api_key="none", max_retries=0)

    def chat(text, **options):
        return client.chat.completions.create(model="any", messages=said(text), **options)

    check(
        "OpenAI chat",
        chat,
        lambda text: chat(text, stream=True, stream_options={"include_usage": True}),
        lambda response: response.usage.total_tokens,
    )
    list(chat(PROMPT, stream=True))
    charged("OpenAI chat, streamed without usage", ESTIMATE)
    check(
        "OpenAI responses",
        lambda text: client.responses.create(model="any", input=text),
        lambda text: client.responses.create(model="any", input=text, stream=True),
        lambda response: response.usage.total_tokens,
        lambda event: event.response.usage.total_tokens,
    )
    charged("OpenAI embeddings", [client.embeddings.create(model="any", input=PROMPT).usage.total_tokens])

    list(chat("word" * 100_000, stream=True))
    charged("a prompt beyond the budget", range(100_000, 100_100))
    try:
        chat("word")
    except openai.RateLimitError:
        return
    sys.exit("a prompt has passed a spent budget")


def try_anthropic():
    client = anthropic.Anthropic(base_url=URL, api_key="none", max_retries=0)

    def streamed(text):
        with client.messages.stream(model="any", max_tokens=999, messages=said(text)) as stream:
            yield from stream

    def tokens(message):
        return sum(number for name, number in message.usage if name.endswith("_tokens"))

    check(
        "Anthropic",
        lambda text: client.messages.create(model="any", max_tokens=999, messages=said(text)),
        streamed,
        tokens,
        lambda event: tokens(event.message),
    )


def try_gemini():
    client = genai.Client(api_key="none", http_options={"base_url": URL})
    check(
        "Gemini",
        lambda text: client.models.generate_content(model="any", contents=text),
        lambda text: client.models.generate_content_stream(model="any", contents=text),
        lambda response: response.usage_metadata.total_token_count,
    )


def try_ollama():
    client = ollama.Client(URL)
    check(
        "Ollama",
        lambda text: client.chat("any", said(text)),
        lambda text: client.chat("any", said(text), stream=True),
        lambda response: response.prompt_eval_count + response.eval_count,
    )
    charged("Ollama embeddings", [client.embed("any", PROMPT).prompt_eval_count])


def try_bedrock():
    # With a region and keys, botocore looks for none elsewhere.
    client = botocore.session.Session().create_client(
        "bedrock-runtime", "us-east-1", endpoint_url=URL, aws_access_key_id="none", aws_secret_access_key="none"
    )

    def in_headers(response):
        response["body"].read()
        headers = response["ResponseMetadata"]["HTTPHeaders"]
        return sum(int(value) for name, value in headers.items() if name.endswith("-token-count"))

    check(
        "Bedrock Converse",
        lambda text: client.converse(modelId="any", messages=said([{"text": text}])),
        lambda text: client.converse_stream(modelId="any", messages=said([{"text": text}]))["stream"],
        lambda response: response["usage"]["totalTokens"],
        lambda event: event["metadata"]["usage"]["totalTokens"],
    )
    check(
        "Bedrock InvokeModel",
        lambda text: client.invoke_model(modelId="any", body=json.dumps({"prompt": text})),
        lambda text: client.invoke_model_with_response_stream(modelId="any", body=json.dumps({"prompt": text}))["body"],
        in_headers,
        lambda event: sum(json.loads(event["chunk"]["bytes"])["amazon-bedrock-invocationMetrics"].values()),
    )


# The collector need not search the modules at each hang-up.
gc.freeze()
try_anthropic()
try_gemini()
try_ollama()
try_bedrock()
# This one spends the budget.
try_openai()
