"""Calls every operation in the admin listener's OpenAPI document, and holds each request and answer against its schema.

Usage: admin_api.py EMPTY_DIRECTORY. The server is the first machine of a cluster and has a schedule of backups; a second one has
joined and is not running.
"""

import http.client
import json
import os
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

import boto3
from harness import common
from harness.waiting import eventually, expect
import jsonschema
from harness import sigv4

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
        needs_token = operation.get("security", api.document["security"]) == [{"token": []}]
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


def quotas(api: Api) -> None:
    api.call("POST /v1/tenants/{id}", "limited")
    for path, name in [("/v1/buckets/{id}/quota", "photos"), ("/v1/tenants/{id}/quota", "limited")]:
        for wrong in [None, {"size": -1}, {"size": "1,5GB"}, {"objects": 1.5}, {"requests": 0}]:
            api.call(f"POST {path}", name, wrong, expect=400)
        api.call(f"POST {path}", "nothing", {"size": 1}, expect=404)
        api.call(f"POST {path}", name, {"size": "1KiB"})
        both = api.call(f"POST {path}", name, {"objects": 5})
        assert (both["size"]["limit"], both["objects"]["limit"]) == (1024, 5) and api.call("GET /v1/quotas") == [both]
        assert api.call(f"DELETE {path}", name)["size"]["limit"] is None
    api.call("DELETE /v1/tenants/{id}", "limited")


def costs(api: Api) -> None:
    book = api.call("POST /v1/prices", body={"since": "2020-01-01", "prices": {"hot": ".2"}, "currency": "eur"})
    assert [period["prices"]["hot"] for period in book["periods"]] == ["0.10", "0.20"]
    for wrong in [{}, {"hot": 0.1}, {"hot": "0,10"}, {"hott": "1"}]:
        api.call("POST /v1/prices", body={"prices": wrong}, expect=400)
    assert api.call("GET /v1/costs", query={"by": "bucket"})["currency"] == "EUR"
    api.call("GET /v1/costs", query={"tenant": "unknown"}, expect=404)
    export = api.call("GET /v1/costs/focus", query={"month": "2020-01"})
    assert "BilledCost" in export["csv"] and "the history begins" in export["notes"][0], export
    assert api.call("DELETE /v1/prices/{id}", "2020-01-01") == api.call("GET /v1/prices")
    api.call("DELETE /v1/prices/{id}", "2020-01-01", expect=404)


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
    assert api.call("POST /v1/keys/{id}", "app@acme", {"tenant": "acme", "secret": "not-a-secret"})[0]["id"] == "app@acme"
    api.call("POST /v1/keys/{id}", "app@acme", {"secret": "not-a-secret"}, expect=409)
    api.call("DELETE /v1/keys/{id}", "app@acme")
    assert api.call("DELETE /v1/tenants/{id}", "acme") == tenant
    api.call("GET /v1/tenants/{id}", "acme", expect=404)


def identities(api: Api) -> None:
    document = json.dumps({"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}})
    url = "https://idp.example.com/realm"

    def change(route: str, name: str = "", expect: int = 200, **body: Any) -> Any:
        return api.call(route, urllib.parse.quote(name, safe=""), {"tenant": "other", **body}, expect)

    api.call("POST /v1/tenants/{id}/settings", "other", expect=400)
    assert api.call("POST /v1/tenants/{id}/settings", "other", {"uses_acls": True})["uses_acls"]
    arn = change("POST /v1/policies/{id}", "read", document=document)["arn"]
    assert change("POST /v1/policies/{id}/update", arn, document=document)["version"] == 2
    change("POST /v1/groups/{id}", "staff")
    assert change("POST /v1/users/{id}", "ann", policies=["read"], tags={"team": "a"})["policies"] == [arn]
    change("POST /v1/users/{id}", "ANN", 409)
    assert change("POST /v1/users/{id}/keys", "ann")["user"] == "ann"
    assert len(change("POST /v1/users/{id}/password", "ann")["password"]) == 32
    change("POST /v1/users/{id}/password", "ann", 400, password="short")
    assert change("DELETE /v1/users/{id}/password", "ann")["has_password"] is False
    staff = {"tenant": "other", "kind": "group", "name": "staff"}
    assert [added["name"] for added in api.call("POST /v1/operators", body=staff)["operators"]] == ["staff"]
    assert api.call("GET /v1/operators")["operators"][0]["kind"] == "group"
    assert api.call("POST /v1/operators/remove", body=staff)["operators"] == []
    assert change("POST /v1/groups/{id}/add", "staff", user="ann")["members"] == ["ann"]
    assert change("POST /v1/groups/{id}/remove", "staff", user="ann")["members"] == []
    [provider] = change("POST /v1/providers", url=url, client_ids=["app"])
    change("POST /v1/roles/{id}", "ci", 400, trust_provider=url)
    assert provider["arn"] in change("POST /v1/roles/{id}", "ci", trust_provider=url, trust_subjects=["repo:*"])["trust"]
    assert change("POST /v1/roles/{id}/update", "ci", trust_tenants=["other"], max_session_s=7200)["max_session_s"] == 7200
    change("POST /v1/policies/{id}/attach", "read", 400, user="ann", role="ci")
    assert change("POST /v1/policies/{id}/attach", "read", role="ci", boundary=True)["boundary"] == arn
    assert change("POST /v1/policies/{id}/detach", "read", role="ci", boundary=True)["boundary"] is None
    assert change("POST /v1/inline-policies/{id}", "own", group="staff", document=document)["inline_policies"] == {"own": document}
    assert change("DELETE /v1/inline-policies/{id}", "own", group="staff")["inline_policies"] == {}
    assert change("POST /v1/explain", caller="ann", action="s3:GetObject", resource="photos/k")["decision"] == "deny"
    change("DELETE /v1/users/{id}", "ann", 409)
    for noun, name, more in [("users", "ann", {"forced": True}), ("groups", "staff", {}), ("roles", "ci", {}), ("policies", "read", {})]:
        shown = api.call(f"GET /v1/{noun}/{{id}}", name, query={"tenant": "other"})
        assert shown["arn"] in [listed["arn"] for listed in api.call(f"GET /v1/{noun}", query={"tenant": "other"})]
        api.call(f"GET /v1/{noun}/{{id}}", name, expect=404)
        assert change(f"DELETE /v1/{noun}/{{id}}", name, **more) == {"removed": shown["arn"]}
    assert api.call("GET /v1/providers", query={"tenant": "other"}) == [provider]
    assert change("DELETE /v1/providers/{id}", url) == {"removed": provider["arn"]}


def tenants_are_no_operators(api: Api) -> None:
    """Every operation refuses every credential of a tenant, as a signature and as a bearer token, even with the policy `admin`."""
    api.call("POST /v1/users/{id}", "boss", {"policies": ["admin"]})
    arn = api.call("POST /v1/roles/{id}", "boss", {"policies": ["admin"], "trust_users": ["boss"]})["arn"]
    keys = [api.call("POST /v1/users/{id}/keys", "boss"), api.call("POST /v1/keys"), api.call("POST /v1/keys", body={"tenant": "other"})]
    sts = boto3.client("sts", aws_access_key_id=keys[0]["access_key_id"], aws_secret_access_key=keys[0]["secret_access_key"])
    session = sts.assume_role(RoleArn=arn, RoleSessionName="matrix")["Credentials"]
    signers = [(sigv4.Identity(key["access_key_id"], key["secret_access_key"]), {}) for key in keys] + [(common.ROOT, {})]
    signers.append((sigv4.Identity(session["AccessKeyId"], session["SecretAccessKey"]), {"x-amz-security-token": session["SessionToken"]}))
    host = urllib.parse.urlsplit(ADMIN).netloc
    for index, route in enumerate(route for route in api.operations if " /v1/" in route):
        method, path = route.replace("{id}", "boss").split(" ")
        for identity, headers in signers:
            assert sigv4.ask(host, sigv4.Request(method, path, (), headers, host=host).sign(identity)).status == 401, route
        for key in keys:
            # The server slows wrong tokens by address, so the clients have several addresses of loopback.
            connection = http.client.HTTPConnection(host, source_address=(f"127.0.0.{2 + index % 8}", 0))
            connection.request(method, path, headers={"Authorization": f"Bearer {key['bearer_token']}"})
            assert connection.getresponse().status == 401, route
            connection.close()


def usage(api: Api) -> None:
    for route in ["GET /v1/access/top", "GET /v1/access/idle", "GET /v1/access/advice"]:
        api.call(route, query={"limit": "5"})
        api.call(route, query={"limit": "0"}, expect=400)
        api.call(route, query={"bucket": "missing"}, expect=404)
    report = api.call("GET /v1/usage", query={"by": "tenant", "history": "day", "limit": "1"})
    assert report["by"] == "tenant" and len(report["rows"]) <= 1
    api.call("GET /v1/usage", query={"period": "2026-02-30"}, expect=400)
    api.call("GET /v1/usage", query={"tenant": "missing"}, expect=404)
    api.call("GET /v1/usage", query={"bucket": "missing"}, expect=404)


def trace_and_address(api: Api) -> None:
    assert api.call("POST /v1/one-address/disable") == api.call("GET /v1/one-address") == {"is_on": False}
    assert api.call("POST /v1/one-address/enable") == api.call("GET /v1/one-address") == {"is_on": True}
    for wrong in [{"statuses": ["4"]}, {"status": "404"}, {"cursor": 1}]:
        api.call("POST /v1/trace", body=wrong, expect=400)
    batch = api.call("POST /v1/trace", body={"statuses": ["404"]})
    common.ask(common.request("GET", "/missing/key").sign(common.ROOT))
    deadline = time.monotonic() + 120
    while not (requests := [it for machine in batch["machines"] for it in machine["requests"]]):
        assert time.monotonic() < deadline, batch
        batch = api.call("POST /v1/trace", body={"statuses": ["404"], "cursor": batch["cursor"]})
    assert requests[0]["code"] == "NoSuchBucket", requests


def kms_keys(api: Api) -> None:
    key = api.call("POST /v1/kms/keys/{id}", "app", {"tenant": "other"})
    assert api.call("GET /v1/kms/keys", query={"tenant": "other"}) == [key] and key["is_enabled"]
    assert api.call("GET /v1/kms/keys") == []
    api.call("POST /v1/kms/keys/{id}", "a+b", expect=400)
    api.call("POST /v1/kms/keys/{id}/disable", "app", expect=404)
    assert not api.call("POST /v1/kms/keys/{id}/disable", "app", {"tenant": "other"})["is_enabled"]
    assert api.call("POST /v1/kms/keys/{id}/enable", "app", {"tenant": "other"}) == key
    assert api.call("POST /v1/kms/rewrap")["wrapped_by"] == "keyring"


def reports(api: Api) -> None:
    common.boto().create_bucket(Bucket="billing")
    api.call("POST /v1/reports/{id}", "lake", {"sink": "s3://missing"}, expect=400)
    assert api.call("POST /v1/reports/{id}", "lake", {"sink": "s3://billing", "format": "parquet"})["sink"] == "s3://billing/"
    api.call("POST /v1/reports/{id}", "lake", {"sink": "s3://billing"}, expect=409)
    assert [report["name"] for report in api.call("GET /v1/reports")] == ["lake"]
    assert api.call("GET /v1/reports/{id}", "lake")["format"] == "parquet"
    api.call("DELETE /v1/reports/{id}", "lake")
    api.call("GET /v1/reports/{id}", "lake", expect=404)


def add_targets(api: Api) -> None:
    """This server stands in for the webhook and for the second site."""
    s3, key = common.boto(), {"access_key_id": common.ROOT.key_id, "secret_access_key": common.ROOT.secret}
    s3.create_bucket(Bucket="source")
    arn = api.call("POST /v1/event-targets/{id}", "hook", {"to": common.ENDPOINT})["arn"]
    api.call("POST /v1/event-targets/{id}", "hook", {"to": common.ENDPOINT}, expect=409)
    rules = {"TopicConfigurations": [{"TopicArn": arn, "Events": ["s3:ObjectCreated:*"]}]}
    s3.put_bucket_notification_configuration(Bucket="source", NotificationConfiguration=rules)
    assert [target["bucket"] for target in api.call("GET /v1/event-targets")] == ["source"]
    assert api.call("POST /v1/event-targets/{id}/replay", "hook", {"since": "1h"})[0]["changes"] == 0
    api.call("POST /v1/replication/{id}", "missing", {"url": f"{common.ENDPOINT}/replica", **key}, expect=404)
    api.call("POST /v1/replication/{id}", "source", {"url": f"{common.ENDPOINT}/replica", **key})
    assert [link["kind"] for link in api.call("GET /v1/replication")] == ["undercroft"]
    function = {"to": common.ENDPOINT, "s3_url": common.ENDPOINT}
    api.call("POST /v1/functions/{id}", "upper", function)
    api.call("POST /v1/functions/{id}", "upper", function, expect=409)
    assert [it["name"] for it in api.call("GET /v1/functions")] == ["upper"]
    taken = api.call("POST /v1/buckets/{id}/snapshots", "source", {"name": "first"})
    assert api.call("GET /v1/buckets/{id}/snapshots", "source")["snapshots"] == [taken]
    api.call("POST /v1/buckets/{id}/fork", "source", {"fork": "fork", "snapshot": "first"})
    api.call("POST /v1/buckets/{id}/snapshots/remove", "source", {"snapshot": "first"})


def remove_targets(api: Api) -> None:
    """Their secrets must open after the rotations."""
    api.call("POST /v1/replication/{id}/resync", "source", {})
    api.call("POST /v1/replication/{id}/fetch", "source", {})
    assert api.call("GET /v1/replication/{id}/verify", "source")["differences"] == []
    api.call("DELETE /v1/replication/{id}", "source")
    api.call("DELETE /v1/functions/{id}", "upper")
    api.call("DELETE /v1/event-targets/{id}", "hook")
    api.call("DELETE /v1/event-targets/{id}", "hook", expect=404)


def rotations(api: Api) -> None:
    for wrong in [None, {"tenant": "other", "keyring": True}, {"keyring": False}, {"keyring": True, "all": True}]:
        api.call("POST /v1/rotations", body=wrong, expect=400)
    for scope in [{"tenant": "other"}, {"all_tenants": True}]:
        api.call("POST /v1/rotations", body=scope)
    api.call("POST /v1/rewrite", expect=400)
    assert api.call("GET /v1/rewrite")["began_at_ms"] is None
    assert api.call("POST /v1/rotations", body={"keyring": True})[0]["of"] == "keyring"
    api.call("GET /v1/rotations")
    assert api.call("POST /v1/rotations", body={"all": True})[0]["of"] == "keyring"
    eventually(lambda: expect(api.attempt("POST /v1/rewrite")[0] == 200, "the new keys are not in use"))
    assert api.call("GET /v1/rewrite")["began_at_ms"] is not None


def shares(api: Api, folder: Path) -> None:
    assert api.call("GET /v1/key-shares")["opened_by"] == "one_drive"
    assert api.call("POST /v1/key-shares/disable")["state"] == "off"
    api.call("POST /v1/key-shares/enable", expect=400)
    for name in ("second-holder", "third-holder"):
        (folder / name).mkdir()
        api.call("POST /v1/drives", body={"path": str(folder / name)})
    subprocess.run([os.environ["UC_PROGRAM"], "key", "save", folder / "saved-keyring", "--meta", os.environ["UC_META"]], check=True)
    assert api.call("POST /v1/key-shares/enable")["state"] in ("changing", "on")
    assert api.call("GET /v1/exposed-secrets")["new_keys_at_ms"]


def drives(api: Api, directory: str) -> None:
    drive = api.call("POST /v1/drives", body={"path": directory})["id"]
    assert drive in [d["id"] for d in api.call("GET /v1/drives")]
    assert api.call("POST /v1/drives/{id}/tier", drive, {"tier": "cold"})["tier"] == "cold"
    assert [d["id"] for d in api.call("GET /v1/drives") if d["tier"] == "cold"] == [drive]
    api.call("POST /v1/drives/{id}/tier", drive, {"tier": "icy"}, expect=400)
    api.call("POST /v1/drives/{id}/dedicate", drive, expect=409)  # One drive would be left for objects.
    assert api.call("POST /v1/drives/{id}/dedicate", drive, {"undo": True})["wanted"] == "active"
    assert api.call("GET /v1/drives/{id}/loss", drive)["savable_objects"] == 0
    api.call("POST /v1/drives/{id}/replace", drive)
    api.call("POST /v1/drives/{id}/remove", drive, expect=409)
    for order, role in [("disable", "disabled"), ("enable", "active"), ("drain", "draining")]:
        assert api.call(f"POST /v1/drives/{{id}}/{order}", drive)["wanted"] == role
    assert [d["drive"] for d in api.call("GET /v1/status")["draining"]] == [drive]
    assert api.repeat("POST /v1/drives/{id}/remove", drive, {"forced": False}, until_not=409) == {"id": drive, "wanted": None}
    api.call("POST /v1/drives/{id}/drain", drive, expect=404)


def jobs(api: Api) -> None:
    deadline = time.monotonic() + 120
    while api.call("POST /workers/{name}/pause", "jobs")["state"] != "paused":
        assert time.monotonic() < deadline
        time.sleep(0.1)
    api.call("POST /v1/jobs/{id}/start", "nothing", expect=404)
    for order, state in [("start", "running"), ("cancel", "cancelled"), ("start", "running")]:
        assert api.call(f"POST /v1/jobs/{{id}}/{order}", "recount")["state"] == state
    running = [api.call("GET /v1/jobs/{id}", "recount")]
    assert api.call("GET /v1/jobs") == running
    while api.call("GET /v1/status")["jobs"] != running:
        assert time.monotonic() < deadline
    api.call("POST /workers/{name}/resume", "jobs")


def backups(api: Api) -> None:
    """The schedule writes its first backup at the start, and the second one only because it is asked to."""
    directory, deadline = Path(api.call("GET /v1/backups")["schedule"]["dir"]), time.monotonic() + 120

    def await_files(count: int) -> None:
        while api.call("GET /v1/backups")["schedule"]["next_in_s"] == 0 or len(list(directory.glob("*.backup"))) != count:
            assert time.monotonic() < deadline, list(directory.iterdir())
            time.sleep(0.1)

    await_files(1)
    assert api.call("POST /v1/backups")["error"] is None
    await_files(2)


def nodes_and_tokens(api: Api) -> None:
    token = api.call("POST /v1/tokens", body={"valid_s": 60, "label": "spare"})["id"]
    assert [t["used_by"] for t in api.call("GET /v1/tokens") if t["id"] == token] == [None]
    assert api.call("DELETE /v1/tokens/{id}", token) == {"revoked": token}
    api.call("DELETE /v1/tokens/{id}", token, expect=404)
    assert api.call("GET /v1/upgrade") == api.call("POST /v1/upgrade/finalize")
    assert all(period["failed"] <= period["requests"] for period in api.call("GET /v1/traffic")["periods"])
    assert api.call("POST /v1/encryption/disable") == api.call("GET /v1/encryption") == {"is_on": False}
    api.call("POST /v1/sealing", expect=400)
    assert api.call("POST /v1/encryption/enable") == api.call("GET /v1/encryption") == {"is_on": True}
    assert api.call("GET /v1/sealing")["began_at_ms"] is None
    assert api.call("POST /v1/sealing")["began_at_ms"] == api.call("GET /v1/sealing")["began_at_ms"]
    absent, running = (node["id"] for node in sorted(api.call("GET /v1/nodes"), key=lambda node: node["is_up"]))
    assert api.call("GET /v1/nodes/{id}", running)["drives"]
    assert not api.call("GET /v1/nodes/{id}/ok-to-stop", running)["ok_to_stop"]
    api.call("GET /v1/nodes/{id}/ok-to-stop", NO_ID, expect=404)
    assert api.call("GET /v1/nodes/{id}/loss", absent)["lost_objects"] == 0
    api.call("GET /v1/nodes/{id}", NO_ID, expect=404)
    api.call("GET /v1/nodes/{id}", "x", expect=400)
    api.call("POST /v1/nodes/{id}/accept-key", absent, {"key": "ab"}, expect=400)
    assert api.call("POST /v1/nodes/{id}/accept-key", absent, {"key": "ab" * 32})["id"] == absent
    assert api.call("GET /v1/authority")["generation"] == 0
    assert api.call("POST /v1/authority/rotate")["generation"] == 1
    for order, state in [("enable", "active"), ("drain", "draining"), ("disable", "disabled"), ("ban", "banned"), ("remove", "removed")]:
        assert api.call(f"POST /v1/nodes/{{id}}/{order}", absent)["state"] == state


def main() -> None:
    api = Api()
    the_validation_can_fail(api)
    access(api)
    trace_and_address(api)
    assert api.call("GET /v1/site") == {"pair": None} and api.call("GET /v1/site/kept") == {"kept": []}
    api.call("GET /v1/clock")
    assert api.call("POST /v1/clock/confirm")["is_believed"]
    assert api.call("POST /v1/log/level", body={"filter": "net=warn"}) == {"filter": "info,net=warn", "configured": "info"}
    api.call("POST /v1/log/level", body={"filter": "loud"}, expect=400)
    assert api.call("GET /v1/log/level")["filter"] == "info,net=warn"
    classes(api)
    costs(api)
    quotas(api)
    tenants_and_keys(api)
    identities(api)
    tenants_are_no_operators(api)
    kms_keys(api)
    usage(api)
    jobs(api)
    backups(api)
    nodes_and_tokens(api)
    drives(api, sys.argv[1])
    reports(api)
    add_targets(api)
    rotations(api)
    remove_targets(api)
    shares(api, Path(sys.argv[1]).parent)
    assert api.succeeded == set(api.operations), f"not called: {sorted(set(api.operations) - api.succeeded)}"


if __name__ == "__main__":
    main()
