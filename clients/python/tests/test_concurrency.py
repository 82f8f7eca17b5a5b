"""Many calls at a time, several event loops, cancellations, and exceptions from signal handlers."""

import asyncio
import contextlib
import gc
import itertools
import signal
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import atoll
import pytest
from atoll import AsyncBucket, AsyncClient, AtollError, Bucket, Client, _limits
from cluster import PATIENCE, open_sockets, until
from scripted import Scene
from shedding import despite_shedding, despite_shedding_async

SECURE = True

# What a router accepts from one address that is not loopback.
ROUTER_CONNECTIONS_MAX = 256


@pytest.fixture
def settings(cluster, monkeypatch):
    monkeypatch.setattr(_limits, "CONNECT_TIMEOUT", PATIENCE)
    key, ca = (cluster.data / "admin-key").read_text(), cluster.data / "ca.crt"
    return {"endpoints": cluster.endpoints[0], "api_key": key, "ca_file": ca, "timeout": PATIENCE}


@pytest.fixture
def sessions(settings, name):
    """A bucket of a synchronous client, in which two keys have their own names as values."""
    with Client(**settings) as client:
        for user in "alice", "bob":
            client.bucket(name).put(user, user)
        yield client.bucket(name)


@pytest.fixture
def one_slot(monkeypatch):
    """So a single leaked slot blocks the client."""
    monkeypatch.setattr(_limits, "CONNECTIONS_MAX", 1)
    monkeypatch.setattr(_limits, "OPENINGS_MAX", 1)
    monkeypatch.setattr(_limits, "ASYNC_CALLS_MAX", 2)


@pytest.mark.nightly
def test_hundreds_of_threads_stay_within_the_limit_of_a_router(settings, sessions, name):
    before, start = open_sockets(), threading.Barrier(400)
    with Client(**settings) as client, ThreadPoolExecutor(400) as pool:

        def read(user):
            start.wait()
            return despite_shedding(lambda: client.bucket(name).get(user)).text

        assert list(pool.map(read, ["alice", "bob"] * 200)) == ["alice", "bob"] * 200
        assert len(open_sockets() - before) <= _limits.CONNECTIONS_MAX
    assert open_sockets() == before


@pytest.mark.nightly
def test_hundreds_of_watches_leave_connections_for_calls(settings, sessions, name):
    def get(bucket):
        return despite_shedding_async(lambda: bucket.get("bob"))

    async def main():
        before, context = open_sockets(), sessions.get("alice").context
        async with AsyncClient(**settings) as client:
            bucket = client.bucket(name)
            watches = asyncio.gather(*(anext(bucket.watch("alice", context=context)) for _ in range(300)))
            assert {read.text for read in await asyncio.gather(*(get(bucket) for _ in range(400)))} == {"bob"}
            assert len(open_sockets() - before) <= ROUTER_CONNECTIONS_MAX
            await despite_shedding_async(lambda: bucket.put("alice", "new", context=context, idempotency_key=name))
            assert {state.text for state in await watches} == {"new"}

    asyncio.run(main())


def test_a_burst_of_calls_opens_few_connections_at_once():
    async def main(port):
        before = open_sockets()
        async with AsyncClient(f"https://127.0.0.1:{port}", system_ca=True, timeout=PATIENCE) as client:
            calls = [asyncio.create_task(client.bucket("b").get("k")) for _ in range(100)]
            await asyncio.to_thread(until, lambda: len(open_sockets() - before) >= _limits.OPENINGS_MAX)
            assert len(open_sockets() - before) == _limits.OPENINGS_MAX
            for call in calls:
                call.cancel()
            await asyncio.gather(*calls, return_exceptions=True)

    # It never responds to a handshake.
    with socket.create_server(("127.0.0.1", 0)) as silent:
        asyncio.run(main(silent.getsockname()[1]))


def test_a_watch_without_a_connection_of_its_own_still_sees_changes(connect, settings, sessions, name, monkeypatch):
    monkeypatch.setattr(_limits, "WATCHES_MAX", 0)
    monkeypatch.setattr(_limits, "WATCH_CHECK_INTERVAL", 0.05)
    context = sessions.get("alice").context
    client, before = connect(**settings), open_sockets()
    with ThreadPoolExecutor() as pool:
        state = pool.submit(next, client.bucket(name).watch("alice", context=context))
        until(lambda: open_sockets() != before)
        sessions.put("alice", "new", context=context)
        assert state.result().text == "new"


def test_both_clients_have_the_same_calls():
    for synchronous, asynchronous in (Client, AsyncClient), (Bucket, AsyncBucket):
        assert {name for name in dir(synchronous) if not name.startswith("_")} <= set(dir(asynchronous))


def test_closing_a_client_ends_its_watches(connect):
    with Scene() as scene, ThreadPoolExecutor() as pool:
        client = connect(scene.add([{"fault": "hang"}]))
        state = pool.submit(next, client.bucket("b").watch("k", context="c0"))
        scene.wait_for(lambda: scene.requests)
        client.close()
        with pytest.raises(RuntimeError, match="closed"):
            state.result()
        assert len(scene.requests) == 1


def test_a_closed_client_connects_again_but_its_iterators_stay_ended(connect, settings, name):
    client = connect(**settings)
    bucket = client.bucket(name)
    bucket.put("k", "v")
    states = bucket.watch("k")
    next(states)
    before = open_sockets()
    client.close()
    assert open_sockets() < before
    assert bucket.get("k", r="all").text == "v"
    assert next(bucket.watch("k", r="all")).text == "v"
    with pytest.raises(RuntimeError, match="closed"):
        next(states)


def test_a_call_that_gets_no_slot_is_not_applied(connect, closed_port, monkeypatch):
    monkeypatch.setattr(_limits, "CONNECTIONS_MAX", 0)
    with pytest.raises(AtollError, match="stayed busy") as raised:
        connect(closed_port).bucket("b").put("k", "v", timeout=0.05)
    assert (raised.value.code, raised.value.outcome) == ("timeout", "not_applied")


def test_the_timeout_of_a_call_in_a_large_gather_begins_with_its_turn(monkeypatch):
    monkeypatch.setattr(_limits, "ASYNC_CALLS_MAX", 1)

    async def main(endpoint):
        async with AsyncClient(endpoint, timeout=0.1) as client:
            await asyncio.gather(client.bucket("b").get("k"), client.bucket("b").put("k", "v", timeout=PATIENCE), return_exceptions=True)

    with Scene() as scene:
        began = time.monotonic()
        asyncio.run(main(scene.add([{"status": 403, "delay_ms": 300}])))
    put = next(request for request in scene.requests if "idempotency-key" in request.headers)
    waited = put.at - began
    assert waited >= 0.1
    assert int(put.headers["x-atoll-timeout-ms"]) / 1000 >= PATIENCE - waited + 0.1 - 0.001


def test_one_async_client_serves_many_event_loops(one_slot, settings, sessions, name):
    before, client = open_sockets(), AsyncClient(**settings)

    async def read(user):
        return {read.text for read in await asyncio.gather(*(client.bucket(name).get(user) for _ in range(3)))}

    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda user: asyncio.run(read(user)), ["alice", "bob"] * 8)) == [{"alice"}, {"bob"}] * 8
    assert len(open_sockets() - before) == 1
    asyncio.run(client.aclose())
    assert open_sockets() == before


def test_calls_in_a_stopped_event_loop_block_no_others(one_slot, settings, sessions, name, monkeypatch):
    monkeypatch.setattr(_limits, "SWEEP_INTERVAL", 0.05)
    client = AsyncClient(**settings)
    bucket = client.bucket(name)
    with contextlib.closing(asyncio.new_event_loop()) as stopped:
        calls = [stopped.create_task(bucket.get("alice")) for _ in range(4)]
        stopped.run_until_complete(asyncio.sleep(0))
        assert asyncio.run(asyncio.wait_for(bucket.get("bob"), PATIENCE)).text == "bob"
        assert [stopped.run_until_complete(call).text for call in calls] == ["alice"] * 4
    asyncio.run(client.aclose())


@pytest.mark.parametrize("is_new_connection", [True, False])
def test_a_call_that_is_cancelled_at_any_point_leaks_nothing(one_slot, settings, sessions, name, is_new_connection, monkeypatch):
    if is_new_connection:
        monkeypatch.setattr(_limits, "IDLE_TIMEOUT", 0)

    async def main():
        before = open_sockets()
        async with AsyncClient(**settings) as client:
            bucket = client.bucket(name)
            for turns, cancellations in itertools.product(range(20), (1, 3)):
                # One has the connection, one waits for it, and one waits for its timeout to begin.
                calls = [asyncio.create_task(bucket.get("alice")) for _ in range(3)]
                for _ in range(turns):
                    await asyncio.sleep(0 if turns % 2 else 0.0005)
                for _ in range(cancellations):
                    for call in calls:
                        call.cancel()
                    await asyncio.sleep(0)
                for result in await asyncio.gather(*calls, return_exceptions=True):
                    assert isinstance(result, asyncio.CancelledError) or result.text == "alice"
                assert (await bucket.get("bob")).text == "bob"
                assert (len(asyncio.all_tasks()), len(open_sockets() - before)) == (1, 1)

    asyncio.run(main())


def test_a_cancelled_call_closes_both_of_its_attempts(monkeypatch):
    monkeypatch.setattr(_limits, "HEDGE_DELAY_MIN", 0)

    async def main(scene):
        async with AsyncClient(scene.add([{"fault": "hang"}]), timeout=PATIENCE) as client:
            call = asyncio.create_task(client.bucket("b").get("k", timeout=5))
            await asyncio.to_thread(until, lambda: len(scene.requests) >= 2)
            call.cancel()
            await asyncio.gather(call, return_exceptions=True)
            assert len(asyncio.all_tasks()) == 1

    with Scene() as scene:
        asyncio.run(main(scene))


class Interruption(BaseException):
    pass


def interrupt_at(line_count):
    """A trace function that raises before the so-manyth line of the client, as a signal handler can."""
    lines, package = itertools.count(), str(Path(atoll.__file__).parent)

    def trace(frame, event, _):
        if event == "line" and next(lines) == line_count:
            raise Interruption
        return trace if frame.f_code.co_filename.startswith(package) else None

    return trace


@pytest.mark.nightly
# A socket that is between two owners at that moment is closed by the garbage collector.
@pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")
def test_an_exception_at_any_line_leaves_the_client_usable(one_slot, sessions):
    # While an exception is kept, so are its frames: the cleanup must not depend on the garbage collector.
    interruptions = []
    for line_count in itertools.count():
        sys.settrace(interrupt_at(line_count))
        try:
            sessions.get("alice")
            break
        except Interruption as interruption:
            interruptions.append(interruption)
        finally:
            sys.settrace(None)
        assert sessions.get("bob").text == "bob"
    assert len(interruptions) > 100
    interruptions.clear()
    gc.collect()


@pytest.mark.parametrize("exception", [KeyboardInterrupt, TimeoutError, Exception])
def test_the_response_to_an_interrupted_call_is_never_read(one_slot, exception):
    def time_is_up(*_):
        raise exception

    def interrupt():
        scene.wait_for(lambda: scene.requests)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    def value(text, **more):
        return {"status": 200, "headers": {"x-atoll-context": "c1"}, "body": text, **more}

    former = signal.signal(signal.SIGUSR1, time_is_up)
    try:
        with Scene() as scene, Client(scene.add([value("alice", after_requests=3), value("bob")]), timeout=PATIENCE) as client:
            with pytest.raises(exception) as raised:
                threading.Thread(target=interrupt).start()
                client.bucket("b").get("alice")
            assert (raised.type, client.bucket("b").get("bob").text) == (exception, "bob")
    finally:
        signal.signal(signal.SIGUSR1, former)
