"""The fast paths return what the general functions do, for random inputs from a fixed seed."""

import json
import random
from collections.abc import Callable
from email.utils import parsedate_to_datetime
from functools import partial
from urllib.parse import quote

import h11
import pytest
from atoll import Get
from atoll._api_key import ApiKey
from atoll._batch import _Line
from atoll._encoding import encode_headers, encode_key, encode_query
from atoll._endpoints import parse_endpoints
from atoll._http import request_head
from atoll._results import _http_time
from atoll._steps import Lane, Send

CASES = 2000
PLAIN = "aZ09_.~-"
ODD = PLAIN + ' /%?#"\\:\t\r\n\0é٣😀\udcff'


@pytest.fixture
def dice() -> random.Random:
    return random.Random(1)


def some_text(dice: random.Random) -> str:
    return "".join(dice.choices(dice.choice([PLAIN, ODD]), k=dice.randrange(6)))


def outcome(call: Callable[[], object]) -> object:
    try:
        return call()
    except ValueError:
        return ValueError


def test_a_key_is_escaped_like_its_bytes(dice: random.Random) -> None:
    for _ in range(CASES):
        key = some_text(dice)
        raw = key.encode(errors="surrogateescape")
        assert encode_key(key) == encode_key(raw) == {".": "%2E", "..": "%2E%2E"}.get(key, quote(raw, safe=""))


def test_the_line_of_a_get_is_its_json(dice: random.Random) -> None:
    for _ in range(CASES):
        get = Get(some_text(dice).replace("\udcff", ""), some_text(dice))
        expected = json.dumps({"bucket": get.bucket, "key": encode_key(get.key), "op": "get"}, separators=(",", ":"), ensure_ascii=False)
        assert _Line(get, "name", False).encoded == f"{expected}\n".encode()


def test_a_date_is_that_of_the_email_package(dice: random.Random) -> None:
    for _ in range(CASES):
        month = dice.choice(["Jan", "Feb", "Jun", "Dec", "dec", "Foo"])
        year = dice.choice(["2027", "2028", "1999", "0099", "27"])
        clock = f"{dice.randrange(26):02}:{dice.randrange(62):02}:{dice.randrange(62):02}"
        text = f"Tue, {dice.randrange(33):02} {month} {year} {clock} {dice.choice(['GMT', 'GMT', '+0100'])}"
        assert repr(outcome(partial(_http_time, text))) == repr(outcome(partial(parsedate_to_datetime, text)))


def written_by_h11(send: Send) -> bytes:
    headers = [("host", send.endpoint.authority), *send.headers.items(), ("x-atoll-timeout-ms", "5")]
    if send.method in ("POST", "PUT", "PATCH"):
        headers.append(("content-length", str(len(send.body or b""))))
    request = h11.Request(method=send.method, target=send.endpoint.path + send.target, headers=headers)
    connection = h11.Connection(h11.CLIENT)
    return b"".join(connection.send(event) for event in (request, h11.Data(send.body or b""), h11.EndOfMessage()))


def test_a_request_is_what_h11_would_write(dice: random.Random) -> None:
    endpoints = parse_endpoints(["http://router", "http://[::1]:7700/a b/é", "http://bücher.example:81/x/"], has_ca=False)
    accepted = 0
    for _ in range(CASES):
        method = dice.choice(["GET", "DELETE", "PUT", "POST", "PATCH"])
        target = f"/v1/kv/b/{encode_key(some_text(dice))}" + encode_query({"prefix": some_text(dice).encode(errors="surrogateescape")})
        body = dice.randbytes(dice.randrange(4)) if method.startswith("P") else None
        try:
            headers = encode_headers({f"x-atoll-meta-{some_text(dice)}": some_text(dice)})
        except ValueError:
            continue
        send = Send(dice.choice(endpoints), Lane.CALL, method, target, headers, body, 0)
        assert bytes(ApiKey(None).complete_request(request_head(send, 5), body or b"")) == written_by_h11(send)
        accepted += 1
    assert accepted > CASES // 4
