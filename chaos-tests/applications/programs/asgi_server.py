"""An ASGI application for web_client.py."""

import asyncio
import hashlib


async def application(scope, receive, send):
    if scope["type"] == "websocket":
        return await echo_messages(scope, receive, send)

    async def respond(text, status=200, headers=(), more=False):
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": text.encode(), "more_body": more})

    async def pause():
        await asyncio.sleep(int(scope["query_string"].removeprefix(b"seconds=")))

    match scope["path"]:
        case "/upload":
            await respond(await digest_of_body(receive))
        case "/login":
            cookies = [(b"set-cookie", b"a=1"), (b"set-cookie", b"b=2")]
            await respond("", 302, [(b"location", b"/echo"), *cookies])
        case "/wait":
            await pause()
            await respond("done")
        case "/events":
            await respond("data: first\n\n", 200, [(b"content-type", b"text/event-stream")], True)
            await pause()
            await send({"type": "http.response.body", "body": b"data: last\n\n"})
        case _:
            headers = map(dict(scope["headers"]).get, [b"host", b"cookie", b"tenant_id"])
            await respond(repr([scope["method"], scope["raw_path"], scope["query_string"], *headers]))


async def digest_of_body(receive):
    digest = hashlib.sha256()
    while True:
        message = await receive()
        digest.update(message["body"])
        if not message["more_body"]:
            return digest.hexdigest()


async def echo_messages(scope, receive, send):
    await receive()
    await send({"type": "websocket.accept", "subprotocol": scope["subprotocols"][0]})
    while (message := await receive())["type"] == "websocket.receive":
        await send({**message, "type": "websocket.send"})
