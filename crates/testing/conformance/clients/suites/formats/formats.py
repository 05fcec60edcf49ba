"""Steps on the kept data directories of formats 1 and 2.

    formats.py refused      format 1: the features of format 2 name `upgrade finalize`, and nothing is sealed
    formats.py version      after finalizing: versions, markers, tags and a lock over the objects of golden.py; then `describe`
    formats.py describe     prints all that a client sees of every version, and how many are not sealed
    formats.py fill         writes the directory of format 2
    formats.py check        reads that directory back
"""

import base64
import json
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from botocore.exceptions import ClientError

from harness.common import boto, md5
from suites.formats.golden import body, objects

S3 = boto()
FAR = datetime(2199, 1, 1, tzinfo=UTC)
TAGS = [{"Key": "kept", "Value": "yes"}]
ENABLED = {"Status": "Enabled"}
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": base64.b16encode(bytes(range(16))).decode()}
RULES = [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "never/"}, "Expiration": {"Days": 30}}]
# Sizes of the versions of format 2, oldest first. Sealed bytes do not compress, so they are small.
KEPT = {"empty": [0], "inline": [100, 101], "blob": [66_000, 9000], "deleted": [10]}
PART_BYTES = 9001


def refusal(call: Callable[..., Any], **arguments: Any) -> dict[str, str]:
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]
    raise AssertionError(f"not refused: {arguments}")


def versions(bucket: str) -> dict[str, Any]:
    page = S3.list_object_versions(Bucket=bucket)
    assert not page["IsTruncated"]
    return page


def refused() -> None:
    at = {"Bucket": "golden"}
    default = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    for call, arguments in [
        (S3.put_bucket_versioning, {**at, "VersioningConfiguration": ENABLED}),
        (S3.create_bucket, {"Bucket": "locked", "ObjectLockEnabledForBucket": True}),
        (S3.put_bucket_encryption, {**at, "ServerSideEncryptionConfiguration": default}),
        (S3.put_bucket_lifecycle_configuration, {**at, "LifecycleConfiguration": {"Rules": RULES}}),
        (S3.put_bucket_tagging, {**at, "Tagging": {"TagSet": TAGS}}),
        (S3.put_bucket_request_payment, {**at, "RequestPaymentConfiguration": {"Payer": "Requester"}}),
        (S3.put_object_tagging, {**at, "Key": "size-1", "Tagging": {"TagSet": TAGS}}),
        (S3.put_object, {**at, "Key": "new", "Tagging": "a=b"}),
        (S3.put_object, {**at, "Key": "new", "ServerSideEncryption": "AES256"}),
        (S3.put_object, {**at, "Key": "new", **CUSTOMER}),
    ]:
        error = refusal(call, **arguments)
        assert "upgrade finalize" in error["Message"], (arguments, error)
    assert "ServerSideEncryption" not in S3.put_object(**at, Key="new", Body=b"new")
    S3.delete_object(**at, Key="new")


def version() -> None:
    at, old = {"Bucket": "golden"}, objects()
    S3.put_bucket_versioning(**at, VersioningConfiguration=ENABLED)
    S3.put_object_lock_configuration(**at, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    S3.put_object_tagging(**at, Key="size-70000", Tagging={"TagSet": TAGS})
    S3.put_object_retention(**at, Key="size-70000", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": FAR})
    for key in ("size-100", "size-70000", "parts"):
        new = S3.put_object(**at, Key=key, Body=b"new")
        assert new["VersionId"] != "null" and new["ServerSideEncryption"] == "AES256", new
        assert S3.get_object(**at, Key=key)["Body"].read() == b"new"
        assert S3.get_object(**at, Key=key, VersionId="null")["Body"].read() == old["golden", key]
    assert refusal(S3.delete_object, **at, Key="size-70000", VersionId="null")["Code"] == "AccessDenied"
    # Without its marker, an old object is current again.
    marker = S3.delete_object(**at, Key="size-8192")
    assert refusal(S3.get_object, **at, Key="size-8192")["Code"] == "NoSuchKey"
    S3.delete_object(**at, Key="size-8192", VersionId=marker["VersionId"])
    assert S3.get_object(**at, Key="size-8192")["Body"].read() == old["golden", "size-8192"]
    S3.delete_object(**at, Key="size-8193")
    describe()


def describe() -> None:
    seen, unsealed = [], 0
    for bucket in ("golden", "golden-other"):
        page = versions(bucket)
        seen.append(page.get("DeleteMarkers"))
        for entry in page["Versions"]:
            at = {"Bucket": bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
            got = S3.get_object(**at)
            unsealed += got.pop("ServerSideEncryption", None) != "AES256"
            got |= {"Body": md5(got["Body"].read()), "ResponseMetadata": None}
            if "-" in got["ETag"]:
                got["Parts"] = S3.get_object_attributes(**at, ObjectAttributes=["ObjectParts"])["ObjectParts"]
            if got.get("TagCount"):
                got["Tags"] = S3.get_object_tagging(**at)["TagSet"]
            seen.append([entry, got])
    print(json.dumps({"seen": seen, "unsealed": unsealed}, default=str))


def fill() -> None:
    at = {"Bucket": "kept"}
    S3.create_bucket(**at)
    S3.put_object(**at, Key="inline", Body=body("inline", KEPT["inline"][0]))
    S3.put_bucket_versioning(**at, VersioningConfiguration=ENABLED)
    S3.put_object_lock_configuration(**at, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    S3.put_bucket_tagging(**at, Tagging={"TagSet": TAGS})
    S3.put_bucket_lifecycle_configuration(**at, LifecycleConfiguration={"Rules": RULES})
    S3.put_bucket_metrics_configuration(**at, Id="all", MetricsConfiguration={"Id": "all"})
    for key, sizes in KEPT.items():
        for size in sizes[key == "inline" :]:
            S3.put_object(**at, Key=key, Body=body(key, size), Tagging="kept=yes")
    S3.delete_object(**at, Key="deleted")
    S3.put_object_retention(**at, Key="blob", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": FAR})
    S3.put_object_legal_hold(**at, Key="inline", LegalHold={"Status": "ON"})
    S3.put_object(**at, Key="customer", Body=body("customer", 200), **CUSTOMER)
    S3.put_object(**at, Key="named", Body=body("named", 200), ServerSideEncryption="aws:kms", SSEKMSKeyId="kept")
    upload = {**at, "Key": "parts", "UploadId": S3.create_multipart_upload(**at, Key="parts")["UploadId"]}
    etag = S3.upload_part(**upload, PartNumber=3, Body=body("parts", PART_BYTES))["ETag"]
    S3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 3, "ETag": etag}]})


def check() -> None:
    at, page = {"Bucket": "kept"}, versions("kept")
    assert [(marker["Key"], marker["IsLatest"]) for marker in page["DeleteMarkers"]] == [("deleted", True)]
    ids = {}
    for key, sizes in (KEPT | {"customer": [200], "named": [200], "parts": [PART_BYTES]}).items():
        ids[key] = [entry["VersionId"] for entry in reversed(page["Versions"]) if entry["Key"] == key]
        for size, version_id in zip(sizes, ids[key], strict=True):
            got = S3.get_object(**at, Key=key, VersionId=version_id, **(CUSTOMER if key == "customer" else {}))
            assert got["Body"].read() == body(key, size), key
            assert got.get("ServerSideEncryption") == {"customer": None, "named": "aws:kms"}.get(key, "AES256"), got
    assert ids["inline"][0] == "null", ids
    assert S3.get_object_tagging(**at, Key="blob", VersionId=ids["blob"][0])["TagSet"] == TAGS
    assert S3.get_object_retention(**at, Key="blob")["Retention"] == {"Mode": "COMPLIANCE", "RetainUntilDate": FAR}
    for key in ("blob", "inline"):
        assert refusal(S3.delete_object, **at, Key=key, VersionId=ids[key][-1])["Code"] == "AccessDenied"
    assert S3.get_bucket_versioning(**at)["Status"] == "Enabled"
    assert S3.get_bucket_tagging(**at)["TagSet"] == TAGS
    assert S3.get_bucket_lifecycle_configuration(**at)["Rules"] == RULES
    assert S3.get_bucket_metrics_configuration(**at, Id="all")["MetricsConfiguration"] == {"Id": "all"}


if __name__ == "__main__":
    {step.__name__: step for step in (refused, version, describe, fill, check)}[sys.argv[1]]()
