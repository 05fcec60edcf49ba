"""boto3 on the settings of a new bucket, the settings that are only stored, versions of objects in a bucket that keeps none,
and the attributes of objects."""

import hashlib
from collections.abc import Iterable
from typing import Any

import boto3

from harness.cases import Case, main
from harness.common import ENDPOINT, OTHER, PART_MIN, REGION, ROOT, boto, data, signed, unique


class Settings(Case):
    FOUND = {
        "get_bucket_abac": {"AbacStatus": {"Status": "Disabled"}},
        "get_bucket_accelerate_configuration": {},
        "get_bucket_encryption": {
            "ServerSideEncryptionConfiguration": {
                "Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}, "BucketKeyEnabled": False}]
            }
        },
        "get_bucket_logging": {},
        "get_bucket_notification_configuration": {},
        "get_bucket_ownership_controls": {
            "OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
        },
        "get_bucket_request_payment": {"Payer": "BucketOwner"},
        "get_bucket_versioning": {},
        "get_public_access_block": {
            "PublicAccessBlockConfiguration": dict.fromkeys(
                ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"), True
            )
        },
        "list_bucket_analytics_configurations": {"IsTruncated": False},
        "list_bucket_intelligent_tiering_configurations": {"IsTruncated": False},
        "list_bucket_inventory_configurations": {"IsTruncated": False},
        "list_bucket_metrics_configurations": {"IsTruncated": False},
    }
    MISSING = {
        "get_bucket_cors": "NoSuchCORSConfiguration",
        "get_bucket_lifecycle_configuration": "NoSuchLifecycleConfiguration",
        "get_bucket_policy": "NoSuchBucketPolicy",
        "get_bucket_policy_status": "NoSuchBucketPolicy",
        "get_bucket_replication": "ReplicationConfigurationNotFoundError",
        "get_bucket_tagging": "NoSuchTagSet",
        "get_bucket_website": "NoSuchWebsiteConfiguration",
        "get_object_lock_configuration": "ObjectLockConfigurationNotFoundError",
    }
    BY_ID = ("analytics", "intelligent_tiering", "inventory", "metrics")

    def test_settings_that_a_new_bucket_has(self) -> None:
        for name, expected in self.FOUND.items():
            with self.subTest(name):
                answer = getattr(self.s3, name)(Bucket=self.bucket)
                answer.pop("ResponseMetadata")
                self.assertEqual(answer, expected)

    def test_settings_that_no_bucket_has(self) -> None:
        for name, code in self.MISSING.items():
            with self.subTest(name), self.refused(404, code):
                getattr(self.s3, name)(Bucket=self.bucket)
        for name in self.BY_ID:
            with self.subTest(name), self.refused(404, "NoSuchConfiguration"):
                getattr(self.s3, f"get_bucket_{name}_configuration")(Bucket=self.bucket, Id="one")

    def test_other_buckets(self) -> None:
        other = boto(OTHER)
        for name in [*self.FOUND, *self.MISSING, "get_bucket_acl", "list_object_versions"]:
            with self.subTest(name):
                with self.refused(404, "NoSuchBucket"):
                    getattr(self.s3, name)(Bucket=unique("absent"))
                with self.refused(403, "AccessDenied"):
                    getattr(other, name)(Bucket=self.bucket)

    def test_access_control_lists(self) -> None:
        self.put("acl", b"x")
        of_bucket = self.s3.get_bucket_acl(Bucket=self.bucket)
        of_object = self.s3.get_object_acl(Bucket=self.bucket, Key="acl")
        for acl in (of_bucket, of_object):
            (grant,) = acl["Grants"]
            self.assertEqual((grant["Permission"], grant["Grantee"]["Type"]), ("FULL_CONTROL", "CanonicalUser"))
            self.assertEqual(grant["Grantee"]["ID"], acl["Owner"]["ID"])
        self.assertEqual(of_bucket["Owner"], of_object["Owner"])

    def test_settings_of_objects(self) -> None:
        self.put("plain", b"x")
        for version in ({}, {"VersionId": "null"}):
            tags = self.s3.get_object_tagging(Bucket=self.bucket, Key="plain", **version)
            self.assertEqual(tags["TagSet"], [])
            for name in ("get_object_legal_hold", "get_object_retention"):
                with self.subTest(name), self.refused(400, "InvalidRequest"):
                    getattr(self.s3, name)(Bucket=self.bucket, Key="plain", **version)
        for name in ("acl", "tagging"):
            with self.subTest(name), self.refused(404, "NoSuchKey"):
                getattr(self.s3, f"get_object_{name}")(Bucket=self.bucket, Key="absent")


class StoredSettings(Case):
    TAG = {"Key": "a", "Value": "<&>"}
    EXPORT = {"S3BucketDestination": {"Format": "CSV", "Bucket": "arn:aws:s3:::reports", "Prefix": " p "}}
    TIERS = [{"Days": 90, "AccessTier": "ARCHIVE_ACCESS"}, {"Days": 180, "AccessTier": "DEEP_ARCHIVE_ACCESS"}]
    BY_ID = {
        "analytics": {
            "Filter": {"Tag": TAG},
            "StorageClassAnalysis": {"DataExport": {"OutputSchemaVersion": "V_1", "Destination": EXPORT}},
        },
        "metrics": {"Filter": {"And": {"Prefix": "é/", "Tags": [TAG]}}},
        "intelligent_tiering": {"Status": "Enabled", "Tierings": TIERS},
    }

    def test_payer_and_acceleration(self) -> None:
        at = {"Bucket": self.bucket}
        for payer, status in (("Requester", "Enabled"), ("BucketOwner", "Suspended")):
            self.s3.put_bucket_request_payment(**at, RequestPaymentConfiguration={"Payer": payer})
            self.s3.put_bucket_accelerate_configuration(**at, AccelerateConfiguration={"Status": status})
            self.assertEqual(self.s3.get_bucket_request_payment(**at)["Payer"], payer)
            self.assertEqual(self.s3.get_bucket_accelerate_configuration(**at)["Status"], status)
        with self.refused(400, "MalformedXML"):
            self.s3.put_bucket_request_payment(**at, RequestPaymentConfiguration={"Payer": "Nobody"})

    def test_configurations_by_id(self) -> None:
        for kind, fields in self.BY_ID.items():
            name, document = kind.title().replace("_", "") + "Configuration", {"Id": "one", **fields}
            put, get, delete = (getattr(self.s3, f"{verb}_bucket_{kind}_configuration") for verb in ("put", "get", "delete"))
            with self.subTest(kind):
                put(Bucket=self.bucket, Id="one", **{name: document})
                self.assertEqual(get(Bucket=self.bucket, Id="one")[name], document)
                listed = getattr(self.s3, f"list_bucket_{kind}_configurations")(Bucket=self.bucket)
                self.assertEqual((listed[name + "List"], listed["IsTruncated"]), ([document], False))
                for in_query, in_document in (("two", "one"), ("a b", "a b")):
                    with self.refused(400, "InvalidArgument"):
                        put(Bucket=self.bucket, Id=in_query, **{name: document | {"Id": in_document}})
                delete(Bucket=self.bucket, Id="one")
                for call in (get, delete):
                    with self.refused(404, "NoSuchConfiguration"):
                        call(Bucket=self.bucket, Id="one")

    def test_days_of_tiers(self) -> None:
        archive, deep = self.TIERS
        for tiers in ([archive | {"Days": 89}], [deep | {"Days": 731}], [archive, archive], [archive | {"Days": 180}, deep]):
            with self.subTest(tiers), self.refused(400, "InvalidArgument"):
                document = {"Id": "days", "Status": "Enabled", "Tierings": tiers}
                self.s3.put_bucket_intelligent_tiering_configuration(Bucket=self.bucket, Id="days", IntelligentTieringConfiguration=document)

    def test_a_list_has_pages_of_100(self) -> None:
        bucket, ids = unique(), [f"{number:03}" for number in range(101)]
        self.s3.create_bucket(Bucket=bucket)
        for name in ids:
            body = f"<MetricsConfiguration><Id>{name}</Id></MetricsConfiguration>".encode()
            self.assertEqual(signed("PUT", f"/{bucket}", [("metrics", ""), ("id", name)], body=body).status, 200)
        first = self.s3.list_bucket_metrics_configurations(Bucket=bucket)
        last = self.s3.list_bucket_metrics_configurations(Bucket=bucket, ContinuationToken=first["NextContinuationToken"])
        pages = [([entry["Id"] for entry in page["MetricsConfigurationList"]], page["IsTruncated"]) for page in (first, last)]
        self.assertEqual(pages, [(ids[:100], True), (ids[100:], False)])
        self.s3.delete_bucket(Bucket=bucket)


class Versions(Case):
    KEYS = ["a b+c", "dir/1", "dir/2", "z", "é"]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        for key in cls.KEYS:
            cls.s3.put_object(Bucket=cls.bucket, Key=key, Body=key.encode())

    def versions(self, **more: Any) -> list[dict[str, Any]]:
        pages = self.s3.get_paginator("list_object_versions").paginate(Bucket=self.bucket, **more)
        return [entry for page in pages for entry in page.get("Versions", [])]

    def test_each_object_is_its_only_version(self) -> None:
        for size in (1, 2, 1000):
            found = self.versions(PaginationConfig={"PageSize": size})
            self.assertEqual([entry["Key"] for entry in found], self.KEYS)
            for entry in found:
                self.assertEqual((entry["VersionId"], entry["IsLatest"]), ("null", True))
                self.assertEqual(entry["Size"], len(entry["Key"].encode()))
                self.assertEqual(entry["ETag"].strip('"'), hashlib.md5(entry["Key"].encode()).hexdigest())

    def test_prefixes_and_delimiters(self) -> None:
        self.assertEqual([entry["Key"] for entry in self.versions(Prefix="dir/")], ["dir/1", "dir/2"])
        for size in (1, 2, 3, 1000):
            pages = self.s3.get_paginator("list_object_versions").paginate(
                Bucket=self.bucket, Delimiter="/", PaginationConfig={"PageSize": size}
            )
            found = []
            for page in pages:
                found += [entry["Key"] for entry in page.get("Versions", [])]
                found += [entry["Prefix"] for entry in page.get("CommonPrefixes", [])]
            self.assertEqual(sorted(found), ["a b+c", "dir/", "z", "é"])

    def test_markers(self) -> None:
        after = self.s3.list_object_versions(Bucket=self.bucket, KeyMarker="dir/1", VersionIdMarker="null", MaxKeys=1)
        self.assertEqual([entry["Key"] for entry in after["Versions"]], ["dir/2"])
        self.assertEqual((after["NextKeyMarker"], after["NextVersionIdMarker"]), ("dir/2", "null"))
        for query in (
            [("version-id-marker", "null")],
            [("key-marker", "a"), ("version-id-marker", "")],
            [("key-marker", "a"), ("version-id-marker", "3")],
            [("max-keys", "x")],
        ):
            answer = signed("GET", f"/{self.bucket}", [("versions", ""), *query])
            self.assert_refused_raw(answer, 400, "InvalidArgument")

    def test_one_version(self) -> None:
        self.assertEqual(self.read("z", VersionId="null"), b"z")
        self.s3.head_object(Bucket=self.bucket, Key="z", VersionId="null")
        with self.refused(400, "InvalidArgument"):
            self.get("z", VersionId="3")
        with self.refused(404, "NoSuchVersion"):
            self.get("z", VersionId="J_OZAfQyIV9A8LxVtTgWURQa8T2ABEUb")
        self.put("gone", b"x")
        self.s3.delete_object(Bucket=self.bucket, Key="gone", VersionId="null")
        with self.refused(404, "NoSuchKey"):
            self.get("gone")

    def test_a_bucket_is_emptied_by_its_versions(self) -> None:
        config = {"endpoint_url": ENDPOINT, "region_name": REGION}
        keys = {"aws_access_key_id": ROOT.key_id, "aws_secret_access_key": ROOT.secret}
        bucket = boto3.resource("s3", **config, **keys).create_bucket(Bucket=unique())
        for number in range(30):
            bucket.put_object(Key=f"{number % 3}/é {number}+", Body=b"x")
        bucket.object_versions.delete()
        self.assertEqual(list(bucket.objects.all()), [])
        bucket.delete()


class Attributes(Case):
    ALL = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"]

    def attributes(self, key: str, names: list[str] | None = None, **more: Any) -> dict[str, Any]:
        return self.s3.get_object_attributes(Bucket=self.bucket, Key=key, ObjectAttributes=names or self.ALL, **more)

    def in_parts(self, key: str, sizes: Iterable[int], **more: Any) -> tuple[list[str], dict[str, Any]]:
        """Uploads parts of these sizes; their SHA-256s in base64, and the answer of the last step."""
        upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key=key, ChecksumAlgorithm="SHA256", **more)
        where = {"Bucket": self.bucket, "Key": key, "UploadId": upload["UploadId"]}
        parts = []
        for number, size in enumerate(sizes, 1):
            part = self.s3.upload_part(**where, PartNumber=number, Body=data(size, number), ChecksumAlgorithm="SHA256")
            parts.append({"PartNumber": number, "ETag": part["ETag"], "ChecksumSHA256": part["ChecksumSHA256"]})
        done = self.s3.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})
        return [part["ChecksumSHA256"] for part in parts], done

    def test_a_plain_object(self) -> None:
        etag = self.put("plain", b"hello", ChecksumAlgorithm="CRC32")["ETag"].strip('"')
        found = self.attributes("plain")
        self.assertEqual((found["ETag"], found["ObjectSize"], found["StorageClass"]), (etag, 5, "STANDARD"))
        self.assertEqual(found["Checksum"], {"ChecksumCRC32": "NhCmhg==", "ChecksumType": "FULL_OBJECT"})
        self.assertNotIn("ObjectParts", found)
        head = self.s3.head_object(Bucket=self.bucket, Key="plain")
        self.assertEqual(found["LastModified"], head["LastModified"])
        only = self.attributes("plain", ["ObjectSize"], VersionId="null")
        self.assertEqual({*only} - {"ResponseMetadata", "LastModified"}, {"ObjectSize"})

    def test_an_object_of_parts(self) -> None:
        checksums, done = self.in_parts("parts", (PART_MIN, PART_MIN + 1, 7))
        found = self.attributes("parts")
        self.assertEqual(found["ETag"], done["ETag"].strip('"'))
        # As on AWS, without the number of parts that the checksum has elsewhere.
        self.assertEqual(found["Checksum"]["ChecksumSHA256"] + "-3", done["ChecksumSHA256"])
        parts = found["ObjectParts"]
        self.assertEqual((parts["TotalPartsCount"], parts["IsTruncated"]), (3, False))
        self.assertEqual([part["Size"] for part in parts["Parts"]], [PART_MIN, PART_MIN + 1, 7])
        self.assertEqual([part["ChecksumSHA256"] for part in parts["Parts"]], checksums)
        page = self.attributes("parts", ["ObjectParts"], MaxParts=1, PartNumberMarker=1)["ObjectParts"]
        self.assertEqual([part["PartNumber"] for part in page["Parts"]], [2])
        self.assertEqual((page["TotalPartsCount"], page["IsTruncated"], page["NextPartNumberMarker"]), (3, True, 2))

    def test_a_version(self) -> None:
        at = {"Bucket": unique()}
        self.s3.create_bucket(**at)
        self.s3.put_bucket_versioning(**at, VersioningConfiguration={"Status": "Enabled"})
        at["Key"], size = "k", {"ObjectAttributes": ["ObjectSize"]}
        old, new = (self.s3.put_object(**at, Body=body)["VersionId"] for body in (b"1", b"22"))
        for named, expected in (({}, (new, 2)), ({"VersionId": old}, (old, 1))):
            found = self.s3.get_object_attributes(**at, **size, **named)
            self.assertEqual((found["VersionId"], found["ObjectSize"]), expected)
        marker = self.s3.delete_object(**at)["VersionId"]
        with self.refused(404, "NoSuchKey"):
            self.s3.get_object_attributes(**at, **size)
        with self.refused(405, "MethodNotAllowed"):
            self.s3.get_object_attributes(**at, **size, VersionId=marker)

    def test_refusals(self) -> None:
        self.put("refused", b"x")
        path, query = f"/{self.bucket}/refused", [("attributes", "")]
        self.assert_refused_raw(signed("GET", path, query), 400, "InvalidRequest")
        wrong = signed("GET", path, query, {"x-amz-object-attributes": "etag"})
        self.assert_refused_raw(wrong, 400, "InvalidArgument")
        with self.refused(404, "NoSuchKey"):
            self.attributes("absent")

    def test_a_copy_in_parts_asks_for_tags(self) -> None:
        """The calls of aws-cli 2 for a copy of 8 MB and more between buckets."""
        self.in_parts("source", (PART_MIN, 9), Metadata={"who": "me"})
        there = unique()
        self.s3.create_bucket(Bucket=there)
        head = self.s3.head_object(Bucket=self.bucket, Key="source")
        tags = self.s3.get_object_tagging(Bucket=self.bucket, Key="source")["TagSet"]
        where = {"Bucket": there, "Key": "copy"}
        upload = self.s3.create_multipart_upload(**where, Metadata=head["Metadata"])
        where["UploadId"] = upload["UploadId"]
        parts = []
        for number, span in enumerate((f"0-{PART_MIN - 1}", f"{PART_MIN}-{PART_MIN + 8}"), 1):
            source = {"Bucket": self.bucket, "Key": "source"}
            copied = self.s3.upload_part_copy(
                **where, PartNumber=number, CopySource=source, CopySourceRange=f"bytes={span}"
            )
            parts.append({"PartNumber": number, "ETag": copied["CopyPartResult"]["ETag"]})
        self.s3.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})
        self.assertEqual(tags, [])
        copy = self.s3.get_object(Bucket=there, Key="copy")
        self.assertEqual(copy["Metadata"], {"who": "me"})
        self.same(copy["Body"].read(), data(PART_MIN, 1) + data(9, 2))


if __name__ == "__main__":
    main()
