"""A person's journeys in Chromium, by clicks and keys.

The server is `serve` with five drives, on this machine. `dev` would refill an empty drive unasked.
"""

import contextlib
import http.server
import re
import threading
import unittest
from collections.abc import Iterator
from pathlib import Path

from harness.console.chromium import PLAIN_HOST, Tab, launch
from harness.console.harness import CONSOLE, ROOT, Visitor, admin, client, data, exchange, main, unique, wait_for
from playwright.sync_api import Browser, expect

PASSWORD = "correct horse battery"
PREFIX = "/tools/storage"


class PathProxy(http.server.BaseHTTPRequestHandler):
    """Serves the console under PREFIX. It removes that path from requests, and rewrites no answer."""

    def forward(self) -> None:
        if not self.path.startswith(f"{PREFIX}/"):
            return self.send_error(502)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        reply = exchange(self.command, CONSOLE + self.path.removeprefix(PREFIX), dict(self.headers), body or None)
        self.send_response_only(reply.status)
        for name, value in reply.headers.items():
            if name.lower() not in ("connection", "transfer-encoding"):
                self.send_header(name, value)
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(reply.body)

    do_GET = do_POST = forward


@contextlib.contextmanager
def proxy() -> Iterator[str]:
    """Yields the console's address behind the proxy."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), PathProxy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{PLAIN_HOST}:{server.server_port}{PREFIX}"
        finally:
            server.shutdown()


def new_bucket() -> str:
    name = unique("bucket")
    client("s3").create_bucket(Bucket=name)
    return name


class Journeys(unittest.TestCase):
    browser: Browser

    @classmethod
    def setUpClass(cls) -> None:
        admin("POST", "/v1/operators", {"kind": "root"})
        root = Visitor(ROOT)
        wait_for(lambda: root.get("/cluster").status == 200, "the new operator")
        cls.browser = cls.enterClassContext(launch())

    def new_tab(self, console: str = CONSOLE) -> Tab:
        """A tab that must have no fault when the test ends."""
        tab = Tab(self.browser, console)
        self.addCleanup(tab.context.close)
        self.addCleanup(lambda: self.assertEqual(tab.faults, []))
        return tab

    def root_at(self, section: str) -> Tab:
        tab = self.new_tab()
        tab.sign_in(ROOT)
        tab.follow(tab.link(section))
        return tab

    def test_the_keyboard_signs_in_and_leads_to_the_page_that_was_asked_for(self) -> None:
        tab = self.new_tab()
        keys = tab.page.keyboard
        tab.go("/access/groups")
        self.assertEqual(tab.path, "/sign-in")
        tab.page.get_by_label("Access key").click()
        keys.type(ROOT.key_id)
        keys.press("Tab")
        keys.type(ROOT.secret)
        with tab.page.expect_navigation():
            keys.press("Enter")
        self.assertEqual(tab.path, "/access/groups")
        keys.press("Tab")
        expect(tab.link("Skip to the content")).to_be_focused()
        keys.press("Enter")
        keys.press("Tab")
        expect(tab.button("Create group")).to_be_focused()
        keys.press("Enter")
        expect(tab.field("name")).to_be_focused()
        keys.press("Escape")
        expect(tab.page.get_by_role("dialog")).to_have_count(0)
        expect(tab.button("Create group")).to_be_focused()

        tab.follow(tab.button("Sign out"))
        tab.go("/buckets")
        self.assertEqual(tab.path, "/sign-in")

    def test_an_item_is_edited(self) -> None:
        tables, table, key = client("dynamodb"), unique("stock"), {"article": {"S": "lamp <b>&"}}
        tab = self.root_at("Tables")
        tab.button("Create table").click()
        tab.field("name").fill(table)
        tab.field("partition").fill("article")
        tab.follow(tab.page.get_by_role("dialog").get_by_role("button", name="Create"))
        wait_for(lambda: tables.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE", "the table")
        # No double holds this number, so an editor that parsed the item in the browser would round it.
        serial = {"N": "12345678901234567890123"}
        tables.put_item(TableName=table, Item=key | {"colour": {"S": "red"}, "serial": serial})

        tab.follow(tab.link("Tables"))
        tab.follow(tab.link(table))
        tab.follow(tab.link("lamp <b>&"))
        editor = tab.page.get_by_label("Attributes")
        editor.fill(editor.input_value().replace('"red"', '"grün"'))
        tab.follow(tab.button("Save"))
        expect(tab.page.locator("#notice")).to_be_visible()
        stored = tables.get_item(TableName=table, Key=key, ConsistentRead=True)["Item"]
        self.assertEqual(stored, key | {"colour": {"S": "grün"}, "serial": serial})
        tab.follow(tab.link(table))
        expect(tab.page.get_by_role("row").filter(has_text="lamp")).to_contain_text("grün")

    def test_a_queue_is_created_used_and_purged(self) -> None:
        sqs, name, body = client("sqs"), unique("jobs"), "resize <b>&\n grün.jpg "
        tab = self.root_at("Queues")
        tab.button("Create queue").click()
        tab.field("name").fill(name)
        tab.follow(tab.button("Create"))
        url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
        tab.button("Send message").click()
        tab.field("body").fill(body)
        tab.follow(tab.button("Send"))

        tab.button("Look at messages").click()
        expect(tab.page.get_by_role("dialog")).to_contain_text("counts as a receipt")
        tab.follow(tab.button("Receive messages"))
        self.assertEqual(tab.page.locator("#received pre").text_content(), body)
        [message] = sqs.receive_message(QueueUrl=url, VisibilityTimeout=0, MessageSystemAttributeNames=["All"])["Messages"]
        self.assertEqual((message["Body"], message["Attributes"]["ApproximateReceiveCount"]), (body, "2"))

        tab.button("Purge queue").click()
        tab.field("confirm").fill(name)
        tab.follow(tab.button("Purge queue"))
        expect(tab.page.locator("#notice")).to_be_visible()
        self.assertNotIn("Messages", sqs.receive_message(QueueUrl=url))

    def test_a_new_user_sees_only_its_bucket(self) -> None:
        own, other, name = new_bucket(), new_bucket(), unique("ann")
        for bucket in (own, other):
            client("s3").put_object(Bucket=bucket, Key="report.txt", Body=b"figures")
        tab = self.root_at("Access")
        tab.button("Create user").click()
        dialog = tab.page.get_by_role("dialog")
        dialog.get_by_label("Name", exact=True).fill(name)
        dialog.get_by_label("Password").fill(PASSWORD)
        dialog.get_by_label("Read and write one bucket").check()
        dialog.get_by_label("Bucket", exact=True).fill(own)
        tab.follow(tab.button("Create user"))
        expect(tab.page.get_by_role("heading", level=1)).to_have_text(name)

        tab.follow(tab.button("Sign out"))
        tab.follow(tab.link("Password"))
        tab.page.get_by_label("User name").fill(name)
        tab.page.get_by_label("Password").fill(PASSWORD)
        tab.follow(tab.button("Sign in"))
        expect(tab.page.get_by_role("rowheader")).to_have_text([own])
        expect(tab.link("Cluster")).to_have_count(0)
        tab.follow(tab.link(own))
        expect(tab.link("report.txt")).to_be_visible()
        tab.follow(tab.link("Buckets"))
        tab.page.get_by_placeholder("Open a bucket by name").fill(other)
        tab.follow(tab.button("Open"))
        self.assertEqual(tab.path, f"/buckets/{other}")
        self.assertNotIn("report.txt", tab.page.content())
        self.assertEqual(tab.go("/cluster"), 403)

    def test_a_refused_form_keeps_what_was_typed_and_focuses_the_field(self) -> None:
        name = unique("kept")
        tab = self.root_at("Buckets")
        tab.button("Create bucket").click()
        tab.page.keyboard.type(f"{name}!")
        tab.page.get_by_label("Keep versions").check()
        tab.follow(tab.button("Create"))
        field = tab.page.get_by_role("dialog").get_by_label("Name")
        expect(field).to_be_focused()
        expect(field).to_have_value(f"{name}!")
        expect(field).to_have_attribute("aria-invalid", "true")
        expect(field).to_have_accessible_description(re.compile("Use 3 to 63"))
        expect(tab.page.get_by_label("Keep versions")).to_be_checked()

        tab.page.keyboard.press("Backspace")
        with tab.page.expect_navigation():
            tab.page.keyboard.press("Enter")
        self.assertEqual(client("s3").get_bucket_versioning(Bucket=name)["Status"], "Enabled")

    def test_a_drive_is_replaced_while_the_page_follows_the_repair(self) -> None:
        s3, bucket, bodies = client("s3"), new_bucket(), {f"object-{seed}": data(200_000, seed) for seed in range(6)}
        for key, body in bodies.items():
            s3.put_object(Bucket=bucket, Key=key, Body=body)
        directory = Path(admin("GET", "/v1/drives")[-1]["path"])
        tab = self.root_at("Cluster")
        verdict = tab.page.locator("#verdict")
        expect(verdict).to_contain_text("Your data is safe")

        # The pause keeps the repair from ending before the page has shown it.
        admin("POST", "/workers/repair/pause")
        self.addCleanup(admin, "POST", "/workers/repair/resume")
        # Deleting file by file would race with the server's writes.
        directory.rename(directory.with_name("failed-disk"))
        directory.mkdir(exist_ok=True)
        expect(verdict).to_contain_text(f"Check the drive {directory}")
        expect(verdict).to_have_attribute("data-status", "degraded")
        tab.follow(tab.link("Open the drive"))
        tab.follow(tab.link("Replace"))
        expect(tab.page.locator("#loss")).to_contain_text("No object is lost")
        tab.follow(tab.button("Replace the drive"))

        expect(verdict).to_contain_text(f"Wait until repair has refilled {directory}")
        expect(tab.page.locator("#work")).to_contain_text("to rebuild")
        tab.page.evaluate("window.isSameDocument = true")
        admin("POST", "/workers/repair/resume")
        expect(verdict).to_contain_text("Your data is safe")
        expect(tab.page.locator("#drive")).to_contain_text("It works.")
        self.assertTrue(tab.page.evaluate("window.isSameDocument"))
        self.assertEqual(admin("GET", "/v1/status")["under_replicated"], 0)
        for key, body in bodies.items():
            self.assertTrue(s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body, key)

    def test_the_console_works_behind_a_proxy_under_a_path(self) -> None:
        name = unique("proxied")
        tab = self.new_tab(self.enterContext(proxy()))
        tab.go("/")
        self.assertEqual(tab.path, "/sign-in")
        tab.sign_in(ROOT)
        self.assertEqual({cookie["path"].rstrip("/") for cookie in tab.context.cookies()}, {PREFIX})
        tab.follow(tab.link("Buckets"))
        tab.button("Create bucket").click()
        tab.field("name").fill(name)
        tab.follow(tab.button("Create"))
        tab.follow(tab.link("Settings"))
        self.assertEqual(tab.path, f"/buckets/{name}/settings")
        tab.button("Add tag").click()
        tab.page.keyboard.type("team")
        tab.page.keyboard.press("Tab")
        tab.page.keyboard.type("design")
        with tab.page.expect_navigation():
            tab.page.keyboard.press("Enter")
        self.assertEqual(client("s3").get_bucket_tagging(Bucket=name)["TagSet"], [{"Key": "team", "Value": "design"}])

        tab.follow(tab.link("Cluster"))
        with tab.page.expect_response(lambda reply: reply.request.resource_type == "fetch") as refresh:
            pass
        self.assertEqual((refresh.value.url, refresh.value.status), (f"{tab.console}/cluster", 200))
        tab.follow(tab.button("Sign out"))
        self.assertEqual((tab.path, tab.context.cookies()), ("/sign-in", []))


if __name__ == "__main__":
    main()
