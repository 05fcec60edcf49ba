"""The guards of copies, moves and restores, the pages of snapshots, and what a visitor is offered.

`UC_LARGE_BYTES=5368709121` gives the test of parts an object that S3 cannot copy in one request.
"""

import hashlib
import itertools
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.console.harness import Page, Visitor, admin, allow, data, link, main, new_user, unique
from suites.console.object_tools import destroy_versions, keep_versions, newest_snapshot, put_many
from suites.console.test_objects import ODD_KEYS, ObjectCase, encoded, names

MIB = 1 << 20
LARGE_BYTES = int(os.environ.get("UC_LARGE_BYTES", str(64 * MIB + 3)))
PROPERTIES = {
    "ContentType": "text/x-own",
    "CacheControl": "max-age=5",
    "ContentDisposition": "inline",
    "ContentLanguage": "de",
    "Metadata": {"camera": "old"},
    "ServerSideEncryption": "aws:kms",
    "SSEKMSKeyId": "one",
    "StorageClass": "STANDARD_IA",
}
TAGGING, TAGS = "kind=a%20b%2B", [{"Key": "kind", "Value": "a b+"}]


def setUpModule() -> None:
    admin("POST", "/v1/kms/keys/one", {})


class CopyCase(ObjectCase):
    def transfer(self, action: str, source: str, target: str, who: Visitor | None = None, **more: str) -> Page:
        return self.act(action, who, **{"from": encoded(source), "to": encoded(target)}, **more)

    def move(self, source: str, target: str, who: Visitor | None = None, **more: str) -> Page:
        return self.transfer("MoveOneObject", source, target, who, **more)

    def send_parts(self, action: str, source: str, target: str, begun: dict[str, Any]) -> dict[str, str]:
        """Returns the fields that complete the copy."""
        state = {"upload": begun["upload"], "seen": begun["seen"]}
        parts = [self.transfer(action, source, target, part=str(index + 1), **state) for index in range(begun["parts"])]
        return state | {"etags": " ".join(part.json()["etag"] for part in parts)}

    def assert_has_properties(self, key: str, bucket: str | None = None) -> None:
        place = {"Bucket": bucket or self.bucket, "Key": key}
        head = self.s3.head_object(**place)
        self.assertEqual({name: head.get(name) for name in PROPERTIES}, PROPERTIES)
        self.assertEqual(self.s3.get_object_tagging(**place)["TagSet"], TAGS)

    def user(self, *actions: str, keys: str = "*") -> Visitor:
        arn = f"arn:aws:s3:::{self.bucket}"
        return Visitor(new_user(unique("user"), allow("s3:ListBucket", arn), allow(list(actions), f"{arn}/{keys}")))


class Moves(CopyCase):
    def test_a_move_keeps_the_properties(self) -> None:
        other = unique()
        self.s3.create_bucket(Bucket=other)
        self.put("a", b"body", Tagging=TAGGING, **PROPERTIES)
        self.assertEqual(self.move("a", "b", to_bucket=other).json(), {"state": "Done", "size": 4})
        self.assertEqual((self.keys(), self.s3.get_object(Bucket=other, Key="b")["Body"].read()), ([], b"body"))
        self.assert_has_properties("b", other)

    def test_the_key_of_the_target_bucket_is_not_bypassed(self) -> None:
        for key in ("whole", "parts", "blind"):
            self.put(key, b"body")
        default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "one"}}
        self.s3.put_bucket_encryption(Bucket=self.bucket, ServerSideEncryptionConfiguration={"Rules": [default]})
        self.move("whole", "a")
        self.move("parts", "b", **self.send_parts("MoveOneObject", "parts", "b", self.move("parts", "b", in_parts="1").json()))
        self.move("blind", "c", self.user("s3:*"))
        self.assertEqual({key: self.get(key).get("SSEKMSKeyId", "")[-3:] for key in self.keys()}, dict.fromkeys("abc", "one"))

    def test_a_move_stays_encrypted_while_the_default_is_off(self) -> None:
        for key in ("whole", "parts", "blind"):
            self.put(key, b"body")
        admin("POST", "/v1/encryption/disable", {})
        self.addCleanup(admin, "POST", "/v1/encryption/enable", {})
        self.put("plain", b"body")
        self.move("whole", "a")
        self.move("parts", "b", **self.send_parts("MoveOneObject", "parts", "b", self.move("parts", "b", in_parts="1").json()))
        self.move("blind", "c", self.user("s3:*"))
        self.move("plain", "d")
        self.assertEqual({key: self.get(key).get("ServerSideEncryption") for key in self.keys()}, dict.fromkeys("abc", "AES256") | {"d": None})

    def test_a_policy_that_demands_the_header_admits_a_move(self) -> None:
        self.put("a", b"body")
        condition = {"StringNotEquals": {"s3:x-amz-server-side-encryption": "AES256"}}
        demand = allow("s3:PutObject", f"arn:aws:s3:::{self.bucket}/*") | {"Effect": "Deny", "Principal": "*", "Condition": condition}
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [demand]}))
        self.move("a", "b")
        self.assertEqual(self.keys(), ["b"])

    def test_folder_markers_merge_only_if_nothing_is_lost(self) -> None:
        etag = self.put("to/", b"")["ETag"]
        self.put("plain/", b"")
        self.put("mode/", b"", Metadata={"mode": "493"})
        self.put("tagged/", b"", Tagging=TAGGING)
        blind = self.user("s3:GetObject", "s3:PutObject", "s3:DeleteObject")
        steps = [self.move("plain/", "to/"), self.move("mode/", "to/"), self.move("tagged/", "to/"), self.move("tagged/", "to/", blind)]
        self.assertEqual([it.json()["state"] for it in steps], ["Done", "Exists", "Exists", "Exists"])
        self.move("mode/", "to/", replace=etag)
        self.assertEqual((self.keys(), self.get("to/")["Metadata"]), (["tagged/", "to/"], {"mode": "493"}))

    def test_opposite_moves_keep_an_object(self) -> None:
        """Equal bytes that were written within a second have the same ETag, size and date."""
        with ThreadPoolExecutor(2) as pool:
            for pair, body in [(("p", "q"), b"same"), (("p/", "q/"), b"")] * 30:
                etags = [self.put(key, body)["ETag"] for key in pair]
                moves = [pool.submit(self.move, *keys, replace=etags[0]) for keys in (pair, pair[::-1])]
                answers = [move.result() for move in moves]
                self.assertTrue(set(pair) & set(self.keys()), answers)

    def test_every_key_can_be_moved(self) -> None:
        self.fill([f"in/{key}" for key in [*ODD_KEYS, "x?versionId=null"]])
        for pair in self.act("PlanCopies", folder="in/", name="out").json()["pairs"]:
            self.assertEqual(self.move(pair["from"], pair["to"]).status, 200, pair)
        self.assertEqual({key: self.read(key) for key in self.keys()}, {f"out/{key}": f"in/{key}".encode() for key in [*ODD_KEYS, "x?versionId=null"]})

    def test_only_the_object_that_the_user_was_asked_about_is_replaced(self) -> None:
        self.put("a", b"source")
        first = self.put("b", b"first")["ETag"]
        self.assertEqual(self.move("a", "b").json(), {"state": "Exists", "etag": first})
        second = self.put("b", b"second")["ETag"]
        self.assertEqual(self.move("a", "b", replace=first).json(), {"state": "Exists", "etag": second})
        self.assertEqual((self.read("a"), self.read("b")), (b"source", b"second"))
        self.move("a", "b", replace=second)
        self.assertEqual((self.keys(), self.read("b")), (["b"], b"source"))

    def test_a_target_that_cannot_be_read_is_kept(self) -> None:
        self.put("a", b"source")
        key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
        self.put("sealed", b"secret", **key)
        self.assertIn("Both were kept", self.move("a", "sealed").json()["message"])
        self.assertIn("SSE-C", self.move("sealed", "b").json()["message"])
        self.assertEqual((self.keys(), self.read("sealed", **key)), (["a", "sealed"], b"secret"))

    def test_nothing_moves_onto_or_into_itself(self) -> None:
        etag = self.put("d/d/x", b"outer", ServerSideEncryption="AES256")["ETag"]
        self.put("d/d/d/x", b"inner")
        self.assertEqual(self.move("d/d/x", "d/d/x", replace=etag).status, 400)
        self.assertEqual(self.move("d/d/x", "d/x", replace=etag, to_bucket=f"{self.bucket}/d").status, 400)
        self.assertIn("into itself", self.act("PlanCopies", folder="d/", to_folder="d/d/").json()["message"])
        self.assertIn("no bucket", self.act("PlanCopies", folder="d/", to_folder="", to_bucket="absent").json()["message"])
        pairs = self.act("PlanCopies", folder="d/d/", to_folder="").json()["pairs"]
        self.assertEqual([(it["to"], bool(it["refusal"])) for it in pairs], [("d/d/x", True), ("d/x", False)])
        self.assertEqual((self.read("d/d/x"), self.read("d/d/d/x")), (b"outer", b"inner"))

    def test_the_source_stays_if_either_half_is_refused(self) -> None:
        self.put("a", b"body")
        self.assertEqual(self.move("a", "b", self.user("s3:GetObject", "s3:DeleteObject")).status, 403)
        self.assertEqual(self.keys(), ["a"])
        reply = self.move("a", "b", self.user("s3:GetObject", "s3:PutObject"))
        self.assertIn("copied, but the original was kept", reply.json()["message"])
        self.assertEqual(self.keys(), ["a", "b"])

    def test_a_plan_goes_on_over_listings_and_items(self) -> None:
        keys = [f"many/{index:04}" for index in range(1001)] + ["more/x", "one"]
        put_many(self.bucket, dict.fromkeys(keys, 0))
        steps: list[dict[str, Any]] = [{"item": 0, "after": "", "is_last": False, "pairs": []}]
        while not (last := steps[-1])["is_last"]:
            place = {"item": str(last["item"]), "after": encoded(last["after"])}
            steps.append(self.act("PlanCopies", object="one", folder=["many/", "more/"], to_folder="to/", **place).json())
        self.assertEqual(sorted((it["from"], it["to"]) for step in steps for it in step["pairs"]), [(key, f"to/{key}") for key in keys])


class Parts(CopyCase):
    def test_long_metadata_that_is_not_ascii_is_kept(self) -> None:
        def add_note(request: Any, **_: Any) -> None:
            request.headers["x-amz-meta-note"] = "é" * 900

        self.s3.meta.events.register("before-sign.s3.PutObject", add_note)
        self.addCleanup(self.s3.meta.events.unregister, "before-sign.s3.PutObject", add_note)
        self.put("a", b"body")
        begun = self.transfer("CopyOneObject", "a", "b", in_parts="1").json()
        self.transfer("CopyOneObject", "a", "b", **self.send_parts("CopyOneObject", "a", "b", begun))
        self.assertGreater(len(self.get("a")["Metadata"]["note"]), 2048)
        self.assertEqual(self.get("b")["Metadata"], self.get("a")["Metadata"])

    def test_a_large_object_moves_in_parts(self) -> None:
        place = {"Bucket": self.bucket, "Key": "a"}
        place["UploadId"] = self.s3.create_multipart_upload(**place, Tagging=TAGGING, **PROPERTIES)["UploadId"]
        digest, parts = hashlib.sha256(), []
        for number, start in enumerate(range(0, LARGE_BYTES, 50 * MIB), 1):
            digest.update(piece := data(min(50 * MIB, LARGE_BYTES - start), number))
            parts.append({"PartNumber": number, "ETag": self.s3.upload_part(**place, PartNumber=number, Body=piece)["ETag"]})
        self.s3.complete_multipart_upload(**place, MultipartUpload={"Parts": parts})
        begun = self.move("a", "b", in_parts="1" if LARGE_BYTES <= 5 << 30 else "").json()
        ending = self.send_parts("MoveOneObject", "a", "b", begun)
        self.assertEqual(self.move("a", "b", **ending | {"etags": ending["etags"].rpartition(" ")[0]}).status, 400)
        self.assertEqual(self.keys(), ["a"])
        self.assertEqual(self.move("a", "b", **ending).json()["state"], "Done")
        self.assertEqual((self.keys(), hashlib.file_digest(self.get("b")["Body"]._raw_stream, "sha256").digest()), (["b"], digest.digest()))
        self.assert_has_properties("b")

    def test_a_change_during_the_copy_keeps_both_objects(self) -> None:
        changes = {
            "bytes": lambda: self.put("a", b"newer"),
            "tags": lambda: self.s3.put_object_tagging(Bucket=self.bucket, Key="a", Tagging={"TagSet": TAGS}),
            "target": lambda: self.put("b", b"another"),
        }
        for name, change in changes.items():
            with self.subTest(name):
                self.put("a", b"older")
                ending = self.send_parts("MoveOneObject", "a", "b", self.move("a", "b", in_parts="1").json())
                change()
                before = {key: self.read(key) for key in self.keys()}
                self.assertIn("kept", self.move("a", "b", **ending).json()["message"])
                self.assertEqual({key: self.read(key) for key in self.keys()}, before)

    def test_hidden_tags_are_not_dropped(self) -> None:
        self.put("a", b"body", Tagging=TAGGING)
        user = self.user("s3:GetObject", "s3:PutObject", "s3:DeleteObject")
        self.assertEqual([self.move("a", "b", user, in_parts=it).status for it in ("", "1")], [403, 403])
        self.assertEqual(self.keys(), ["a"])


class Versions(CopyCase):
    def test_a_restored_version_keeps_its_properties(self) -> None:
        keep_versions(self.bucket)
        version = self.put("a", b"old", Tagging=TAGGING, **PROPERTIES)["VersionId"]
        self.put("a", b"new")
        self.assert_done(self.console.post(self.page_of("a"), "RestoreVersion", version=version))
        self.assertEqual(self.read("a"), b"old")
        self.assert_has_properties("a")


class Snapshots(CopyCase):
    def open_snapshot(self) -> None:
        self.assert_done(self.console.submit(f"{self.path}/settings", "TakeSnapshot"))
        self.snapshot = newest_snapshot(self.bucket)
        self.live, self.path = self.path, link(self.path, snapshot=self.snapshot)

    def test_what_only_a_snapshot_has_is_read_and_restored(self) -> None:
        self.new_bucket(ObjectLockEnabledForBucket=True)
        bodies = {"d/empty": b"", "d/small.txt": b"old text", "d/large": data(5 * MIB)}
        for key, body in bodies.items():
            self.put(key, body, Tagging=TAGGING, **PROPERTIES)
        self.open_snapshot()
        destroy_versions(self.bucket, "d/")
        rule = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
        self.s3.put_object_lock_configuration(Bucket=self.bucket, ObjectLockConfiguration=rule)
        folder = self.console.get(self.console.get(self.path).links["d/"])
        page = self.assert_shows(self.console.get(folder.links["small.txt"]), "old text", "kind a b+", "This is the snapshot of")
        self.assertEqual(self.console.get(page.links["Download"]).body, b"old text")
        self.assertTrue(self.unzip(self.console.get(folder.links["Download all"])) == {key[2:]: body for key, body in bodies.items()})
        for key, body in bodies.items():
            step = self.transfer("CopyOneObject", key, key).json()
            if step["state"] == "Begun":
                self.transfer("CopyOneObject", key, key, **self.send_parts("CopyOneObject", key, key, step))
            self.same(self.read(key), body, key)
            self.assert_has_properties(key)

    def test_a_restore_does_not_drop_hidden_tags(self) -> None:
        keep_versions(self.bucket)
        self.put("a", b"old", Tagging=TAGGING)
        self.put("untagged", b"old")
        self.open_snapshot()
        destroy_versions(self.bucket, "")
        actions = ("s3:GetObject", "s3:GetObjectVersion", "s3:GetObjectTagging", "s3:PutObject", "s3:PutObjectTagging")
        blind = self.user(*actions)
        condition = {"Condition": {"StringEquals": {"s3:ExistingObjectTag/kind": "other"}}}
        picky = Visitor(new_user(unique("user"), allow(["s3:ListBucket", *actions]), allow("s3:GetObjectVersionTagging") | condition))
        for who, in_parts in itertools.product((blind, picky), ("", "1")):
            self.assertIn("may not read its tags", self.transfer("CopyOneObject", "a", "a", who, in_parts=in_parts).json()["message"])
        self.assertEqual(self.keys(), [])
        reader = self.user(*actions, "s3:GetObjectVersionTagging")
        for key, tags in (("a", TAGS), ("untagged", [])):
            self.transfer("CopyOneObject", key, key, reader)
            self.assertEqual(self.s3.get_object_tagging(Bucket=self.bucket, Key=key)["TagSet"], tags)

    def test_a_snapshots_page_changes_no_current_object(self) -> None:
        keep_versions(self.bucket)
        self.put("a", b"same")
        self.open_snapshot()
        self.assertEqual(self.transfer("CopyOneObject", "a", "a").json(), {"state": "Unchanged"})
        page = link(f"{self.live}/object", key="a", snapshot=self.snapshot)
        refused = [self.move("a", "b"), self.act("DeleteObjects", object="a"), self.console.post(page, "DeleteObject")]
        self.assertEqual([it.status for it in refused], [400] * 3)
        self.assertEqual((self.keys(), len(self.s3.list_object_versions(Bucket=self.bucket)["Versions"])), (["a"], 1))

    def test_a_name_has_any_letters(self) -> None:
        keep_versions(self.bucket)
        self.put("a", b"old")
        name = "Frühling; name=春 <b>50%25"
        self.assert_done(self.console.submit(f"{self.path}/settings", "TakeSnapshot", name=name))
        self.put("a", b"new")
        [listed] = admin("GET", f"/v1/buckets/{self.bucket}/snapshots")["snapshots"]
        self.assertEqual(listed["name"], name)
        opened = self.console.get(self.console.get(f"{self.path}/settings").links[f"Open {name}"])
        self.assertEqual(self.console.get(self.console.get(opened.links["a"]).links["Download"]).body, b"old")

    def test_the_words_on_snapshots(self) -> None:
        keep_versions(self.bucket)
        self.put("a")
        self.assertIn("frees the space", self.console.get(self.path).text_of("DeleteObjects"))
        self.assertIn("Suspend versioning", [it.text for it in self.console.get(f"{self.path}/settings").dom.all("button")])
        for name in ("ü" * 65, "2026", "a\tb", "a\uffff"):
            self.assert_refused(self.console.submit(f"{self.path}/settings", "TakeSnapshot", name=name), "name", "only of digits")
        self.open_snapshot()
        dialog = self.console.get(self.live).text_of("DeleteObjects")
        self.assertTrue("stays readable" in dialog and "frees" not in dialog, dialog)
        opening = [name for name in self.console.get(f"{self.live}/settings").links if re.fullmatch(r"Open \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC", name)]
        self.assertEqual(len(opening), 1)
        settings = self.assert_shows(self.console.get(f"{self.live}/settings"), "must stay on for the snapshots")
        self.assertNotIn("Suspend versioning", [it.text for it in settings.dom.all("button")])


class Offers(CopyCase):
    def offered(self, who: Visitor, path: str) -> set[str]:
        words = {button.text.split(" ")[0] for button in who.get(path).dom.all("button")}
        return words & {"Upload", "New", "Delete", "Copy", "Move", "Rename", "Restore", "Undelete", "Add", "Remove", "Take", "Fork", "Share", "Download"}

    def test_a_visitor_is_offered_what_it_may_do(self) -> None:
        keep_versions(self.bucket)
        for _ in range(2):
            self.put("in/a", Tagging=TAGGING)
        folder, page = link(self.path, prefix="in/"), self.page_of("in/a")
        reader = Visitor(new_user(unique("reader"), allow(["s3:Get*", "s3:List*"])))
        self.assertEqual((self.offered(reader, folder), self.offered(reader, page)), ({"Download"}, {"Share"}))
        self.assertEqual(self.offered(self.console, folder), {"Upload", "New", "Download", "Copy", "Move", "Rename", "Delete"})
        sender = self.user("s3:PutObject", keys="in/*.jpg")
        self.assertEqual((self.offered(sender, folder), self.offered(sender, link(self.path, prefix="out/"))), ({"Upload", "New"}, set()))
        self.assert_done(self.console.submit(f"{self.path}/settings", "TakeSnapshot"))
        self.assertEqual(self.offered(reader, f"{self.path}/settings") & {"Take", "Fork", "Delete"}, set())
        self.assertEqual(names(reader.get(self.path, snapshot=newest_snapshot(self.bucket))), ["in/"])


if __name__ == "__main__":
    main()
