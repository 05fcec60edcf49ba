"""The object browser in Chromium: uploads, deletions, downloads, and files that try to use the login."""

import contextlib
import hashlib
import tempfile
import zipfile
from pathlib import Path
from typing import Any

from harness.console import chromium
from harness.console.harness import (
    CONSOLE,
    ENDPOINT,
    ROOT,
    ConsoleCase,
    data,
    link,
    main,
    unique,
    wait_for,
)
from playwright.sync_api import Route, expect

MIB = 1 << 20
PLAIN = "//" + chromium.PLAIN_HOST


class Objects(ConsoleCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        # As on a LAN without HTTPS, where browsers offer the least.
        cls.tab = chromium.Tab(
            cls.enterClassContext(chromium.launch(chromium.WHOLE_BROWSER)),
            CONSOLE.replace("//127.0.0.1", PLAIN),
        )
        cls.tab.sign_in(ROOT)
        cls.page = cls.tab.page

    def setUp(self) -> None:
        super().setUp()
        self.bucket = unique()
        self.s3.create_bucket(Bucket=self.bucket)
        self.path = f"/buckets/{self.bucket}"
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.title = self.page.locator("#uploads-title")

    def tearDown(self) -> None:
        self.page.unroute_all(behavior="ignoreErrors")
        self.assertEqual(self.tab.take_faults(), [])

    def write(self, files: dict[str, bytes]) -> list[Path]:
        for name, body in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_bytes(body)
        return [self.folder / name for name in files]

    def choose(self, button: str, files: Any) -> None:
        with self.page.expect_file_chooser() as chooser:
            self.tab.button(button).click()
        chooser.value.set_files(files)

    def select(self, *names: str) -> None:
        for name in names:
            self.page.get_by_label(f"Select {name}", exact=True).check()

    def test_a_folder_is_chosen_and_another_dropped(self) -> None:
        files = {
            "trip/ü +&%.txt": b"one",
            "trip/day 1/empty": b"",
            "trip/day 1/photo.jpg": data(MIB),
        }
        dropped = {f"many/{index}": b"x" for index in range(105)}
        self.write(files | dropped)
        (self.folder / "many/nothing").mkdir()
        self.tab.go(link(self.path, prefix="in/"))
        self.choose("Upload folder", self.folder / "trip")
        expect(self.title).to_have_text("Uploaded 3 files")
        expect(self.tab.link("trip/")).to_be_visible()
        self.assertTrue({key[3:]: self.read(key) for key in self.keys()} == files)
        self.assertEqual(
            self.get("in/trip/day 1/photo.jpg")["ContentType"], "image/jpeg"
        )
        devtools = self.tab.context.new_cdp_session(self.page)
        for step in ("dragEnter", "dragOver", "drop"):
            load = {
                "items": [],
                "files": [str(self.folder / "many")],
                "dragOperationsMask": 1,
            }
            devtools.send(
                "Input.dispatchDragEvent",
                {"type": step, "x": 600, "y": 400, "data": load},
            )
        expect(self.title).to_have_text("Uploaded 106 files")
        self.assertCountEqual(
            [key[3:] for key in self.keys(Prefix="in/many/")],
            [*dropped, "many/nothing/"],
        )

    def test_200_mb_arrive_in_parts_although_one_fails(self) -> None:
        digest, file = hashlib.sha256(), self.folder / "film.bin"
        with file.open("wb") as sink:
            for index in range(20):
                digest.update(piece := data(10_000_000, index))
                sink.write(piece)
        self.tab.go(self.path)
        # A route of Playwright would copy every part through its own process.
        devtools = self.tab.context.new_cdp_session(self.page)
        devtools.send("Network.enable")
        devtools.send("Network.setBlockedURLs", {"urls": ["*&part=3"]})
        with self.page.expect_event("requestfailed"):
            self.choose("Upload files", file)
        devtools.detach()
        expect(self.title).to_have_text("Uploaded 1 file")
        self.tab.faults = [fault for fault in self.tab.faults if "&part=3" not in fault]
        stored = self.get("film.bin")
        self.assertTrue(stored["ETag"].endswith('-12"'), stored["ETag"])
        self.assertEqual(
            hashlib.sha256(stored["Body"].read()).digest(), digest.digest()
        )

    def test_an_upload_asks_before_it_replaces(self) -> None:
        self.put("taken", b"old")
        self.tab.go(self.path)
        self.choose(
            "Upload files",
            self.write({"taken": (new := data(12 * MIB)), "free": b"new"}),
        )
        expect(self.title).to_have_text("Uploaded 1 file; 1 file not uploaded")
        self.assertEqual((self.read("taken"), self.tab.axe()), (b"old", []))
        self.tab.button("Replace 1 object").click()
        expect(self.title).to_have_text("Uploaded 1 file")
        self.same(self.read("taken"), new)

    def test_cancelling_frees_the_parts(self) -> None:
        held: list[Route] = []
        self.tab.go(self.path)
        self.page.route("**/upload?*part=2", lambda route: held.append(route))
        with self.page.expect_response("**/upload?*part=1"):
            self.choose("Upload files", self.write({"big": data(17 * MIB)}))
        expect(self.page.locator("#uploads-detail")).to_contain_text(
            "16.0 MiB of 17.0 MiB"
        )
        self.tab.button("Cancel").click()
        expect(self.title).to_have_text("Cancelled after 0 files")
        wait_for(
            lambda: (
                self.page.title()
                and "Uploads" not in self.s3.list_multipart_uploads(Bucket=self.bucket)
            ),
            "the end of the upload",
        )
        self.assertEqual(self.keys(), [])

    def test_delete_undelete_and_restore(self) -> None:
        self.s3.put_bucket_versioning(
            Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"}
        )
        for key, body in (
            ("report", b"draft"),
            ("report", b"final"),
            ("dir/a", b"1"),
            ("dir/b", b"22"),
            ("kept", b""),
        ):
            self.put(key, body)
        self.tab.go(self.path)
        self.select("report", "dir/")
        self.tab.button("Delete").click()
        expect(self.page.locator("dialog[open]")).to_contain_text("3 objects, 8 B.")
        self.assertEqual(self.tab.axe(), [])
        self.tab.button("Delete").click()
        expect(self.page.locator("#outcome")).to_have_text("Deleted 3 objects.")
        expect(self.page.locator("#listing :checked")).to_have_count(0)
        self.assertEqual(self.keys(), ["kept"])
        self.tab.follow(self.tab.link("Show deleted"))
        self.tab.follow(self.tab.button("Undelete report"))
        self.assertEqual(self.read("report"), b"final")
        self.select("dir/")
        self.tab.button("Undelete").click()
        expect(self.page.locator("#outcome")).to_have_text("Undeleted 2 objects.")
        self.tab.follow(self.tab.link("report"))
        self.tab.follow(self.page.get_by_role("button", name="Restore version"))
        expect(self.page.locator("#preview")).to_have_text("draft")

    def test_a_selection_downloads_twice(self) -> None:
        self.put("dir/a", b"1")
        self.put("b", b"2")
        self.tab.go(self.path)
        self.page.get_by_label("Select all on this page").check()
        for _ in range(2):
            with self.page.expect_download() as download:
                self.tab.button("Download").click()
            self.assertEqual(download.value.suggested_filename, f"{self.bucket}.zip")
            with zipfile.ZipFile(download.value.path()) as archive:
                self.assertEqual(archive.namelist(), ["b", "dir/a"])

    def test_a_stored_file_never_has_the_login(self) -> None:
        script = "<script>document.documentElement.setAttribute('ran', 1)</script>"
        self.put(
            "a.svg",
            f'<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">{script}</svg>'.encode(),
            ContentType="image/svg+xml",
        )
        self.put("a.html", script.encode(), ContentType="text/html")
        self.put("a.pdf", script.encode(), ContentType="text/html")
        for target in (
            "object?key=a.svg",
            "object?key=a.html",
            "object?key=a.pdf",
            "preview?key=a.svg",
            "preview?key=a.html",
        ):
            self.tab.go(f"{self.path}/{target}")
            own = [
                frame
                for frame in self.page.frames
                if frame.url.startswith(self.tab.console)
            ]
            self.assertEqual(
                [frame.url for frame in own if frame.locator("[ran]").count()],
                [],
                target,
            )
        self.tab.go(f"{self.path}/object?key=a.svg")
        expect(self.page.locator("#preview img")).to_have_js_property("naturalWidth", 9)
        self.assertTrue(any("sandboxed" in fault for fault in self.tab.take_faults()))

    def test_a_page_on_the_s3_port_cannot_post(self) -> None:
        fields = '<input name="_action" value="DeleteObjects"><input name="object" value="victim">'
        self.put(
            "trap",
            f'<form method="post" action="{self.tab.console}{self.path}">{fields}<button>Go</button></form>'.encode(),
            ContentType="text/html",
        )
        self.put("victim")
        policy = f'{{"Statement": [{{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::{self.bucket}/trap"}}]}}'
        self.s3.delete_public_access_block(Bucket=self.bucket)
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy)
        with contextlib.closing(self.tab.context.new_page()) as trap:
            trap.goto(f"{ENDPOINT.replace('//127.0.0.1', PLAIN)}/{self.bucket}/trap")
            with trap.expect_request(f"**{self.path}") as posted:
                trap.get_by_role("button").click()
            expect(trap.locator("main")).to_contain_text(
                "did not come from a page of the console"
            )
            self.assertIn("undercroft-login", posted.value.all_headers()["cookie"])
        self.assertIn("victim", self.keys())


if __name__ == "__main__":
    main()
