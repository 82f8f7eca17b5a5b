"""The recipes of docs/modelling.md and docs/carts.md with untidy input, by what their text claims. The code comes from the pages.

The stories cover the checkout, and tests/chaos/test_orders.py the recipes together, and a logout during a network partition."""

import gzip
import hashlib
import json
import os
import re
import subprocess
import sys
import types
from urllib.parse import quote, unquote

import pytest

from tests.deploy.blocks import blocks, steps
from tests.examples import guide
from tests.examples.relay import Relay
from tests.examples.stories import PATIENT, PEN, TIMEOUT_S, new_customer, unique
from tests.support.harness import Dev, eventually, free_base
from tests.support.http import get_json
from tests.support.tools import ROOT

pytestmark = [pytest.mark.examples, pytest.mark.xdist_group("guide"), pytest.mark.needs("jq", "curl")]

PAGES = ["docs/carts.md", "docs/modelling.md"]
TEXT = "".join((ROOT / page).read_text() for page in PAGES)
COMMANDS = [command for page in PAGES for block in blocks(ROOT, page) if block.language == "console" for command, _ in steps(block.text)]


def command(start):
    """The first command of the pages that begins so."""
    return next(one for one in COMMANDS if one.startswith(start))


@pytest.fixture(scope="module")
def cluster(binary, tmp_path_factory):
    """Three hosts, as on the pages, because the catalogue asks for two replicas."""
    port = free_base(3)
    url = f"http://127.0.0.1:{port}"
    with Dev(binary, tmp_path_factory.mktemp("modelling") / "data", "--base-port", port):
        settings = [one for one in COMMANDS if one.startswith("atoll bucket set")]
        run_shell(binary, url, tmp_path_factory.getbasetemp(), "set -e", *settings).check_returncode()
        urls = [f"http://127.0.0.1:{port + 100 * host}/v1/ring" for host in range(3)]
        eventually("all routers know the buckets", lambda: all("delete_wins" in str(get_json(one)) for one in urls))
        yield url


def run_shell(binary, url, folder, *commands):
    environment = os.environ | {"PATH": f"{binary.parent}:{os.environ['PATH']}", "ATOLL_ENDPOINT": url, "ATOLL_TIMEOUT_MS": f"{TIMEOUT_S}000"}
    patient = 'curl() { command curl --no-progress-meter -H "X-Atoll-Timeout-Ms: $ATOLL_TIMEOUT_MS" "$@"; }'
    script = "\n".join([patient, *commands]).replace("localhost:7700", url)
    return subprocess.run(["bash", "-c", script], cwd=folder, env=environment, stdout=subprocess.PIPE, encoding="utf-8", check=False)


@pytest.fixture
def shell(binary, cluster, tmp_path):
    return lambda *commands: run_shell(binary, cluster, tmp_path, *commands)


def quoted(start):
    """The first command in the running text that begins so."""
    return re.search(f"`({start}.*?)`", TEXT)[1]


def load_program(url):
    module = types.ModuleType("manual")
    exec(guide.definitions(TEXT, repr(url)), vars(module))  # noqa: S102
    return module


@pytest.fixture
def manual(cluster, python_client, monkeypatch):
    monkeypatch.syspath_prepend(python_client)
    module = load_program(cluster)
    with module.client:
        yield module


@pytest.fixture
def relay(cluster):
    with Relay(cluster) as relay:
        yield relay


@pytest.fixture
def slow(manual, relay):
    """A second application server, whose writes the relay can delay."""
    module = load_program(relay.url)
    with module.client:
        yield module


def test_the_program_passes_the_type_check(python_client, tmp_path):
    (tmp_path / "manual.py").write_text(guide.program(TEXT))
    options = ["--config-file=", "--check-untyped-defs", "--cache-dir", ROOT / "target/cache/mypy-guides"]
    subprocess.run([sys.executable, "-m", "mypy", *options, "manual.py"], cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(python_client)}, check=True)


# The catalogue

PRODUCTS = ["-rf", "50% off", "books/dune", "größe, M", 'red "gel" pen', "two\nlines"]
DISCONTINUED = ["--all", "50%25 off", "books", "books/dune 2", "it's größe *", "sku", "two"]
UPDATE = command("bash update-catalogue")
ROWS = [["sku", "name"], *([key, "Name"] for key in PRODUCTS)]


def table(rows, separator=",", end="\n"):
    return "".join(separator.join('"' + cell.replace('"', '""') + '"' for cell in row) + end for row in rows)


GOOD_FILES = {
    "quoted": table(ROWS).encode(),
    "BOM, semicolons and CRLF": table(ROWS, ";", "\r\n").encode("utf-8-sig"),
    "the key in the last column": table(row[::-1] for row in ROWS).encode(),
    "empty rows and columns": table([*([*row, ""] for row in ROWS), ["", "", ""]]).encode(),
    "UTF-16": table(ROWS).encode("utf-16"),
    "compressed JSON": gzip.compress(json.dumps([{"sku": key} for key in PRODUCTS]).encode()),
}
BAD_FILES = {
    "missing": None,
    "empty": b"",
    "only a header": b"sku,name\n",
    "an error page": b"<html><body>502 Bad Gateway</body></html>\n",
    "no key column": b"id,name\nbooks/dune,Dune\n",
    "cut off": b'sku,name\nbooks/dune,Dune\n"pens/red,Red',
}
TITLED_FILE = ("Spring catalogue\n\n" + table(ROWS)).encode()
# By a part of their warning.
DOUBTFUL_FILES = {
    "quotes enclose lines": b'sku,name,price\r\nbooks/dune,"Dune,1\r\nbooks,B,2\r\ntwo,Ruler 12",3\r\n',
    "row of totals": b"sku,name,price\nbooks/dune,Dune,1\nbooks,B,2\nTotal,,3\n",
    "has the key of line": table([*ROWS, ["books/dune", "Other"]]).encode(),
    "--header-line": TITLED_FILE,
}


@pytest.fixture
def update_catalogue(shell, cluster, manual, tmp_path):
    """Runs the recipe on a bucket with all products, after an interrupted run. Returns the finished process, and the keys that remain."""

    def update(content, *before, run=UPDATE):
        for key in PRODUCTS + DISCONTINUED:
            manual.client.bucket("products").put(key, "old")
        manual.client.bucket("products-in-file").put(DISCONTINUED[0], "left over")
        (tmp_path / "removed.keys").write_bytes(b"books/dune\0")
        if content is not None:
            (tmp_path / "products.csv").write_bytes(content)
        done = shell(*before, command("cat > update-catalogue"), f"{run} 2>&1")
        return done, sorted(map(unquote, get_json(f"{cluster}/v1/kv/products?{PATIENT}", TIMEOUT_S)["keys"]))

    return update


@pytest.mark.parametrize("name", GOOD_FILES)
def test_the_catalogue_keeps_exactly_the_products_of_the_file(update_catalogue, manual, name):
    done, keys = update_catalogue(GOOD_FILES[name])
    assert (done.returncode, keys) == (0, PRODUCTS), done.stdout
    assert manual.client.bucket("products").get("books/dune").json()["sku"] == "books/dune"


@pytest.mark.parametrize("name", [*BAD_FILES, *DOUBTFUL_FILES])
def test_a_bad_or_doubtful_file_is_reported_and_changes_no_product(update_catalogue, manual, name):
    done, keys = update_catalogue((BAD_FILES | DOUBTFUL_FILES)[name])
    assert done.returncode != 0
    assert done.stdout
    if name in DOUBTFUL_FILES:
        assert name in done.stdout
    assert keys == sorted(PRODUCTS + DISCONTINUED)
    assert manual.client.bucket("products").get("books/dune").text == "old"


@pytest.mark.parametrize(
    ("content", "run"),
    [(TITLED_FILE, quoted("bash update-catalogue.sh --")), (table(ROWS, "\t").encode(), f"{UPDATE} --quoting csv")],
    ids=["a title", "tabs and a cell with two lines"],
)
def test_an_option_confirms_a_doubtful_file(update_catalogue, content, run):
    done, keys = update_catalogue(content, run=run)
    assert (done.returncode, keys) == (0, PRODUCTS), done.stdout


@pytest.mark.parametrize("failing", ["delete products-in-file", "load products-in-file", "load products", "list products-in-file"])
def test_a_failed_command_deletes_no_product(update_catalogue, failing):
    broken = f'atoll() {{ if [[ "$*" == "{failing} "* ]]; then return 75; fi; command atoll "$@"; }}'
    done, keys = update_catalogue(GOOD_FILES["quoted"], broken, "export -f atoll")
    assert done.returncode == 75
    assert keys == sorted(PRODUCTS + DISCONTINUED)


# Recently viewed items

SHOW_VIEWED = [command("echo {}"), command("CONTEXT=$(curl -sf $VIEWED"), command("jq -c 'to_entries")]
TRIM_VIEWED = command("curl $VIEWED -H")


@pytest.fixture
def viewer(shell):
    """A new user, and a function that runs commands for that user."""
    user = unique()
    start = [command("VIEWED=").replace("alice", user), command("view()")]
    return user, lambda *commands: shell(*start, *commands).stdout


def test_viewed_items_can_have_any_name(viewer, manual):
    user, run = viewer
    items = [PEN, "back\\slash", "*", "a  b"]
    shown = run(*(f"view '{item}' '2030-01-31 10:0{minute}'" for minute, item in enumerate(items)), *SHOW_VIEWED, TRIM_VIEWED)
    assert json.loads(shown) == items[::-1]
    read = manual.client.bucket("viewed").get(user)
    assert read.json().keys() == set(items[2:])
    assert read.expires_at


def test_an_item_that_is_viewed_again_meanwhile_stays(viewer, manual):
    user, run = viewer
    run("view a 1; view b 2; view c 3; view d 4", *SHOW_VIEWED, "view a 5", TRIM_VIEWED)
    assert manual.client.bucket("viewed").get(user).json() == {"a": "5", "c": "3", "d": "4"}


def test_a_new_user_has_no_viewed_items_and_loses_none(viewer, manual):
    user, run = viewer
    assert run(*SHOW_VIEWED, TRIM_VIEWED) == "[]\n"
    assert not manual.client.bucket("viewed").get(user)
    run(*SHOW_VIEWED, "view a 1; view b 2; view c 3", TRIM_VIEWED)
    assert manual.client.bucket("viewed").get(user).json().keys() == {"a", "b", "c"}


# Carts and orders


@pytest.mark.parametrize("change", [command("""send '{"update":{"lines":{"drop\""""), "quantity 5"])
def test_a_page_without_a_cart_changes_nothing(shell, manual, change):
    user = unique()
    start = [command("CART=").replace("alice", user), command("ADD="), command("show()"), command("send()"), command("quantity()")]
    shown = shell(*start, "show", command("curl $CART -H"), change)
    assert manual.carts.get(user).json()["lines"] == {"book:hardcover": 1}
    assert shown.returncode != 0
    assert "does not exist" in shown.stdout


@pytest.mark.parametrize("quantity", [0, -2, 1.5, "2"])
def test_a_bad_quantity_is_not_added(manual, quantity):
    user = new_customer()
    with pytest.raises(ValueError, match="at least 1"):
        manual.add(user, PEN, quantity, unique())
    assert not manual.carts.get(user)


def test_a_form_that_is_submitted_again_with_another_quantity_is_refused(manual):
    user = new_customer()
    manual.add(user, PEN, 1, "click")
    with pytest.raises(manual.AtollError, match=re.search(r"another quantity.*?`(\w+)`", TEXT)[1]):
        manual.add(user, PEN, 2, "click")
    assert manual.carts.get(user).json()["lines"] == {PEN: 1}


def test_a_line_with_the_longest_name_can_be_ordered(manual):
    user = new_customer()
    line = "a" * int(re.search(r"name of a line to at most (\d+) bytes", TEXT)[1])
    manual.add(user, line, 10**18, unique())
    order_id = manual.order_id_of(user, manual.carts.get(user).etag)
    assert manual.check_out(user, order_id) == "ordered"
    assert manual.orders_in(manual.carts.get(user)) == {order_id: {line: 10**18}}


def new_guest():
    return f"guest-{unique()}"


def test_a_repeated_login_adds_only_what_is_new(manual):
    guest = new_guest()
    user = new_customer()
    manual.merge(guest, user)
    assert not manual.carts.get(user)
    manual.add(user, "book", 1, unique())
    for line in ("book", PEN, "book"):
        manual.add(guest, line, 2, unique())
        manual.merge(guest, user)
        manual.merge(guest, user)
    assert manual.carts.get(user).json()["lines"] == {"book": 5, PEN: 2}
    assert manual.carts.get(guest).expires_at
    assert not manual.carts.get(user).expires_at

    assert manual.check_out(user, manual.order_id_of(user, manual.carts.get(user).etag)) == "ordered"
    manual.merge(guest, user)
    assert manual.carts.get(user).json()["lines"] == {}


def test_simultaneous_logins_with_different_lines_add_each_item_once(manual, slow, relay):
    guest = new_guest()
    user = new_customer()
    manual.add(guest, "book", 2, unique())

    def add_and_log_in():
        manual.add(guest, PEN, 1, unique())
        manual.merge(guest, user)

    relay.before_next_write(add_and_log_in)
    with pytest.raises(manual.AtollError, match="idempotency_mismatch"):
        slow.merge(guest, user)
    slow.merge(guest, user)
    assert manual.carts.get(user).json()["lines"] == {"book": 2, PEN: 1}


def test_each_customer_has_a_history_of_their_own(manual):
    name = unique()
    users = [name, f"{name}/work", quote(f"{name}/work", safe=""), f"{name} 2", f"{name}/..", f'{name}?a="ü"#']
    for quantity, user in enumerate(users, 1):
        assert manual.order_history(user) == []
        manual.add(user, PEN, quantity, unique())
        order_id = manual.order_id_of(user, manual.carts.get(user).etag)
        assert manual.check_out(user, order_id) == "ordered"
        assert manual.complete(user, order_id, manual.charge) == "paid"
    for quantity, user in enumerate(users, 1):
        assert [order["lines"] for order in manual.order_history(user)] == [{PEN: quantity}]
    manual.rank_sales()
    assert manual.rankings.get("last-day").json() == [[PEN, 21]]


def test_a_day_without_sales_empties_the_ranking(manual):
    manual.rankings.put("last-day", [["book", 1]])
    manual.sales = manual.client.bucket(unique())
    manual.rank_sales()
    assert manual.rankings.get("last-day").json() == []


def test_preferences_from_two_devices_are_both_kept(shell, manual):
    saves = [one.replace(":7800", ":7700") + " &" for one in COMMANDS if "/preferences/" in one and " -d " in one]
    shell(*saves, "wait")
    assert manual.client.bucket("preferences").get("alice").json() == {"language": "de", "theme": "dark", "topics": ["books"]}


# Log out everywhere


@pytest.fixture
def user(manual):
    name = new_customer()
    manual.set_password(name, "old")
    return name


def log_in(manual, user, password="old"):
    return manual.start_session(user, lambda stored: stored == password)


def test_a_logout_ends_all_sessions_of_its_user_and_allows_a_new_login(manual, user):
    other = f"{user}/work"
    manual.set_password(other, "old")
    bystander = log_in(manual, other)
    ended = []
    for _ in range(3):
        devices = [log_in(manual, user), log_in(manual, user)]
        assert [manual.current_user(one) for one in devices] == [user, user]
        manual.log_out_everywhere(user)
        ended += devices
        assert not any(map(manual.current_user, ended))
    assert manual.current_user(bystander) == other
    account = manual.accounts.get(user)
    assert len(account.json()["tokens"]) == 1
    assert not account.expires_at


def test_a_login_with_the_old_password_does_not_outlast_the_change(manual, user):
    def verify_slowly(stored):
        manual.set_password(user, "new")
        return stored == "old"

    session_id = manual.start_session(user, verify_slowly)
    assert session_id
    assert manual.current_user(session_id) is None
    assert log_in(manual, user) is None
    assert manual.current_user(log_in(manual, user, "new")) == user


def test_a_session_that_is_renewed_or_saved_meanwhile_ends_too(manual, slow, relay, user):
    session_id = log_in(manual, user)
    key = hashlib.sha256(session_id.encode()).hexdigest()
    read = manual.sessions.get(key)
    relay.before_next_write(lambda: manual.log_out_everywhere(user))
    assert slow.current_user(session_id) is None
    manual.sessions.put(key, read.json() | {"theme": "dark"}, context=read, ttl=1800)
    assert manual.current_user(session_id) is None


def test_simultaneous_logouts_both_take_effect_and_keep_the_new_password(manual, slow, relay, user):
    session_ids = [log_in(manual, user)]

    def change_password_and_log_in():
        manual.set_password(user, "new")
        session_ids.append(log_in(manual, user, "new"))

    relay.before_next_write(change_password_and_log_in)
    slow.log_out_everywhere(user)
    assert [manual.current_user(one) for one in session_ids if one] == [None, None]
    assert log_in(manual, user) is None
    assert manual.current_user(log_in(manual, user, "new")) == user


def test_creating_an_account_does_not_replace_one_that_was_created_meanwhile(manual, slow, relay):
    user = new_customer()
    relay.before_next_write(lambda: manual.set_password(user, "old"))
    with pytest.raises(manual.AtollError, match="precondition_failed"):
        slow.set_password(user, "new")
    session_id = log_in(manual, user)
    assert manual.current_user(session_id) == user
    slow.set_password(user, "new")
    assert manual.current_user(session_id) is None
    assert manual.current_user(log_in(manual, user, "new")) == user


def test_no_session_outlasts_its_account(manual, user):
    session_id = log_in(manual, user)
    manual.accounts.delete(user)
    with pytest.raises(LookupError, match="no such account"):
        manual.log_out_everywhere(user)
    assert not manual.accounts.get(user)
    assert manual.current_user(session_id) is None
    assert log_in(manual, user) is None
    manual.set_password(user, "old")
    assert manual.current_user(session_id) is None


def test_an_account_without_a_token_can_log_in_and_out(manual):
    user = new_customer()
    manual.accounts.change(user, {"update": {"password": {"set": "old"}}})
    manual.sessions.put(manual.key_of(user), {"user": user}, ttl=1800)
    assert manual.current_user(user) is None
    session_id = log_in(manual, user)
    assert manual.current_user(session_id) == user
    manual.log_out_everywhere(user)
    assert manual.current_user(session_id) is None


@pytest.mark.parametrize("name", [None, "", "..", "ü" * 513], ids=["missing", "empty", "dots", "too long"])
def test_an_invented_name_cannot_log_in(manual, name):
    assert manual.start_session(name, lambda stored: True) is None


def test_the_switch_ends_a_session_that_has_only_a_name(manual, shell, user):
    manual.sessions.put(manual.key_of(user), user, ttl=1800)
    shell(quoted("atoll delete sessions")).check_returncode()
    assert manual.current_user(user) is None
    assert manual.current_user(log_in(manual, user)) == user


def test_an_invented_id_or_a_session_without_a_token_is_no_user(manual, user):
    manual.sessions.put(manual.key_of("older"), {"user": user}, ttl=1800)
    stored_key = manual.key_of(log_in(manual, user))
    keys = list(manual.sessions.list())
    for invented in [None, "", "..", "a" * 2000, "größe", "\udc80", stored_key, "older"]:
        assert manual.current_user(invented) is None
    assert list(manual.sessions.list()) == keys
