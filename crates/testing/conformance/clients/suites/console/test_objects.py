"""The pages on objects: lists, uploads, downloads, previews, links, versions, tags and locks."""

import base64
import io
import urllib.parse
import zipfile
import zlib
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.console.harness import (
    ConsoleCase,
    Page,
    Visitor,
    allow,
    data,
    encode_form,
    exchange,
    link,
    main,
    new_user,
    unique,
)

ODD_KEYS = [
    "<img src=x onerror=alert(1)>",
    "a\r\nb",
    "'\"&;%41 +?#",
    "../up",
    "/root",
    "two//slashes",
    " ",
    "\u202egpj.exe",
    "ü/☃",
]


def encoded(key: str) -> str:
    return urllib.parse.quote(key)


def names(page: Page) -> list[str]:
    return [box["data-name"] for box in page.dom.all("input", form="selection")]


class ObjectCase(ConsoleCase):
    def setUp(self) -> None:
        super().setUp()
        self.new_bucket()

    def new_bucket(self, **settings: Any) -> None:
        self.bucket = unique()
        self.s3.create_bucket(Bucket=self.bucket, **settings)
        self.path = f"/buckets/{self.bucket}"

    def keep_versions(self) -> None:
        self.s3.put_bucket_versioning(
            Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"}
        )

    def fill(self, keys: list[str]) -> None:
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: self.put(key, key.encode()), keys))

    def page_of(self, key: str, **more: str) -> str:
        return link(f"{self.path}/object", key=key, **more)

    def act(
        self, action: str, /, who: Visitor | None = None, **fields: str | list[str]
    ) -> Page:
        """Posts as the page's script does."""
        headers = {
            "Content-Type": "application/x-www-form-urlencoded",
            "Accept": "application/json",
        }
        return (who or self.console).request(
            "POST", self.path, encode_form({"_action": action, **fields}), headers
        )

    def upload(self, key: str, body: bytes, **query: str) -> Page:
        query = {
            "crc32": base64.b64encode(zlib.crc32(body).to_bytes(4)).decode(),
            **query,
        }
        return self.console.request(
            "PUT",
            link(f"{self.path}/upload", key=key, **query),
            body,
            {"Accept": "application/json", "Content-Type": "text/x-own"},
        )

    def unzip(self, page: Page) -> dict[str, bytes]:
        self.assertEqual(
            (page.status, page.headers["content-type"]), (200, "application/zip"), page
        )
        with zipfile.ZipFile(io.BytesIO(page.body)) as archive:
            return {name: archive.read(name) for name in archive.namelist()}


class Lists(ObjectCase):
    def test_folders_pages_and_search(self) -> None:
        self.assert_shows(self.console.get(self.path), "No objects yet")
        self.assertEqual(self.console.get("/buckets/no-such-bucket").status, 404)
        self.fill([f"logs/{index:03}" for index in range(130)] + ["top"])
        top = self.console.get(self.path)
        self.assertEqual(names(top), ["logs/", "top"])
        first = self.console.get(top.links["logs/"])
        self.assertEqual(
            names(first) + names(self.console.get(first.links["Next"])),
            [f"{index:03}" for index in range(130)],
        )
        self.assertEqual(
            names(self.console.get(self.path, folder="logs/", search="12")),
            ["012", "112", *(f"12{digit}" for digit in range(10))],
        )
        self.assertEqual(
            names(self.console.get(self.path, prefix="logs/12")),
            [f"12{digit}" for digit in range(10)],
        )
        self.assertEqual(
            self.act("MeasureFolders", folder="logs/").json(),
            {"objects": 130, "bytes": 130 * 8, "is_partial": False},
        )

    def test_every_key_can_be_reached_read_and_deleted(self) -> None:
        self.fill(ODD_KEYS)
        folders, found = [self.console.get(self.path)], []
        for page in folders:
            self.assertEqual(page.dom.all("img", src="x"), [])
            for row in page.dom.all("a", **{"class": "name"}):
                target = self.console.get(urllib.parse.urljoin(page.url, row["href"]))
                if target.path.endswith("/object"):
                    found.append(
                        self.console.get(target.links["Download"]).body.decode()
                    )
                else:
                    folders.append(target)
        self.assertCountEqual(found, ODD_KEYS)
        self.assertEqual(
            self.act("DeleteObjects", object=[encoded(key) for key in ODD_KEYS]).json()[
                "changed"
            ],
            len(ODD_KEYS),
        )
        self.assertEqual(self.keys(), [])

    def test_create_a_folder(self) -> None:
        self.assert_shows(
            self.assert_done(
                self.console.submit(
                    link(self.path, prefix="a/"), "CreateFolder", name="b"
                )
            ),
            "This folder is empty",
        )
        self.assertEqual(self.keys(), ["a/b/"])
        self.assert_refused(
            self.console.submit(self.path, "CreateFolder", name="a/b"),
            "name",
            "exists already",
        )
        self.assert_refused(
            self.console.submit(self.path, "CreateFolder", name=".."), "name"
        )

    def test_a_large_folder_goes_and_returns_in_steps(self) -> None:
        self.keep_versions()
        self.fill([f"old/{index}" for index in range(1010)] + ["older"])

        def run(action: str, **more: str) -> tuple[int, int]:
            steps = [{"finished": 0, "changed": 0, "after": {"key": "", "version": ""}}]
            while not (last := steps[-1])["finished"]:
                steps.append(
                    self.act(
                        action,
                        folder="old/",
                        after=encoded(last["after"]["key"]),
                        after_version=last["after"]["version"],
                        **more,
                    ).json()
                )
            return len(steps) - 1, sum(step["changed"] for step in steps)

        self.assertEqual(run("DeleteObjects"), (2, 1010))
        self.assertEqual(self.keys(), ["older"])
        self.assertEqual(
            names(
                self.assert_shows(self.console.get(self.path, deleted="1"), "Deleted")
            ),
            ["old/", "older"],
        )
        self.assertEqual(run("UndeleteObjects")[1], 1010)
        self.assertEqual(run("DeleteObjects", versions="1")[1], 1010)
        self.assertEqual(names(self.console.get(self.path, deleted="1")), ["older"])
        for folder in ("", "old"):
            self.assertEqual(self.act("DeleteObjects", folder=folder).status, 400)

    def test_a_user_with_one_folder(self) -> None:
        self.fill(["people/ann/open", "people/ann/secret", "people/bob/file"])
        arn = f"arn:aws:s3:::{self.bucket}"
        listing = allow("s3:ListBucket", arn) | {
            "Condition": {"StringLike": {"s3:prefix": "people/ann/*"}}
        }
        ann = Visitor(
            new_user(
                unique("ann"),
                listing,
                allow(["s3:GetObject", "s3:DeleteObject"], f"{arn}/people/ann/open"),
            )
        )
        self.assert_shows(ann.get(self.path), "You may not list this folder")
        self.assertEqual(
            names(ann.get(self.path, search="people/ann/")), ["open", "secret"]
        )
        self.assert_shows(
            ann.get(self.page_of("people/ann/open")),
            "people/ann/open",
            "Your policies do not let you see this",
        )
        files = self.unzip(ann.get(f"{self.path}/zip", prefix="people/ann/"))
        self.assertEqual(list(files), ["open", "NOT-IN-THIS-ARCHIVE.txt"])
        self.assertIn(b"people/ann/secret", files["NOT-IN-THIS-ARCHIVE.txt"])
        step = self.act("DeleteObjects", ann, folder="people/ann/").json()
        self.assertEqual(
            (step["changed"], step["failed"], step["failure"].split(":")[0]),
            (1, 1, "people/ann/secret"),
        )


class Transfers(ObjectCase):
    def test_an_upload_is_verified_and_replaces_only_when_told(self) -> None:
        self.assertEqual(self.upload("a", b"first").status, 200)
        self.assertEqual(self.upload("a", b"second").status, 412)
        self.assertEqual(
            self.upload("a", b"second", replace="1", crc32="AAAAAA==").json()["code"],
            "BadDigest",
        )
        self.assertEqual(
            (self.read("a"), self.get("a")["ContentType"]), (b"first", "text/x-own")
        )
        self.assertEqual(self.upload("a", b"second", replace="1").status, 200)
        self.assertEqual(self.read("a"), b"second")

    def test_parts_under_a_default_retention(self) -> None:
        self.new_bucket(ObjectLockEnabledForBucket=True)
        rule = {
            "ObjectLockEnabled": "Enabled",
            "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}},
        }
        self.s3.put_object_lock_configuration(
            Bucket=self.bucket, ObjectLockConfiguration=rule
        )
        parts = [data(5 << 20), b"end"]
        upload, unused = (
            self.act("BeginUpload", key="big", type="video/mp4").json()["upload"]
            for _ in range(2)
        )
        etags = [
            self.upload("big", part, upload=upload, part=str(number)).json()["etag"]
            for number, part in enumerate(parts, 1)
        ]
        self.assertEqual(
            self.act(
                "FinishUpload", key="big", upload=upload, etags=" ".join(etags)
            ).status,
            200,
        )
        self.assertEqual(self.act("CancelUpload", key="big", upload="").status, 400)
        self.assertEqual(self.act("CancelUpload", key="big", upload=unused).status, 200)
        self.assertNotIn("Uploads", self.s3.list_multipart_uploads(Bucket=self.bucket))
        self.same(self.read("big"), b"".join(parts))
        self.assertEqual(self.act("BeginUpload", key="big").status, 412)

    def test_a_download_resumes_only_on_the_same_object(self) -> None:
        etag = self.put("dir/résumé.html", b"0123456789", ContentType="text/html")[
            "ETag"
        ]
        url = link(f"{self.path}/download", key="dir/résumé.html")
        rest = self.console.request(
            "GET", url, headers={"Range": "bytes=7-", "If-Range": etag}
        )
        self.assertEqual(
            (rest.status, rest.body, rest.headers["content-range"]),
            (206, b"789", "bytes 7-9/10"),
        )
        whole = self.console.request(
            "GET", url, headers={"Range": "bytes=7-", "If-Range": '"older"'}
        )
        self.assertEqual(
            (whole.status, whole.body, whole.headers["content-type"]),
            (200, b"0123456789", "application/octet-stream"),
        )
        self.assertRegex(
            whole.headers["content-disposition"],
            "^attachment; .*UTF-8''r%C3%A9sum%C3%A9.html$",
        )
        self.assertEqual(
            self.console.request("HEAD", url).headers["content-length"], "10"
        )

    def test_a_folder_as_zip(self) -> None:
        big = data(3 << 20)
        for key, body in {
            "d/": b"",
            "d/big": big,
            "d/empty/": b"",
            "d/../up": b"1",
            "d/a:b": b"2",
            "d/a_b": b"3",
            "d/ü/": b"4",
            "e": b"5",
        }.items():
            self.put(key, body)
        expected = {
            "big": big,
            "empty/": b"",
            "_../up": b"1",
            "_a_b": b"2",
            "a_b": b"3",
            "ü/_": b"4",
        }
        self.assertTrue(
            self.unzip(self.console.get(f"{self.path}/zip", prefix="d/")) == expected
        )
        self.assertEqual(
            self.unzip(
                self.console.post(
                    self.path, "DownloadSelection", object="e", folder="d/empty/"
                )
            ),
            {"d/empty/": b"", "e": b"5"},
        )
        self.assertEqual(
            self.console.get(f"{self.path}/zip", prefix="none/").status, 404
        )

    def test_previews(self) -> None:
        self.put(
            "page.html",
            b"<script>alert(1)</script>" + b"x" * 70_000,
            ContentType="text/html",
        )
        self.assert_shows(
            self.console.get(self.page_of("page.html")),
            "<script>alert(1)</script>",
            "The first 64.0 KiB",
        )
        self.assertEqual(
            self.console.get(f"{self.path}/preview", key="page.html").status, 400
        )
        self.put("logo.svg", b"<svg/>")
        picture = self.console.get(f"{self.path}/preview", key="logo.svg")
        self.assertEqual(
            (
                picture.headers["content-type"],
                picture.headers["content-security-policy"].split(";")[0],
            ),
            ("image/svg+xml", "sandbox"),
        )
        self.put("blob", data(1000))
        self.assert_shows(self.console.get(self.page_of("blob")), "No preview")
        self.put("sealed", b"x", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
        self.assert_shows(self.console.get(self.page_of("sealed")), "SSE-C")

    def test_a_shared_link_needs_no_login(self) -> None:
        self.keep_versions()
        key = "a b/ü+&?.txt"
        old = self.put(key, b"old")["VersionId"]
        self.put(key, b"new")
        for page, body in (
            (self.page_of(key), b"new"),
            (self.page_of(key, version=old), b"old"),
        ):
            url = (
                self.console.submit(page, "ShareObject", seconds="900")
                .dom.all(id="shared")[0]
                .all("code")[0]
                .text
            )
            self.assertIn("X-Amz-Expires=900&", url)
            dialog = self.console.get(page).form("ShareObject")
            self.assertEqual((dialog.values()["seconds"], dialog.all("time")), (["3600"], []))
            self.assertEqual(exchange("GET", url, {}).body, body)


class Versions(ObjectCase):
    def test_delete_undelete_and_restore(self) -> None:
        self.keep_versions()
        first, second = (
            self.put("d/a", body)["VersionId"] for body in (b"first", b"second")
        )
        self.put("d/ab")
        page = self.page_of("d/a")
        self.assertEqual(
            names(self.assert_done(self.console.submit(page, "DeleteObject"))), ["ab"]
        )
        self.assert_shows(
            self.console.get(page), "This object is deleted", "Delete marker"
        )
        self.assert_done(self.console.submit(page, "UndeleteObject"))
        self.assertEqual(self.read("d/a"), b"second")
        self.assert_done(self.console.submit(page, "RestoreVersion"))
        self.assertEqual(self.read("d/a"), b"first")
        for version in (self.get("d/a")["VersionId"], first):
            self.assert_shows(
                self.assert_done(self.console.submit(page, f"version-{version}")),
                "second",
            )
        self.assertEqual(
            names(self.assert_done(self.console.submit(page, f"version-{second}"))),
            ["ab"],
        )
        self.assertEqual(self.console.get(page).status, 404)

    def test_many_versions_have_pages(self) -> None:
        self.keep_versions()
        ids = [self.put("a")["VersionId"] for _ in range(25)]
        newest = self.console.get(self.page_of("a"))
        pages = (newest, self.console.get(newest.links["Older"]))
        self.assertEqual(
            [
                code.text
                for page in pages
                for code in page.dom.all(id="versions")[0].all("code")
            ],
            ids[::-1],
        )

    def test_tags(self) -> None:
        self.put("a", Tagging="kept=1&gone=2", Metadata={"camera": "<b>"})
        self.assert_shows(
            self.assert_done(
                self.console.submit(
                    self.page_of("a"), "SetObjectTag", key="new", value="x y"
                )
            ),
            "camera <b>",
        )
        self.assert_done(
            self.console.submit(self.page_of("a"), "DeleteObjectTag", key="gone")
        )
        tags = self.s3.get_object_tagging(Bucket=self.bucket, Key="a")["TagSet"]
        self.assertEqual(
            {tag["Key"]: tag["Value"] for tag in tags}, {"kept": "1", "new": "x y"}
        )
        self.assert_refused(
            self.console.submit(
                self.page_of("a"), "SetObjectTag", key="k", value="v" * 300
            ),
            "value",
        )

    def test_locks(self) -> None:
        self.new_bucket(ObjectLockEnabledForBucket=True)
        page, deletion = self.page_of("a"), f"version-{self.put('a')['VersionId']}"
        for wrong in ("2001-01-01", "soon", ""):
            self.assert_refused(
                self.console.submit(
                    page, "SetRetention", mode="GOVERNANCE", until=wrong
                ),
                "until",
            )
        self.assert_shows(
            self.console.submit(
                page, "SetRetention", mode="GOVERNANCE", until="2099-12-31"
            ),
            "Governance retention until 2099-12-31 23:59",
        )
        self.assert_refused(self.console.submit(page, deletion), says="object lock")
        self.assert_refused(self.console.submit(page, "SetRetention", mode="none"))
        self.assert_shows(
            self.console.submit(page, "SetRetention", mode="none", bypass="on"),
            "No retention",
        )
        self.assert_shows(self.console.submit(page, "SetLegalHold"), "On legal hold")
        self.assert_refused(
            self.console.submit(page, deletion, bypass="on"), says="object lock"
        )
        self.assert_shows(self.console.submit(page, "SetLegalHold"), "No legal hold")
        self.assert_done(self.console.submit(page, deletion))


if __name__ == "__main__":
    main()
