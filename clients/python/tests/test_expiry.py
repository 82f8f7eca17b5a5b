"""An expiry that was asked for outlasts the bucket's TTL, and other values keep sliding."""

import time
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from atoll import Bucket, Client, Put
from cluster import Cluster

DAY = timedelta(days=1)
BUCKET_TTL = 30 * DAY


def check_updates(bucket: Bucket, key: str, days: int | None, slides: bool) -> None:
    first = bucket.get(key).expires_at
    assert (first and round((first - datetime.now(UTC)) / DAY)) == days, key
    for value in "2", "3":
        time.sleep(0.005)
        bucket.update(key, lambda _, value=value: value)
    last = bucket.get(key)
    assert last.text == "3"
    assert last.expires_at > first if slides else last.expires_at == first, key
    bucket.update(key, lambda _: "4", ttl=2 * DAY)
    assert round((bucket.get(key).expires_at - datetime.now(UTC)) / DAY) == 2, key


@pytest.mark.parametrize("flags", [[], ["--delete-wins"]])
def test_the_ttl_of_a_bucket_is_only_a_default(cluster: Cluster, client: Client, bucket: Bucket, flags: list[str]) -> None:
    cluster.set_ttl(bucket.name, int(BUCKET_TTL.total_seconds()), *flags)
    now = datetime.now(UTC)
    rows: list[tuple[str, dict[str, Any], int | None]] = [
        ("default", {"expires_at": None}, 30),
        ("short", {"ttl": DAY}, 1),
        ("long", {"expires_at": now + 90 * DAY}, 90),
        ("equal", {"expires_at": now + BUCKET_TTL}, 30),
        ("never", {"expires_at": "never"}, None),
        ("both", {"ttl": DAY, "expires_at": "never"}, 1),
    ]
    for name, arguments, days in rows:
        bucket.put(name, "1", **arguments)
        client.batch([Put(bucket.name, f"batch-{name}", "1", **arguments)])
        for key in name, f"batch-{name}":
            check_updates(bucket, key, days, slides=name == "default")


def test_an_expiry_is_a_time_or_never(bucket: Bucket) -> None:
    for expires_at in "soon", "", 5:
        with pytest.raises(ValueError, match="expires_at must be"):
            bucket.put("k", "v", expires_at=expires_at)
