"""The schemas of /openapi.json agree with a real cluster."""

import json
import uuid
from typing import Any

import httpx
import pytest
from document import VALUES, Document

FIELDS: list[object] = [{"increment": -(2**63)}, {"add": ["b", "a"], "remove": ["c"]}, {"add": []}, {"set": None}, {"set": {"any": [1.5]}}]
MAP = {"update": {str(name): field for name, field in enumerate(FIELDS)}, "drop": ["x"]}
DEEPEST = {"update": {"a": {"update": {"b": {"update": {"c": MAP, "empty": {"update": {}}}}}}}}
CHANGES = [*FIELDS, MAP, DEEPEST, {"update": {}}]
NO_CHANGES = [
    {},
    [],
    {"increment": 1.5},
    {"increment": 1, "add": []},
    {"add": [1]},
    {"add": None},
    {"add": ["a"], "drop": ["a"]},
    {"set": 1, "more": 1},
    {"update": {"a": 1}},
    {"update": {"a": {"update": {"b": 1}}}},
    {"update": {"a": {"update": {}, "increment": 1}}},
]


@pytest.mark.parametrize("change", CHANGES, ids=json.dumps)
def test_a_change_and_its_responses(http: httpx.Client, document: Document, change: object) -> None:
    path = f"/v1/kv/things/{uuid.uuid4()}"
    changed = http.post(f"{path}?return_body&ttl_s=9999", json=change)
    assert changed.status_code == 200 and changed.headers["x-atoll-type"] in VALUES
    for response in changed, http.get(path), http.get(f"{path}?as_change"), http.patch(f"{path}?expiry=never&return_body"), http.delete(path), http.get(path):
        document.check(response)


@pytest.mark.parametrize("change", NO_CHANGES, ids=json.dumps)
def test_the_schema_refuses_what_the_router_refuses(http: httpx.Client, document: Document, change: object) -> None:
    assert http.post("/v1/kv/things/refused", json=change).status_code == 422
    assert not document.validator("Change").is_valid(change)


def test_the_lines_of_a_batch(http: httpx.Client, document: Document) -> None:
    def send(lines: list[dict[str, object]]) -> list[dict[str, Any]]:
        body = "\n".join(json.dumps({"bucket": "lines", "key": str(key), **line}) for key, line in enumerate(lines))
        response = http.post("/v1/batch", content=body, headers={"Content-Type": "application/x-ndjson", "X-Atoll-Repeated": "true"})
        document.check(response)
        results = [json.loads(line) for line in response.text.splitlines()]
        assert {name for result in results for name in result} <= set(document.components["schemas"]["BatchAnswerLine"]["properties"])
        return results

    assert send([{"op": "change", "change": change} for change in CHANGES]) == [{"status": 204}] * len(CHANGES)
    for result in send([{"op": "get"} for _ in CHANGES]):
        document.validator(VALUES[result["type"]]).validate(json.loads(result["value"]))
    assert send([{"op": "change", "change": {"drop": ["a"]}}])[0]["code"] == "wrong_type"
    assert not document.validator("BatchLine").is_valid({"op": "change", "bucket": "lines", "key": "0", "change": {}})
