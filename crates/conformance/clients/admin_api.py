"""Calls every operation in the admin listener's OpenAPI document, and holds each request and answer against its schema.

Usage: admin_api.py EMPTY_DIRECTORY. The server is the first machine of a cluster; a second one has joined and is not running.
"""

import json
import os
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from typing import Any

import common
import jsonschema

ADMIN = os.environ["UC_ADMIN"]
TOKEN = os.environ["UC_ADMIN_TOKEN"]
NO_ID = "00000000000000ff"


def send(method: str, path: str, body: Any, token: str | None) -> tuple[int, str, Any]:
    """The status, the media type and the decoded body of the answer."""
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    data = None if body is None else json.dumps(body).encode()
    try:
        answer = urllib.request.urlopen(urllib.request.Request(ADMIN + path, data, headers, method=method), timeout=120)
    except urllib.error.HTTPError as refusal:
        answer = refusal
    with answer:
        media_type, text = answer.headers.get_content_type(), answer.read().decode()
        return answer.status, media_type, json.loads(text) if media_type == "application/json" else text


def closed(schema: Any) -> Any:
    """`schema`, but refusing fields that it does not name. The published one allows them, so that releases can add fields."""
    if isinstance(schema, list):
        return [closed(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    strict = {key: closed(value) for key, value in schema.items()}
    return {"additionalProperties": False, **strict} if "properties" in schema else strict


class Api:
    """A client that validates against the document, and remembers which operations succeeded."""

    def __init__(self) -> None:
        self.document = closed(send("GET", "/openapi.json", None, None)[2])
        assert self.document["openapi"] == "3.1.0"
        for schema in self.document["components"]["schemas"].values():
            jsonschema.Draft202012Validator.check_schema(schema)
        paths = self.document["paths"].items()
        self.operations = {f"{method.upper()} {path}": operation for path, methods in paths for method, operation in methods.items()}
        self.succeeded: set[str] = set()

    def validate(self, value: Any, schema: dict[str, Any]) -> None:
        jsonschema.Draft202012Validator({**schema, "components": self.document["components"]}).validate(value)

    def attempt(self, route: str, name: str = "", body: Any = None, query: dict[str, str] | None = None, token: str | None = TOKEN) -> tuple[int, Any]:
        """Calls `route` with `name` as its path parameter."""
        operation, (method, path) = self.operations[route], route.split(" ")
        parameters = operation.get("parameters", [])
        for parameter in (p for p in parameters if p["in"] == "path"):
            path = path.replace("{%s}" % parameter["name"], name)
        assert "{" not in path and set(query or {}) <= {p["name"] for p in parameters if p["in"] == "query"}, route
        status, media_type, answer = send(method, path + (f"?{urllib.parse.urlencode(query)}" if query else ""), body, token)
        response = operation["responses"].get(str(status), operation["responses"]["default"])
        self.validate(answer, response["content"][media_type]["schema"])
        if status == 200:
            self.succeeded.add(route)
            if body is None:
                assert not operation.get("requestBody", {}).get("required"), route
            else:
                self.validate(body, operation["requestBody"]["content"]["application/json"]["schema"])
        return status, answer

    def call(self, route: str, name: str = "", body: Any = None, expect: int = 200, **more: Any) -> Any:
        status, answer = self.attempt(route, name, body, **more)
        assert status == expect, f"{route} {name} {body}: {status} instead of {expect}: {answer}"
        return answer

    def repeat(self, route: str, name: str = "", body: Any = None, *, until_not: int, **more: Any) -> Any:
        """Repeats the call while it is refused with the status `until_not`."""
        deadline = time.monotonic() + 120
        while (result := self.attempt(route, name, body, **more))[0] != 200:
            assert result[0] == until_not and time.monotonic() < deadline, f"{route}: {result}"
            time.sleep(0.2)
        return result[1]


def the_validation_can_fail(api: Api) -> None:
    node = api.call("GET /v1/nodes")[0]
    without_name = {field: value for field, value in node.items() if field != "name"}
    for wrong in [{**node, "extra": 1}, {**node, "is_up": None}, without_name]:
        try:
            api.validate([wrong], api.operations["GET /v1/nodes"]["responses"]["200"]["content"]["application/json"]["schema"])
        except jsonschema.ValidationError:
            continue
        raise AssertionError(f"{wrong} passed")


def access(api: Api) -> None:
    for route, operation in api.operations.items():
        needs_token = operation.get("security", api.document["security"]) != []
        assert needs_token == (" /v1/" in route), route
        if needs_token:
            api.call(route, "scrub", token=None, expect=401)
        else:
            # On a busy machine the metadata can miss the deadline of a health report.
            api.repeat(route, "scrub", token=None, until_not=503)
    assert set(api.call("GET /")["endpoints"]) == set(api.operations)
    assert "scrub" in api.call("POST /workers/{name}/run", "nothing", expect=404)["workers"]
    api.call("POST /workers/{name}/resume", "scrub")


def classes(api: Api) -> None:
    common.boto().create_bucket(Bucket="photos")
    assert [c["name"] for c in api.call("POST /v1/classes/{id}", "COLD", {"geometry": "1+0"})] == ["STANDARD", "COLD"]
    for wrong in [None, {"geometry": "8+8"}, {"geometry": "x"}, {"geometry": 1}, {"geometry": "1+0", "name": "WARM"}]:
        api.call("POST /v1/classes/{id}", "COLD", wrong, expect=400)
    assert api.call("POST /v1/buckets/{id}/class", "photos", {"class": "COLD"}) == {"bucket": "photos", "class": "COLD"}
    api.call("POST /v1/buckets/{id}/class", "nothing", {"class": "COLD"}, expect=404)
    api.call("DELETE /v1/classes/{id}", "COLD", expect=409)
    api.call("POST /v1/buckets/{id}/class", "photos", {"class": "STANDARD"})
    assert api.call("DELETE /v1/classes/{id}", "COLD") == api.call("GET /v1/classes")
    api.call("DELETE /v1/classes/{id}", "COLD", expect=404)


def tenants_and_keys(api: Api) -> None:
    tenant = api.call("POST /v1/tenants/{id}", "acme")
    api.call("POST /v1/tenants/{id}", "acme", expect=409)
    assert api.call("GET /v1/tenants/{id}", tenant["tenant"]) == tenant and tenant in api.call("GET /v1/tenants")
    key = api.call("POST /v1/keys", body={"tenant": "acme", "label": "backup"})["access_key_id"]
    api.call("POST /v1/keys", body={"tenant": "other"})
    assert len(api.call("GET /v1/keys")) == 2
    assert [k["id"] for k in api.call("GET /v1/keys", query={"tenant": "acme"})] == [key]
    assert api.call("POST /v1/keys/{id}/disable", key)[0]["is_disabled"]
    assert not api.call("POST /v1/keys/{id}/enable", key)[0]["is_disabled"]
    api.call("DELETE /v1/tenants/{id}", "acme", expect=409)
    api.call("DELETE /v1/keys/{id}", key)
    api.call("DELETE /v1/keys/{id}", key, expect=404)
    assert api.call("DELETE /v1/tenants/{id}", "acme") == tenant
    api.call("GET /v1/tenants/{id}", "acme", expect=404)


def kms_keys(api: Api) -> None:
    key = api.call("POST /v1/kms/keys/{id}", "app", {"tenant": "other"})
    assert api.call("GET /v1/kms/keys", query={"tenant": "other"}) == [key] and key["is_enabled"]
    assert api.call("GET /v1/kms/keys") == []
    api.call("POST /v1/kms/keys/{id}", "a+b", expect=400)
    api.call("POST /v1/kms/keys/{id}/disable", "app", expect=404)
    assert not api.call("POST /v1/kms/keys/{id}/disable", "app", {"tenant": "other"})["is_enabled"]
    assert api.call("POST /v1/kms/keys/{id}/enable", "app", {"tenant": "other"}) == key
    assert api.call("POST /v1/kms/rewrap")["wrapped_by"] == "keyring"


def rotations(api: Api) -> None:
    for wrong in [None, {"tenant": "other", "keyring": True}, {"keyring": False}]:
        api.call("POST /v1/rotations", body=wrong, expect=400)
    for scope in [{"tenant": "other"}, {"all_tenants": True}]:
        api.call("POST /v1/rotations", body=scope)
    assert api.call("POST /v1/rotations", body={"keyring": True})[0]["of"] == "keyring"
    api.call("GET /v1/rotations")


def drives(api: Api, directory: str) -> None:
    drive = api.call("POST /v1/drives", body={"path": directory})["id"]
    assert drive in [d["id"] for d in api.call("GET /v1/drives")]
    assert api.call("POST /v1/drives/{id}/tier", drive, {"tier": "cold"})["tier"] == "cold"
    assert [d["id"] for d in api.call("GET /v1/drives") if d["tier"] == "cold"] == [drive]
    api.call("POST /v1/drives/{id}/tier", drive, {"tier": "icy"}, expect=400)
    api.call("POST /v1/drives/{id}/replace", drive)
    api.call("POST /v1/drives/{id}/remove", drive, expect=409)
    for order, role in [("disable", "disabled"), ("enable", "active"), ("drain", "draining")]:
        assert api.call(f"POST /v1/drives/{{id}}/{order}", drive)["wanted"] == role
    assert [d["drive"] for d in api.call("GET /v1/status")["draining"]] == [drive]
    assert api.repeat("POST /v1/drives/{id}/remove", drive, {"forced": False}, until_not=409) == {"id": drive, "wanted": None}
    api.call("POST /v1/drives/{id}/drain", drive, expect=404)


def nodes_and_tokens(api: Api) -> None:
    token = api.call("POST /v1/tokens", body={"valid_s": 60, "label": "spare"})["id"]
    assert [t["used_by"] for t in api.call("GET /v1/tokens") if t["id"] == token] == [None]
    assert api.call("DELETE /v1/tokens/{id}", token) == {"revoked": token}
    api.call("DELETE /v1/tokens/{id}", token, expect=404)
    assert api.call("GET /v1/upgrade") == api.call("POST /v1/upgrade/finalize")
    assert api.call("GET /v1/sealing")["began_at_ms"] is None
    assert api.call("POST /v1/sealing")["began_at_ms"] == api.call("GET /v1/sealing")["began_at_ms"]
    absent, running = (node["id"] for node in sorted(api.call("GET /v1/nodes"), key=lambda node: node["is_up"]))
    assert api.call("GET /v1/nodes/{id}", running)["drives"]
    api.call("GET /v1/nodes/{id}", NO_ID, expect=404)
    api.call("GET /v1/nodes/{id}", "x", expect=400)
    for order, state in [("enable", "active"), ("drain", "draining"), ("disable", "disabled"), ("ban", "banned"), ("remove", "removed")]:
        assert api.call(f"POST /v1/nodes/{{id}}/{order}", absent)["state"] == state


def main() -> None:
    api = Api()
    the_validation_can_fail(api)
    access(api)
    api.call("GET /v1/clock")
    assert api.call("POST /v1/clock/confirm")["is_believed"]
    assert api.call("POST /v1/log/level", body={"filter": "net=warn"}) == {"filter": "info,net=warn", "configured": "info"}
    api.call("POST /v1/log/level", body={"filter": "loud"}, expect=400)
    assert api.call("GET /v1/log/level")["filter"] == "info,net=warn"
    classes(api)
    tenants_and_keys(api)
    kms_keys(api)
    nodes_and_tokens(api)
    drives(api, sys.argv[1])
    rotations(api)
    assert api.succeeded == set(api.operations), f"not called: {sorted(set(api.operations) - api.succeeded)}"


if __name__ == "__main__":
    main()
