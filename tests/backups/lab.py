"""A cluster, an S3 server, and data of every kind."""

import contextlib
import http.client
import http.server
import json
import os
import re
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

from tests.support.harness import PORTS_PER_HOST, Dev, eventually, free_base, free_ports
from tests.support.http import fetch
from tests.support.tools import conda

# Nothing of the caller's cloud account reaches a test.
CLEAN = {"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"}
BUCKETS = {
    "plain": [],
    "last": ["--reconciliation", "lww", "--n", 2, "--r", 1, "--w", 2],
    "sessions": ["--delete-wins", "--ttl-s", 86400],
}


class Cluster:
    def __init__(self, binary, folder, port):
        self.binary, self.folder, self.port = binary, folder, port
        self.url, self.env = f"http://127.0.0.1:{port}", dict(CLEAN)
        self.prefix = []

    def start(self, *words):
        command = [*self.prefix, str(self.binary), "--endpoint", self.url, "--timeout-ms", "30000", *map(str, words)]
        if any(word.startswith("s3:") for word in command):
            assert {"AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} <= self.env.keys()
        return subprocess.Popen(command, env=self.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def run(self, *words, code=0):
        """Its output, or its complaint if it is to fail."""
        process = self.start(*words)
        out, err = process.communicate()
        assert process.returncode == code, (words, process.returncode, out[-1000:], err[-2000:])
        return err if code else out

    def json(self, *words):
        return json.loads(self.run("--json", *words))

    def measured(self, *words):
        """The result, with the seconds and the peak memory of the command."""
        process, began, peak = self.start("--json", *words), time.monotonic(), 0
        while process.poll() is None:
            if found := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                peak = int(found[1]) // 1024
            time.sleep(0.02)
        out, err = process.communicate()
        assert process.returncode == 0, err
        return json.loads(out) | {"peak_mib": peak, "seconds": round(time.monotonic() - began)}

    def kill_when(self, condition, *words):
        with self.start(*words) as process:
            try:
                eventually("the command is under way", lambda: process.poll() is not None or condition(), 180, 0.01)
                assert process.poll() is None, ("it ended too early", process.communicate())
            finally:
                process.kill()

    def dev(self, *words):
        self.run("dev", *words, "--data", self.folder / "data")

    def send(self, lines):
        body = "\n".join(map(json.dumps, lines)).encode()
        return [json.loads(line) for line in fetch("POST", f"{self.url}/v1/batch?timeout_ms=30000", body, timeout=60).body.splitlines()]

    def write(self, op, bucket, keys, **fields):
        lines = [{"op": op, "bucket": bucket, "key": key, **fields} for key in keys]
        for at in range(0, len(lines), 200):
            for result in self.send(lines[at:at + 200]):
                assert result["status"] < 300, (op, bucket, result)

    def state(self, bucket):
        """Every version of every object, with the hours until its expiry."""
        versions = [json.loads(line) for line in self.run("export", bucket, "-o", "-").splitlines()]
        for version in versions:
            # A bucket without a TTL states neither.
            version.pop("sliding", None)
            if version.get("expires_at") == "never":
                del version["expires_at"]
            elif "expires_at" in version:
                version["expires_at"] = round((datetime.fromisoformat(version["expires_at"]).timestamp() - time.time()) / 3600)
        return sorted(json.dumps(version, sort_keys=True) for version in versions)

    def expect(self, bucket, state):
        found = self.state(bucket)
        assert found == state, (bucket, len(found), len(state), [line[:200] for line in sorted(set(found) ^ set(state))[:8]])

    def metric(self, name, offset=11):
        response = fetch("GET", f"http://127.0.0.1:{self.port + offset}/metrics", timeout=30)
        return float(re.search(rf"^{name} (\S+)", response.text, re.MULTILINE)[1])

    def usage(self, hosts=3):
        """The CPU seconds of the hosts, and the operations on their replicas."""
        ports = [self.port + PORTS_PER_HOST * host + offset for host in range(hosts) for offset in (1, 11, 21, 31)]
        pages = "".join(fetch("GET", f"http://127.0.0.1:{port}/metrics", timeout=30).text for port in ports)
        return [sum(map(float, re.findall(rf"^{name}\S* (\S+)", pages, re.MULTILINE))) for name in ("process_cpu_seconds_total", "atoll_replica_ops_total")]

    def fill(self, bucket, count):
        self.write("put", bucket, names("order", count), value="paid", content_type="text/plain", meta={"by": "alice"})
        self.write("change", bucket, names("cart", count), change={"update": {"book": {"increment": 2}, "tags": {"add": ["a"]}}})
        self.write("put", bucket, ["twice", "gone", "%FF%00"], value_base64="/wA=")
        self.write("put", bucket, ["twice", "expiring"], value="", ttl_s=7200)
        self.write("change", bucket, ["likes"], change={"increment": 7}, ttl_s=7200)
        self.write("change", bucket, ["empty"], change={"add": []})
        self.write("delete", bucket, ["gone"])

    def damage(self, bucket, count):
        """A bad deploy."""
        self.write("put", bucket, [*names("order", count // 2), "new", "gone"], value="garbage")
        self.write("change", bucket, names("cart", count), change={"update": {"book": {"increment": 5}, "junk": {"set": 1}}}, ttl_s=3600)
        self.write("delete", bucket, ["twice", "likes", "expiring", "empty", "%FF%00", "cart-0"])
        self.write("put", bucket, ["likes"], value="no counter", ttl_s=7200)
        self.write("change", bucket, ["twice"], change={"increment": 1}, ttl_s=7200)

    @contextlib.contextmanager
    def load(self):
        """Writes to the bucket `busy`. Yields the list of the acknowledged keys."""
        stop, acknowledged = threading.Event(), []

        def work():
            while not stop.wait(0.2):
                keys = names(f"key-{len(acknowledged)}", 3)
                self.write("change", "busy", [*keys, "hot"], change={"increment": 1})
                acknowledged.extend(keys)

        with ThreadPoolExecutor() as pool:
            writer = pool.submit(work)
            try:
                yield acknowledged
            finally:
                stop.set()
            writer.result()


def names(prefix, count):
    return [f"{prefix}-{number}" for number in range(count)]


@contextlib.contextmanager
def cluster(binary, hosts=3, *options):
    with tempfile.TemporaryDirectory(prefix="atoll-backups-") as name:
        base = free_base(hosts + 1, regions=2)
        with Dev(binary, Path(name, "data"), "--hosts", hosts, "--base-port", base, *options):
            yield Cluster(binary, Path(name), base)


@contextlib.contextmanager
def minio(client, tls=False):
    """MinIO on loopback with the bucket `backups`, and its settings for `client`. Yields the directory of the bucket."""
    port, data, certs = free_ports("127.0.0.1", [50]) + 50, client.folder / "minio", client.folder / "certs"
    data.mkdir()
    certs.mkdir()
    url, user, password = f"{'https' if tls else 'http'}://127.0.0.1:{port}", "atoll", os.urandom(16).hex()
    client.env |= {"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": password}
    create = ["curl", "-sf", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{user}:{password}", f"{url}/backups"]
    if tls:
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=minio", "-addext", "subjectAltName=IP:127.0.0.1",
                        "-addext", "basicConstraints=CA:FALSE", "-keyout", "private.key", "-out", "public.crt"], cwd=certs, check=True, capture_output=True)
        client.env["AWS_CA_BUNDLE"] = str(certs / "public.crt")
        create += ["--cacert", certs / "public.crt"]
    env = CLEAN | {"HOME": str(client.folder), "MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": password, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
    command = [conda("minio-server") / "minio", "server", "--quiet", "--address", f"127.0.0.1:{port}", "--certs-dir", certs, data]
    with subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            eventually("MinIO creates the bucket", lambda: subprocess.run(create, env=CLEAN, check=False).returncode == 0)
            yield data / "backups"
        finally:
            server.kill()


@contextlib.contextmanager
def proxy(client, rule):
    """Puts a proxy before the client's MinIO. `rule(request)` returns the status of a refusal, or None."""
    upstream = client.env["AWS_ENDPOINT_URL"]
    with relay(upstream, rule) as url:
        client.env["AWS_ENDPOINT_URL"] = url
        try:
            yield
        finally:
            client.env["AWS_ENDPOINT_URL"] = upstream


@contextlib.contextmanager
def relay(upstream, rule):
    """Yields the URL of a proxy for `upstream`. It calls `rule` before it passes a request on."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def serve(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, headers, text = rule(self), [], b""
            if not status:
                with contextlib.closing(http.client.HTTPConnection(upstream.removeprefix("http://"))) as link:
                    link.request(self.command, self.path, body, dict(self.headers))
                    answer = link.getresponse()
                    status, headers, text = answer.status, answer.getheaders(), answer.read()
            self.send_response_only(status)
            for name, value in headers:
                if name.lower() not in ("content-length", "transfer-encoding"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        do_GET = do_PUT = do_POST = do_DELETE = serve

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 128

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
