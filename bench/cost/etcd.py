"""Three members of etcd, loaded with wrk over its gateway for JSON."""

import base64
import json
import pathlib

from bench.cost.system import KEYS, SESSION_TTL_S, VALUE_BYTES, Row, Seen, System, wrk
from tests.support.harness import eventually, free_ports
from tests.support.http import fetch

MEMBERS = range(3)

# Keys are encoded before: that is no work of a request.
SCRIPT = """
local keys, body, n, first = %s, '%s', 0, math.random(2 ^ 39)
function request()
    n = n + 1
    local key = keys[n %% #keys + 1]
    %s
    return wrk.format("POST", "/v3/kv/%s", {["Content-Type"] = "application/json"}, '{"key":"' .. key .. '"' .. body .. '}')
end
"""
CREATE = """
local value, n, first = '%s', 0, math.random(2 ^ 39)
function request()
    n = n + 1
    local key = string.format("%%012d%%012d", first, n)
    local compare = '{"key":"' .. key .. '","target":"CREATE","create_revision":"0"}'
    local put = '{"request_put":{"key":"' .. key .. '","value":"' .. value .. '"}}'
    return wrk.format("POST", "/v3/kv/txn", {["Content-Type"] = "application/json"}, '{"compare":[' .. compare .. '],"success":[' .. put .. ']}')
end
"""
# Letters and digits in groups of four are base64 as well.
NEW_KEY = 'key = string.format("%012d%012d", first, n)'


class Etcd(System):
    """A cluster of etcd."""

    def __init__(self, binary: pathlib.Path, folder: pathlib.Path):
        super().__init__("etcd", folder)
        self.binary = binary

    def start(self) -> None:
        """Starts the members."""
        port = free_ports("127.0.0.1", range(2 * len(MEMBERS)))
        self.urls = [f"http://127.0.0.1:{port + member}" for member in MEMBERS]
        peers = [f"http://127.0.0.1:{port + len(MEMBERS) + member}" for member in MEMBERS]
        for member in MEMBERS:
            settings = {
                "name": f"m{member}",
                "data-dir": self.folder / f"m{member}",
                "listen-client-urls": self.urls[member],
                "advertise-client-urls": self.urls[member],
                "listen-peer-urls": peers[member],
                "initial-advertise-peer-urls": peers[member],
                "initial-cluster": ",".join(f"m{other}={url}" for other, url in enumerate(peers)),
                "log-level": "error",
            }
            self.spawn(self.binary, *(f"--{name}={value}" for name, value in settings.items()))
        eventually("etcd is healthy", lambda: all(map(is_healthy, self.urls)))

    def grant_lease(self) -> str:
        """The ID of a new lease. All sessions of one load share it, which spares etcd a request for each."""
        return fetch("POST", f"{self.urls[0]}/v3/lease/grant", json.dumps({"TTL": SESSION_TTL_S}).encode(), timeout=30).json()["ID"]

    def load(self, row: Row, seconds: float) -> Seen:
        """One load."""
        if row.operation == "create":
            return wrk(self.folder, CREATE % text(b"x" * VALUE_BYTES), self.urls, row, seconds)
        keys = "{{{}}}".format(",".join(f'"{text(b"key%d" % number)}"' for number in range(KEYS)))
        body = "" if row.operation == "get" else f',"value":"{text(b"x" * VALUE_BYTES)}"'
        if row.operation == "save":
            body += f',"lease":"{self.grant_lease()}"'
        script = SCRIPT % (keys, body, NEW_KEY if row.operation == "new" else "", "range" if row.operation == "get" else "put")
        return wrk(self.folder, script, self.urls, row, seconds)


def is_healthy(url: str) -> bool:
    """True if the member says so; an OSError if it does not answer yet."""
    answer = fetch("GET", f"{url}/health", timeout=5)
    return answer.json()["health"] == "true"


def text(data: bytes) -> str:
    """Bytes as etcd takes them in JSON."""
    return base64.b64encode(data).decode()
