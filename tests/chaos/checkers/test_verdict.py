"""The checks in retries/verdict.py accept good histories and reject bad ones."""

from dataclasses import replace

import pytest

from tests.chaos.retries.verdict import LWW, NOT_APPLIED, SESSIONS, SIBLINGS, UNKNOWN, History, Write

pytestmark = pytest.mark.ci

PUT = Write("a", 0, 3)
DELETE_MEANWHILE = Write("", 1, 2, seen=["a"], read_at=1)
SAVE = Write("b", 4, 6, seen=["a"], read_at=4)
BLIND_PUT = Write("b", 4, 5)
BLIND_DELETE = Write("", 4.5, 5)
NEXT_PUT = Write("c", 7, 8)
STAYS = [("a deleted or replaced value stays", True)]
LOST = [("an acknowledged value is lost", True)]
UNORDERED = [("a value stays after a write with a fallback, or during a move", False)]


def findings(bucket: str, writes: list[Write], *final: str) -> list[tuple[str, bool]]:
    return list(History(bucket, writes).findings(final))


@pytest.mark.parametrize("bucket", [SIBLINGS, LWW, SESSIONS])
def test_rules_of_all_buckets(bucket: str) -> None:
    assert findings(bucket, [PUT, DELETE_MEANWHILE]) == []
    assert findings(bucket, [PUT, DELETE_MEANWHILE], "a") == STAYS
    assert findings(bucket, [replace(PUT, outcome=UNKNOWN), DELETE_MEANWHILE], "a") == STAYS
    assert findings(bucket, [PUT, replace(DELETE_MEANWHILE, outcome=UNKNOWN)], "a") == []
    assert findings(bucket, [PUT, BLIND_DELETE], "a") == STAYS
    assert findings(bucket, [replace(PUT, outcome=UNKNOWN), BLIND_DELETE], "a") == []
    assert findings(bucket, [PUT, SAVE], "b") == []
    assert findings(bucket, [PUT, SAVE], "a") == STAYS + LOST
    assert findings(bucket, [PUT, replace(SAVE, outcome=UNKNOWN)], "a", "b") == STAYS
    assert findings(bucket, [PUT, DELETE_MEANWHILE, NEXT_PUT]) == LOST
    assert findings(bucket, [PUT, BLIND_DELETE, NEXT_PUT]) == [("a value is missing after an earlier delete without a context", False)]
    assert findings(bucket, [PUT], "a", "a") == [("a put is stored twice", True)]
    assert findings(bucket, [replace(PUT, outcome=NOT_APPLIED)], "a") == [("a value was never written, or was refused", True)]


def test_only_strict_quorums_keep_the_order_with_fallbacks_and_moves() -> None:
    for delete in (replace(BLIND_DELETE, is_hinted=True), replace(BLIND_DELETE, is_during_move=True)):
        assert findings(SIBLINGS, [PUT, delete], "a") == UNORDERED
        assert findings(LWW, [PUT, delete], "a") == UNORDERED
        assert findings(SESSIONS, [PUT, delete], "a") == STAYS
    assert findings(LWW, [PUT, replace(DELETE_MEANWHILE, is_hinted=True, is_during_move=True)], "a") == STAYS
    assert findings(SIBLINGS, [replace(PUT, is_hinted=True), DELETE_MEANWHILE], "a") == STAYS


def test_a_put_without_a_context_replaces_no_sibling() -> None:
    assert findings(SIBLINGS, [PUT, BLIND_PUT], "a", "b") == []
    assert findings(SIBLINGS, [PUT, BLIND_PUT], "b") == LOST
    assert findings(LWW, [PUT, BLIND_PUT], "a") == STAYS + LOST


def test_a_logout_beats_a_concurrent_save() -> None:
    assert findings(SESSIONS, [PUT, SAVE, BLIND_DELETE], "b") == STAYS
    assert findings(LWW, [PUT, SAVE, BLIND_DELETE], "b") == []
