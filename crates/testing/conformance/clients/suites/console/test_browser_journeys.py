"""A person's journeys in Chromium, by clicks and keys.

The server is `serve` with five drives, on this machine. `dev` would refill an empty drive unasked.
"""

import contextlib
import datetime
import http.server
import json
import re
import threading
import unittest
from collections.abc import Iterator
from pathlib import Path

from harness.console.chromium import PLAIN_HOST, Tab, launch
from harness.console.harness import CONSOLE, ENDPOINT, ROOT, Visitor, admin, client, data, exchange, main, unique, wait_for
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


def open_dialog(tab: Tab, form: str) -> None:
    tab.page.locator(f"[data-open='{form}']").first.click()


def confirm(tab: Tab) -> None:
    tab.follow(tab.page.locator("dialog[open] button.primary"))


class FirstVisit(unittest.TestCase):
    """Runs first: root is no operator yet."""

    def test_root_learns_how_to_see_the_cluster(self) -> None:
        tab = Tab(self.enterContext(launch()))
        tab.sign_in(ROOT)
        command = re.compile(r"undercroft operator add --tenant=\S+ --root")
        tab.follow(tab.page.get_by_role("link", name=re.compile("Cluster.*only for operators")))
        expect(tab.page.locator("#operator")).to_contain_text(command)
        self.assertEqual(tab.go("/cluster"), 403)
        expect(tab.page.get_by_role("main")).to_contain_text(command)
        self.assertEqual(tab.axe() + tab.faults, [])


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

    def test_a_queue_is_created_used_purged_and_deleted(self) -> None:
        sqs, name, body = client("sqs"), unique("jobs"), "resize <b>&\n grün.jpg "
        tab = self.root_at("Queues")
        tab.button("Create queue").click()
        tab.field("name").fill(name)
        tab.follow(tab.button("Create"))
        url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
        expect(tab.page.locator(".copyable").first).to_have_text(url)
        tab.button("Send message").click()
        tab.field("body").fill(body)
        tab.follow(tab.button("Send"))

        tab.follow(tab.page.get_by_role("link", name="View messages"))
        self.assertEqual(tab.page.locator("#messages pre").text_content(), body)
        [message] = sqs.receive_message(QueueUrl=url, VisibilityTimeout=0, MessageSystemAttributeNames=["All"])["Messages"]
        self.assertEqual((message["Body"], message["Attributes"]["ApproximateReceiveCount"]), (body, "1"))
        tab.follow(tab.page.get_by_role("link", name=name))

        tab.button("Purge queue").click()
        tab.field("confirm").fill(name)
        tab.follow(tab.button("Purge queue"))
        expect(tab.page.locator("#notice")).to_be_visible()
        self.assertNotIn("Messages", sqs.receive_message(QueueUrl=url))

        tab.button("Delete queue").click()
        tab.field("confirm").fill(name)
        tab.follow(tab.button("Delete queue"))
        self.assertEqual(tab.path, "/queues")
        self.assertRaises(sqs.exceptions.QueueDoesNotExist, sqs.get_queue_url, QueueName=name)

    def test_dead_letters_are_sent_back_and_the_page_follows_the_move(self) -> None:
        sqs = client("sqs")
        name = unique("jobs")
        dead = sqs.create_queue(QueueName=f"{name}-dead")["QueueUrl"]
        arn = sqs.get_queue_attributes(QueueUrl=dead, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        redrive = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 1})
        url = sqs.create_queue(QueueName=name, Attributes={"RedrivePolicy": redrive})["QueueUrl"]
        sqs.send_message(QueueUrl=url, MessageBody="job")
        for _ in range(2):
            sqs.receive_message(QueueUrl=url, VisibilityTimeout=0)
        tab = self.root_at("Queues")
        tab.go(f"/queues/queue?name={name}-dead")
        tab.button("Send messages back").click()
        dialog = tab.page.get_by_role("dialog")
        expect(dialog).to_contain_text("the 1 available message")
        tab.follow(dialog.get_by_role("button", name="Send messages back"))
        expect(tab.page.locator("#move")).to_contain_text("Done Moved 1 of 1 message", timeout=60_000)
        expect(tab.page.locator("#counts")).to_contain_text(re.compile(r"Available\s*0"))
        self.assertEqual([it["Body"] for it in sqs.receive_message(QueueUrl=url)["Messages"]], ["job"])

    def test_a_form_returns_to_its_section_and_a_dialog_keeps_its_buttons_in_view(self) -> None:
        name = unique("jobs")
        client("sqs").create_queue(QueueName=name)
        tab = self.new_tab()
        tab.sign_in(ROOT)
        tab.page.set_viewport_size({"width": 390, "height": 480})
        tab.go(f"/queues/queue?name={name}")
        tab.button("Change the settings").click()
        tab.field("DelaySeconds").fill("901")
        tab.follow(tab.button("Save"))
        for shown in (tab.page.locator("#failure"), tab.button("Save"), tab.button("Cancel")):
            expect(shown).to_be_in_viewport(ratio=1)

        tab.field("DelaySeconds").fill("120")
        tab.follow(tab.button("Save"))
        section = tab.page.locator("section").filter(has_text="Visibility timeout")
        expect(section.locator("#notice")).to_be_in_viewport(ratio=1)
        expect(section).to_contain_text("2 minutes")

    def test_a_time_names_the_zone_of_the_browser(self) -> None:
        bucket = new_bucket()
        client("s3").put_object(Bucket=bucket, Key="a", Body=b"")
        written = client("s3").head_object(Bucket=bucket, Key="a")["LastModified"]
        tab = Tab(self.browser, timezone_id="Asia/Kolkata")
        self.addCleanup(tab.context.close)
        tab.sign_in(ROOT)
        tab.go(f"/buckets/{bucket}")
        local = written.astimezone(datetime.timezone(datetime.timedelta(hours=5, minutes=30)))
        expect(tab.page.locator("tbody time")).to_have_text(f"{local:%Y-%m-%d %H:%M} GMT+5:30")

    def test_a_file_is_previewed_and_shared(self) -> None:
        bucket = new_bucket()
        client("s3").put_object(Bucket=bucket, Key="offer.txt", Body=b"ten lamps", ContentType="text/plain")
        tab = self.root_at("Buckets")
        tab.follow(tab.link(bucket))
        tab.follow(tab.link("offer.txt"))
        expect(tab.page.locator("#preview")).to_have_text("ten lamps")
        open_dialog(tab, "ShareObject")
        tab.field("seconds").select_option("900")
        confirm(tab)
        url = tab.page.locator("code").filter(has_text="X-Amz-Signature").inner_text()
        self.assertIn("X-Amz-Expires=900", url)
        self.assertEqual(exchange("GET", url, {}).body, b"ten lamps")

    def test_a_lifecycle_rule_and_a_public_prefix_are_set(self) -> None:
        s3, bucket = client("s3"), new_bucket()
        for key in ("public/a", "private/a"):
            s3.put_object(Bucket=bucket, Key=key, Body=b"text")
        tab = self.root_at("Buckets")
        tab.follow(tab.link(bucket))
        tab.follow(tab.link("Settings"))
        open_dialog(tab, "SaveLifecycleRule")
        tab.field("prefix").fill("logs/")
        tab.field("expire_days").fill("30")
        confirm(tab)
        expect(tab.page.locator("#failure")).to_contain_text("Delete 30 days after the upload.")
        tab.follow(tab.button("Activate the rule"))
        expect(tab.page.locator("#notice")).to_be_in_viewport()
        [rule] = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
        self.assertEqual((rule["Status"], rule["Filter"], rule["Expiration"]), ("Enabled", {"Prefix": "logs/"}, {"Days": 30}))

        open_dialog(tab, "AllowPublicRead")
        tab.field("prefix").fill("public/")
        confirm(tab)
        for key, status in (("public/a", 200), ("private/a", 403)):
            self.assertEqual(exchange("GET", f"{ENDPOINT}/{bucket}/{key}", {}).status, status, key)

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
        dialog.get_by_label("Bucket", exact=True).select_option(own)
        tab.follow(tab.button("Create user"))
        expect(tab.page.get_by_role("heading", level=1)).to_have_text(name)

        tab.follow(tab.button("Sign out"))
        tab.follow(tab.link("Password"))
        tab.page.get_by_label("User name").fill(name)
        tab.page.get_by_label("Password").fill(PASSWORD)
        tab.follow(tab.button("Sign in"))
        expect(tab.page.get_by_role("rowheader")).to_have_text([own])
        expect(tab.page.get_by_role("navigation", name="Sections").get_by_role("link")).to_have_text(["Buckets", "Access"])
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
        expect(tab.page.get_by_text("Use 3 to 63")).to_have_count(1)

        tab.page.keyboard.press("Backspace")
        with tab.page.expect_navigation():
            tab.page.keyboard.press("Enter")
        self.assertEqual(client("s3").get_bucket_versioning(Bucket=name)["Status"], "Enabled")

    def test_the_tabs_of_the_cluster_take_one_row_on_a_narrow_screen(self) -> None:
        tab = self.root_at("Cluster")
        tab.wear("narrow")
        tab.go("/cluster/log")
        tabs = tab.page.get_by_role("navigation", name="Views").get_by_role("link")
        self.assertEqual(len(set(tabs.evaluate_all("tabs => tabs.map(tab => tab.offsetTop)"))), 1)
        expect(tabs.last).to_be_in_viewport(ratio=1)
        self.assertEqual(tab.overflow(), [])

    def test_a_drive_is_replaced_while_the_page_follows_the_repair(self) -> None:
        s3, bucket, bodies = client("s3"), new_bucket(), {f"object-{seed}": data(200_000, seed) for seed in range(6)}
        for key, body in bodies.items():
            s3.put_object(Bucket=bucket, Key=key, Body=body)
        directory = Path(admin("GET", "/v1/drives")[-1]["path"])
        tab = self.root_at("Cluster")
        verdict = tab.page.locator("#verdict")
        # All five drives are on one file system.
        expect(verdict).to_contain_text("it would not survive the failure of one device")
        expect(verdict).to_contain_text("Fault tolerance: no device failure, although there is redundancy for 2 drives")
        expect(verdict).to_contain_text("5 drives share the device")
        status = admin("GET", "/v1/status")
        self.assertEqual((status["status"], status["drives_may_be_lost_now"], status["device_failure"]), ("healthy", 2, "not_tolerated"))
        self.assertTrue(0 < status["space"]["metadata_bytes"] < status["space"]["other_bytes"], status["space"])
        expect(tab.page.locator("#space")).to_contain_text(re.compile(r"Metadata[\d.]+ .?i?BOther files"))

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
        expect(verdict).to_have_attribute("data-status", "healthy")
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
