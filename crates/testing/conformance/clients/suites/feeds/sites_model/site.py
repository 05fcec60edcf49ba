"""One site: a server of one machine, and its admin API."""

import json
import threading
import time
from pathlib import Path
from typing import Any

from harness import sigv4
from suites.operate.operator_model.machine import ADDRESS, PATIENCE_S, Machine, eventually, expect

from .features import Servers

SHORT_FEED_ENTRIES = 100
SHORT_DAY_S = 2
LINKS_PAUSE_S = 0.3
COMPARISON_PAUSE_S = 20
ADMIN_TOKEN = "the-admin-token-of-the-model-of-two-sites"


class Site(Machine):
    def __init__(self, home: Path, servers: Servers, database: str | None) -> None:
        super().__init__(home, drives=1, options=set(), zone="")
        self.servers = servers
        self.database = database
        # `None` while the server is down, because another server may then take its port.
        self.host: str | None = None
        self.admin_host = ""
        self._links: Any = []
        self._links_asked_at = 0.0
        self._links_lock = threading.Lock()
        self.environment["UNDERCROFT_ADMIN_TOKEN"] = ADMIN_TOKEN
        self._choose_database("first")
        # The model also runs version 0.3, which has neither `--small-feeds` nor the comparison.
        self.is_tunable = self.run("serve", "--small-feeds", "--help").returncode == 0
        self.has_small_windows = self.is_tunable and servers.has_small_windows

    def places(self) -> list[str]:
        return [f"--dir={self.drives[0]}"] if self.servers.has_short_days else super().places()

    def start(self) -> None:
        words = ["dev", "--nodes=1", f"--lifecycle-day={SHORT_DAY_S}s"] if self.servers.has_short_days else ["serve"]
        words += [f"--{face}-listen={ADDRESS}:0" for face in ("s3", "tables", "admin")]
        words += ["--console-listen=off", "--log-level=error", "--allow-outbound=127.0.0.1"]
        if self.servers.has_short_feeds:
            words.append(f"--feed-limit={SHORT_FEED_ENTRIES}")
        if self.has_small_windows:
            words.append("--small-feeds")
        if self.is_tunable:
            words.append(f"--compare-replicas={COMPARISON_PAUSE_S if self.servers.compares else 0}s")
        self.launch([self.binary(), *words, *self.places()], self.environment)
        self.await_banner()
        self.admin_host = self.endpoint("Admin")
        eventually(lambda: expect(self.try_admin("GET", "/readyz").status == 200, f"{self.name} is not ready"))
        self.host = self.endpoint("S3")

    def stop(self) -> None:
        self.host = None
        super().stop()

    def kill(self) -> None:
        self.host = None
        super().kill()

    def restore(self, backup: Path) -> None:
        self.stop()
        self._choose_database("restored")
        self.attempt("meta", "restore", backup, "--yes")
        self.start()
        # Lifecycle rests until then.
        self.ask("meta", "reconcile", "--yes")

    def new_key(self) -> sigv4.Identity:
        key = self.ask("key", "create", "--root")
        return sigv4.Identity(key["access_key_id"], key["secret_access_key"])

    def try_admin(self, method: str, path: str, **fields: object) -> sigv4.Response:
        headers = {"authorization": f"Bearer {ADMIN_TOKEN}"}
        if method == "GET":
            query = [(name, str(value)) for name, value in fields.items() if value]
            request = sigv4.Request(method, path, query, headers)
        else:
            request = sigv4.Request(method, path, (), headers, json.dumps(fields).encode())
        return sigv4.ask(self.admin_host, request, PATIENCE_S)

    def admin(self, method: str, path: str, **fields: object) -> Any:
        answer = self.try_admin(method, path, **fields)
        assert answer.status < 300, f"{self.name}: {method} {path}: {answer.status} {answer.body!r}"
        return json.loads(answer.body or "null")

    def links(self) -> Any:
        """Rounds that wait together share one request, which begins after their calls."""
        called_at = time.monotonic()
        with self._links_lock:
            if self._links_asked_at <= called_at:
                time.sleep(max(0, self._links_asked_at + LINKS_PAUSE_S - time.monotonic()))
                self._links_asked_at = time.monotonic()
                self._links = self.admin("GET", "/v1/replication")
            return self._links

    def scan_for_expiry(self) -> None:
        steps = self._lifecycle_worker()["steps"]
        self.admin("POST", "/workers/lifecycle/run")

        def has_scanned() -> None:
            worker = self._lifecycle_worker()
            expect(worker["steps"] > steps + 1 and worker["state"] == "idle", worker)

        eventually(has_scanned)

    def _lifecycle_worker(self) -> Any:
        return next(it for it in self.admin("GET", "/workers")["workers"] if it["name"] == "lifecycle")

    def _choose_database(self, stage: str) -> None:
        if self.database:
            name = f"{self.home.parent.name}_{self.name}_{stage}".lower()
            self.environment["UNDERCROFT_METADATA"] = self.database.replace("SITE", name)
