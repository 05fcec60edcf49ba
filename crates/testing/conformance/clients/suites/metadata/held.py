"""Deleted objects that backups keep, and a store below its reserve.

    held.py fill          writes 3 MiB into a plain bucket, and two objects into a versioned one
    held.py delete        deletes those of the plain bucket
    held.py full HOLD     writes are refused with the name of the hold; what leads out of that is taken
"""

import sys
import time

from harness.common import boto, data, signed

MIB = 1 << 20


def fill() -> None:
    s3 = boto()
    for bucket in ["plain", "versioned"]:
        s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket="plain", Key="whole", Body=data(2 * MIB))
    s3.copy_object(Bucket="plain", Key="copy", CopySource="plain/whole")
    upload = {"Bucket": "plain", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=1, Body=data(MIB))["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    s3.put_object(Bucket="versioned", Key="before", Body=data(1000))
    s3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket="versioned", Key="after", Body=data(1000))


def delete() -> None:
    for key in ["whole", "copy", "parts"]:
        assert signed("DELETE", f"/plain/{key}").status == 204


def full(hold: str) -> None:
    end = time.monotonic() + 120
    while (answer := signed("PUT", "/plain/empty")).status == 200 and time.monotonic() < end:
        time.sleep(0.1)
    assert answer.status == 507 and f"hold {hold}".encode() in answer.body, answer
    assert b"Please delete" not in answer.body and b".backup" not in answer.body, answer
    s3 = boto()
    for key in ["before", "after"]:
        marker = s3.delete_object(Bucket="versioned", Key=key)["VersionId"]
        s3.delete_object(Bucket="versioned", Key=key, VersionId=marker)
    rule = {"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket="versioned", LifecycleConfiguration={"Rules": [rule]})
    s3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Suspended"})
    s3.put_public_access_block(Bucket="plain", PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
    assert signed("PUT", "/plain/another").status == 507


if __name__ == "__main__":
    {"fill": fill, "delete": delete, "full": full}[sys.argv[1]](*sys.argv[2:])
