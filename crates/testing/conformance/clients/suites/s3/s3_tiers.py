"""boto3 on archived objects: the refusals, RestoreObject, and the state of a restore in headers and listings."""

import re
import time
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import Any

from harness.cases import Case, main

BODY = b"ice" * 10_000


class Archives(Case):
    def restore(self, key: str, version: dict[str, str] | None = None, **request: Any) -> int:
        answer = self.s3.restore_object(Bucket=self.bucket, Key=key, RestoreRequest=request, **(version or {}))
        return answer["ResponseMetadata"]["HTTPStatusCode"]

    def await_expiry(self, key: str, **version: str) -> datetime:
        deadline = time.monotonic() + 120
        while (state := self.s3.head_object(Bucket=self.bucket, Key=key, **version)["Restore"]) == 'ongoing-request="true"':
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.2)
        found = re.fullmatch(r'ongoing-request="false", expiry-date="(.+)"', state)
        assert found, state
        return parsedate_to_datetime(found[1])

    def test_an_archive_is_readable_during_its_restore(self) -> None:
        target = {"Bucket": self.bucket, "Key": "a"}
        source = {"Bucket": self.bucket, "Key": "copy", "CopySource": f"{self.bucket}/a"}
        self.s3.put_object(**target, Body=BODY, StorageClass="GLACIER")
        head = self.s3.head_object(**target)
        self.assertEqual((head["StorageClass"], head.get("Restore")), ("GLACIER", None))
        upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key="copy")["UploadId"]
        with self.refused(403, "InvalidObjectState"):
            self.s3.get_object(**target)
        with self.refused(403, "InvalidObjectState"):
            self.s3.copy_object(**source)
        with self.refused(403, "InvalidObjectState"):
            self.s3.upload_part_copy(**source, UploadId=upload, PartNumber=1)
        began = datetime.now(UTC)
        self.assertEqual(self.restore("a", Days=3, GlacierJobParameters={"Tier": "Bulk"}), 202)
        expiry = self.await_expiry("a")
        self.assertTrue(began + timedelta(days=3) <= expiry <= datetime.now(UTC) + timedelta(days=4), expiry)
        got = self.s3.get_object(**target)
        self.assertEqual((got["Body"].read(), got["StorageClass"], got["ETag"]), (BODY, "GLACIER", head["ETag"]))
        for listing, entries in [(self.s3.list_objects, "Contents"), (self.s3.list_objects_v2, "Contents"), (self.s3.list_object_versions, "Versions")]:
            self.assertNotIn("RestoreStatus", listing(Bucket=self.bucket, Prefix="a")[entries][0])
            listed = listing(Bucket=self.bucket, Prefix="a", OptionalObjectAttributes=["RestoreStatus"])[entries][0]
            self.assertEqual(listed["RestoreStatus"], {"IsRestoreInProgress": False, "RestoreExpiryDate": expiry})
        self.assertEqual(self.restore("a", Days=1), 200)
        self.assertLess(self.await_expiry("a"), expiry)
        self.s3.copy_object(**source)
        copy = self.s3.get_object(Bucket=self.bucket, Key="copy")
        self.assertEqual((copy["Body"].read(), copy.get("StorageClass"), copy.get("Restore")), (BODY, None, None))

    def test_a_noncurrent_version_is_restored_alone(self) -> None:
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        target = {"Bucket": self.bucket, "Key": "v"}
        old, _ = (self.s3.put_object(**target, Body=body, StorageClass="GLACIER")["VersionId"] for body in (BODY, b"new"))
        self.assertEqual(self.restore("v", {"VersionId": old}, Days=1), 202)
        self.await_expiry("v", VersionId=old)
        self.assertEqual(self.s3.get_object(**target, VersionId=old)["Body"].read(), BODY)
        with self.refused(403, "InvalidObjectState"):
            self.s3.get_object(**target)

    def test_wrong_requests_start_nothing(self) -> None:
        self.s3.put_object(Bucket=self.bucket, Key="deep", Body=b"x", StorageClass="DEEP_ARCHIVE")
        self.s3.put_object(Bucket=self.bucket, Key="instant", Body=b"x", StorageClass="GLACIER_IR")
        cases: list[tuple[int, str, str, dict[str, Any]]] = [
            (403, "InvalidObjectState", "instant", {"Days": 1}),
            (404, "NoSuchKey", "missing", {"Days": 1}),
            (400, "MalformedXML", "deep", {}),
            (400, "MalformedXML", "deep", {"Days": 1, "GlacierJobParameters": {"Tier": "Sudden"}}),
            (400, "InvalidArgument", "deep", {"Days": 0}),
            (400, "InvalidArgument", "deep", {"Days": 36_501}),
            (501, "NotImplemented", "deep", {"Type": "SELECT"}),
        ]
        for status, code, key, request in cases:
            with self.subTest(request), self.refused(status, code):
                self.restore(key, **request)
        self.assertNotIn("Restore", self.s3.head_object(Bucket=self.bucket, Key="deep"))


if __name__ == "__main__":
    main()
