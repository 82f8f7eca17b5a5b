"""The faults of test_retries.py. At most one router and one storage node are affected at a time."""

import collections
import json
import math
import random
import signal
import threading
import time
from collections.abc import Callable

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import get_json

KINDS = ("frozen router", "stalled storage node", "crash", "join")
PATIENCE_S = 600


class Troubles:
    """`freeze_routers`, `hurt_storage_nodes` and `join` each run in a thread until `over` is set."""

    def __init__(self, hosts: Hosts, seed: int) -> None:
        self.hosts = hosts
        self.seed = seed
        self.over = threading.Event()
        self.done = collections.Counter[str]()
        self.move_began = math.inf
        self.move_ended = math.inf
        self.replays_before_crashes = 0.0
        # The commands of the join take both, because they need a cluster that responds.
        self.routers = threading.Lock()
        self.storage_nodes = threading.Lock()

    def have_all_occurred(self) -> bool:
        return all(self.done[kind] for kind in KINDS)

    def replays(self) -> float:
        """The retries that storage nodes have recognized. A crash resets their metric."""
        return self.replays_before_crashes + sum(self._replays_at(k) for k in self.hosts.numbers())

    def _replays_at(self, k: int) -> float:
        return eventually("the metrics", lambda: [self.hosts.metric(k, "storage-node", "atoll_puts_replayed_total")])[0]

    def _freeze(self, k: int, service: str, seconds: float) -> None:
        process = self.hosts.processes[k, service]
        process.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        process.send_signal(signal.SIGCONT)

    def freeze_routers(self) -> None:
        """Half of the freezes end near the clients' hedge delay of a second. Both attempts then run, since the client has not left the first."""
        chance = random.Random(f"{self.seed} routers")
        while not self.over.wait(chance.uniform(1, 5)):
            seconds = chance.choice((chance.uniform(0.9, 1.3), chance.uniform(2, 4)))
            with self.routers:
                self._freeze(chance.choice(self.hosts.numbers()), "router", seconds)
            self.done["frozen router"] += 1

    def hurt_storage_nodes(self) -> None:
        """Short stalls make the routers hedge too. A crash follows every five of them."""
        chance = random.Random(f"{self.seed} storage nodes")
        while not self.over.wait(chance.uniform(1, 4)):
            k = chance.choice(self.hosts.numbers() if self.done["join"] else range(1, self.hosts.founders + 1))
            with self.storage_nodes:
                if self.done["stalled storage node"] < 5 * (self.done["crash"] + 1):
                    self._freeze(k, "storage-node", chance.uniform(0.05, 0.6))
                    self.done["stalled storage node"] += 1
                else:
                    self._crash(k, chance.uniform(0, 4))
                    self.done["crash"] += 1

    def _crash(self, k: int, seconds: float) -> None:
        self.replays_before_crashes += self._replays_at(k)
        self.hosts.kill(k, "storage-node")
        time.sleep(seconds)
        self.hosts.start(k)
        self.hosts.ready(k)

    def join(self, is_due: Callable[[], bool]) -> None:
        """The last host joins. The other faults continue while its partitions move."""
        while not is_due():
            if self.over.wait(0.5):
                return
        with self.storage_nodes, self.routers:
            self.hosts.atoll("stage", "join", f"host-{self.hosts.count}")
            plan = json.loads(self.hosts.atoll("plan", "--json"))
            assert plan["moves_total"], plan
            self.move_began = time.monotonic()
            self.hosts.atoll("commit", plan["plan"])
        self.done["join"] += 1
        eventually("the partitions have moved", lambda: all(self._knows_of_move(k) for k in self.hosts.numbers()), PATIENCE_S, 1)
        self.move_ended = time.monotonic()

    def _knows_of_move(self, k: int) -> bool:
        """Whether router `k` knows that all hosts hold partitions, and that none is moving."""
        nodes = get_json(f"{self.hosts.url(k)}/v1/ring")["nodes"]
        holders = [node for node in nodes if node["status"] == "member" and node.get("holds")]
        return len(holders) == self.hosts.count and not get_json(f"{self.hosts.url(k)}/v1/cluster/health")["pending_moves"]
