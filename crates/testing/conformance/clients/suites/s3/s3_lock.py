"""Object lock, tags, S3 Control and Veeam's documents."""

import socket
import xml.etree.ElementTree as xml
from datetime import datetime, timedelta, timezone
from typing import Any
from unittest import mock

import boto3
from harness.cases import Case, main
from harness.common import ENDPOINT, OTHER_ACCOUNT, REGION, ROOT, md5, signed, unique

NOW = datetime.now(timezone.utc).replace(microsecond=0)
SOON, LATER = NOW + timedelta(days=1), NOW + timedelta(days=2)
VEEAM = ".system-d26a9498-cb7c-4a87-a44a-8ae204f5ba6c/"


def tag_list(tags: dict[str, str]) -> list[dict[str, str]]:
    return [{"Key": key, "Value": value} for key, value in tags.items()]


def default_retention(**rule: Any) -> dict[str, Any]:
    return {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", **rule}}}


class Locks(Case):
    def setUp(self) -> None:
        self.plain, self.bucket = type(self).bucket, unique("locked")
        self.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)

    def version(self, **more: Any) -> dict[str, str]:
        return {"Bucket": self.bucket, "Key": "k", "VersionId": self.put("k", b"kept", **more)["VersionId"]}

    def retain(self, version: dict[str, str], mode: str, until: datetime, bypass: bool = False) -> None:
        retention = {"Mode": mode, "RetainUntilDate": until}
        self.s3.put_object_retention(**version, Retention=retention, BypassGovernanceRetention=bypass)
        self.assertEqual(self.s3.get_object_retention(**version)["Retention"], retention)

    def test_compliance_is_only_extended(self) -> None:
        version = self.version(ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=SOON)
        self.s3.delete_object(Bucket=self.bucket, Key="k")
        self.retain(version, "COMPLIANCE", LATER + timedelta(milliseconds=250))
        for mode, until in [("COMPLIANCE", LATER), ("GOVERNANCE", LATER + timedelta(days=1))]:
            with self.refused(403, "AccessDenied"):
                self.retain(version, mode, until, bypass=True)
        with self.refused(403, "AccessDenied"):
            self.s3.put_object_retention(**version, Retention={}, BypassGovernanceRetention=True)
        with self.refused(403, "AccessDenied"):
            self.s3.delete_object(**version, BypassGovernanceRetention=True)
        with self.refused(409, "BucketNotEmpty"):
            self.s3.delete_bucket(Bucket=self.bucket)
        with self.refused(409, "InvalidBucketState"):
            self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Suspended"})
        self.assertEqual(self.s3.get_object(**version)["Body"].read(), b"kept")

    def test_governance_yields_to_a_bypass(self) -> None:
        version = self.version(ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=LATER)
        with self.refused(403, "AccessDenied"):
            self.retain(version, "GOVERNANCE", SOON)
        self.retain(version, "GOVERNANCE", SOON, bypass=True)
        with self.refused(403, "AccessDenied"):
            self.s3.delete_object(**version)
        self.s3.put_object_retention(**version, Retention={}, BypassGovernanceRetention=True)
        with self.refused(404, "NoSuchObjectLockConfiguration"):
            self.s3.get_object_retention(**version)
        self.s3.delete_object(**version)

    def test_a_legal_hold_yields_to_no_bypass(self) -> None:
        version = self.version(ObjectLockLegalHoldStatus="ON")
        self.assertEqual(self.get("k")["ObjectLockLegalHoldStatus"], "ON")
        with self.refused(403, "AccessDenied"):
            self.s3.delete_object(**version, BypassGovernanceRetention=True)
        self.s3.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
        self.assertEqual(self.s3.get_object_legal_hold(**version)["LegalHold"], {"Status": "OFF"})
        self.s3.delete_object(**version)

    def test_the_default_locks_every_kind_of_write(self) -> None:
        self.version(ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=SOON, ObjectLockLegalHoldStatus="ON")
        configuration = default_retention(Years=1)
        self.s3.put_object_lock_configuration(Bucket=self.bucket, ObjectLockConfiguration=configuration)
        self.assertEqual(self.s3.get_object_lock_configuration(Bucket=self.bucket)["ObjectLockConfiguration"], configuration)
        self.put("put", b"x")
        self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=f"{self.bucket}/k")
        upload = {"Bucket": self.bucket, "Key": "parts"}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload)["UploadId"]
        part = {"PartNumber": 1, "ETag": self.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        for key in ("put", "copy", "parts"):
            head = self.s3.head_object(Bucket=self.bucket, Key=key)
            self.assertEqual((head["ObjectLockMode"], head.get("ObjectLockLegalHoldStatus")), ("GOVERNANCE", None))
            length = head["ObjectLockRetainUntilDate"] - head["LastModified"]
            self.assertAlmostEqual(length, timedelta(days=365), delta=timedelta(minutes=10))
        self.assert_refused_raw(signed("PUT", f"/{self.bucket}/no-digest", body=b"x"), 400, "InvalidRequest")

    def test_lock_needs_versioning(self) -> None:
        bucket, configuration = unique(), default_retention(Days=1)
        self.s3.create_bucket(Bucket=bucket)
        with self.refused(409, "InvalidBucketState"):
            self.s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=configuration)
        self.s3.put_object(Bucket=bucket, Key="old", Body=b"old")
        self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        self.s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=configuration)
        version = {"Bucket": bucket, "Key": "old", "VersionId": "null"}
        self.retain(version, "COMPLIANCE", SOON)
        self.s3.put_object(Bucket=bucket, Key="old", Body=b"new")
        with self.refused(403, "AccessDenied"):
            self.s3.delete_object(**version)

    def test_bad_input(self) -> None:
        for more in [
            {"ObjectLockMode": "COMPLIANCE"},
            {"ObjectLockMode": "compliance", "ObjectLockRetainUntilDate": SOON},
            {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": NOW - timedelta(hours=1)},
            {"ObjectLockLegalHoldStatus": "YES"},
        ]:
            with self.subTest(more), self.refused(400, "InvalidArgument"):
                self.put("k", **more)
        with self.refused(400, "InvalidRequest"):
            self.s3.put_object(Bucket=self.plain, Key="k", ObjectLockLegalHoldStatus="ON")
        for rule in [{"Days": 0}, {"Days": 36501}, {"Years": 101}, {"Days": 1, "Years": 1}, {}]:
            with self.subTest(rule), self.refused(400, "InvalidRetentionPeriod" if len(rule) == 1 else "MalformedXML"):
                self.s3.put_object_lock_configuration(Bucket=self.bucket, ObjectLockConfiguration=default_retention(**rule))
        for inner, status, code in [("<Other/>", 400, "MalformedXML"), ("<EventHold>ON</EventHold>", 501, "NotImplemented")]:
            answer = signed("PUT", f"/{self.bucket}/k", [("retention", "")], body=f"<Retention>{inner}</Retention>".encode())
            self.assert_refused_raw(answer, status, code)
        self.assertEqual(self.keys(), [])


class Tags(Case):
    def tags(self, key: str, **more: Any) -> dict[str, str]:
        return {tag["Key"]: tag["Value"] for tag in self.s3.get_object_tagging(Bucket=self.bucket, Key=key, **more)["TagSet"]}

    def test_writes_carry_tags(self) -> None:
        self.put("source", b"x", Tagging="a=1&b")
        self.assertEqual(self.get("source")["TagCount"], 2)
        for headers, shown in [({}, None), ({"x-amz-tagging-directive": "ACCESS"}, "a=1&b=")]:
            self.assertEqual(signed("GET", f"/{self.bucket}/source", headers=headers).headers.get("x-amz-tagging"), shown)
        for more, expected in [
            ({}, {"a": "1", "b": ""}),
            ({"TaggingDirective": "REPLACE", "Tagging": "c=x%20y"}, {"c": "x y"}),
            ({"TaggingDirective": "REPLACE"}, {}),
        ]:
            self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=f"{self.bucket}/source", **more)
            self.assertEqual(self.tags("copy"), expected)
        self.put("source", b"y")
        self.assertNotIn("TagCount", self.get("source"))

    def test_each_version_has_its_tags(self) -> None:
        self.bucket = unique()
        self.s3.create_bucket(Bucket=self.bucket)
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        old, new = self.put("k", b"old")["VersionId"], self.put("k", b"new", Tagging="n=1")["VersionId"]
        where = {"Bucket": self.bucket, "Key": "k"}
        self.assertEqual(self.s3.put_object_tagging(**where, VersionId=old, Tagging={"TagSet": tag_list({"ö": "1"})})["VersionId"], old)
        with self.refused(400, "InvalidTag"):
            self.s3.put_object_tagging(**where, Tagging={"TagSet": tag_list({"a": "1"}) * 2})
        self.assertEqual((self.tags("k", VersionId=old), self.tags("k")), ({"ö": "1"}, {"n": "1"}))
        self.assertEqual(self.s3.delete_object_tagging(**where)["VersionId"], new)
        self.assertEqual((self.tags("k"), self.read("k"), self.read("k", VersionId=old)), ({}, b"new", b"old"))

    def test_tags_of_a_bucket_end_with_it(self) -> None:
        bucket, fifty = unique(), {f"{number:02}": "v" for number in range(50)}
        self.s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"Tags": tag_list(fifty)})
        with self.refused(400, "InvalidTag"):
            self.s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tag_list({**fifty, "more": ""})})
        self.assertEqual(self.s3.get_bucket_tagging(Bucket=bucket)["TagSet"], tag_list(fifty))
        self.s3.delete_bucket(Bucket=bucket)
        self.s3.create_bucket(Bucket=bucket)
        with self.refused(404, "NoSuchTagSet"):
            self.s3.get_bucket_tagging(Bucket=bucket)

    def test_s3_control(self) -> None:
        # The client puts the account in front of the host; every such name stands for the server.
        address, lookup = ENDPOINT.split("//")[1].rsplit(":", 1), socket.getaddrinfo
        self.enterContext(mock.patch("socket.getaddrinfo", lambda _, *more: lookup(address[0], *more)))
        keys = {"aws_access_key_id": ROOT.key_id, "aws_secret_access_key": ROOT.secret}
        control = boto3.client("s3control", endpoint_url=f"http://localhost:{address[1]}", region_name=REGION, **keys)
        where = {"AccountId": self.s3.list_buckets()["Owner"]["ID"], "ResourceArn": f"arn:aws:s3:::{self.bucket}"}
        self.assertEqual(control.list_tags_for_resource(**where)["Tags"], [])
        self.s3.put_bucket_tagging(Bucket=self.bucket, Tagging={"TagSet": tag_list({"a": "1", "b b": "2", "c": "3"})})
        control.tag_resource(**where, Tags=tag_list({"a": "new", "d": "4"}))
        control.untag_resource(**where, TagKeys=["c", "b b", "absent"])
        with self.refused(400, "InvalidTag"):
            control.tag_resource(**where, Tags=tag_list({str(number): "" for number in range(49)}))
        with self.refused(403, "AccessDenied"):
            control.untag_resource(**{**where, "AccountId": OTHER_ACCOUNT}, TagKeys=["a"])
        with self.refused(404, "NoSuchResource"):
            control.list_tags_for_resource(**{**where, "ResourceArn": "arn:aws:s3:::absent"})
        with self.refused(501, "NotImplemented"):
            control.list_jobs(AccountId=where["AccountId"])
        self.assertEqual(control.list_tags_for_resource(**where)["Tags"], tag_list({"a": "new", "d": "4"}))
        self.s3.delete_bucket_tagging(Bucket=self.bucket)
        self.assertEqual(control.list_tags_for_resource(**where)["Tags"], [])

    def test_a_bucket_may_have_the_name_of_s3_controls_path(self) -> None:
        where = {"Bucket": "v20180820", "Key": f"tags/arn:aws:s3:::{self.bucket}"}
        self.s3.create_bucket(Bucket="v20180820")
        self.s3.put_object(**where, Body=b"an object")
        self.assertEqual(self.s3.get_object(**where)["Body"].read(), b"an object")


class Veeam(Case):
    def test_every_bucket_has_both_documents(self) -> None:
        self.put("k", b"12345")
        system, head = self.read(VEEAM + "system.xml"), self.s3.head_object(Bucket=self.bucket, Key=VEEAM + "system.xml")
        self.assertEqual((head["ContentLength"], head["ETag"]), (len(system), f'"{md5(system)}"'))
        self.assertEqual(xml.fromstring(system).findtext("ProtocolVersion"), '"1.0"')
        figures = {child.tag: int(child.text or "") for child in xml.fromstring(self.read(VEEAM + "capacity.xml"))}
        self.assertEqual((figures["Used"], figures["Capacity"]), (5, 5 + figures["Available"]))
        self.assertGreater(figures["Available"], 0)
        self.assertEqual(self.keys(), ["k"])
        self.put(VEEAM + "capacity.xml", b"stored")
        self.assertEqual(self.read(VEEAM + "capacity.xml"), b"stored")
        with self.refused(404, "NoSuchBucket"):
            self.s3.get_object(Bucket="absent", Key=VEEAM + "system.xml")


if __name__ == "__main__":
    main()
