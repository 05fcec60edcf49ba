"""Crosses every route to data with a Deny, a disabled user, a presigned link, a quota and the audit log.

Each cell judges the reply and, apart from it, the tenant's whole state. Arguments select the rows whose names contain them.
"""

import collections
import concurrent.futures
import functools
import json
import os
import re
import sys
import traceback
from pathlib import Path
from typing import Any

from harness.console.harness import admin, wait_for
from harness.sigv4 import Response
from suites.access.routes import listed
from suites.access.routes.scene import Scene
from suites.access.routes.table import GROWS, READS, ROUTES, Route
from suites.access.routes.ways import Attempt

VENDOR_HEADERS = listed.vendor_headers()
DENIED = "AccessDenied|not authorized|Access Denied|may not|but not read it"
AuditLine = dict[str, Any]


def text_of(reply: Response) -> str:
    return str(reply.headers) + reply.body.decode(errors="replace")


class Row:
    def __init__(self, route: Route) -> None:
        self.route = route
        self.failures: list[str] = []
        # The scene of each cell that has run to its end, for the audit log.
        self.scenes: dict[str, Scene] = {}

    def run(self) -> None:
        way = self.route.way
        cells = {f"Deny {action}": functools.partial(self.deny, action) for action in self.route.actions.split()}
        if not way.no_user:
            cells["disabled user"] = self.disabled_user
        cells["quota"] = self.quota
        if not way.no_link:
            cells["link"] = self.link
        cells["control"] = self.control
        scene = None
        for name, cell in cells.items():
            try:
                scene = scene or Scene()
                scene.fill(self.route.shows)
                cell(scene)
                self.scenes[name] = scene
            except Exception as error:
                self.fail(name, str(error) if isinstance(error, AssertionError) else traceback.format_exc())
                scene = None
            if scene and scene.is_spent:
                scene = None

    def fail(self, cell: str, why: str) -> None:
        self.failures.append(f"{self.route.way.face} {self.route.name}, {cell}: {why}")

    def expect_refusal(self, scene: Scene, *attempts: Attempt, says: str | None = None) -> None:
        before = scene.known_state or scene.state()
        replies = [attempt() for attempt in attempts]
        assert scene.state() == before, f"the state has changed: {replies[0]}"
        scene.known_state = before
        for reply in replies:
            text = text_of(reply)
            assert self.route.effect is not READS or scene.fill(self.route.shows) not in text, f"the reply has the data: {reply}"
            # A batch, an archive or a page reports a refusal inside a 200.
            is_refusal = re.search(says or DENIED, text) or (not says and reply.status in (401, 403))
            assert is_refusal and reply.status < 500, f"the reply is not the refusal: {reply}"

    def expect_success(self, scene: Scene, attempt: Attempt) -> None:
        before = None if self.route.effect is READS else scene.known_state or scene.state()
        scene.known_state = None
        scene.is_spent = self.route.effect is not READS
        reply = attempt()
        assert reply.status < 400, f"refused: {reply}"
        if self.route.effect is READS:
            assert scene.fill(self.route.shows) in text_of(reply), f"the reply lacks the data: {reply}"
        elif reply.status == 202:
            wait_for(lambda: scene.state() != before, "the accepted change")
        else:
            assert scene.state() != before, f"the state has not changed: {reply}"

    def deny(self, action: str, scene: Scene) -> None:
        user = scene.new_user(denied_name(action))
        attempt = self.route.way.prepare(self.route.operation, scene, user)
        self.route.way.deny(scene, user, action)
        self.expect_refusal(scene, attempt)

    def disabled_user(self, scene: Scene) -> None:
        attempt = self.route.way.prepare(self.route.operation, scene, scene.new_user("leaver"))
        scene.s3("PUT /minio/admin/v3/set-user-status?accessKey=leaver&status=disabled")
        self.expect_refusal(scene, attempt)

    def quota(self, scene: Scene) -> None:
        attempt = self.route.way.prepare(self.route.operation, scene, scene.new_user("limited"))
        admin("POST", f"/v1/tenants/{scene.account}/quota", {"size": "0"})
        if self.route.effect is GROWS:
            self.expect_refusal(scene, attempt, says="quota")
        else:
            self.expect_success(scene, attempt)
        admin("DELETE", f"/v1/tenants/{scene.account}/quota")

    def link(self, scene: Scene) -> None:
        attempt = self.route.way.prepare_link(scene, scene.new_user("signer"))
        self.expect_refusal(scene, *(functools.partial(attempt, {name: "true"}) for name in VENDOR_HEADERS))
        self.expect_success(scene, lambda: attempt({}))

    def control(self, scene: Scene) -> None:
        self.expect_success(scene, self.route.way.prepare(self.route.operation, scene, scene.new_user("caller")))

    def audit(self, by_owner: dict[str, list[AuditLine]]) -> None:
        def decided(scene: Scene, user: str, decision: str) -> set[str]:
            caller = "anonymous" if self.route.way.no_user else f"arn:aws:iam::{scene.account}:user/{user}"
            lines = [it for it in by_owner[scene.account] if it.get("principal") == caller and it.get("request_id")]
            return {it["action"] for it in lines if it["decision"] == decision}

        for action in self.route.actions.split():
            scene = self.scenes.get(f"Deny {action}")
            if scene and not decided(scene, denied_name(action), "deny"):
                self.fail("audit", f"no line names the caller whom the Deny of {action} stopped")
        for cell, user in (("control", "caller"), ("link", "signer")):
            if not (scene := self.scenes.get(cell)):
                continue
            allowed = decided(scene, user, "allow")
            if missing := set((self.route.audited or self.route.actions).split()) - allowed:
                self.fail("audit", f"the {user} has lines for {sorted(allowed)}, and none for {sorted(missing)}")
            # Root only builds and reads the scene, with its own key.
            as_root = [it for it in by_owner[scene.account] if it.get("principal", "").endswith(":root")]
            if borrowed := [it for it in as_root if it.get("access_key") != scene.root.key_id]:
                self.fail("audit", f"the server acted as root: {borrowed[0]}")


def denied_name(action: str) -> str:
    return "denied-" + re.sub("[:+]", "-", action)


def decisions_by_owner() -> dict[str, list[AuditLine]]:
    """The log keeps its order, so it is complete once it has a last request."""
    path = Path(os.environ["UC_AUDIT_LOG"])
    last = Scene().s3("GET /").headers["x-amz-request-id"]
    wait_for(lambda: last in path.read_text(), "the audit log")
    by_owner = collections.defaultdict(list)
    for line in map(json.loads, path.read_text().split(last)[0].splitlines()[:-1]):
        assert line["event"] != "loss", line
        if line["event"] == "decision":
            by_owner[line.get("owner")].append(line)
    return by_owner


def main() -> None:
    rows = [Row(route) for route in ROUTES if any(word in f"{route.way.face} {route.name}" for word in sys.argv[1:] or [""])]
    # The threads overlap the waits for syncs and jobs.
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(Row.run, rows))
    decisions = decisions_by_owner()
    for row in rows:
        row.audit(decisions)
    failures = listed.gaps() + [failure for row in rows for failure in row.failures]
    print(*failures, f"ran {len(rows)} failed {len(failures)}", sep="\n")
    sys.exit(bool(failures))


main()
