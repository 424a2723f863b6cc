"""Uses a web application, and prints what it sees: web_client.py PORT FURTHER_CHECK..."""

import hashlib
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

PORT = int(sys.argv[1])
DATA = random.Random(1).randbytes(5_000_000)
# These exceed the gate's default `stall` and `timeout`.
QUIET_SECONDS = 35
UPLOAD_SECONDS = 65


def send(method, target, body=None, headers=None, status=200):
    connection = HTTPConnection("127.0.0.1", PORT, timeout=90)
    connection.request(method, target, body, {"host": "app.test", **(headers or {})})
    response = connection.getresponse()
    assert response.status == status, (method, target, response.status, response.read())
    return response


def requests():
    for method in ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"]:
        response = send(method, "/echo", headers={"cookie": "a=1; b=2", "tenant_id": "7"})
        print(response.getheader("content-type"), response.read())
    for rest in ["/", "/Mixed", "/a%2Fb", "/http://a.test/b", "/caf%C3%A9%20x", "/a;v=1", "?a[]=1&b=%2F+|"]:
        print(send("GET", "/echo" + rest).read())
    response = send("GET", "/login", status=302)
    print(response.getheader("location"), response.headers.get_all("set-cookie"))


def page_load():
    with ThreadPoolExecutor(6) as pool:
        print(len(set(pool.map(lambda number: send("GET", f"/echo/{number}").read(), range(40)))))


def upload(body, headers=None):
    assert send("POST", "/upload", body, headers).read().decode() == hashlib.sha256(DATA).hexdigest()


def pieces(count, pause):
    for number in range(count):
        time.sleep(pause)
        yield DATA[len(DATA) * number // count : len(DATA) * (number + 1) // count]


def uploads():
    upload(DATA)
    upload(DATA, {"expect": "100-continue"})
    upload(pieces(50, 0))


def events(seconds=0):
    # This stream outlasts the trial, so its first event cannot have waited for its end.
    assert send("GET", "/events?seconds=3600").readline() == b"data: first\n"
    assert send("GET", f"/events?seconds={seconds}").read() == b"data: first\n\ndata: last\n\n"


def files():
    target = "/files/package.json"
    print(send("GET", target, headers={"range": "bytes=5-20"}, status=206).read())
    send("GET", target, headers={"if-none-match": send("HEAD", target).getheader("etag")}, status=304)


def form():
    page = send("GET", "/form")
    headers = {
        "cookie": page.getheader("set-cookie").split(";")[0],
        "origin": "http://app.test",
        "content-type": "application/x-www-form-urlencoded",
    }
    print(send("POST", "/form", b"name=Ada&csrfmiddlewaretoken=" + page.read(), headers).read())
    send("POST", "/form", b"name=Ada", headers, status=403)


def websocket():
    from websockets.sync.client import connect

    with connect(f"ws://127.0.0.1:{PORT}/", subprotocols=["chat"], open_timeout=90) as socket:
        for message in ["hello", DATA[:500_000]]:
            socket.send(message)
            assert socket.recv() == message
        print(socket.subprotocol, socket.response.headers["sec-websocket-extensions"])


def slow():
    with ThreadPoolExecutor(3) as pool:
        for task in [
            pool.submit(events, QUIET_SECONDS),
            pool.submit(send, "GET", f"/wait?seconds={QUIET_SECONDS}"),
            pool.submit(upload, pieces(UPLOAD_SECONDS, 1), {"content-length": len(DATA)}),
        ]:
            task.result()


for check in [requests, page_load, uploads, events, *(globals()[name] for name in sys.argv[2:])]:
    check()
    print(check.__name__, "ok")
