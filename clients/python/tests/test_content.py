"""A write that would lose content is refused."""

from collections import Counter, OrderedDict, namedtuple
from collections.abc import Mapping
from types import MappingProxyType

import pytest
from atoll import Change, Put


class Form(dict):
    """Like the forms of Flask and Django, it has a list for each key, and shows one value of it."""

    def __iter__(self):
        return super().__iter__()

    def __getitem__(self, name):
        return self.getlist(name)[0]

    def getlist(self, name):
        return super().__getitem__(name)

    def items(self):
        return [(name, self[name]) for name in self]


class Query(Mapping):
    """Like the queries of aiohttp, it repeats a key."""

    def __iter__(self):
        return iter(["size", "size"])

    def __len__(self):
        return 2

    def __getitem__(self, name):
        return "S"


def test_a_value_that_json_would_shorten_is_refused(client, bucket, name):
    for lossy in [{1: "a", "1": "b"}, {True: "a", "true": "b"}, {None: "a", "null": "b"}, OrderedDict({1.5: "a", "1.5": "b"})]:
        for value in (lossy, [{"deep": (lossy,)}]):
            for write in [
                lambda value: bucket.put("k", value),
                lambda value: bucket.update("k", lambda _: value),
                lambda value: bucket.change("k", {"set": value}),
                lambda value: client.batch([Put(name, "other", "v"), Put(name, "k", value)]),
                lambda value: client.batch([Change(name, "k", {"set": value})]),
            ]:
                with pytest.raises(ValueError, match="would be lost"):
                    write(value)
    with pytest.raises(ValueError, match="would be lost"):
        bucket.change("k", {"update": {7: {"increment": 1}, "7": {"increment": 2}}})
    assert list(bucket.list()) == []


def test_other_values_are_stored(bucket):
    for index, (value, stored) in enumerate(
        [
            ({1: "a", "2": "b", None: "c", 1.5: "d"}, {"1": "a", "2": "b", "null": "c", "1.5": "d"}),
            (MappingProxyType({"a": Counter("xx")}), {"a": {"x": 2}}),
            (namedtuple("Point", "x y")(1, 2**70), [1, 2**70]),
            (Form(size=["S", "M"]), {"size": "S"}),
            ([Form(size=["S", "M"])], [{"size": "S"}]),
            (Query(), {"size": "S"}),
        ]
    ):
        bucket.put(str(index), value)
        assert bucket.get(str(index)).json() == stored


def test_a_stored_value_with_a_repeated_name_can_be_read(bucket):
    bucket.put("k", '{"1":"a","1":"b"}')
    assert bucket.get("k").json() == {"1": "b"}
