"""Programs that use a client and then fork. `test_forks` runs each in a process of its own.

Usage: forking.py SCENARIO python|c SETTINGS BUCKET. A fork in C runs none of Python's fork hooks, as in uWSGI.
"""

import asyncio
import contextlib
import ctypes
import gc
import json
import os
import socket
import sys
import threading
import traceback
from pathlib import Path

from atoll import AsyncClient, AtollError, Client, _limits
from cluster import PATIENCE, open_sockets, until
from scripted import Scene

scenario, fork_kind, settings, bucket_name = sys.argv[1], sys.argv[2], {**json.loads(sys.argv[3]), "timeout": PATIENCE}, sys.argv[4]
fork = os.fork if fork_kind == "python" else ctypes.PyDLL(None).fork
USERS = ["alice", "bob", "carol", "dave"]


def in_children(work, users=USERS):
    """Calls `work` in a child for each user, all at the same time."""
    children = []
    for user in users:
        if (pid := fork()) == 0:
            try:
                work(user)
                os._exit(0)
            finally:
                traceback.print_exc()
                os._exit(1)
        children.append(pid)
    assert [os.waitpid(pid, 0)[1] for pid in children] == [0] * len(users)


def with_sessions(client):
    bucket = client.bucket(bucket_name)
    for user in USERS:
        bucket.put(user, user)
    return bucket


def each_child_gets_its_own_responses():
    client = Client(**settings)
    bucket = with_sessions(client)
    parents = open_sockets()

    def work(user):
        assert {bucket.get(user).text for _ in range(20)} == {user}
        assert not parents & open_sockets()
        # With equal idempotency keys in two children, an increment would be lost.
        bucket.change("visits", {"increment": 1})

    in_children(work)
    assert bucket.get("visits", r="all").json() == len(USERS)
    # With TLS, a connection that a child has used would be broken now.
    assert open_sockets() == parents


def a_child_cannot_damage_the_connections_of_its_parent():
    clients = [Client(**settings)]
    with_sessions(clients[0])
    parents = open_sockets()

    def work(how):
        clients[0].close() if how == "close" else clients.clear()
        gc.collect()

    in_children(work, ["close", "drop"])
    assert clients[0].bucket(bucket_name).get("alice").text == "alice"
    assert open_sockets() == parents


def iterators_go_on_in_both_processes():
    bucket = with_sessions(Client(**settings))
    keys, states = bucket.list(page_size=1), bucket.watch("alice")
    assert next(keys) == "alice"
    bucket.put("alice", "new", context=next(states).context)

    def work(_):
        assert (list(keys), next(states).text) == (USERS[1:], "new")

    in_children(work)
    work(None)


def an_async_client_serves_each_child():
    with Client(**settings) as client:
        with_sessions(client)
    bucket = AsyncClient(**settings).bucket(bucket_name)

    async def read(user):
        assert {read.text for read in await asyncio.gather(*(bucket.get(user) for _ in range(5)))} == {user}

    asyncio.run(read("alice"))
    in_children(lambda user: [asyncio.run(read(user)) for _ in range(3)])
    asyncio.run(read("bob"))


def a_thread_of_the_parent_holds_no_slot_in_a_child():
    _limits.WATCHES_MAX, _limits.WATCH_CHECKS_MAX = 1, 0
    bucket = with_sessions(Client(**settings))
    before, context = open_sockets(), bucket.get("alice").context
    states = []
    watcher = threading.Thread(target=lambda: states.append(next(bucket.watch("alice", context=context))))
    watcher.start()
    until(lambda: open_sockets() != before)

    def work(_):
        bucket.put("alice", "new", context=context)
        assert next(bucket.watch("alice", context=context)).text == "new"

    in_children(work, ["alice"])
    watcher.join()
    assert states[0].text == "new"


def forks_while_threads_make_calls():
    # So each call has a TLS handshake, and some threads wait for a slot.
    _limits.IDLE_TIMEOUT, _limits.CONNECTIONS_MAX = 0, 2
    bucket = with_sessions(Client(**settings))
    is_over, reads = threading.Event(), set()

    def read_on(user):
        while not is_over.is_set():
            reads.add((user, bucket.get(user).text))

    def work(user):
        assert bucket.get(user).text == user

    threads = [threading.Thread(target=read_on, args=(user,)) for user in USERS]
    for thread in threads:
        thread.start()
    try:
        until(lambda: len(reads) >= len(USERS))
        for _ in range(3):
            in_children(work)
    finally:
        is_over.set()
    assert reads == {(user, user) for user in USERS}


def a_child_probes_a_region_that_is_down():
    _limits.PING_INTERVAL = 3600
    with socket.socket() as first, Scene() as scene:
        first.bind(("127.0.0.1", 0))
        client = Client(f"http://127.0.0.1:{first.getsockname()[1]}", fallback_endpoints=scene.add("refuse"), timeout=PATIENCE)

        def fail():
            with contextlib.suppress(AtollError):
                client.bucket("b").get("k")

        def work(_):
            _limits.PING_INTERVAL = 0.01
            fail()
            first.listen()
            first.settimeout(PATIENCE / 2)
            with first.accept()[0] as connection:
                assert connection.recv(65536).startswith(b"GET /v1/ping")

        fail()
        in_children(work, ["alice"])


def a_child_returns_from_the_fallback():
    steps = json.loads((Path(__file__).parents[2] / "retry-cases.json").read_text())["steps"]
    _limits.PING_INTERVAL = 3600
    with Scene(steps) as scene:
        client = Client(scene.add([{**steps["last_resort"], "later": "linked"}]), fallback_endpoints=scene.add(["linked"]), timeout=PATIENCE)
        client.bucket("b").get("k")
        assert client.is_on_fallback
        scene.is_later = True

        def work(_):
            _limits.PING_INTERVAL = 0.01
            client.bucket("b").get("k")
            until(lambda: not client.is_on_fallback)

        in_children(work, ["alice"])


globals()[scenario]()
