"""A shop's day with a bad deploy, and what its undo must achieve."""

import collections
import itertools
import json
import random
import subprocess
import time
from datetime import UTC, datetime

from tests.backups.lab import Cluster, names
from tests.examples.manual import commands

GARBAGE = 999


def next_second() -> float:
    """Waits for the next second, and returns it. Increments have times in whole seconds."""
    second = int(time.time()) + 1
    time.sleep(max(0, second + 0.01 - time.time()))
    return second


def stamp(second: float) -> str:
    return datetime.fromtimestamp(second, UTC).strftime("%FT%TZ")


def add(product: str, quantity: int) -> dict:
    return {"update": {"lines": {"update": {product: {"increment": quantity}}}}}


class Shop:
    def __init__(self, live: Cluster, carts: int, seed: int = 1) -> None:
        self.live = live
        self.out = live.folder / "backups"
        self.random = random.Random(seed)
        self.keys = names("cart", carts)
        self.numbers = itertools.count()
        # The lines that each cart would have without the writes in the span.
        self.ideal: dict[str, collections.Counter] = collections.defaultdict(collections.Counter)
        self.orders: dict[str, set[str]] = collections.defaultdict(set)
        self.damaged: dict[str, str] = {}
        self.span: list[str] = []

    def carts(self) -> dict[str, dict]:
        keys = sorted({*self.keys, *self.damaged})
        reads = self.live.send([{"op": "get", "bucket": "carts", "key": key} for key in keys])
        assert {read["status"] for read in reads} <= {200, 404}, reads
        return {key: json.loads(read["value"]) for key, read in zip(keys, reads, strict=True) if read["status"] == 200}

    def change(self, changes: dict[str, dict | None]) -> None:
        lines = [{"op": "change", "change": it, "key": key} if it else {"op": "delete", "key": key} for key, it in changes.items()]
        results = self.live.send([line | {"bucket": "carts"} for line in lines])
        assert all(result["status"] < 300 for result in results), results

    def shop(self, share: float) -> None:
        """Some customers add a product, raise a quantity, or check out. No product returns to a cart."""
        carts, changes = self.carts(), {}
        for key in self.random.sample(self.keys, int(share * len(self.keys))):
            lines = carts.get(key, {}).get("lines")
            action = self.random.choice(["add", "add", "raise", "order"]) if lines else "add"
            if action == "order":
                members = {f"{next(self.numbers)} {quantity} {product}" for product, quantity in lines.items()}
                changes[key] = {"update": {"lines": {"drop": list(lines)}, "orders": {"add": sorted(members)}}}
                self.orders[key] |= members
                self.ideal[key].clear()
                continue
            product = self.random.choice(sorted(lines)) if action == "raise" else f"product-{next(self.numbers)}"
            changes[key] = add(product, 1)
            self.ideal[key][product] += len(self.span) != 1
        self.change(changes)

    def damage(self, share: float) -> None:
        carts, changes = self.carts(), {}
        victims = self.random.sample(sorted(carts.keys() & set(self.keys)), int(share * len(self.keys)))
        for key, kind in zip(victims, itertools.cycle(["line", "quantity", "delete", "key"])):
            target = f"undefined-{next(self.numbers)}" if kind == "key" else key
            product = min(carts[key]["lines"], default="junk") if kind == "quantity" else "junk"
            changes[target] = None if kind == "delete" else add(product, GARBAGE)
            self.damaged[target] = kind
        self.change(changes)

    def back_up(self) -> None:
        self.live.run("backup", "--out", self.out, "--hints-wait-s", 0)

    def night(self) -> None:
        self.shop(1)
        self.shop(1)
        self.back_up()

    def day(self, is_frequent: bool) -> None:
        """The span begins and ends between backups."""
        back_up = self.back_up if is_frequent else lambda: None
        self.shop(0.3)
        back_up()
        self.shop(0.1)
        self.span.append(stamp(next_second()))
        for _ in range(2):
            self.shop(0.1)
            self.damage(0.2)
            back_up()
        self.shop(0.1)
        self.span.append(stamp(next_second() - 1))
        self.shop(0.1)
        back_up()
        self.shop(0.3)

    def undo(self, *words: object, code: int) -> str:
        process = self.live.start("--json", "restore", self.out, "--bucket", "carts", "--undo-between", *self.span, *words)
        out, err = process.communicate()
        assert process.returncode == code, (process.returncode, err)
        return out

    def select(self, code: int = 0) -> set[str]:
        """Runs the filters of the guide. Returns the keys that the dry run leaves, or that the second filter would skip."""
        folder, changed = self.live.folder, self.undo("--dry-run", code=code)
        (folder / "changed.jsonl").write_text(changed)
        damaged, safe = (it for it in commands("docs/backups.md", "damaged.jsonl") if it.startswith("jq"))
        of_all = safe.replace("damaged.jsonl", "changed.jsonl").replace("undo.jsonl", "safe.jsonl")
        subprocess.run(["bash", "-ec", f"{damaged}\n{safe}\n{of_all}"], cwd=folder, check=True)
        passed = map(json.loads, (folder / "safe.jsonl").read_text().splitlines())
        return {json.loads(line)["key"] for line in changed.splitlines()} - {it["key"] for it in passed if not it["reason"]}

    def repair(self, code: int = 4) -> dict:
        return json.loads(self.undo("--keys-from", self.live.folder / "undo.jsonl", "--yes", code=code))

    def check(self, before: dict[str, dict], listed: set[str]) -> collections.Counter:
        """Returns the number of repaired carts for each kind of damage."""
        now, repaired = self.carts(), collections.Counter()
        for key in {*before, *now, *self.damaged}:
            cart = now.get(key, {})
            orders = set(cart.get("orders", []))
            assert set(before.get(key, {}).get("orders", [])) <= orders <= self.orders[key], key
            ordered = {member.split()[2] for member in self.orders[key]} - {"junk"}
            assert not ordered & cart.get("lines", {}).keys(), (key, cart)
            if key not in self.damaged:
                assert now.get(key) == before.get(key), key
            elif key not in listed:
                assert (cart.get("lines", {}), orders) == (+self.ideal[key], self.orders[key]), (key, before.get(key), cart, self.ideal[key])
                assert (key in now) == (key in self.keys), key
                repaired[self.damaged[key]] += 1
        print(f"     {len(self.damaged)} of {len(self.keys)} carts were damaged; repaired: {dict(repaired)}")
        return repaired

    def recover(self) -> collections.Counter:
        """Follows the guide, and checks the result. A second run changes nothing."""
        before, listed = self.carts(), self.select()
        assert self.carts() == before
        assert {it["key"] for it in self.repair()["remaining"]} <= listed
        repaired, first = self.check(before, listed), self.carts()
        again = self.repair()
        assert (again["restored"], again["deleted"], again["partly_restored"], self.carts()) == (0, 0, 0, first), again
        return repaired
