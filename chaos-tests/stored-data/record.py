#!/usr/bin/python3
"""Runs the programs of a release, and keeps all that they store in a folder with the release's name.

Usage, as root: record.py RELEASE DIRECTORY-WITH-PROGRAMS

Everything runs in namespaces of its own. The numbers here are those that `node/tests/stored_data.rs` expects.
"""

import http.server
import json
import logging
import os
import re
import shutil
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

from kazoo.client import KazooClient

# The wall clock of the programs begins at 2026-06-15 12:00 UTC.
BEGINNING = 1_781_524_800
SPENT = 4
USERS = ["u1", "u2", "u3"]
IDS = {"test": "00000000-0000-4000-8000-000000000001", "other": "00000000-0000-4000-8000-000000000002"}
PORTS = {"test": 7946, "other": 7956}
BESIDE_NODE = 'node.socket = "/srv/test/gate.sock"\npeers.listen = "127.0.0.1:7947"'

if os.environ.get("IS_ISOLATED") is None:
    os.execvpe("unshare", ["unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc",
                           sys.executable, *sys.argv], {**os.environ, "IS_ISOLATED": "1"})

minor = int(sys.argv[1].split(".")[1])
sample = Path(__file__).resolve().parent / sys.argv[1]
has_gates, has_bans, has_regions = minor >= 2, minor >= 3, minor >= 6
environment = {
    "PATH": f"{Path(sys.argv[2]).resolve()}:/usr/bin:/usr/sbin",
    "USER": "ada",
    "XDG_RUNTIME_DIR": "/srv",
    "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
    "FAKETIME": f"{BEGINNING - int(time.time()):+}",
    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
}


def until(what, condition):
    deadline = time.monotonic() + 40
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.2)


def start(name, *command):
    log = open(f"{name}.log", "a")
    return subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def stop(process):
    process.terminate()
    assert process.wait() == 0


def attempt(words, at="test/node.sock"):
    address = {"WEIR_ADDRESS": f"unix:/srv/{at}"}
    return subprocess.run(["weir", *words.split()], env=environment | address, text=True, capture_output=True)


def weir(words, at="test/node.sock"):
    ran = attempt(words, at)
    assert ran.returncode == 0, f"weir {words}: {ran.stdout}{ran.stderr}"
    return ran.stdout.strip()


def status(port, path, headers={}, body=None):
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", body and json.dumps(body).encode(),
                                     {"content-type": "application/json", **headers})
    try:
        return urllib.request.urlopen(request, timeout=5).status
    except urllib.error.HTTPError as refusal:
        return refusal.code
    except OSError:
        return None


class Service(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def write_files():
    limits = '[[limit]]\nname = "dns"\nproto = "udp"\nports = [53]\nrate = "5000 packets/s"\n'
    limits = f'version = 2\n{limits}prefer = "known"\n' if has_bans else f"version = 1\n{limits}"
    Path("limits.toml").write_text(limits)
    worldwide = '[[limit]]\nname = "ntp"\nproto = "udp"\nports = [123]\nrate = "5000 packets/s"\nscope = "world"\n'
    Path("worldwide.toml").write_text(limits + worldwide)
    requests = """version = 1
[[service]]
name = "shop"
endpoints = ["http://127.0.0.1:9000"]
[[auth]]
name = "partners"
api_keys = { header = "x-api-key" }
[[route]]
name = "api"
path = "/"
service = "shop"
auth = "partners"
[[limit]]
name = "monthly"
per = ["customer"]
quota = "10 requests/month"
"""
    flag = '[[flag]]\nname = "checkout"\nvalue = "classic"\n' if has_bans else ""
    Path("requests.toml").write_text(f'{requests}promise = "strict"\n{flag}')
    Path("alone/edge.toml").write_text(requests + flag)
    arm = 'flag.checkout = "short"' if has_bans else 'route.api = { timeout = "5s" }'
    Path("experiment.toml").write_text(
        'version = 1\n[experiment]\nname = "trial"\nlength = "30d"\n'
        + ('unit = "id"\n[[metric]]\nname = "purchase"\n' if has_bans else 'unit = "source"\nwarm_up = "0s"\n')
        + f'[[arm]]\nname = "now"\n[[arm]]\nname = "new"\n{arm}\n' + ('users = ["staff"]\n' if minor >= 5 else ""))


def start_node(fleet):
    os.mkdir(fleet)
    address = f"127.0.0.1:{PORTS[fleet]}"
    text = f"""fleet = "{fleet}"
interfaces = {["eth0"] if fleet == "test" else []}
state_dir = "/srv/{fleet}/state"
node = {{ id = "{IDS[fleet]}", name = "{fleet}-1" }}
admin.socket = "/srv/{fleet}/node.sock"
zookeeper.servers = "127.0.0.1:2181"
xdp.bpffs = "/srv/bpf"
http.listen = "127.0.0.1:{PORTS[fleet] + 1000}"
[grpc]
listen = "{address}"
advertise = "{address}"
"""
    if has_regions:
        weir(f"cert node {fleet} --id {IDS[fleet]}")
        os.chmod(f"{fleet}.key", 0o644)
        text += f'tls = {{ ca_file = "/srv/ca.pem", certificate_file = "/srv/{fleet}.pem", key_file = "/srv/{fleet}.key" }}\n'
    Path(f"{fleet}/node.toml").write_text(text)
    node = start(fleet, "weir-node", "--config", f"/srv/{fleet}/node.toml")
    until("a leader", lambda: attempt("apply limits.toml", f"{fleet}/node.sock").returncode == 0)
    return node


def join_regions(zookeeper):
    tables = [f'[[region]]\nname = "{name}"\nportion = "50%"\nnodes = ["127.0.0.1:{port}"]\n' for name, port in PORTS.items()]
    Path("regions.toml").write_text('version = 1\nsource = "test"\n' + "".join(tables))
    weir("apply regions.toml")
    weir("apply regions.toml --force", "other/node.sock")
    weir("ban 198.51.100.8 --for 30day", "other/node.sock")
    until("the copied ban", lambda: "198.51.100.8" in weir("bans"))
    weir("apply worldwide.toml")
    if minor >= 7:
        until("a term with loans", lambda: b'"loan"' in zookeeper.get("/weir/test/term")[0])


def add_customers(option):
    """Stores API keys and overrides, and returns the keys by customer."""
    keys = {"acme": weir(f"key add partners acme {option}")}
    if has_bans:
        keys["suspended"] = weir(f"key add partners suspended --expires 90day {option}")
        weir(f"customer set partners/suspended --suspend {option}")
    if minor >= 5:
        weir(f"customer set partners/acme --month-starts 3 {option}")
    return keys


def start_gate(name, settings):
    text = f'state_dir = "/srv/{name}/state"\nhttp.listen = "127.0.0.1:8000"\nadmin.listen = "127.0.0.1:9601"\n{settings}\n'
    if has_bans:
        text += f'api.http = "127.0.0.1:9602"\nlog.usage = "/srv/{name}/usage.log"\n'
    Path(f"{name}/gate.toml").write_text(text)
    gate = start(name, "weir-gate", "--config", f"/srv/{name}/gate.toml")
    until("the gate", lambda: status(9601, "/readyz") == 200)
    return gate


def spend(keys):
    for _ in range(SPENT):
        until("an admitted request", lambda: status(8000, "/", {"x-api-key": keys["acme"]}) == 200)


def expose(user):
    assert status(9602, "/ofrep/v1/evaluate/flags/checkout", body={"context": {"targetingKey": user}}) == 200


def run_experiment(name, at):
    weir("experiment start experiment.toml", at)
    if has_bans:
        until("the arms", lambda: "trial (running)" in Path(f"{name}.log").read_text())
        for user in USERS:
            expose(user)

        def counted():
            report = json.loads(weir("experiment trial --json", at))["report"] or {}
            return sum((report.get("users") or {}).get("in_window", []))

        until("the rows", lambda: counted() == len(USERS))


def send_known_source():
    script = "import socket, time\nfor _ in range(60): socket.socket(type=socket.SOCK_DGRAM).sendto(b'', ('192.0.2.1', 53)); time.sleep(0.05)"
    subprocess.run(f"""ip netns add client && ip link set client netns client && ip address add 192.0.2.1/24 dev eth0 &&
        ip -n client address add 192.0.2.2/24 dev client && ip -n client link set client up""", shell=True, check=True)
    subprocess.run(["ip", "netns", "exec", "client", sys.executable, "-c", script], check=True)


def znodes(zookeeper, path):
    """Returns the persistent znodes from a path on, parents first. Data that is no text is a list of bytes."""
    data, stat = zookeeper.get(path)
    if stat.ephemeralOwner:
        return []
    data = data or b""
    found = [[path, data.decode() if re.fullmatch(rb"[\n -~]*", data) else list(data)]]
    for child in sorted(zookeeper.get_children(path)):
        found += znodes(zookeeper, f"{path}/{child}")
    return found


def keep(source, name):
    """Copies the regular files at a path into the sample."""
    for path in [Path(source), *Path(source).rglob("*")]:
        if path.is_file():
            copy = sample / name / path.relative_to(source)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, copy)


def record_fleet(zookeeper):
    if has_regions:
        weir("cert ca")
    node = start_node("test")
    if has_regions:
        other = start_node("other")
        join_regions(zookeeper)
    if minor == 3:
        # An empty table, as the 10,001st key would have created it.
        zookeeper.ensure_path("/weir/test/api-keys")
        for shard in range(256):
            zookeeper.create(f"/weir/test/api-keys/{shard:02x}", b'{"format":1,"rows":[]}')
        zookeeper.set("/weir/test/api-keys", b"{}")
    if has_gates:
        weir("apply requests.toml")
        keys = add_customers("")
        if has_bans:
            weir("ban 198.51.100.7 --for 30day --reason scanner")
            weir("lock job -- true")
            send_known_source()
        gate = start_gate("gate", BESIDE_NODE)
        spend(keys)
        run_experiment("gate", "test/node.sock")
        stop(gate)
        keep("gate/state", "gate")
        (sample / "keys.json").write_text(json.dumps(keys) + "\n")
    if has_bans:
        weir("backup backup.json")
        until("the saved bans", lambda: "198.51.100.7" in Path("test/state/bans.json").read_text())
        keep("backup.json", "backup.json")
        keep("gate/usage.log", "usage.jsonl")
    stop(node)
    if has_regions:
        stop(other)
    keep("test/state", "node")
    lines = [json.dumps([path.removeprefix("/weir/test"), data]) for path, data in znodes(zookeeper, "/weir/test")]
    (sample / "znodes.jsonl").write_text("\n".join(lines) + "\n")


def record_spooled_event():
    """Adds an exposure that the gate could not hand to its node."""
    os.remove("gate.log")
    node = start("test", "weir-node", "--config", "/srv/test/node.toml")
    gate = start_gate("gate", BESIDE_NODE)
    until("the arms", lambda: "trial (running)" in Path("gate.log").read_text())
    stop(node)
    expose("spooled")
    until("the spool", lambda: any(path.is_file() and path.stat().st_size for path in Path("gate/state/events").rglob("*")))
    gate.kill()
    gate.wait()
    keep("gate/state/events", "gate/events")


def record_standalone_gate():
    keys = add_customers("--file alone/edge.toml")
    gate = start_gate("alone", 'requests = "/srv/alone/edge.toml"')
    spend(keys)
    if has_bans:
        run_experiment("alone", "weir-gate.sock")
    stop(gate)
    for name in ["state", "edge.toml", "edge.keys", "edge.customers"]:
        keep(f"alone/{name}", f"alone/{name}")
    (sample / "alone/keys.json").write_text(json.dumps(keys) + "\n")


def main():
    shutil.rmtree(sample, ignore_errors=True)
    sample.mkdir()
    subprocess.run("""mount -t tmpfs -o mode=755 none /srv && mount -t tmpfs none /run && mkdir /srv/bpf /srv/alone /srv/gate &&
        echo 00000000-0000-4000-8000-00000000b007 > /srv/boot && mount --bind /srv/boot /proc/sys/kernel/random/boot_id &&
        mount -t bpf none /srv/bpf && hostname test-1 && ip link set lo up &&
        ip link add eth0 type veth peer name client && ip link set eth0 up""", shell=True, check=True)
    os.chdir("/srv")
    subprocess.Popen(["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-Dzookeeper.admin.enableServer=false", "-cp", "/usr/share/java/zookeeper.jar",
                      "org.apache.zookeeper.server.ZooKeeperServerMain", "2181", "/srv/zookeeper", "500"],
                     stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    threading.Thread(target=http.server.ThreadingHTTPServer(("127.0.0.1", 9000), Service).serve_forever, daemon=True).start()
    # The client warns about each attempt while the server starts.
    logging.disable(logging.WARNING)
    zookeeper = KazooClient("127.0.0.1:2181", connection_retry={"max_tries": -1, "max_delay": 1})
    zookeeper.start(60)
    write_files()
    try:
        record_fleet(zookeeper)
        if has_bans:
            record_spooled_event()
        if has_gates:
            record_standalone_gate()
    except Exception:
        subprocess.run("tail -n 15 *.log >&2", shell=True)
        raise


main()
