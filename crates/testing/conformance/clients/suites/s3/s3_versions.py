"""boto3 on versioned buckets: states, null versions, delete markers, listings of versions, and conditional deletes."""

import datetime
from typing import Any

import boto3

from harness.cases import Case, main
from harness.common import ENDPOINT, KIB, OTHER, REGION, ROOT, boto, data, signed, unique

FOREIGN_ID = "J_OZAfQyIV9A8LxVtTgWURQa8T2ABEUb"


class BucketCase(Case):
    """Gives each test a bucket of its own."""

    def setUp(self) -> None:
        self.bucket = unique("versions")
        self.s3.create_bucket(Bucket=self.bucket)

    def configure(self, status: str, **more: str) -> None:
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": status, **more})

    def delete(self, key: str, **more: Any) -> dict[str, Any]:
        return self.s3.delete_object(Bucket=self.bucket, Key=key, **more)

    def delete_batch(self, *objects: dict[str, Any]) -> dict[str, Any]:
        return self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": list(objects)})

    def history(self, **more: Any) -> list[tuple[str, str, str, bool]]:
        """Kind, key, version id and IsLatest of each entry. Pages of one entry keep versions and markers in order."""
        paginator = self.s3.get_paginator("list_object_versions")
        pages = paginator.paginate(Bucket=self.bucket, PaginationConfig={"PageSize": 1}, **more)
        return [
            (kind, entry["Key"], entry["VersionId"], entry["IsLatest"])
            for page in pages
            for kind in ("Versions", "DeleteMarkers")
            for entry in page.get(kind, [])
        ]


class States(BucketCase):
    def test_a_bucket_reports_its_state(self) -> None:
        self.assertNotIn("Status", self.s3.get_bucket_versioning(Bucket=self.bucket))
        for status in ("Suspended", "Enabled", "Enabled", "Suspended"):
            self.configure(status, MFADelete="Disabled")
            self.assertEqual(self.s3.get_bucket_versioning(Bucket=self.bucket)["Status"], status)

    def test_refused_configurations_change_nothing(self) -> None:
        with self.refused(400, "MalformedXML"):
            self.configure("enabled")
        with self.refused(501, "NotImplemented"):
            self.configure("Enabled", MFADelete="Enabled")
        with self.refused(400, "IllegalVersioningConfigurationException"):
            self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={})
        with self.refused(403, "AccessDenied"):
            boto(OTHER).put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        excluding = b"<VersioningConfiguration><Status>Enabled</Status><ExcludeFolders/></VersioningConfiguration>"
        self.assert_refused_raw(signed("PUT", f"/{self.bucket}", [("versioning", "")], body=excluding), 501, "NotImplemented")
        self.assertNotIn("Status", self.s3.get_bucket_versioning(Bucket=self.bucket))

    def test_a_key_has_one_null_version(self) -> None:
        self.assertNotIn("VersionId", self.put("k", b"before"))
        self.assertNotIn("VersionId", self.get("k"))
        self.configure("Enabled")
        self.assertEqual(self.get("k")["VersionId"], "null")
        kept = self.put("k", b"kept")["VersionId"]
        self.assertEqual(self.read("k", VersionId="null"), b"before")
        self.configure("Suspended")
        self.assertNotIn("VersionId", self.put("k", b"after"))
        self.assertEqual(self.history(), [("Versions", "k", "null", True), ("Versions", "k", kept, False)])
        self.assertEqual(self.read("k", VersionId="null"), b"after")
        deleted = self.delete("k")
        self.assertEqual((deleted["DeleteMarker"], deleted["VersionId"]), (True, "null"))
        self.assertEqual(self.history(), [("DeleteMarkers", "k", "null", True), ("Versions", "k", kept, False)])
        self.delete("k", VersionId="null")
        self.assertEqual(self.read("k"), b"kept")


class Versioned(BucketCase):
    def setUp(self) -> None:
        super().setUp()
        self.configure("Enabled")

    def test_each_write_keeps_the_former_version(self) -> None:
        large = data(100 * KIB)
        first, second = self.put("k", b"small")["VersionId"], self.put("k", large)["VersionId"]
        source = {"Bucket": self.bucket, "Key": "k", "VersionId": first}
        copied = self.s3.copy_object(Bucket=self.bucket, Key="k", CopySource=source)
        self.assertEqual(copied["CopySourceVersionId"], first)
        where = {"Bucket": self.bucket, "Key": "k"}
        where["UploadId"] = self.s3.create_multipart_upload(**where)["UploadId"]
        part = self.s3.upload_part_copy(**where, PartNumber=1, CopySource={**source, "VersionId": second})
        self.assertEqual(part["CopySourceVersionId"], second)
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]}
        completed = self.s3.complete_multipart_upload(**where, MultipartUpload=parts)["VersionId"]
        bodies = {completed: large, copied["VersionId"]: b"small", second: large, first: b"small"}
        self.assertEqual([entry[2] for entry in self.history()], list(bodies))
        for version, body in bodies.items():
            self.same(self.read("k", VersionId=version), body)
        for version, body in bodies.items():
            self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key="k")["VersionId"], version)
            self.same(self.read("k"), body)
            deleted = self.delete("k", VersionId=version)
            self.assertEqual((deleted["VersionId"], deleted.get("DeleteMarker")), (version, None))
            with self.refused(404, "NoSuchVersion"):
                self.get("k", VersionId=version)
        self.assertEqual(self.delete("k", VersionId=first)["VersionId"], first)

    def test_a_marker_hides_a_key(self) -> None:
        self.put("k", b"x")
        marker = self.delete("k")["VersionId"]
        self.assertEqual(self.keys(), [])
        for method in ("GET", "HEAD"):
            for query, status in (([], 404), ([("versionId", marker)], 405)):
                answer = signed(method, f"/{self.bucket}/k", query)
                got = (answer.status, answer.headers.get("x-amz-delete-marker"), answer.headers.get("x-amz-version-id"))
                self.assertEqual(got, (status, "true", marker))
            self.assertIn("last-modified", answer.headers)
            self.assertEqual(answer.headers.get("allow"), "DELETE")
        source = {"Bucket": self.bucket, "Key": "k"}
        with self.refused(404, "NoSuchKey"):
            self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=source)
        with self.refused(400, "InvalidRequest"):
            self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource={**source, "VersionId": marker})
        with self.refused(404, "NoSuchKey"):
            self.put("k", IfMatch="*")
        self.delete("k", VersionId=self.put("k", IfNoneMatch="*")["VersionId"])
        self.assertTrue(self.delete("k", VersionId=marker)["DeleteMarker"])
        self.assertEqual(self.read("k"), b"x")

    def test_listings_roll_up_and_encode_keys(self) -> None:
        version = self.put("a b+é")["VersionId"]
        self.delete("hidden/k")
        page = self.s3.list_object_versions(Bucket=self.bucket, Delimiter="/", MaxKeys=1)
        self.assertEqual((page["NextKeyMarker"], page["NextVersionIdMarker"]), ("a b+é", version))
        page = self.s3.list_object_versions(Bucket=self.bucket, Delimiter="/", KeyMarker="a b+é", VersionIdMarker=version)
        self.assertEqual((page["CommonPrefixes"], page["IsTruncated"]), ([{"Prefix": "hidden/"}], False))
        self.assertNotIn("CommonPrefixes", self.s3.list_objects_v2(Bucket=self.bucket, Delimiter="/"))

    def test_a_batch_answers_for_each_entry(self) -> None:
        version, marker = self.put("a")["VersionId"], self.delete("b")["VersionId"]
        answer = self.delete_batch(
            {"Key": "a", "VersionId": version},
            {"Key": "b", "VersionId": marker},
            {"Key": "c"},
            {"Key": "d", "VersionId": FOREIGN_ID},
        )
        ((_, _, created, _),) = self.history()
        expected = [
            {"Key": "a", "VersionId": version},
            {"Key": "b", "VersionId": marker, "DeleteMarker": True, "DeleteMarkerVersionId": marker},
            {"Key": "c", "DeleteMarker": True, "DeleteMarkerVersionId": created},
        ]
        self.assertEqual(answer["Deleted"], expected)
        self.assertEqual([(error["Key"], error["Code"]) for error in answer["Errors"]], [("d", "NoSuchVersion")])

    def test_a_bucket_is_empty_without_versions_and_markers(self) -> None:
        for number in range(24):
            self.put(f"k{number % 2}", b"x")
        self.delete_batch({"Key": "k0"}, {"Key": "k1"}, {"Key": "never"})
        with self.refused(409, "BucketNotEmpty"):
            self.s3.delete_bucket(Bucket=self.bucket)
        keys = {"aws_access_key_id": ROOT.key_id, "aws_secret_access_key": ROOT.secret}
        bucket = boto3.resource("s3", endpoint_url=ENDPOINT, region_name=REGION, **keys).Bucket(self.bucket)
        bucket.object_versions.page_size(5).delete()
        bucket.delete()


class ConditionalDeletes(BucketCase):
    def test_a_condition_names_the_current_object(self) -> None:
        wrong = {"IfMatch": '"0"', "IfMatchSize": 2, "IfMatchLastModifiedTime": datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)}
        for is_versioned in (False, True):
            if is_versioned:
                self.configure("Enabled")
            for name, value in wrong.items():
                self.put("k", b"x")
                head = self.s3.head_object(Bucket=self.bucket, Key="k")
                right = {"IfMatch": head["ETag"], "IfMatchSize": 1, "IfMatchLastModifiedTime": head["LastModified"]}
                with self.refused(412, "PreconditionFailed"):
                    self.delete("k", **{**right, name: value})
                self.assertEqual(self.read("k"), b"x")
                self.assertEqual(self.delete("k", **{name: right[name]}).get("DeleteMarker", False), is_versioned)
            before = self.history()
            with self.refused(404, "NoSuchKey"):
                self.delete("k", IfMatch="*")
            self.delete("k", IfMatchSize=7)
            self.assertEqual(self.history(), before)

    def test_conditions_in_a_batch(self) -> None:
        etag = [self.put(key, b"x")["ETag"] for key in "abcde"][0]
        modified = self.s3.head_object(Bucket=self.bucket, Key="e")["LastModified"]
        answer = self.delete_batch(
            {"Key": "a", "ETag": etag},
            {"Key": "b", "ETag": "0"},
            {"Key": "c", "ETag": "*", "Size": 2},
            {"Key": "d", "ETag": etag, "VersionId": "null"},
            {"Key": "e", "LastModifiedTime": modified, "Size": 1},
            {"Key": "f", "ETag": "*"},
        )
        codes = {error["Key"]: error["Code"] for error in answer["Errors"]}
        self.assertEqual(codes, {"b": "PreconditionFailed", "c": "PreconditionFailed", "d": "NotImplemented", "f": "NoSuchKey"})
        self.assertEqual(self.keys(), ["b", "c", "d"])

    def test_an_unreadable_condition_deletes_nothing(self) -> None:
        self.put("k", b"x")
        for name, value in (("if-match", ","), ("x-amz-if-match-size", "-1"), ("x-amz-if-match-last-modified-time", "today")):
            self.assert_refused_raw(signed("DELETE", f"/{self.bucket}/k", headers={name: value}), 400, "InvalidArgument")
        for name, value in (("if-none-match", "*"), ("if-unmodified-since", "Wed, 01 Jan 2020 00:00:00 GMT")):
            self.assert_refused_raw(signed("DELETE", f"/{self.bucket}/k", headers={name: value}), 501, "NotImplemented")
        self.assertEqual(self.read("k"), b"x")


if __name__ == "__main__":
    main()
