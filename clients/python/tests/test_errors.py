"""An error keeps its meaning when it is copied or rebuilt."""

import copy
import json
import pickle

import pytest
from atoll import AtollError, BatchError, Change, Delete, Get, NotFoundError, Put, Touch
from scripted import Scene


def from_args(error):
    """What Celery does with the exception of a task."""
    return type(error)(*json.loads(json.dumps(error.args)))


COPIES = [copy.copy, copy.deepcopy, lambda error: pickle.loads(pickle.dumps(error))]


class OutOfStock(AtollError):
    def __init__(self, product):
        super().__init__(product, "out_of_stock")


def meaning(result):
    if not isinstance(result, AtollError):
        return result
    return type(result), result.args, repr(result), vars(result) | {"results": [meaning(one) for one in getattr(result, "results", ())]}


def facts(error):
    return type(error), error.args, error.detail, error.code, error.outcome, error.retryable, error.idempotency_key


def check_copies(error):
    for duplicate in COPIES:
        assert meaning(duplicate(error)) == meaning(error)
    assert facts(from_args(error)) == facts(from_args(from_args(error))) == facts(error)


def error_of(call):
    with pytest.raises(AtollError) as raised:
        call()
    assert raised.value.args == (str(raised.value),)
    check_copies(raised.value)
    return raised.value


def test_a_write_that_may_have_happened_stays_unknown(connect):
    with Scene() as scene:
        bucket = connect(scene.add([{"status": 200, "body": "a captive portal"}])).bucket("b")
        error = error_of(lambda: bucket.change("k", {"increment": 1}))
    rebuilt = from_args(error)
    assert (rebuilt.outcome, rebuilt.idempotency_key) == ("unknown", scene.requests[0].headers["idempotency-key"])
    assert rebuilt.code == "bad_answer"
    assert str(rebuilt) == f"bad_answer: {error.detail} (the write may have happened; idempotency key {error.idempotency_key})"
    assert AtollError(error.detail).outcome == BatchError(error.detail).outcome == "unknown"


@pytest.mark.parametrize("idempotency_key", ["", "50%25 (off)", "a (nothing was written", "a (nothing was written; idempotency key b"])
def test_no_detail_or_idempotency_key_passes_for_an_outcome(idempotency_key):
    error = AtollError("two\nlines (nothing was written; idempotency key a)", "timeout", outcome="unknown", retryable=True)
    error.idempotency_key = idempotency_key
    check_copies(error)


def test_refusals_and_subclasses_keep_their_attributes(connect, closed_port, bucket):
    bucket.put("k", "1", w="all")
    bucket.put("k", "2", w="all")
    calls = [lambda: bucket.put("k", "3", if_absent=True), bucket.get("k").json, bucket.get("absent").json, lambda: connect(closed_port).bucket("b").get("k")]
    rebuilt = [from_args(error_of(call)) for call in calls]
    assert [error.code for error in rebuilt] == ["precondition_failed", "siblings", "not_found", "unreachable"]
    assert {error.outcome for error in rebuilt} == {"not_applied"}


def test_a_batch_error_keeps_its_results_in_copies_and_out_of_its_message(client, bucket, name):
    bucket.put("siblings", b"\xff", meta={"a": "b"}, ttl=600, w="all")
    bucket.put("siblings", "text", w="all")
    bucket.put("plain", "text", w="all")
    bucket.change("counter", {"increment": 1}, w="all")
    reads = [Get(name, key) for key in ("siblings", "counter", "absent")]
    writes = [Put(name, "new", "v"), Delete(name, "old"), Touch(name, "missing", ttl=5), Change(name, "plain", {"increment": 1})]
    error = error_of(lambda: client.batch(reads + writes))
    assert (error.outcome, error.results[1].json(), error.results[-1].code) == ("unknown", 1, "wrong_type")
    assert from_args(error).results == ()


def test_errors_that_an_application_makes():
    for error, outcome in [
        (AtollError("why", "timeout"), "not_applied"),
        (AtollError("why", retryable=True), "not_applied"),
        (AtollError("why", outcome="unknown"), "unknown"),
        (AtollError("why"), "unknown"),
        (NotFoundError("why"), "not_applied"),
        (OutOfStock("why"), "not_applied"),
    ]:
        assert (error.detail, error.outcome, repr(error)) == ("why", outcome, f"{type(error).__name__}('why')")
        check_copies(error)


def test_an_application_can_add_to_the_args():
    error = AtollError("why", "timeout", outcome="unknown")
    error.args += ("during checkout",)
    assert error.args == (str(error), "during checkout")
    for duplicate in COPIES:
        assert meaning(duplicate(error)) == meaning(error)
    assert from_args(error).outcome == "unknown"
