"""The workload that docker/make-profile records: `python3 -m tools.train ATOLL [SECONDS]`, with the duration of each phase."""

import json
import os
import ssl
import subprocess
import sys
import tempfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.harness import PORTS_PER_HOST, Dev, free_base
from tests.support.http import Body, Client, Response, StatusError
from tests.support.resp import Connection

# One more than the replicas, so that a stopped host has a fallback.
HOSTS = 4
SESSION = "s" * 1024
TIMEOUT_S = 30


def call(client: Client, method: str, path: str, body: Body = None, context: str = "") -> Response:
    """Sends a request as the client libraries do. Raises if it is invalid, but not if the slow instrumented build sheds it."""
    headers = {} if method == "GET" else {"Idempotency-Key": uuid.uuid4().hex}
    response = client.request(method, f"/v1/{path}", body, headers | ({"X-Atoll-Context": context} if context else {}))
    if response.status in (429, 503, 504):
        raise TimeoutError(response.text)
    if response.status >= 300:
        raise StatusError(path, response)
    return response


def http_visit(client: Client, user: str) -> None:
    session, cart = f"kv/sessions/{user}", f"kv/carts/{user}"
    call(client, "PUT", session, SESSION)
    for item in ("book", "pen", "book"):
        call(client, "PATCH", f"{session}?return_body")
        call(client, "POST", cart, json.dumps({"update": {"lines": {"update": {item: {"increment": 1}}}, "seen": {"add": [item]}}}))
        shown = call(client, "GET", cart)
    call(client, "PUT", session, SESSION, call(client, "GET", session).context)
    call(client, "PATCH", f"{session}?ttl_s=3600")
    call(client, "POST", cart, '{"update":{"lines":{"drop":["book","pen"]}}}', shown.context)
    call(client, "POST", "batch", "\n".join(json.dumps({"op": "get", "bucket": bucket, "key": user}) for bucket in ("sessions", "carts")))
    call(client, "DELETE", session)


def redis_visit(redis: Connection, user: str) -> None:
    text, fields = f"session:{user}", f"spring:session:sessions:{user}"
    page = [f"GET {text}", f"EXPIRE {text} 1800", f"HSET {fields} seen {time.time()}", f"HGETALL {fields}", f"PEXPIRE {fields} 1800000"]
    for command in [f"SET {text} {SESSION} EX 1800", *page, f"SETEX {text} 1800 {SESSION}", *page, f"DEL {text} {fields}"]:
        if (reply := redis.ask(*command.split())).is_error():
            raise TimeoutError(f"{command[:60]}: {reply}")


class Trainer:
    def __init__(self, binary: str, data: Path, ports: list[int], seconds: float) -> None:
        self.binary, self.data, self.ports, self.seconds = binary, data, ports, seconds
        self.tls = ssl.create_default_context(cafile=data / "ca.crt") if (data / "ca.crt").exists() else None
        self.key = (data / "admin-key").read_text().strip() if self.tls else ""

    def atoll(self, *words: str) -> None:
        """Runs a command. Only the servers are profiled, not the load generator."""
        env = {"LLVM_PROFILE_FILE": os.devnull} | ({"ATOLL_API_KEY": self.key, "ATOLL_CA_FILE": str(self.data / "ca.crt")} if self.tls else {})
        endpoints = [f"--endpoint={'https' if self.tls else 'http'}://127.0.0.1:{port}" for port in self.ports]
        subprocess.run([self.binary, *words, *endpoints], env=env, check=True, stdout=subprocess.DEVNULL, timeout=self.seconds + 120)

    def browse(self, number: int) -> list[str]:
        """One client's visits during a phase. Returns the error of each, which is empty after a success."""
        port, end, errors = self.ports[number % len(self.ports)], time.monotonic() + self.seconds, []
        headers = {"Authorization": f"Bearer {self.key}"} if self.key else {}
        with Client(f"127.0.0.1:{port}", TIMEOUT_S, self.tls, headers) as client, Connection("127.0.0.1", port + 2, self.tls) as redis:
            if self.key:
                redis.ask("AUTH", self.key)
            while time.monotonic() < end:
                try:
                    http_visit(client, uuid.uuid4().hex)
                    redis_visit(redis, uuid.uuid4().hex)
                    errors.append("")
                except TimeoutError as error:
                    errors.append(repr(error))
        return errors

    def shop(self, clients: int) -> None:
        with ThreadPoolExecutor(clients) as pool:
            errors = [error for visits in pool.map(self.browse, range(clients)) for error in visits]
        print(f"{self.data.name}, {len(self.ports)} hosts, {clients} clients: {errors.count('')} of {len(errors)} visits succeeded", flush=True)
        if errors.count("") < 0.9 * len(errors):
            sys.exit(f"too many visits failed for a useful profile: {max(errors)}")

    def run(self) -> None:
        self.atoll("bucket", "set", "sessions", "--delete-wins", "--ttl-s=30m", "--touch-interval-s=3m")
        self.atoll("bucket", "set", "carts", "--feed-s=1h")
        self.atoll("bucket", "set", "latest", "--reconciliation=lww")
        # Few clients and many take different paths: only under load do operations share messages and syncs.
        for clients in (1, 8, 32):
            self.shop(clients)
        for option in ("--bucket=latest", "--mode=routed", "--mode=client-driven"):
            self.atoll("bench", option, "--mix=read=60,update=30,rmw=10", "--keys=2000", "--warmup=0", f"--duration={self.seconds}")
        self.atoll("dev", "stop", str(HOSTS), f"--data={self.data}")
        self.ports.pop()
        self.shop(2)
        # Hinted handoff and anti-entropy run beside the last phase.
        self.atoll("dev", "start", str(HOSTS), f"--data={self.data}")
        self.shop(2)


def train(binary: str, seconds: float = 10) -> None:
    for name, options in (("plain", []), ("secure", ["--secure"])):
        with tempfile.TemporaryDirectory(prefix="atoll-train-") as folder:
            data, base = Path(folder, name), free_base(HOSTS)
            with Dev(binary, data, "--hosts", HOSTS, "--base-port", base, *options) as dev:
                Trainer(binary, data, [base + PORTS_PER_HOST * host for host in range(HOSTS)], seconds).run()
                # A process writes its counters when it exits.
                if dev.stop():
                    sys.exit(f"the cluster did not stop cleanly:\n{dev.text()[-2000:]}")


if __name__ == "__main__":
    train(sys.argv[1], *map(float, sys.argv[2:]))
