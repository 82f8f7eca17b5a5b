"""`atoll restore --undo-between` on real clusters."""

import json
import re
import time

import pytest

from tests.backups.lab import BUCKETS, Cluster, cluster, names, relay
from tests.backups.shop import Shop, add, next_second, stamp
from tests.support.harness import PORTS_PER_REGION, Dev, eventually, free_base

KINDS_OF_DAMAGE = {"line", "quantity", "delete", "key"}


@pytest.mark.ci
@pytest.mark.needs("jq")
def test_a_short_day(binary):
    with cluster(binary, 1) as live:
        shop = Shop(live, 60)
        shop.night()
        shop.day(is_frequent=False)
        before, listed = shop.carts(), shop.select()
        shop.repair()
        assert shop.check(before, listed).keys() == KINDS_OF_DAMAGE


@pytest.mark.backups
@pytest.mark.needs("jq")
@pytest.mark.parametrize("is_frequent", [True, False])
def test_a_day(binary, seed, is_frequent):
    with cluster(binary) as live:
        shop = Shop(live, 200, seed)
        shop.night()
        shop.day(is_frequent)
        assert shop.recover().keys() == KINDS_OF_DAMAGE


@pytest.mark.backups
@pytest.mark.needs("jq")
def test_a_day_with_a_host_down(binary, seed):
    with cluster(binary) as live:
        shop = Shop(live, 200, seed)
        shop.night()
        shop.day(is_frequent=True)
        live.dev("stop", 3, "--kill")
        shop.shop(0.1)
        before = shop.carts()
        shop.select(code=75)
        assert (shop.undo("--yes", code=75), shop.carts()) == ("", before)
        live.dev("start", 3)
        eventually("the cluster is healthy", lambda: live.start("health", "--strict").wait() == 0, 180)
        live.run("hints", "--wait")
        assert shop.recover().keys() == KINDS_OF_DAMAGE


@pytest.mark.backups
@pytest.mark.needs("jq")
def test_a_day_in_two_regions(binary, seed):
    """Customers and the bad deploy write in both regions. One region has the backups, and undoes."""
    with cluster(binary, 1, "--regions", 2) as live:
        other = Cluster(binary, live.folder, live.port + PORTS_PER_REGION)

        class InTurns(Shop):
            def change(self, changes):
                self.live = self.random.choice([live, other])
                super().change(changes)
                self.live = live
                eventually("the regions agree", lambda: other.state("carts") == live.state("carts"), 120)

        shop = InTurns(live, 200, seed)
        shop.night()
        shop.day(is_frequent=True)
        assert shop.recover().keys() == KINDS_OF_DAMAGE
        eventually("the regions agree", lambda: other.state("carts") == live.state("carts"), 120)
        live.dev("cut")
        assert shop.undo("--yes", code=75) == ""


@pytest.mark.upgrade
@pytest.mark.needs("jq")
@pytest.mark.parametrize("is_finalized", [False, True])
def test_a_day_after_a_backup_of_the_last_release(binary, old_binary, tmp_path, seed, is_finalized):
    live = Cluster(old_binary, tmp_path, free_base(3))
    shop = Shop(live, 200, seed)
    with Dev(old_binary, tmp_path / "data", "--base-port", live.port):
        shop.night()
    live.binary = binary
    with Dev(binary, tmp_path / "data", "--base-port", live.port):
        if is_finalized:
            eventually("the upgrade is finalized", lambda: live.start("upgrade", "finalize", "--yes").wait() == 0, 180)
        shop.day(is_frequent=False)
        shop.back_up()
        assert shop.recover().keys() == KINDS_OF_DAMAGE


class Incident:
    """Bad writes between a backup and the next second."""

    def __init__(self, live):
        self.live = live
        self.out = live.folder / "backups"

    def __enter__(self):
        self.backup = self.live.json("backup", "--out", self.out)
        self.span = [stamp(next_second())]
        return self

    def __exit__(self, *_):
        self.span.append(stamp(next_second() - 1))

    def begin_at_backup(self):
        self.span[0] = self.backup["ended_at"]

    def words(self, bucket, *more):
        return ["restore", self.out, "--bucket", bucket, "--undo-between", *self.span, *more]

    def undo(self, bucket, *more):
        """The reason for each key that remains."""
        process = self.live.start("--json", *self.words(bucket, "--yes", *more))
        out, err = process.communicate()
        remaining = {it["key"]: it["reason"] for it in json.loads(out or err)["remaining"]}
        assert process.returncode == (4 if remaining else 0), err
        return remaining


def value(live, bucket, key):
    (read,) = live.send([{"op": "get", "bucket": bucket, "key": key}])
    return None if read["status"] == 404 else json.loads(read["value"])


@pytest.mark.backups
def test_every_kind_of_object_gets_its_earlier_state(binary):
    with cluster(binary) as live:
        for bucket in ("plain", "last"):
            live.run("bucket", "set", bucket, *BUCKETS[bucket] or ["--n", 3], "--wait")
            live.fill(bucket, 10)
        saved = {bucket: live.state(bucket) for bucket in ("plain", "last")}
        with Incident(live) as incident:
            for bucket in saved:
                live.damage(bucket, 10)
        incident.begin_at_backup()
        question = live.run(*incident.words("plain"), code=2)
        assert re.search(r"backup \S+ \(\d+ .* old\).*restore 20 objects, delete 2, restore 0 in part, and leave 0", question), question
        question = live.run("restore", incident.out, "--bucket", "plain", "--rollback", code=2)
        assert re.search(r"backup \S+ \(\d+ .* old\).*restore 20 objects, delete 2, and leave 5 unchanged", question), question
        for bucket, state in [*saved.items()] * 2:
            assert incident.undo(bucket) == {}
            live.expect(bucket, state)


@pytest.mark.backups
@pytest.mark.parametrize("has_later_backup", [False, True])
def test_other_writes_stay(binary, has_later_backup):
    with cluster(binary, 1) as live:
        def put(text, *keys, **more):
            live.write("put", "b", keys, value=text, **more)

        def change(key, **fields):
            live.write("change", "b", [key], change={"update": fields})

        live.run("bucket", "set", "b", "--reconciliation", "lww", "--wait")
        put("1", "earlier", "later", "outside", "short")
        live.write("change", "b", ["counter"], change={"increment": 1})
        for key in ("map", "hit", "outdated"):
            change(key, n={"increment": 1}, name={"set": "a"}, tags={"add": ["a"]}, inner={"update": {"x": {"set": 1}, "y": {"set": 1}}})
        incident = Incident(live).__enter__()
        put("2", "earlier", "outside")
        change("outdated", name={"set": "b"})
        incident.span = [stamp(next_second())]
        put("666", "earlier", "later")
        put("1", "short", ttl_s=1)
        live.write("change", "b", ["counter"], change={"increment": 666})
        for key in ("map", "hit", "outdated"):
            change(key, n={"increment": 666}, name={"set": "junk"}, tags={"add": ["junk"]}, inner={"update": {"x": {"add": ["junk"]}}, "drop": ["x"]}, junk={"increment": 1})
        live.write("change", "b", ["hit"], change={"update": {"inner": {"drop": ["y"]}}})
        incident.__exit__()
        if has_later_backup:
            live.run("backup", "--out", incident.out)
        put("3", "later", "new")
        live.write("change", "b", ["counter"], change={"increment": 1})
        change("map", pen={"increment": 1})
        change("hit", n={"increment": 1})
        time.sleep(1)
        remaining = incident.undo("b")
        later = "changed" if has_later_backup else "too_far_apart"
        assert remaining == {"earlier": "too_far_apart", "outdated": "too_far_apart", "counter": "changed", "hit": "changed", "later": later}
        first = {"n": 1, "name": "a", "tags": ["a"], "inner": {"x": 1, "y": 1}}
        expected = {"earlier": 666, "later": 3, "outside": 2, "new": 3, "short": 1, "counter": 668, "map": first | {"pen": 1}}
        expected["hit"] = first | {"n": 668, "inner": {"x": 1}}
        expected["outdated"] = first | {"name": "junk", "inner": {"x": ["junk"], "y": 1}}
        for _ in range(2):
            assert {key: value(live, "b", key) for key in expected} == expected
            incident.undo("b")


@pytest.mark.backups
def test_what_remains_of_a_map_is_listed(binary):
    with cluster(binary, 1) as live:
        def change(key, it, **more):
            live.write("change", "carts", [key], change=it, **more)

        keys, drop = ["member", "again", "stale", "expiry"], {"update": {"lines": {"drop": ["pen"]}}}
        live.write("change", "carts", keys, change={"update": add("pen", 2)["update"] | {"orders": {"add": ["a", "b"]}}})
        (page,) = live.send([{"op": "get", "bucket": "carts", "key": "stale"}])
        with Incident(live) as incident:
            live.write("change", "carts", ["member", "again"], change=add("junk", 999))
            change("member", {"update": {"orders": {"remove": ["a"]}}})
            change("again", drop)
            change("stale", add("pen", 999))
            change("expiry", add("junk", 999), ttl_s=600)
        incident.begin_at_backup()
        change("again", add("pen", 1))
        live.run("backup", "--out", incident.out)
        change("stale", drop, context=page["context"])
        live.write("change", "carts", keys, change=add("mug", 1))
        assert incident.undo("carts") == {"member": "changed", "again": "changed", "stale": "changed", "expiry": "earlier_expiry"}
        assert [value(live, "carts", key)["lines"] for key in keys] == [{"pen": pens, "mug": 1} for pens in (2, 1, 999, 2)]


@pytest.mark.backups
def test_another_undo_does_not_hide_damage(binary):
    with cluster(binary, 1) as live:
        live.write("change", "carts", ["cart"], change=add("pen", 2))
        with Incident(live) as first:
            live.write("change", "carts", ["cart"], change=add("pen", 999))
        with Incident(live) as second:
            live.write("change", "carts", ["cart"], change=add("junk", 999))
        with Incident(live) as undoing:
            assert second.undo("carts") == {}
        first.span[1] = second.span[1]
        assert first.undo("carts").keys() == {"cart"}
        assert undoing.undo("carts") == {}
        assert value(live, "carts", "cart") == {"lines": {"pen": 1001, "junk": 999}}
        assert second.undo("carts").keys() == {"cart"}


@pytest.mark.backups
def test_no_session_is_revived(binary):
    with cluster(binary, 1) as live:
        live.run("bucket", "set", "s", *BUCKETS["sessions"], "--wait")
        live.write("put", "s", ["logout", "login", "wrong", "renewed", "idle"], value="1")
        live.write("change", "s", ["hash"], change={"update": {"user": {"set": "alice"}, "theme": {"set": "dark"}}})
        with Incident(live) as incident:
            live.write("delete", "s", ["logout", "login"])
            live.write("put", "s", ["login", "wrong", "renewed", "new", "used"], value="666")
            live.write("touch", "s", ["idle"], ttl_s=90_000)
            live.write("change", "s", ["hash"], change={"update": {"theme": {"set": "junk"}}, "drop": ["user"]})
        incident.begin_at_backup()
        live.write("touch", "s", ["renewed", "used"], ttl_s=100 * 3600)
        assert incident.undo("s") == {"logout": "session", "login": "session", "hash": "session", "used": "changed"}
        expected = {"logout": None, "login": 666, "wrong": 1, "renewed": 1, "idle": 1, "new": None, "used": 666, "hash": {"theme": "dark"}}
        assert {key: value(live, "s", key) for key in expected} == expected
        assert [it["expires_at"] for it in map(json.loads, live.state("s")) if it["key"] == "renewed"] == [100]


@pytest.mark.backups
def test_a_later_touch_of_a_map_stays(binary):
    with cluster(binary, 1) as live:
        live.run("bucket", "set", "carts", "--reconciliation", "lww", "--wait")
        live.write("change", "carts", ["cart"], change=add("pen", 2), ttl_s=3600)
        with Incident(live) as incident:
            live.write("change", "carts", ["cart"], change=add("junk", 999))
        live.write("touch", "carts", ["cart"], expiry="never")
        assert incident.undo("carts") == {}
        assert value(live, "carts", "cart") == {"lines": {"pen": 2}}
        assert "expires_at" not in json.loads(*live.state("carts"))


@pytest.mark.backups
def test_races_and_interruptions(binary):
    """Customers write between the undo's read and its write. Then the undo fails halfway, and is repeated."""
    with cluster(binary, 1) as live:
        keys, merges = names("cart", 40), []
        live.write("change", "carts", ["orders", "adds", *keys], change=add("pen", 2))
        with Incident(live) as incident:
            live.write("change", "carts", ["orders", "adds", *keys], change=add("pen", 999))
        live.write("change", "carts", keys[::2], change=add("ink", 1))

        def through(rule, *words):
            with relay(live.url, lambda request: rule() if request.path.split("?")[0].endswith("/merge") else None) as url:
                client = Cluster(binary, live.folder, int(url.rsplit(":", 1)[1]))
                process = client.start(*incident.words("carts", "--yes", *words))
                return "".join(process.communicate()), process.returncode

        checkout = {"update": {"lines": {"drop": ["pen"]}, "orders": {"add": ["1 1001 pen"]}}}
        for key, change, expected in [("orders", checkout, {"lines": {}, "orders": ["1 1001 pen"]}), ("adds", add("pen", 1), {"lines": {"pen": 3}})]:
            pending = [change]
            text, code = through(lambda key=key, pending=pending: live.write("change", "carts", [key], change=pending.pop()) if pending else None, "--key", key)
            assert (code, value(live, "carts", key)) == (4, expected), text
            assert f"{key}: it was changed while" in text
        text, code = through(lambda: merges.append(1) or (400 if len(merges) > 3 else None), "--prefix", "cart-")
        assert code != 0 and "run it again" in text, text
        assert incident.undo("carts", "--prefix", "cart-") == {}
        assert [value(live, "carts", key) for key in keys] == [{"lines": {"pen": 2, "ink": 1}}, {"lines": {"pen": 2}}] * 20


@pytest.mark.backups
def test_mistakes_and_key_files(binary):
    with cluster(binary, 1) as live:
        file = live.folder / "keys"
        live.run("bucket", "set", "b", "--reconciliation", "lww", "--wait")
        live.write("put", "b", ["a", "b", "c", "d"], value="1")
        with Incident(live) as incident:
            live.write("put", "b", ["a", "b", "c", "d", "new", "other"], value="666")
        start, end = incident.span
        for span, code, words in [([end, "2020-01-01T00:00:00Z"], 2, "is after TO"), ([start, "2999-01-01T00:00:00Z"], 2, "in the future"), (["2020-01-01T00:00:00Z", end], 3, "no backup")]:
            assert words in live.run("restore", incident.out, "--bucket", "b", "--undo-between", *span, "--yes", code=code)
        assert "Check the name" in live.run(*incident.words("typo", "--yes"), code=3)
        file.write_text("\n")
        assert "no keys" in live.run(*incident.words("b", "--yes", "--keys-from", file), code=2)
        file.write_bytes('"a"\r\n\r\nunknown\r\n'.encode("utf-16"))
        assert "'unknown'" in live.run(*incident.words("b", "--yes", "--keys-from", file), code=3)
        for text in ("\ufeffb\r\n", "new"):
            file.write_text(text)
            live.run("restore", incident.out, "--bucket", "b", "--rollback", "--yes", "--keys-from", file)
        assert [value(live, "b", key) for key in ("a", "b", "c", "new", "other")] == [1, 1, 666, None, 666]
        file.write_text("c\n")
        assert live.json("restore", incident.out, "--bucket", "b", "--keys-from", file)["records"] == 1
