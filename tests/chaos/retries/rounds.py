"""A round is the life of one job or one session. A key has only a few rounds, because each can hide a fault of the one before."""

import asyncio
import collections
import itertools
import random
import time
from collections.abc import Callable

from tests.chaos.retries.clients import Call, Client, Reply
from tests.chaos.retries.verdict import OK, SESSIONS, History, Write

POLL_S = 0.1


class Key:
    """One key, with the client that makes all its calls. Failed calls are not repeated, beyond the client's own retries."""

    def __init__(self, bucket: str, name: str, client: Client, chance: random.Random, errors: collections.Counter[str]) -> None:
        self.history = History(bucket, [])
        self.name = name
        self.client = client
        self.chance = chance
        self.errors = errors
        self.numbers = itertools.count(1)

    async def call(self, verb: str, value: str = "", context: str = "") -> Reply:
        reply = await self.client(Call(verb, self.history.bucket, self.name, value, context))
        if reply.outcome != OK:
            self.errors[f"{verb} {reply.code} {reply.outcome}"] += 1
        return reply

    def new_value(self) -> str:
        return f"{self.name}/{next(self.numbers)}"

    async def write(self, value: str) -> bool:
        """Puts a value without a context, or deletes the key if `value` is empty. Returns whether that was acknowledged."""
        began = time.monotonic()
        reply = await self.call("put" if value else "delete", value)
        self.history.writes.append(Write(value, began, time.monotonic(), reply.outcome, is_hinted=reply.is_hinted))
        return reply.outcome == OK

    async def write_after(self, read: Reply, value: str) -> None:
        """Like `write`, with the context of a read that has just ended. Does nothing if that read found nothing."""
        if not read.values:
            return
        began = time.monotonic()
        reply = await self.call("put" if value else "delete", value, read.context)
        self.history.writes.append(Write(value, began, time.monotonic(), reply.outcome, read.values, began, reply.is_hinted))

    async def poll(self, value: str, is_put: Callable[[], bool]) -> Reply:
        """Reads until it finds the value, or has read once after the end of its put."""
        await asyncio.sleep(self.chance.uniform(0, POLL_S / 10))
        while True:
            is_last = is_put()
            read = await self.call("get")
            if is_last or value in read.values:
                return read
            await asyncio.sleep(self.chance.uniform(0, POLL_S))

    async def job(self) -> None:
        """A producer puts a job. A consumer deletes it, or replaces it with a result."""
        job = self.new_value()
        result = self.chance.choice(("", self.new_value()))
        producer = asyncio.create_task(self.write(job))
        way = self.chance.choice(("during the put", "during the put", "after the put", "without a context"))
        if way == "during the put":
            await self.write_after(await self.poll(job, producer.done), result)
        elif way == "after the put":
            await producer
            await self.write_after(await self.call("get"), result)
        elif await producer:
            await self.write(result)
        await producer

    async def session(self) -> None:
        """A login, one or two saves, and a logout. Some users stay logged in, so that no logout hides a replaced value."""
        await self.write(self.new_value())
        for _ in range(self.chance.randint(0, 1)):
            await self.write_after(await self.call("get"), self.new_value())
        read = await self.call("get")
        save = asyncio.create_task(self.write_after(read, self.new_value()))
        way = self.chance.choice(("during the save", "after the save", "with a context", "never"))
        if way == "during the save":
            await asyncio.sleep(self.chance.uniform(0, POLL_S / 10))
            await self.write("")
        await save
        if way == "after the save":
            await self.write("")
        elif way == "with a context":
            await self.write_after(await self.call("get"), "")

    async def live(self) -> int:
        """Runs the rounds of this key, and returns their number."""
        rounds = self.chance.choice((1, 1, 1, 2, 3))
        for _ in range(rounds):
            await (self.session() if self.history.bucket == SESSIONS else self.job())
        return rounds
