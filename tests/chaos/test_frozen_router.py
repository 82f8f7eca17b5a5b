"""A router that was frozen drops the writes whose clients have left, and serves those that still wait."""

import signal
import socket
import time

import pytest

from tests.sessions.stories import REDIS, SETTINGS
from tests.support.hosts import ROUTER, Hosts
from tests.support.resp import OK, Connection

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]

# Longer than the router's PAUSE_MIN.
FROZEN_S = 1.5


def redis_set(key):
    return f"*3\r\n$3\r\nSET\r\n${len(key)}\r\n{key}\r\n$3\r\nold\r\n".encode()


def http_put(key):
    return f"PUT /v1/kv/redis-0/{key} HTTP/1.1\r\nHost: atoll\r\nContent-Length: 3\r\n\r\nold".encode()


def test_abandoned_writes_replace_no_newer_value(binary):
    with Hosts(binary, 3, settings=SETTINGS) as hosts, Connection(hosts.ip(2), REDIS) as healthy:
        assert healthy.ask("SET", "first", "sets the database up") == OK
        protocols = [(REDIS, redis_set, b"+OK"), (ROUTER, http_put, b"HTTP/1.1 204")]
        opened = {port: socket.create_connection((hosts.ip(1), port), 60) for port, _, _ in protocols}
        for port, write, success in protocols:
            opened[port].sendall(write("first"))
            assert opened[port].recv(4096).startswith(success)
        router, expected, waiting = hosts.processes[1, "router"], {}, []
        router.send_signal(signal.SIGSTOP)
        time.sleep(FROZEN_S)
        for port, write, success in protocols:
            fresh, patient = (socket.create_connection((hosts.ip(1), port), 60) for _ in range(2))
            for connection, key in ((opened[port], f"saved-{port}"), (fresh, f"deleted-{port}")):
                assert healthy.ask("SET", key, "old") == OK
                connection.sendall(write(key))
                connection.close()
            assert healthy.ask("SET", f"saved-{port}", "new") == OK
            assert healthy.ask("DEL", f"deleted-{port}").body == b"1"
            patient.sendall(write(f"patient-{port}"))
            waiting.append((patient, success))
            expected |= {f"saved-{port}": b"new", f"deleted-{port}": None, f"patient-{port}": b"old"}
        router.send_signal(signal.SIGCONT)
        for patient, success in waiting:
            assert patient.recv(4096).startswith(success)
        time.sleep(FROZEN_S)
        found = {key: healthy.ask("GET", key).body for key in expected}
        assert found == expected, str(found)
