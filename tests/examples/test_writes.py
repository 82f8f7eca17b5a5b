"""A client changes only what it was asked to. The same stories run against the library of each language.

Each client's module in this directory has `build_writes(folder)`, which builds a driver in the empty folder and returns its command.
The driver's client has the endpoint `ATOLL_ENDPOINT` and a timeout of a minute. The lines have the format of driver.py.

| request | action |
|---|---|
| `read BUCKET KEY` | gets the key, and remembers the result |
| `write BUCKET KEY ACTION BASIS` | writes with the bare `context` or the bare `etag` of that result, as BASIS says |
| `batch_write BUCKET KEY ACTION` | the same with the bare context, as the only operation of a batch; ACTION is `delete`, `set` or `remove` |
| `update BUCKET KEY RESULT [OPTION]` | calls `update` |
| `batch BUCKET KEY OTHER_KEY [again]` | increments both keys by 1 in one batch; with `again`, under the idempotency key of the last error |
| `store BUCKET KEY CALL NUMBER` | stores `{"total": NUMBER}`, where NUMBER may be `NaN` or `Infinity` |

ACTION is `put` (the text `mine`), `delete`, `touch` (a TTL of 60 seconds), or a change of a map: `increment` (its field `count` by 1),
`set` (`count` to 5), `remove` (the member `theirs` from its field `tags`) or `drop` (`count`).

The merge function of `update` sorts the texts of the siblings, adds `mine`, and joins them with `+`. RESULT says what it returns: that
`text`, its `bytes`, or the `json` of `{"text": TEXT}`. With `delete`, it keeps the key if a sibling is `theirs`, and otherwise deletes it.
OPTION is `meta` (the metadata `editor: me`), `no_meta` (empty metadata), `type` (the content type `text/csv`) or `one` (`r` and `w` are 1,
and so are `pr` and `pw` if the client's `update` has them).

CALL is `put`, `update`, `set` (a register), or `batch_put` or `batch_set` as the only operation of a batch.

The response is `ok`, `refused` if the client has refused an argument, or else the code of the error, such as `precondition_failed`.

Rust differs in five ways. Its batch returns a result for each operation, so its driver responds with `batch_failed` if one of them is an
error. It has no `again`. Its batch sends a conditional write as a request of its own, instead of refusing it. Its `update` has no option for metadata, and
its puts take only bytes, so it has no CALL `put` or `batch_put`.
"""

import contextlib
import functools
import importlib
import json
import os
import re
import subprocess
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.examples.driver import Driver
from tests.examples.relay import LostRequest, Refusal, Relay
from tests.examples.stories import PATIENT, TIMEOUT_S, unique
from tests.support.harness import Dev, eventually, free_base
from tests.support.http import Headers, Response, fetch, request

pytestmark = pytest.mark.examples

CLIENTS = ["python", "javascript", "go", "java", "rust"]
# These buckets, and the default bucket `notes`.
BUCKETS = {"profiles": ["--reconciliation", "lww"], "logins": ["--delete-wins"], "codes": ["--reconciliation", "lww", "--ttl-s", "30d"]}
THEIR_MAP = {"count": 2, "tags": ["theirs"]}
SVG = {"Content-Type": "image/svg+xml", "X-Atoll-Meta-Owner": "dana"}


class Key(NamedTuple):
    """A new key. `ask` uses it through the client, and the other methods directly."""

    cluster: str
    client: str
    relay: Relay
    driver: Driver
    bucket: str
    name: str

    def ask(self, action: str, *words: str) -> str:
        return self.driver.ask(action, self.bucket, self.name, *words)

    @property
    def url(self) -> str:
        return f"{self.cluster}/v1/kv/{self.bucket}/{self.name}?{PATIENT}"

    def get(self) -> Response:
        return request("GET", self.url, timeout=TIMEOUT_S)

    def put(self, text: str, headers: Headers = None, query: str = "") -> None:
        fetch("PUT", self.url + query, text, headers, TIMEOUT_S)

    def delete(self) -> None:
        fetch("DELETE", self.url, timeout=TIMEOUT_S)

    def create_map(self, query: str = "") -> None:
        fetch("POST", self.url + query, json.dumps({"update": {"count": {"increment": 2}, "tags": {"add": ["theirs"]}}}), timeout=TIMEOUT_S)

    def texts(self) -> list[str]:
        response = self.get()
        if response.status == 300:
            return sorted(sibling["value"] for sibling in response.json()["siblings"])
        return {200: [response.text], 404: []}[response.status]

    def description(self) -> tuple[str, dict[str, str]]:
        """The content type and the metadata."""
        headers = self.get().headers
        return headers["content-type"], {name.removeprefix("x-atoll-meta-"): text for name, text in headers.items() if name.startswith("x-atoll-meta-")}


KeyIn = Callable[[str], Key]
Opener = Callable[[str], tuple[Relay, Driver]]


@pytest.fixture(scope="module")
def cluster(shop_cluster: str, binary: Path) -> str:
    create_buckets(shop_cluster, binary)
    return shop_cluster


@pytest.fixture(scope="module")
def last_host(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of the only host of three that is still running."""
    port = free_base(3)
    url = f"http://127.0.0.1:{port}"
    with Dev(binary, tmp_path_factory.mktemp("last_host") / "data", "--hosts", 3, "--base-port", port) as dev:
        create_buckets(url, binary)
        for host in ("2", "3"):
            subprocess.run([binary, "dev", "stop", host, "--data", dev.data], check=True)
        yield url


def create_buckets(url: str, binary: Path) -> None:
    environment = os.environ | {"ATOLL_ENDPOINT": url, "ATOLL_TIMEOUT_MS": "60000"}
    for bucket, options in BUCKETS.items():
        subprocess.run([binary, "bucket", "set", bucket, *options], env=environment, check=True)
    urls = [f"{url}/v1/kv/{bucket}/absent" for bucket in BUCKETS]
    eventually("the router knows the buckets", lambda: all("x-atoll-reconciliation" in request("GET", absent).headers for absent in urls))


@pytest.fixture(scope="module")
def driver_of(cluster: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Opener]:
    """Starts the driver of a client when a story first needs it."""
    with contextlib.ExitStack() as stack:

        @functools.cache
        def start(client: str) -> tuple[Relay, Driver]:
            command = importlib.import_module(f"tests.examples.{client}").build_writes(tmp_path_factory.mktemp(client))
            relay = stack.enter_context(Relay(cluster))
            return relay, stack.enter_context(Driver(command, relay.url))

        yield start


def cases(clients: Iterable[str]) -> list[object]:
    return [pytest.param(client, marks=pytest.mark.xdist_group(client)) for client in clients]


@pytest.fixture(params=cases(CLIENTS))
def key_in(request: pytest.FixtureRequest, cluster: str, driver_of: Opener) -> KeyIn:
    relay, driver = driver_of(request.param)
    relay.before_next_write(None)
    relay.upstream = cluster
    return lambda bucket: Key(cluster, request.param, relay, driver, bucket, unique())


def read_before_it_exists(key: Key) -> Key:
    assert key.ask("read") == "ok"
    return key


def test_first_write_after_an_absent_read(key_in: KeyIn) -> None:
    for basis in ("context", "etag"):
        for action, stored in {"put": "mine", "increment": '{"count":1}', "set": '{"count":5}'}.items():
            key = read_before_it_exists(key_in("notes"))
            assert key.ask("write", action, basis) == "ok", (action, basis)
            assert key.texts() == [stored]


def test_absent_read_spares_a_newer_value(key_in: KeyIn) -> None:
    for bucket, action, basis, response, texts in [
        ("notes", "put", "context", "ok", ["mine", "theirs"]),
        ("profiles", "put", "etag", "precondition_failed", ["theirs"]),
        ("notes", "delete", "context", "refused", ["theirs"]),
        ("profiles", "delete", "etag", "refused", ["theirs"]),
        ("profiles", "touch", "etag", "refused", ["theirs"]),
    ]:
        key = read_before_it_exists(key_in(bucket))
        key.put("theirs")
        assert key.ask("write", action, basis) == response, (action, basis)
        assert key.texts() == texts
        assert "x-atoll-expires-at" not in key.get().headers


def test_absent_read_spares_a_newer_map(key_in: KeyIn) -> None:
    key = read_before_it_exists(key_in("notes"))
    key.create_map()
    for basis in ("context", "etag"):
        for action, response in {"set": "precondition_failed", "remove": "refused", "drop": "refused", "delete": "refused"}.items():
            assert key.ask("write", action, basis) == response, (action, basis)
    for action in ("remove", "delete"):
        assert key.ask("batch_write", action) == "refused", action
    assert key.ask("batch_write", "set") == ("precondition_failed" if key.client == "rust" else "refused")
    assert key.ask("write", "increment", "etag") == "precondition_failed"
    assert key.get().json() == THEIR_MAP

    assert key.ask("write", "increment", "context") == "ok"
    assert key.get().json() == THEIR_MAP | {"count": 3}


def read_after_it_is_gone(key: Key, cause: str) -> Key:
    if cause == "deleted":
        key.create_map()
        key.delete()
    else:
        key.create_map("&ttl_s=1")
    eventually("the key is gone", lambda: key.get().status == 404)
    assert "x-atoll-context" in key.get().headers
    assert key.ask("read") == "ok"
    return key


@pytest.mark.parametrize("cause", ["deleted", "expired"])
def test_read_of_a_former_key_spares_a_newer_map(key_in: KeyIn, cause: str) -> None:
    for bucket in ("notes", "profiles", "logins"):
        key = read_after_it_is_gone(key_in(bucket), cause)
        key.create_map()
        for basis in ("context", "etag"):
            for action, response in {"set": "precondition_failed", "remove": "refused", "drop": "refused", "delete": "refused"}.items():
                assert key.ask("write", action, basis) == response, (bucket, action, basis)
        assert key.ask("write", "touch", "etag") == "refused"
        for action in ("remove", "delete"):
            assert key.ask("batch_write", action) == "refused", (bucket, action)
        assert key.ask("batch_write", "set") == ("precondition_failed" if key.client == "rust" else "refused")
        assert key.get().json() == THEIR_MAP

        assert key.ask("write", "increment", "context") == "ok"
        assert key.get().json() == THEIR_MAP | {"count": 3}


@pytest.mark.parametrize("cause", ["deleted", "expired"])
def test_first_write_after_a_read_of_a_former_key(key_in: KeyIn, cause: str) -> None:
    for action, stored in {"put": "mine", "increment": '{"count":1}', "set": '{"count":5}'}.items():
        key = read_after_it_is_gone(key_in("logins"), cause)
        assert key.ask("write", action, "context") == "ok", action
        assert key.texts() == [stored]


def test_read_of_a_value_permits_every_write(key_in: KeyIn) -> None:
    for basis in ("context", "etag"):
        key = key_in("notes")
        key.create_map()
        for action in ("set", "increment", "remove"):
            key.ask("read")
            assert key.ask("write", action, basis) == "ok", (action, basis)
        assert key.get().json()["count"] == 6
        assert not key.get().json().get("tags")
        key.ask("read")
        assert key.ask("write", "delete", basis) == "ok"
        assert key.texts() == []


@pytest.mark.parametrize("bucket", ["profiles", "logins"])
def test_update_merges_a_racing_write(key_in: KeyIn, bucket: str) -> None:
    for exists, result, merged in [(True, "text", "theirs+mine"), (False, "text", "theirs+mine"), (True, "delete", "theirs")]:
        key = key_in(bucket)
        if exists:
            key.put("old")
        key.relay.before_next_write(functools.partial(key.put, "theirs"))
        assert key.ask("update", result) == "ok", (exists, result)
        assert key.texts() == [merged]

    key = key_in(bucket)
    key.put("old")
    assert key.ask("update", "delete") == "ok"
    assert key.texts() == []


def touch_before_writes(key: Key, count: int) -> None:
    """Each touch sets another expiry, and the last one sets an hour."""

    def touch() -> None:
        fetch("PATCH", f"{key.url}&ttl_s={count}h", timeout=TIMEOUT_S)
        if count > 1:
            touch_before_writes(key, count - 1)

    key.relay.before_next_write(touch)


@pytest.mark.parametrize("bucket", ["profiles", "logins", "codes"])
def test_update_outlasts_touches(key_in: KeyIn, bucket: str) -> None:
    for result, texts in [("delete", []), ("text", ["old+mine"])]:
        key = key_in(bucket)
        key.put("old", SVG)
        touch_before_writes(key, 8)
        assert key.ask("update", result) == "ok", result
        assert key.texts() == texts
    assert key.description() == ("image/svg+xml", {"owner": "dana"})
    expiry = datetime.fromisoformat(key.get().headers["x-atoll-expires-at"])
    assert expiry <= datetime.now(UTC) + timedelta(hours=1)


def test_update_gives_up_after_20_resends_and_50_merges(key_in: KeyIn) -> None:
    key = key_in("profiles")
    key.put("old")
    touch_before_writes(key, 100)
    key.relay.seen.clear()
    assert key.ask("update", "text") == "precondition_failed"
    assert key.texts() == ["old"]
    assert len(set(re.findall(r"(?im)^idempotency-key: (.*)", "\n".join(key.relay.seen)))) == 70


def test_update_notices_a_new_description_of_the_same_bytes(key_in: KeyIn) -> None:
    for headers, description in [
        (SVG | {"Content-Type": "text/html"}, ("text/html", {"owner": "dana"})),
        (SVG | {"X-Atoll-Meta-Owner": "eli"}, ("image/svg+xml", {"owner": "eli"})),
    ]:
        key = key_in("profiles")
        key.put("old", SVG)
        key.relay.before_next_write(functools.partial(key.put, "old", headers))
        assert key.ask("update", "text") == "ok"
        assert key.description() == description


@pytest.mark.parametrize("bucket", ["profiles", "logins"])
@pytest.mark.parametrize("key_in", cases(client for client in CLIENTS if client != "rust"), indirect=True)
def test_update_needs_only_the_quorums_of_the_caller(key_in: KeyIn, last_host: str, bucket: str) -> None:
    key = key_in(bucket)._replace(cluster=last_host)
    key.relay.upstream = last_host
    put = functools.partial(key.put, query="&w=1&pw=1")
    read_url = f"{key.url}&r=1&pr=1&notfound_ok=true"

    put("old")
    if (key.client, bucket) == ("python", "logins"):
        # Its `update` cannot lower `pr` and `pw`, which are 2 in a session bucket.
        assert key.ask("update", "text", "one") == "quorum_unavailable"
        return
    assert key.ask("update", "text", "one") == "ok"
    assert request("GET", read_url, timeout=TIMEOUT_S).text == "old+mine"

    key.relay.before_next_write(lambda: put("theirs"))
    assert key.ask("update", "text", "one") == "ok"
    assert request("GET", read_url, timeout=TIMEOUT_S).text == "theirs+mine"

    assert key.ask("update", "delete", "one") == "ok"
    assert request("GET", read_url, timeout=TIMEOUT_S).status == 404

    put("old")
    context = {"X-Atoll-Context": fetch("GET", read_url, timeout=TIMEOUT_S).headers["x-atoll-context"]}
    key.relay.before_next_write(lambda: fetch("DELETE", f"{key.url}&w=1&pw=1", None, context, TIMEOUT_S))
    assert key.ask("update", "text", "one") == ("key_deleted" if bucket == "logins" else "ok")
    after = request("GET", read_url, timeout=TIMEOUT_S)
    assert after.status == 404 if bucket == "logins" else after.text == "mine"


def test_update_keeps_its_condition_with_the_quorums_of_the_bucket(key_in: KeyIn) -> None:
    def refuse() -> None:
        raise Refusal(503, "quorum_unavailable", "not_applied")

    key = key_in("profiles")
    key.put("old")
    key.relay.before_next_write(refuse)
    assert key.ask("update", "text") == "quorum_unavailable"
    assert key.texts() == ["old"]


def test_update_has_no_condition_where_siblings_are_kept(key_in: KeyIn) -> None:
    key = key_in("notes")
    key.put("old")
    key.relay.before_next_write(lambda: key.put("theirs"))
    assert key.ask("update", "text") == "ok"
    assert key.texts() == ["old+mine", "theirs"]


def test_update_never_undoes_a_racing_logout(key_in: KeyIn) -> None:
    """The condition fails first. With the context of the next read, which has seen the logout, the write would create the session again."""
    session = key_in("logins")
    session.put("old")
    session.relay.before_next_write(session.delete)
    assert session.ask("update", "text") == "key_deleted"
    assert session.texts() == []

    profile = key_in("profiles")
    profile.put("old")
    profile.relay.before_next_write(profile.delete)
    assert profile.ask("update", "text") == "ok"
    assert profile.texts() == ["mine"]


def test_update_does_not_merge_again_after_an_unknown_outcome(key_in: KeyIn) -> None:
    """The client cannot tell this from a write that was applied, and then replaced by one that builds on it."""
    key = key_in("profiles")
    key.put("old")

    def lose_the_write() -> None:
        key.put("old+mine+theirs")
        raise LostRequest

    key.relay.before_next_write(lose_the_write)
    assert key.ask("update", "text") == "precondition_failed"
    assert key.texts() == ["old+mine+theirs"]


def test_update_keeps_metadata_and_content_type(key_in: KeyIn) -> None:
    for words, description in [
        (["text"], ("image/svg+xml", {"owner": "dana"})),
        (["bytes"], ("image/svg+xml", {"owner": "dana"})),
        (["json"], ("application/json", {"owner": "dana"})),
        (["bytes", "type"], ("text/csv", {"owner": "dana"})),
    ]:
        key = key_in("notes")
        key.put("old", SVG)
        assert key.ask("update", *words) == "ok"
        assert key.description() == description, words


@pytest.mark.parametrize("key_in", cases(client for client in CLIENTS if client != "rust"), indirect=True)
def test_update_replaces_metadata_on_request(key_in: KeyIn) -> None:
    for option, metadata in [("meta", {"editor": "me"}), ("no_meta", {})]:
        key = key_in("notes")
        key.put("old", SVG)
        assert key.ask("update", "text", option) == "ok"
        assert key.description() == ("image/svg+xml", metadata), option


def test_update_keeps_a_tab_in_metadata(key_in: KeyIn) -> None:
    key = key_in("notes")
    key.put("old", SVG | {"X-Atoll-Meta-Owner": "dana\teli"})
    assert key.ask("update", "text") == "ok"
    assert key.description() == ("image/svg+xml", {"owner": "dana\teli"})


def test_update_corrects_the_charset_of_what_it_encodes(key_in: KeyIn) -> None:
    for result, old_type, new_type in [
        ("text", "text/plain; charset=iso-8859-1", "text/plain; charset=utf-8"),
        ("text", 'text/html;Charset="latin1"; level=1', "text/html;Charset=utf-8; level=1"),
        ("text", "text/html; charset=UTF-8", "text/html; charset=UTF-8"),
        ("json", "application/ld+json; charset=iso-8859-1", "application/ld+json; charset=utf-8"),
        ("bytes", "text/html; charset=iso-8859-1", "text/html; charset=iso-8859-1"),
    ]:
        key = key_in("notes")
        key.put("old", {"Content-Type": old_type})
        assert key.ask("update", result) == "ok"
        is_bytes = key.client == "rust" and result == "text"
        assert key.description() == (old_type if is_bytes else new_type, {}), (result, old_type)


def test_update_keeps_a_json_type_for_json(key_in: KeyIn) -> None:
    for content_type in ("application/ld+json", "application/vnd.Shop+JSON; version=2", "application/json; charset=utf-8"):
        key = key_in("notes")
        key.put("1", {"Content-Type": content_type})
        assert key.ask("update", "json") == "ok"
        assert key.get().json() == {"text": "1+mine"}
        assert key.description() == (content_type, {})


def test_update_keeps_no_json_type_for_other_content(key_in: KeyIn) -> None:
    for result, content_type in [("text", "text/plain"), ("bytes", "application/octet-stream")]:
        key = key_in("notes")
        key.put("1", {"Content-Type": "application/json"})
        assert key.ask("update", result) == "ok"
        assert key.texts() == ["1+mine"]
        # Rust's `update` returns only bytes.
        assert key.description()[0].partition(";")[0] == ("application/octet-stream" if key.client == "rust" else content_type), result


def test_update_keeps_the_description_of_the_newest_sibling(key_in: KeyIn) -> None:
    key = key_in("notes")
    for text in ("a", "z"):
        key.put(text, {"Content-Type": "text/html", "X-Atoll-Meta-Draft": text})

    def add_the_newest() -> bool:
        """Two puts can have the same millisecond."""
        key.put("m", SVG)
        siblings = key.get().json()["siblings"]
        times = {sibling["value"]: sibling["last_modified"] for sibling in siblings}
        return bool(times["m"] > max(times["a"], times["z"]))

    eventually("a sibling is the newest", add_the_newest)
    assert key.ask("update", "text") == "ok"
    assert key.texts() == ["a+m+z+mine"]
    assert key.description() == ("image/svg+xml", {"owner": "dana"})


def test_update_keeps_a_custom_expiry(key_in: KeyIn) -> None:
    for query in ("&ttl_s=1h", "&ttl_s=90d", "&expiry=never"):
        key = key_in("codes")
        key.put("old", query=query)
        expiry = key.get().headers.get("x-atoll-expires-at")
        assert key.ask("update", "text") == "ok"
        assert key.texts() == ["old+mine"]
        assert key.get().headers.get("x-atoll-expires-at") == expiry, query


def test_batch_with_a_failed_write_is_an_error(key_in: KeyIn) -> None:
    counter = key_in("notes")
    other = key_in("notes")
    assert counter.ask("batch", other.name) == "ok"
    plain = key_in("notes")
    plain.put("theirs")
    assert counter.ask("batch", plain.name) == "batch_failed"
    assert (counter.texts(), other.texts(), plain.texts()) == (["2"], ["1"], ["theirs"])


@pytest.mark.parametrize("key_in", cases(client for client in CLIENTS if client != "rust"), indirect=True)
def test_repeated_batch_counts_once(key_in: KeyIn) -> None:
    counter = key_in("notes")
    plain = key_in("notes")
    plain.put("theirs")
    assert counter.ask("batch", plain.name) == "batch_failed"
    assert counter.ask("batch", plain.name, "again") == "batch_failed"
    plain.delete()
    assert counter.ask("batch", plain.name, "again") == "ok"
    assert (counter.texts(), plain.texts()) == (["1"], ["1"])


def test_number_that_json_lacks_is_refused(key_in: KeyIn) -> None:
    puts = [] if key_in("notes").client == "rust" else ["put", "batch_put"]
    for call in ["update", "set", "batch_set", *puts]:
        key = key_in("notes")
        assert key.ask("store", call, "9.5") == "ok", call
        for number in ("NaN", "Infinity"):
            assert key.ask("store", call, number) == "refused", (call, number)
        assert key.get().json() == {"total": 9.5}
