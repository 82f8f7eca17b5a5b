"""Compares requests for objects, and their responses, with /openapi.json."""

import json
from typing import Any

import httpx
from jsonschema import Draft202012Validator

# Headers of HTTP itself, and those that OpenAPI describes as media types or security schemes.
IMPLIED = {"accept", "accept-encoding", "authorization", "connection", "content-length", "content-type", "date", "host", "transfer-encoding", "user-agent"}
VALUES = {"counter": "CounterValue", "set": "SetValue", "map": "MapValue", "register": "TypedValue"}


class Document:
    def __init__(self, description: dict[str, Any]) -> None:
        self.paths = description["paths"]
        self.components = description["components"]

    def validator(self, schema: dict[str, Any] | str) -> Draft202012Validator:
        """Takes a schema, or the name of one."""
        root = {"$ref": f"#/components/schemas/{schema}"} if isinstance(schema, str) else schema
        return Draft202012Validator({**root, "components": self.components})

    def check(self, response: httpx.Response) -> None:
        """Fails if the response or its request has a status, a header or JSON that is not described."""
        request = response.request
        route = {2: "/v1/batch", 3: "/v1/kv/{bucket}"}.get(request.url.path.count("/"), "/v1/kv/{bucket}/{key}")
        operation = self.paths[route][request.method.lower()]
        unknown = {*request.headers, *request.url.params} - IMPLIED - {parameter["name"].lower() for parameter in operation["parameters"]}
        assert not unknown, f"the request has the parameters {unknown}"
        self.check_body(operation.get("requestBody", {}), request)
        described = operation["responses"][str(response.status_code)]
        unknown = set(response.headers) - IMPLIED - set(described.get("headers", {}))
        assert not unknown, f"the response has the headers {unknown}"
        self.check_body(described, response)
        if kind := response.headers.get("x-atoll-type"):
            self.validator("Change" if "as_change" in request.url.params else VALUES[kind]).validate(response.json())

    def check_body(self, described: dict[str, Any], message: httpx.Request | httpx.Response) -> None:
        forms = described.get("content", {})
        if message.content and "application/octet-stream" not in forms:
            media_type = message.headers["content-type"].partition(";")[0]
            for text in message.content.splitlines() if media_type == "application/x-ndjson" else [message.content]:
                self.validator(forms[media_type]["schema"]).validate(json.loads(text))
