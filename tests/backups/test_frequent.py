"""Backups every five minutes: what they rewrite, and what they cost."""

import json
import os
import random
import resource

import pytest

from tests.backups.lab import cluster, names
from tests.backups.shop import next_second, stamp

pytestmark = pytest.mark.backups

FREQUENT = ("--renew-within-days", 12, "--thin-after-days", 2, "--keep-last", 7, "--keep-days", 30)


@pytest.mark.needs("faketime")
def test_files_are_renewed_and_backups_thinned_by_time(binary):
    """Four days of backups every six hours. Renewal within two days rewrites everything twice."""
    with cluster(binary, 1) as live:
        out, made = live.folder / "backups", []
        live.env |= {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
        live.write("put", "b", names("key", 500), value="1")
        for hours in range(-96, 1, 6):
            live.prefix = ["faketime", "-f", f"{hours:+}h"]
            made.append(live.json("backup", "--out", out, "--renew-within-days", 2, "--thin-after-days", 2, "--hints-wait-s", 0))
        assert [it["records_read"] for it in made] == [500] + [0] * 16
        assert 1.8 < sum(it["new_bytes"] for it in made[1:]) / made[0]["bytes"] < 2.2
        assert max(it["new_bytes"] for it in made[1:]) < made[0]["bytes"] / 4
        kept = [it["id"] for it in live.json("backup", "list", out)["backups"]]
        firsts = {it["ended_at"][:10]: it["id"] for it in reversed(made)}
        assert set(kept) - {made[8]["id"]} == {*firsts.values(), *(it["id"] for it in made[9:])} - {made[8]["id"]}
        live.run("backup", "verify", out, "--backup", kept[0])


def test_frequent_cost(binary, objects=20_000):
    """With a million objects, these are two days of backups with 1,000 changes each, and then an undo of 1,000 objects."""
    with cluster(binary, 1) as live:
        out, changes = live.folder / "backups", objects // 1000

        def store(keys, *more):
            with open(live.folder / "lines", "w") as file:
                file.writelines(json.dumps({"id": f"user-{key}", "token": os.urandom(32).hex()}) + "\n" for key in keys)
            live.run("load", "users", file.name, "--key", "id", "--durability", "buffered", *more)

        def back_up():
            """The CPU seconds of the command and the cluster, and the bytes."""
            def cpu():
                return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) + live.usage(hosts=1)[0]

            before = cpu()
            uploaded = live.json("backup", "--out", out, *FREQUENT)["uploaded_bytes"]
            return cpu() - before, uploaded

        store(range(objects))
        full, costs = back_up(), []
        for _ in range(max(24, 576 * objects // 1_000_000)):
            store(random.sample(range(objects), changes), "--replace")
            costs.append(back_up())
        mean = [sum(column) / 12 for column in zip(*costs[-12:], strict=True)]
        span = [stamp(next_second())]
        store(random.sample(range(objects), changes), "--replace")
        span.append(stamp(next_second() - 1))
        back_up()
        undo = live.measured("restore", out, "--bucket", "users", "--undo-between", *span, "--yes")
        with cluster(binary, 1) as empty:
            restore = empty.measured("restore", out)
    print(f"     CPU seconds and bytes: full {full}, one more {mean}; undo {undo}; full restore {restore['seconds']} s")
    assert undo["restored"] == changes and undo["peak_mib"] <= 128
    # A small backup consists mostly of fixed costs.
    if objects >= 1_000_000:
        assert mean[1] <= full[1] / 20, (mean, full)
