"""The manual's recipes that change or delete data, with untidy input. Each test takes the code from its page, and checks the data afterwards."""

import json
import sys
import zlib
from urllib.parse import urlsplit

import pytest
import redis

from tests.examples.manual import TIMEOUT_MS, Terminal, block, commands, inline
from tests.support.harness import Dev, eventually, free_base
from tests.support.http import get_json
from tests.support.tools import cached

pytestmark = [pytest.mark.examples, pytest.mark.xdist_group("recipes"), pytest.mark.needs("curl", "jq", "openssl")]

UNTIDY = ["a b", "it's", '"quoted"', "50%", "%41", "a+b", "a/b", "two\nlines", "-x", "--all", "--prefix=2", "*", "Köln", "\udcff"]
REQUESTS = "requests==2.34.2 certifi==2026.10.19.post1 charset-normalizer==3.5.3 idna==3.22 urllib3==2.8.1"


@pytest.fixture(scope="module")
def cluster(binary, tmp_path_factory):
    """The URL and directory of a single host. The recipes name their buckets and back up all of them, so they share it with no other module."""
    port = free_base(1)
    data = tmp_path_factory.mktemp("recipes") / "data"
    with Dev(binary, data, "--hosts", 1, "--base-port", port):
        yield f"http://127.0.0.1:{port}", data


@pytest.fixture
def terminal(binary, cluster, tmp_path):
    return Terminal(binary, cluster[0], tmp_path)


def configure(terminal, command):
    """Runs `atoll bucket set BUCKET ...`, and waits until the router knows the bucket."""
    terminal.run(command)
    bucket = command.split()[3]
    eventually("the router knows the bucket", lambda: f"'{bucket}'" in str(get_json(f"{terminal.url}/v1/ring", 60)))


def wait_for_expiry(terminal, path):
    eventually(f"{path} expires", lambda: terminal.request("GET", path).status == 404)


@pytest.mark.parametrize("values", [[], ["one"], ["one", "sibling"]], ids=["absent", "one", "siblings"])
def test_resolving_a_conflict_leaves_one_value(terminal, values):
    terminal.request("DELETE", "notes/alice")
    for value in values:
        terminal.put("notes", {"alice": value})
    terminal.run(*commands("docs/tour.md", ".siblings[].value"))
    assert terminal.contents("notes")["alice"] == '{"book":2,"pen":1}'


@pytest.mark.parametrize("values", [["one"], ["one", "sibling"]], ids=["one", "siblings"])
def test_only_the_first_conditional_put_is_stored(terminal, values):
    terminal.request("DELETE", "notes/alice")
    for value in values:
        terminal.put("notes", {"alice": value})
    terminal.run(*commands("docs/api.md", "If-Match"))
    assert terminal.contents("notes")["alice"] == '{"book":3}'


def test_a_conditional_put_after_a_404_stores_nothing(terminal):
    read, *puts = commands("docs/api.md", "If-Match")
    for put in puts:
        terminal.request("DELETE", "notes/alice")
        terminal.attempt(read, "atoll put notes alice theirs", put)
        assert terminal.contents("notes")["alice"] == "theirs"


def test_repeating_a_batch_or_a_retry_writes_nothing_again(terminal):
    script = commands("docs/api.md", "import-1") + commands("docs/api.md", "order-17")
    terminal.put("pens", {"green": "old"})
    terminal.run(*script)
    assert terminal.contents("pens") == {"red": '{"price":2}'}
    assert terminal.contents("orders")["17"] == "paid"
    terminal.put("pens", {"green": "new"})
    terminal.run("atoll put orders 17 shipped --replace", *script)
    assert terminal.contents("pens") == {"red": '{"price":2}', "green": "new"}
    assert terminal.contents("orders")["17"] == "shipped"


def test_a_bid_keeps_the_highest_amounts_of_all_siblings(terminal, monkeypatch):
    monkeypatch.syspath_prepend(cached("requests", f"{sys.executable} -m pip install --quiet --target . {REQUESTS}"))
    url = f"{terminal.url}/v1/kv/bids/monday?timeout_ms={TIMEOUT_MS}"
    page = {}
    exec(block("docs/api.md", "def bid").replace("http://localhost:7700/v1/kv/bids/monday", url), page)  # noqa: S102
    terminal.put("bids", {"monday": json.dumps({"book": 5, "pen": 1, '"Köln"': 3})})
    page["bid"]("book", 4)
    assert json.loads(terminal.contents("bids")["monday"]) == {"book": 5, "pen": 2, '"Köln"': 3}
    terminal.request("DELETE", "bids/monday")
    page["bid"]("pen", 1)
    assert json.loads(terminal.contents("bids")["monday"]) == {"pen": 1}


def test_a_delete_keeps_what_its_read_has_not_seen(terminal):
    fill, read, add, delete, _ = commands("docs/types.md", "carts/carol")
    # The first read finds a key that has never existed.
    terminal.attempt(read, add, delete)
    assert terminal.contents("carts")["carol"] == '{"book":1}'
    terminal.run(fill, read, add, delete)
    assert terminal.contents("carts")["carol"] == '{"book":1}'


def test_a_conversion_keeps_the_amount(terminal):
    put, convert = commands("docs/types.md", "?convert")
    terminal.run(put, convert, convert)
    assert terminal.contents("carts")["erin"] == '{"book":4}'


@pytest.mark.parametrize("order", ["log_in read log_out save", "log_in log_out read save", "read log_in log_out save"])
def test_a_late_save_does_not_undo_a_logout(terminal, order):
    create, *steps = commands("docs/buckets.md", "logins/s1")
    configure(terminal, create)
    key = order.replace(" ", "-")
    named = dict(zip(["log_in", "read", "log_out", "save"], steps, strict=True))
    terminal.attempt(*(named[name].replace("logins/s1", f"logins/{key}") for name in order.split()))
    assert terminal.request("GET", f"logins/{key}").headers.get("x-atoll-deleted") == "true"


def test_logging_everyone_out_keeps_the_properties_and_other_buckets(terminal):
    configure(terminal, "atoll bucket set visits --delete-wins")
    properties = terminal.run("atoll bucket get visits --json")
    # A page of a listing has 1,000 keys.
    terminal.put("visits", dict.fromkeys([*UNTIDY, *map(str, range(1000))], "alice"))
    terminal.put("visits2", {"1": "bob"})
    terminal.run(inline("docs/buckets.md", "--all").replace("BUCKET", "visits") + " --yes")
    assert terminal.contents("visits") == {}
    assert terminal.contents("visits2") == {"1": "bob"}
    assert terminal.run("atoll bucket get visits --json") == properties


def test_an_export_and_import_copy_every_object_once(terminal):
    terminal.put("albums", dict.fromkeys(UNTIDY, "one"))
    terminal.put("albums", {"a b": "sibling"})
    terminal.request("POST", "albums/likes", '{"increment":3}')
    terminal.request("DELETE", "albums/2026/cat.jpg")
    put, export, import_ = commands("docs/loading.md", "atoll export")
    terminal.run(put, export, import_, export, import_)
    expected = dict.fromkeys(UNTIDY, "one") | {"a b": ["one", "sibling"], "likes": "3", "2026/cat.jpg": "meow"}
    assert terminal.contents("copy").items() >= expected.items()
    assert terminal.contents("copy") == terminal.contents("albums")


def test_a_failed_export_says_so_and_keeps_the_earlier_file(terminal):
    _, export, _ = commands("docs/loading.md", "atoll export")
    file = terminal.folder / "albums.ndjson.gz"
    file.write_text("yesterday's export")
    assert terminal.attempt(export.replace("export albums", "export misspelled")).returncode != 0
    assert file.read_text() == "yesterday's export"


def test_xargs_deletes_only_the_listed_keys(terminal):
    command = inline("docs/loading.md", "| xargs").replace("albums", "pictures")
    kept = {"2026/": "new", "2026/cat.jpg": "new", "Köln": "new"}
    terminal.put("pictures", kept | dict.fromkeys(["--all", "--prefix=2", "-x", "*", *(f"2025/{key}" for key in UNTIDY)], "old"))
    # The second run lists nothing.
    terminal.run(command, command)
    assert terminal.contents("pictures") == kept


def test_the_first_backup_example_deletes_nothing_if_the_backup_fails(terminal):
    put, *rest = commands("docs/backups.md", "bucket delete")
    terminal.run(put)
    before = terminal.contents("orders")
    (terminal.folder / "atoll").write_text("no directory can be created here")
    terminal.attempt(*rest)
    assert terminal.contents("orders") == before != {}


def test_a_rollback_restores_what_the_backup_has(terminal):
    terminal.put("orders", dict.fromkeys(UNTIDY, "paid"))
    terminal.put("orders", {"a b": "sibling"})
    put, *rest = commands("docs/backups.md", "bucket delete")
    terminal.run(put)
    saved = terminal.contents("orders")
    terminal.run(*rest)
    assert terminal.contents("orders") == saved

    terminal.run("atoll put orders 1001 garbage --replace", "atoll put orders 1002 garbage", rest[-1].replace("--yes", "--dry-run"))
    assert terminal.contents("orders") == saved | {"1001": "garbage", "1002": "garbage"}
    terminal.run(rest[-1])
    assert terminal.contents("orders") == saved


def test_an_erased_person_is_in_no_file_and_others_stay(terminal, cluster):
    secret = "12 Private Street"
    page = "docs/backups.md"

    def holders():
        stored = [path for path in cluster[1].rglob("*") if path.suffix != ".tmp" and path.is_file() and secret.encode() in path.read_bytes()]
        saved = [path for path in terminal.folder.glob("LOCATION/data/*/*") if secret.encode() in zlib.decompressobj(-15).decompress(path.read_bytes()[6:])]
        return stored, saved

    # Without enough other objects, the backup before the erasure would be kept as the last one before a data loss.
    others = dict.fromkeys(["alice2", "alice2/address", *(f"bob/{key}" for key in UNTIDY), *map(str, range(20))], "public")
    terminal.put("profiles", others | {f"alice/{key}": secret for key in UNTIDY})
    terminal.put("profiles", {"alice/a b": f"{secret} as a sibling"})
    terminal.request("POST", "profiles/alice/places", json.dumps({"add": [secret]}))
    terminal.request("PUT", "profiles/alice/code?ttl_s=1", secret)
    terminal.request("POST", "profiles/alice/cart?ttl_s=1", json.dumps({"update": {secret: {"increment": 1}}}))
    terminal.run("atoll backup --out LOCATION")
    wait_for_expiry(terminal, "profiles/alice/cart")
    assert all(holders())

    terminal.run(inline(page, "atoll delete profiles"), "atoll delete profiles alice/code", "atoll delete profiles alice/cart")
    terminal.run(*(inline(page, words) for words in ("atoll hints", "atoll repair", "atoll compact", "--full --keep-last")))
    assert holders() == ([], [])
    assert terminal.contents("profiles") == others


@pytest.mark.parametrize(
    ("page", "words", "file"),
    [("docs/backups.md", "backup.key", "backup.key"), ("docs/security.md", "openssl rand", "peer-keys"), ("helm/atoll/README.md", "keys.json", "admin-key")],
)
def test_a_second_run_keeps_a_generated_key(terminal, page, words, file):
    generate = commands(page, words)[0].replace("/etc/atoll/", "")
    path = terminal.folder / file
    terminal.run(generate)
    key = path.read_text()
    terminal.attempt(generate)
    assert path.read_text() == key != ""
    assert path.stat().st_mode & 0o077 == 0


def test_a_refused_restart_is_no_success(terminal):
    # A single host is never safe to stop, and stays healthy.
    done = terminal.attempt("ssh() { touch restarted; }", block("docs/operations.md", "safe-to-stop"))
    assert "should not stop" in done.stdout + done.stderr
    assert done.returncode != 0
    assert not (terminal.folder / "restarted").exists()


@pytest.mark.parametrize("failure", ["another directory", "a host is unreachable"])
def test_a_failed_replacement_keeps_the_old_admin_key(binary, tmp_path, failure):
    port = free_base(1)
    data = tmp_path / "data"
    terminal = Terminal(binary, f"https://127.0.0.1:{port}", tmp_path)
    if failure == "a host is unreachable":
        terminal.run("mkdir atoll-cluster", "touch atoll-cluster/client.env")
    with Dev(binary, data, "--hosts", 1, "--base-port", port, "--secure"):
        terminal.environment |= {"ATOLL_CA_FILE": str(data / "ca.crt"), "ATOLL_API_KEY": (data / "admin-key").read_text().strip()}
        terminal.run("atoll keys new admin --scope admin")
        terminal.attempt("ssh() { [ $1 != root@host-3 ]; }", "sleep() { :; }", block("docs/install.md", "admin-2"))
        rows = [line.split()[:3] for line in terminal.run("atoll keys list").splitlines()]
        assert ["admin", "1", "valid"] in rows


def test_redis_logs_out_all_devices_of_one_user(terminal):
    configure(terminal, "atoll bucket set redis-0 --delete-wins --ttl-s 30m")
    page = {}
    exec(block("docs/redis.md", "def remember"), page)  # noqa: S102
    users = {"sess:1": "alice", "sess:a b\n*": "alice", "sess:Köln": "alice", "sess:2": "alice2", "sess:3": "*"}
    with redis.Redis("127.0.0.1", urlsplit(terminal.url).port + 2, socket_timeout=120, decode_responses=True) as client:
        for key, user in users.items():
            client.set(key, user, ex=86_400)
        client.set("sess:anonymous", "")
        page["remember_existing"](client, "sess:*", str)
        # The sessions outlive the bucket's TTL, so the set must too.
        assert client.ttl("user-sessions:alice") == -1
        for user in ("alice", "alice", "nobody", ""):
            page["log_out_everywhere"](client, user)
        assert set(client.scan_iter("sess:*")) == {"sess:2", "sess:3", "sess:anonymous"}
        client.set("sess:4", "alice")
        page["remember"](client, "alice", "sess:4")
        assert client.smembers("user-sessions:alice") == {"sess:4"}


@pytest.fixture
def consumer(terminal, python_client, monkeypatch):
    """The variables of the first program of docs/feed.md, after it has run."""
    monkeypatch.syspath_prepend(python_client)
    monkeypatch.chdir(terminal.folder)
    configure(terminal, inline("docs/feed.md", "bucket set products"))
    page = {}
    exec(block("docs/feed.md", "def catch_up").replace('"http://127.0.0.1:7700"', f'"{terminal.url}", timeout=60'), page)  # noqa: S102
    yield page
    page["client"].close()
    page["db"].close()


def test_the_search_index_follows_writes_and_deletes(terminal, consumer):
    def is_current():
        consumer["catch_up"]("products", consumer["index"], lambda: consumer["db"].execute("delete from search"))
        return sorted(consumer["db"].execute("select key, text from search")) == sorted(terminal.contents("products").items())

    terminal.put("products", dict.fromkeys([*UNTIDY[:-1], "7", "007"], "first") | {"empty": ""})
    eventually("the index has the products", is_current)
    terminal.put("products", {"7": "second"})
    terminal.request("DELETE", "products/007")
    eventually("the index has the changes", is_current)

    def crash(_):
        raise ZeroDivisionError

    terminal.request("DELETE", "products/dune")
    with pytest.raises(ZeroDivisionError):
        eventually("the change arrives", lambda: consumer["catch_up"]("products", crash))
    eventually("the change arrives again", is_current)

    # An entry whose delete the feed no longer has.
    consumer["db"].execute("insert into search(rowid, key, text) values (1000, 'missed', '')")
    terminal.run("atoll bucket set products --feed-s 2d")
    eventually("the index is rebuilt after its cursor has expired", is_current)


def test_only_an_abandoned_cart_gets_a_reminder_and_only_one(terminal, consumer):
    configure(terminal, inline("docs/feed.md", "bucket set timers"))
    exec(block("docs/feed.md", "def remind").partition('\nadd_item("alice"')[0], consumer)  # noqa: S102
    for user in ("idle", "active", "paid", "emptied"):
        consumer["add_item"](user, "dune", idle_s=1)
    consumer["add_item"]("active", "pen")
    terminal.request("DELETE", "carts/paid")
    terminal.request("POST", "carts/emptied", '{"update":{"lines":{"drop":["dune"]}}}')
    expired = set()

    def remind_twice(timer):
        consumer["remind"](timer)
        consumer["remind"](timer)
        if timer.expired:
            expired.add(timer.key)

    eventually("the timers expire", lambda: consumer["catch_up"]("timers", remind_twice) or expired >= {"idle", "paid", "emptied"})
    assert consumer["db"].execute("select user from reminders").fetchall() == [("idle",)]
