"""The Python client and the Go client behind one interface. Both have their default timeout, retries and hedges."""

import asyncio
import contextlib
import itertools
import json
import shutil
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

from tests.chaos.retries.verdict import OK
from tests.examples.go import MODULE
from tests.support.tools import ROOT


class Call(NamedTuple):
    verb: str
    bucket: str
    key: str
    value: str = ""
    context: str = ""


class Reply(NamedTuple):
    outcome: str
    code: str = ""
    values: Sequence[str] = ()
    context: str = ""
    is_hinted: bool = False


Client = Callable[[Call], Awaitable[Reply]]


@contextlib.asynccontextmanager
async def python(endpoints: list[str]) -> AsyncIterator[Client]:
    """The package `atoll` must be importable."""
    from atoll import AsyncClient, AtollError, _objects

    parse_write = _objects.parse_write

    def parse_with_hinted(response: Any) -> Reply:
        """The client does not return X-Atoll-Hinted."""
        parse_write(response)
        return Reply(OK, is_hinted=response.headers.get("x-atoll-hinted", "0") != "0")

    async def perform(call: Call) -> Reply:
        bucket = client.bucket(call.bucket)
        try:
            if call.verb == "put":
                return await bucket.put(call.key, call.value, context=call.context or None)
            if call.verb == "delete":
                return await bucket.delete(call.key, context=call.context or None)
            read = await bucket.get(call.key)
        except AtollError as error:
            return Reply(error.outcome, error.code)
        return Reply(OK, values=[version.text for version in read.siblings], context=read.context)

    with mock.patch.object(_objects, "parse_write", parse_with_hinted):
        async with AsyncClient(endpoints) as client:
            yield perform


def build_go(folder: Path) -> Path:
    """Builds calls.go without the race detector, which would take the processor from the cluster."""
    shutil.copy(Path(__file__).with_name("calls.go"), folder)
    (folder / "go.mod").write_text(f'module calls\ngo 1.27\nrequire {MODULE} v0.0.0\nreplace {MODULE} => "{ROOT / "clients/go"}"\n')
    subprocess.run([ROOT / ".ci/tool", "go", "build", "-buildvcs=false"], cwd=folder, check=True)
    return folder / "calls"


@contextlib.asynccontextmanager
async def go(program: Path, endpoints: list[str]) -> AsyncIterator[Client]:
    """`program` is the result of `build_go`."""
    process = await asyncio.create_subprocess_exec(program, *endpoints, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    waiting: dict[int, asyncio.Future[Reply]] = {}
    numbers = itertools.count()

    async def perform(call: Call) -> Reply:
        number = next(numbers)
        waiting[number] = asyncio.get_running_loop().create_future()
        process.stdin.write(json.dumps({"id": number, **call._asdict()}).encode() + b"\n")
        return await waiting[number]

    async def receive() -> None:
        async for line in process.stdout:
            fields = json.loads(line)
            future = waiting.pop(fields.pop("id"))
            if not future.cancelled():
                future.set_result(Reply(**fields))
        assert await process.wait() == 0, "the Go program has failed"

    async with asyncio.TaskGroup() as group:
        group.create_task(receive())
        try:
            yield perform
        finally:
            process.stdin.close()
