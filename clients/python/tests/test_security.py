"""API keys, the CA, and the settings of a client."""

import re
import socket

import certifi
import pytest
from atoll import AtollError, BatchError, Client, Get, Put
from cluster import PATIENCE, until

SECURE = True


@pytest.fixture
def secured(connect, cluster):
    return lambda api_key, endpoints=cluster.endpoints: connect(endpoints, api_key=api_key, ca_file=cluster.data / "ca.crt")


@pytest.fixture(scope="module")
def reader_key(cluster):
    """A key that may only read, twice a second."""
    printed = cluster.atoll("keys", "new", "reader", "--scope", "read", "--bucket", "*", "--requests-per-s", 2, "--file", cluster.data / "keys.json")
    key = re.search(r"atoll_reader_\S+", printed)[0]

    def is_known():
        try:
            return not client.bucket("b").get("k")
        except AtollError:
            return False

    with Client(cluster.endpoints[0], api_key=key, ca_file=cluster.data / "ca.crt") as client:
        until(is_known)
    return key


def test_a_key_and_the_ca_open_the_cluster(secured, cluster, name):
    bucket = secured((cluster.data / "admin-key").read_text() + "\n").bucket(name)
    context = bucket.put("k", "1").context
    bucket.put("k", "2", context=context)
    assert next(bucket.watch("k", context=context)).text == "2"


@pytest.mark.parametrize("key", [None, "atoll_nobody_" + "x" * 43])
def test_without_a_valid_key_calls_are_refused(secured, key):
    with pytest.raises(AtollError) as raised:
        secured(key).bucket("b").get("k")
    assert (raised.value.code, raised.value.retryable) == ("unauthorized", False)


def test_the_key_and_the_ca_serve_the_fallback(connect, cluster, closed_port, name):
    key, ca = (cluster.data / "admin-key").read_text(), cluster.data / "ca.crt"
    client = connect(closed_port.replace("http", "https"), fallback_endpoints=cluster.endpoints, api_key=key, ca_file=ca)
    assert client.bucket(name).put("k", "v").context


def test_another_ca_is_reported_whatever_other_endpoints_do(connect, cluster, closed_port):
    def is_reported(code, endpoints, **settings):
        with pytest.raises(AtollError) as raised:
            connect(endpoints, ca_file=certifi.where(), **settings).bucket("b").put("k", "v")
        assert raised.value.outcome == "not_applied"
        return raised.value.code == code and "CERTIFICATE_VERIFY_FAILED" in str(raised.value)

    # The last of the three attempts is at the closed port.
    assert is_reported("unreachable", [closed_port.replace("http", "https"), cluster.endpoints[0]])
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        # A stalled router shows no certificate in time.
        until(lambda: is_reported("timeout", [cluster.endpoints[0], f"https://127.0.0.1:{frozen.getsockname()[1]}"], timeout=1))


def test_scopes_hold_and_rate_limits_are_waited_out(secured, cluster, reader_key, name):
    client = secured(reader_key, cluster.endpoints[0])
    with pytest.raises(BatchError) as raised:
        client.batch([Put(name, "k", "v")])
    assert raised.value.results[0].code == "forbidden"
    assert not any(client.bucket(name).get("k") for _ in range(3))
    assert not any(client.batch(Get(name, key) for key in "abc"))


def test_settings_that_cannot_work_are_refused(connect, cluster, tmp_path):
    secure, plain, ca = cluster.endpoints[0], cluster.endpoints[0].replace("https", "http"), cluster.data / "ca.crt"
    for endpoints, settings in [
        ([], {}),
        (plain.removeprefix("http://"), {}),
        (plain.replace("//", "//user:secret@"), {}),
        (secure, {}),
        ([secure, plain], {"ca_file": ca}),
        (secure, {"ca_file": tmp_path / "missing"}),
        (plain, {"fallback_endpoints": plain + "/"}),
        (plain, {"fallback_endpoints": ["127.0.0.1:1"]}),
        (secure, {"fallback_endpoints": plain, "ca_file": ca}),
        (plain, {"timeout": 0}),
        (plain, {"api_key": "secret\nsecret"}),
    ]:
        with pytest.raises(ValueError) as raised:
            connect(endpoints, **settings)
        assert "secret" not in str(raised.value)


def test_system_ca_trusts_only_the_store_of_the_system(cluster, monkeypatch):
    key = (cluster.data / "admin-key").read_text()
    with Client(cluster.endpoints[0], api_key=key, system_ca=True, timeout=PATIENCE) as client, pytest.raises(AtollError, match="CERTIFICATE_VERIFY_FAILED"):
        client.bucket("b").put("system", "v")
    monkeypatch.setenv("SSL_CERT_FILE", str(cluster.data / "ca.crt"))
    with Client(cluster.endpoints[0], api_key=key, system_ca=True, timeout=PATIENCE) as client:
        client.bucket("b").put("system", "v")
