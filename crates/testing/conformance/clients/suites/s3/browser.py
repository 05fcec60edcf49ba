"""Headless Chromium loads a page from the website endpoint, and uploads to buckets of another origin by presigned URL and by form."""

import contextlib
import http.server
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from typing import Any

from harness.cases import Case, main
from harness.common import boto, md5, unique
from suites.s3.s3_web import INDEX, WEBSITE, publish

LIMIT_S = 120
# The page gives each attempt's status and ETag to the test, or the name of the browser's refusal.
PAGE = """<!doctype html><link rel="icon" href="data:,"><script type="module">
const plan = await (await fetch("plan.json")).json(), outcomes = {};
for (const [name, {url, fields}] of Object.entries(plan.uploads)) {
  let request = {method: "PUT", body: new Blob([name], {type: "image/png"})};
  if (fields) {
    const form = new FormData();
    Object.entries(fields).forEach(([field, value]) => form.append(field, value));
    form.append("file", request.body, "picture.png");
    request = {method: "POST", body: form};
  }
  outcomes[name] = await fetch(url, request).then(reply => [reply.status, reply.headers.get("ETag")], error => error.name);
}
await fetch(plan.report, {method: "POST", mode: "no-cors", body: JSON.stringify(outcomes)});
</script>"""
FLAGS = [
    *"--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking".split(),
    *"--disable-component-update --disable-sync --disable-dev-shm-usage --no-proxy-server".split(),
    # No name but the test's own resolves.
    "--host-resolver-rules=MAP *.localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    # Chromium does not start as root with its sandbox.
    *(["--no-sandbox"] if os.geteuid() == 0 else []),
]


class ReportServer(http.server.HTTPServer):
    timeout = 0.2
    outcomes: dict[str, Any] | None = None


class ReportHandler(http.server.BaseHTTPRequestHandler):
    # A browser may open a connection that it never uses.
    timeout = 5

    def do_POST(self) -> None:
        self.server.outcomes = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.send_response(204)
        self.end_headers()


def browse(url: str, reports: ReportServer) -> dict[str, Any]:
    """Opens `url` and waits for the page's report."""
    chromium = shutil.which("chromium")
    assert chromium, "chromium is missing: run `cargo xtask setup`"
    # The path of Chromium's socket must be short, and the test's own folder may not be.
    with tempfile.TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as home:
        command = [chromium, *FLAGS, f"--user-data-dir={home}", url]
        env = os.environ | {"TMPDIR": home, "DBUS_SYSTEM_BUS_ADDRESS": "disabled:", "DBUS_SESSION_BUS_ADDRESS": "disabled:"}
        browser = subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL, start_new_session=True)
        try:
            deadline = time.monotonic() + LIMIT_S
            while reports.outcomes is None:
                assert browser.poll() is None and time.monotonic() < deadline, f"no report; Chromium's exit status is {browser.poll()}"
                reports.handle_request()
            return reports.outcomes
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(browser.pid, signal.SIGKILL)
            browser.wait()


class Browser(Case):
    def test_uploads_from_another_origin(self) -> None:
        origin = f"http://{self.bucket}.localhost:{WEBSITE.rpartition(':')[2]}"
        allowed, other_origin, no_rule = buckets = [unique() for _ in range(3)]
        for bucket, origins in zip(buckets, [[origin], ["http://other.localhost"], []]):
            self.s3.create_bucket(Bucket=bucket)
            rule = {"AllowedOrigins": origins, "AllowedMethods": ["PUT", "POST"], "AllowedHeaders": ["content-type"], "ExposeHeaders": ["ETag"]}
            if origins:
                self.s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
        version_2 = boto(signature_version="s3")

        def put(bucket: str, key: str, s3: Any = self.s3, kind: str = "image/png") -> dict[str, str]:
            return {"url": s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": key, "ContentType": kind})}

        stored = {
            "put": put(allowed, "put"),
            "put-2": put(allowed, "put-2", version_2),
            "form": self.s3.generate_presigned_post(allowed, "form"),
            "form-2": version_2.generate_presigned_post(allowed, "form-2"),
        }
        failing = {
            "wrong type": put(allowed, "k", kind="text/plain"),
            "too long": self.s3.generate_presigned_post(allowed, "k", Conditions=[["content-length-range", 0, 1]]),
        }
        blocked = {
            "other origin": put(other_origin, "k"),
            "no rule": put(no_rule, "put"),
            "form without a rule": self.s3.generate_presigned_post(no_rule, "form"),
        }
        publish(self.s3, self.bucket)
        self.s3.put_bucket_website(Bucket=self.bucket, WebsiteConfiguration=INDEX)
        self.put("app/index.html", PAGE.encode(), ContentType="text/html")
        with ReportServer(("127.0.0.1", 0), ReportHandler) as reports:
            plan = {"uploads": stored | failing | blocked, "report": f"http://127.0.0.1:{reports.server_port}/"}
            self.put("app/plan.json", json.dumps(plan).encode())
            outcomes = browse(f"{origin}/app", reports)

        expected = {name: [204 if "form" in name else 200, f'"{md5(name.encode())}"'] for name in stored}
        expected |= {"wrong type": [403, None], "too long": [400, None]} | dict.fromkeys(blocked, "TypeError")
        self.assertEqual(outcomes, expected)
        self.assertEqual(self.keys(Bucket=allowed), sorted(stored))
        self.assertEqual(self.keys(Bucket=other_origin), [])
        # A browser sends a form without a preflight, and only hides the reply.
        self.assertEqual(self.keys(Bucket=no_rule), ["form"])


if __name__ == "__main__":
    main()
