"""`COMPLETED` means that the target holds the version, and a deletion on one site removes nothing else on the other."""

import datetime
import http.client
import http.server
import json
import os
import threading
import urllib.parse
from subprocess import CompletedProcess
from typing import Any

from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import ENDPOINT, ROOT, ask, request, unique
from harness.feeds import Site, client, put_in_parts, versions, wait_for

HERE = Site(ENDPOINT, os.environ["UC_META"])
THERE = Site(os.environ["UC_SECOND"], os.environ["UC_SECOND_META"])


class OddTarget(http.server.BaseHTTPRequestHandler):
    """Forwards requests to the second site. The object's key chooses a habit of another server."""

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", "0")))
        url = urllib.parse.urlsplit(self.path)
        key = url.path.rpartition("/")[2]
        if key == "refused" and self.command == "PUT":
            self.refuse(412, "PreconditionFailed", "A condition does not hold")
            return
        if key == "tagged" and ("x-amz-tagging" in self.headers or "tagging" in url.query):
            self.refuse(501, "NotImplemented", "Header 'x-amz-tagging' not implemented")
            return
        if key.startswith("unversioned") and "versioning" in url.query and self.command == "PUT":
            # One server refuses the setting, and another ignores it.
            self.answer(200 if key.endswith("silent") else 501, {}, b"")
            return
        if url.path.startswith("/readonly/") and self.command != "GET":
            self.refuse(403, "AccessDenied", "The key may only read")
            return
        connection = http.client.HTTPConnection(urllib.parse.urlsplit(THERE.endpoint).netloc)
        connection.request(self.command, self.path, body, dict(self.headers))
        reply = connection.getresponse()
        hidden = ("transfer-encoding", "x-amz-object-lock-") if key == "unlocked" else ("transfer-encoding",)
        headers = {name.lower(): value for name, value in reply.getheaders() if not name.lower().startswith(hidden)}
        if url.path.endswith("/folder/"):
            headers["content-length"] = "0"
        if key == "kms" and "etag" in headers:
            headers |= {"etag": f'"{"5" * 32}"', "x-amz-server-side-encryption": "aws:kms"}
        self.answer(reply.status, headers, reply.read())
        connection.close()

    def refuse(self, status: int, code: str, message: str) -> None:
        self.answer(status, {}, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode())

    def answer(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward


class SitesCase(Case):
    def setUp(self) -> None:
        self.bucket = unique("sure")
        self.s3.create_bucket(Bucket=self.bucket)

    def link(self, *flags: str, endpoint: str = THERE.endpoint) -> None:
        HERE.replicate(self.bucket, f"{endpoint}/{self.bucket}", *flags)
        HERE.catch_up(self.bucket)

    def resync(self, *flags: str) -> None:
        HERE.ask("replicate", "resync", self.bucket, *flags)
        HERE.catch_up(self.bucket)

    def status(self, key: str, **version: str) -> str | None:
        return self.s3.head_object(Bucket=self.bucket, Key=key, **version).get("ReplicationStatus")

    def there(self, key: str) -> Any:
        return THERE.s3.get_object(Bucket=self.bucket, Key=key, ChecksumMode="ENABLED")

    def remove_null(self, key: str) -> None:
        self.s3.delete_object(Bucket=self.bucket, Key=key, VersionId="null")
        HERE.catch_up(self.bucket)


class SecondSite(SitesCase):
    def test_the_removal_of_null_spares_the_targets_own_object(self) -> None:
        for kind in ("undercroft", "s3"):
            self.setUp()
            THERE.s3.create_bucket(Bucket=self.bucket)
            THERE.s3.put_object(Bucket=self.bucket, Key="k", Body=b"theirs")
            self.put("k", b"ours")
            self.link("--only-new", "--kind", kind)
            self.remove_null("k")
            self.assertEqual(self.there("k")["Body"].read(), b"theirs")

    def test_a_recreated_bucket_sends_its_new_null_version(self) -> None:
        self.put("k", b"trial")
        self.link()
        self.remove_null("k")
        self.assertEqual(versions(THERE.s3, self.bucket), [])
        HERE.ask("replicate", "remove", self.bucket)
        self.s3.delete_bucket(Bucket=self.bucket)
        self.s3.create_bucket(Bucket=self.bucket)
        self.put("k", b"real")
        self.link()
        self.assertEqual((self.status("k"), self.there("k")["Body"].read()), ("COMPLETED", b"real"))

    def test_a_version_that_the_target_refuses_as_deleted_is_not_completed(self) -> None:
        self.put("k", b"x")
        self.link()
        THERE.s3.delete_object(Bucket=self.bucket, Key="k", VersionId="null")
        self.resync()
        self.assertEqual(self.status("k"), "FAILED")
        self.assertRaises(ClientError, self.there, "k")

    def test_a_rule_sends_no_deletion_from_before_its_time(self) -> None:
        self.put("k", b"kept")
        self.link("--keep-deleted")
        self.remove_null("k")
        self.link("--replace", "--keep-deleted=false")
        self.resync()
        self.assertEqual(self.there("k")["Body"].read(), b"kept")

    def test_a_forced_deletion_of_the_bucket_waits_for_the_end_of_its_link(self) -> None:
        def force() -> int:
            return ask(request("DELETE", f"/{self.bucket}", [], {"x-minio-force-delete": "true"}).sign(ROOT)).status

        self.put("k", b"x")
        self.link()
        self.assertEqual((force(), self.read("k")), (405, b"x"))
        HERE.ask("replicate", "remove", self.bucket)
        self.assertEqual((force(), self.there("k")["Body"].read()), (204, b"x"))

    def test_a_copy_keeps_a_checksum_that_its_parts_lack(self) -> None:
        put_in_parts(self.s3, self.bucket, "parts", [b"one part"])
        copies = {}
        for algorithm in ("CRC32", "SHA256"):
            source = f"{self.bucket}/parts"
            made = self.s3.copy_object(
                Bucket=self.bucket, Key=algorithm, CopySource=source, ChecksumAlgorithm=algorithm
            )
            copies[algorithm] = made["CopyObjectResult"]
        self.link()
        for algorithm, copy in copies.items():
            for field in ("ETag", f"Checksum{algorithm}"):
                self.assertEqual(self.there(algorithm).get(field), copy[field])


class TargetSetup(SitesCase):
    def add(self, url: str, *flags: str, key: str = f"{ROOT.key_id}:{ROOT.secret}") -> CompletedProcess[str]:
        return HERE.run("replicate", "add", self.bucket, "--to", url, "--key-file", "-", *flags, stdin=key)

    def test_a_target_that_cannot_keep_the_promise_is_refused(self) -> None:
        proxy = http.server.ThreadingHTTPServer(("127.0.0.1", 0), OddTarget)
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        causes = {"unversioned": "no versioning", "unversioned-silent": "no versioning", "readonly": "s3:PutObject"}
        for bucket, cause in causes.items():
            done = self.add(f"http://127.0.0.1:{proxy.server_port}/{bucket}", "--kind", "s3", "--keep-deleted")
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(cause, done.stderr)

    def test_a_temporary_key_sends_a_unicode_space_unchanged(self) -> None:
        key = client("sts", THERE.endpoint).get_session_token()["Credentials"]
        done = self.add(f"{THERE.endpoint}/{self.bucket}", key=json.dumps(key, default=str))
        self.assertEqual(done.returncode, 0, done.stderr)
        name = "9.41\u00a0AM"
        signed = request("PUT", f"/{self.bucket}/k", [], {"x-amz-meta-name": name}).sign(ROOT)
        # The client sends ISO-8859-1, and metadata must be UTF-8.
        signed.headers["x-amz-meta-name"] = name.encode().decode("latin-1")
        self.assertEqual(ask(signed).status, 200)
        HERE.catch_up(self.bucket)
        self.assertEqual(self.there("k")["Metadata"], {"name": "=?UTF-8?B?OS40McKgQU0=?="})


class PlainTarget(SitesCase):
    def test_new_headers_arrive_and_unsent_history_is_not_completed(self) -> None:
        self.put("k", b"x", ContentType="text/plain")
        self.link("--kind", "s3")
        HERE.ask("replicate", "remove", self.bucket)
        unsent = self.put("k", b"y")["VersionId"]
        self.put("k", b"x", ContentType="text/html")
        self.link("--kind", "s3")
        self.assertEqual(self.there("k")["ContentType"], "text/html")
        self.assertEqual([self.status("k", VersionId=it) for it in ("null", unsent)], ["COMPLETED", "FAILED"])
        replaced = self.put("own", b"ours")["VersionId"]
        wait_for(lambda: self.status("own") == "COMPLETED", "the copy")
        THERE.s3.put_object(Bucket=self.bucket, Key="own", Body=b"theirs")
        self.s3.delete_object(Bucket=self.bucket, Key="own", VersionId=replaced)
        HERE.catch_up(self.bucket)
        self.assertEqual(self.there("own")["Body"].read(), b"theirs")

    def test_a_removal_counts_above_a_marker_of_lifecycle_and_not_below_it(self) -> None:
        self.link("--kind", "s3")
        older = self.put("below", b"twin")["VersionId"]
        self.put("below", b"twin")
        self.put("above", b"expired")
        rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration={"Rules": [rule]})
        wait_for(lambda: self.s3.list_objects_v2(Bucket=self.bucket)["KeyCount"] == 0, "the expiry")
        self.s3.delete_bucket_lifecycle(Bucket=self.bucket)
        newer = self.put("above", b"deleted")["VersionId"]
        HERE.catch_up(self.bucket)
        self.assertEqual(self.there("above")["Body"].read(), b"deleted")
        self.s3.delete_object(Bucket=self.bucket, Key="above", VersionId=newer)
        self.s3.delete_object(Bucket=self.bucket, Key="below", VersionId=older)
        HERE.catch_up(self.bucket)
        self.assertRaises(ClientError, self.there, "above")
        self.assertEqual(self.there("below")["Body"].read(), b"twin")

    def test_the_habits_of_other_servers_cause_no_false_answer(self) -> None:
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), OddTarget)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.bucket = unique("odd")
        self.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
        lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": until}
        self.put("kms", b"bytes", **lock)
        self.put("tagged", b"bytes", Tagging="a=b")
        self.link("--kind", "s3", endpoint=f"http://127.0.0.1:{server.server_port}")
        self.resync()
        self.assertEqual([key for key, *_ in versions(THERE.s3, self.bucket)], ["kms", "tagged"])
        self.assertEqual((self.status("kms"), self.status("tagged")), ("COMPLETED", "COMPLETED"))
        report = HERE.run("replicate", "verify", self.bucket).stdout
        self.assertTrue("tagged" in report and "kms" not in report, report)
        THERE.s3.put_object(Bucket=self.bucket, Key="kms", Body=b"other", **lock)
        self.assertIn("other bytes", HERE.run("replicate", "verify", self.bucket).stdout)
        older = self.put("held", b"twin")["VersionId"]
        self.put("held", b"twin")
        wait_for(lambda: self.status("held") == "COMPLETED", "both copies")
        name = {"Bucket": self.bucket, "Key": "held"}
        self.s3.put_object_legal_hold(**name, VersionId=older, LegalHold={"Status": "ON"})
        copy = THERE.s3.list_object_versions(Bucket=self.bucket, Prefix="held")["Versions"][-1]["VersionId"]
        wait_for(lambda: THERE.s3.head_object(**name, VersionId=copy).get("ObjectLockLegalHoldStatus"), "the hold")
        self.put("folder/", b"bytes")
        for key in ("refused", "unlocked"):
            self.put(key, b"x", **lock)
        keys = ("folder/", "refused", "unlocked")
        wait_for(lambda: "PENDING" not in map(self.status, keys), "the attempts")
        self.assertEqual([self.status(key) for key in keys], ["FAILED"] * 3)


if __name__ == "__main__":
    main()
