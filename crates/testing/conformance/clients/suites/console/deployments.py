"""The console under `undercroft serve`. tests/console.rs runs one step at a time, and changes the cluster between them."""

import base64
import html
import json
import os
import re
import shutil
import socket
import subprocess
import tempfile
import unittest
import urllib.parse
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.console.harness import (
    CONSOLE,
    ROOT,
    Page,
    Visitor,
    admin,
    allow,
    client,
    main,
    new_user,
    wait_for,
)

REPOSITORY = Path(__file__).resolve().parents[6]
PASSWORD = "the password of ann"
ANN = {"kind": "user", "name": "ann"}
COOKIES = Path("cookies.json")
NGINX = """daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    server {{ listen {address}; {recipe} }}
}}"""


def with_password(visitor: Visitor) -> Page:
    return visitor.submit(
        "/sign-in?with=password", "SignInWithPassword", user="ann", password=PASSWORD
    )


def make_ann_an_operator() -> None:
    client("iam").create_login_profile(UserName="ann", Password=PASSWORD)
    admin("POST", "/v1/operators", ANN)


def returning(console: str = CONSOLE) -> Visitor:
    """The browser of an earlier step."""
    visitor = Visitor(console=console)
    visitor.cookies = json.loads(COOKIES.read_text())
    return visitor


class Step(unittest.TestCase):
    def assert_shows(self, page: Page, text: str, status: int = 200) -> None:
        self.assertTrue(page.status == status and text in page.text, page)


class Machines(Step):
    """`CONSOLE` is the second of three machines."""

    def test_all_are_up(self) -> None:
        new_user("ann", allow("s3:*"))
        make_ann_an_operator()
        first, third = os.environ["UC_FIRST"], os.environ["UC_THIRD"]
        for is_kept in (False, True):
            ann = Visitor(console=first)
            with_password(ann)
            COOKIES.write_text(json.dumps(ann.cookies))
            for console in (first, CONSOLE, third):
                self.assertTrue(
                    returning(console).get("/cluster").text_of("verdict"), console
                )
            if not is_kept:
                returning().post("/account", "SignOut")
                self.assertEqual(
                    {
                        returning(it).get("/account").path
                        for it in (first, CONSOLE, third)
                    },
                    {"/sign-in"},
                )
        self.assert_shows(
            returning().submit("/cluster/tenants", "CreateTenant", name="audited"),
            "audited",
        )
        self.assert_shows(
            returning().submit("/buckets", "CreateBucket", name="photos"), "photos"
        )
        for log, words in [
            ("a.log", "console:SignInWithPassword"),
            ("b.log", "audited"),
            ("b.log", "s3:CreateBucket"),
        ]:
            line = wait_for(
                lambda log=log, words=words: [
                    it for it in Path(log).read_text().split("\n")[:-1] if words in it
                ],
                words,
            )[0]
            self.assertIn(":user/ann", line)
            self.assertNotIn(PASSWORD, Path(log).read_text())

    def test_the_first_is_lost(self) -> None:
        ann = returning()

        def names_the_machine() -> bool:
            page = ann.get("/cluster")
            self.assert_shows(page, "")
            return "Start the machine" in page.text_of("verdict")

        wait_for(names_the_machine, "the verdict")
        wait_for(lambda: "photos" in ann.get("/buckets").text, "the buckets")
        wait_for(lambda: with_password(Visitor()).path == "/buckets", "a new login")

    def test_the_quorum_is_lost(self) -> None:
        ann = returning()

        def names_the_metadata() -> bool:
            page = ann.get("/cluster")
            self.assert_shows(page, "")
            return "the metadata does not answer" in page.text_of("verdict")

        wait_for(names_the_metadata, "the verdict")
        # Each of these waits for the metadata first.
        listed = ann.get("/cluster/machines").links.values()
        details = [
            next(url for url in listed if f"/cluster/{kind}/" in url)
            for kind in ("machines", "drives")
        ]
        with ThreadPoolExecutor() as pool:
            *pages, buckets = pool.map(
                ann.get, [*details, "/cluster/backups", "/buckets"]
            )
        for page in pages:
            self.assert_shows(page, "metadata does not answer")
        self.assert_shows(buckets, "The metadata does not answer", 503)
        self.assertEqual(Visitor().get("/cluster").path, "/sign-in")


class Upgrade(Step):
    """The server uses TLS."""

    def test_before_finalize(self) -> None:
        new_user("ann")
        root = Visitor(ROOT)
        self.assert_shows(
            root.submit("/buckets", "CreateBucket", name="photos"), "photos"
        )
        refused = root.submit(
            "/access/user?name=ann", "SetUserPassword", password=PASSWORD
        )
        self.assertIn("undercroft upgrade finalize", refused.failure, refused)
        refused = root.submit("/access", "CreateUser", name="bob", password=PASSWORD)
        self.assertIn("undercroft upgrade finalize", refused.failure, refused)
        self.assertEqual(
            [user["UserName"] for user in client("iam").list_users()["Users"]], ["ann"]
        )
        self.assertIn(
            "undercroft upgrade finalize",
            str(admin("POST", "/v1/operators", ANN, expect=409)),
        )
        self.assertEqual(root.get("/cluster").status, 403)
        self.assertEqual(root.post("/account", "SignOut").path, "/sign-in")

    def test_after_finalize(self) -> None:
        make_ann_an_operator()
        fields = urllib.parse.urlencode(
            {"_action": "SignInWithPassword", "user": "ann", "password": PASSWORD}
        )
        ann = Visitor()
        cookie = ann.request("POST", "/sign-in", fields.encode(), follow=False).headers[
            "set-cookie"
        ]
        self.assertLessEqual(
            {"Secure", "HttpOnly", "SameSite=Lax"}, set(cookie.split("; "))
        )
        self.assertTrue(ann.get("/cluster").text_of("verdict"))

    def test_after_the_restore(self) -> None:
        ann = Visitor()
        with_password(ann)
        self.assert_shows(ann.get("/cluster/operators"), "user/ann")


class Proxy(Step):
    """The server's `--console-url` is `UC_PUBLIC`."""

    def start_nginx(self, upstream: str) -> str:
        [recipe] = re.findall(
            r"```nginx\n(.*?)```",
            (REPOSITORY / "docs/operate/console.md").read_text(),
            re.DOTALL,
        )
        public, folder = (
            urllib.parse.urlsplit(os.environ["UC_PUBLIC"]),
            tempfile.mkdtemp(),
        )
        Path(folder, "nginx.conf").write_text(
            NGINX.format(
                address=public.netloc,
                recipe=recipe.replace("http://127.0.0.1:9002", upstream),
            )
        )
        program = shutil.which("nginx") or str(REPOSITORY / ".servers/usr/sbin/nginx")
        nginx = subprocess.Popen(
            [program, "-p", folder, "-c", "nginx.conf", "-e", "stderr"]
        )
        self.addCleanup(nginx.wait)
        self.addCleanup(nginx.kill)

        def listens() -> bool:
            self.assertIsNone(nginx.poll())
            with socket.socket() as probe:
                return probe.connect_ex((public.hostname, public.port)) == 0

        wait_for(listens, "nginx")
        return public.geturl()

    def walk(self, upstream: str, bucket: str) -> None:
        """`Visitor` fails if a link, a form or a redirect leaves the path."""
        public = self.start_nginx(upstream)
        root = Visitor(console=public)
        page = root.submit(
            "/access/groups",
            "SignInWithKey",
            access_key=ROOT.key_id,
            secret_key=ROOT.secret,
        )
        self.assertEqual(page.url, f"{public}/access/groups")
        self.assert_shows(root.submit("/buckets", "CreateBucket", name=bucket), bucket)
        # Longer than nginx accepts by default.
        body = bytes(2 << 20)
        crc32 = urllib.parse.quote(
            base64.b64encode(zlib.crc32(body).to_bytes(4, "big")), safe=""
        )
        self.assert_shows(
            root.request(
                "PUT", f"/buckets/{bucket}/upload?key=a%2F%2Fb&crc32={crc32}", body
            ),
            "etag",
        )
        self.assertTrue(
            root.get(f"/buckets/{bucket}/download", key="a//b").body == body
        )
        shared = root.submit(f"/buckets/{bucket}/object?key=a%2F%2Fb", "ShareObject")
        self.assertIn(
            f"https://s3.example.com/{bucket}/a//b?", html.unescape(shared.html)
        )
        key = root.submit("/access", "CreateUser", name=bucket, key="on")
        for setting in (
            "AWS_ENDPOINT_URL=https://s3.example.com",
            "AWS_ENDPOINT_URL_DYNAMODB=https://tables.example.com",
        ):
            self.assert_shows(key, setting)

        admin("POST", "/v1/operators", {"kind": "root"})
        waiting, seen = [f"{public}/"], {f"{public}/"}
        while waiting:
            page = root.get(waiting.pop())
            self.assertEqual(page.status, 200, page)
            elements = (
                page.dom.all() if page.headers.get_content_type() == "text/html" else []
            )
            targets = {
                urllib.parse.urljoin(page.url, it[name])
                for it in elements
                for name in ("href", "src", "action")
                if it[name]
            }
            for target in targets:
                self.assertTrue(
                    target.startswith(f"{public}/"), f"{page.url} leads to {target}"
                )
                if (path := re.split("[?#]", target)[0]) not in seen:
                    seen.add(path)
                    waiting.append(target.split("#")[0])
        self.assertLessEqual(
            {
                f"{public}/assets/console.css",
                f"{public}/cluster/backups",
                f"{public}/buckets/{bucket}/settings",
            },
            seen,
        )

    def test_a_proxy_that_keeps_the_path(self) -> None:
        self.walk(CONSOLE, "kept")

    def test_a_proxy_that_removes_the_path(self) -> None:
        self.walk(f"{CONSOLE}/", "removed")


if __name__ == "__main__":
    main()
