"""A standby loses more drives than its parity covers. The primary sends the bytes again, and a switchover waits for them."""

import contextlib
import datetime
import os
import random
from typing import Any

os.environ |= {"AWS_ACCESS_KEY_ID": "LOSTDRIVES", "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}

from harness.common import MIB, ROOT
from harness.feeds import wait_for
from harness.sites import MortalSite


def fill(s3: Any) -> None:
    chance = random.Random(0)
    s3.create_bucket(Bucket="plain")
    for number in range(70):
        s3.put_object(Bucket="plain", Key=f"small-{number}", Body=chance.randbytes(40_000))
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until}
    for _ in range(2):
        s3.put_object(Bucket="locked", Key="record", Body=chance.randbytes(200_000), **lock)
    where = {"Bucket": "locked", "Key": "parts"}
    upload = where | {"UploadId": s3.create_multipart_upload(**where, **lock)["UploadId"]}
    etag = s3.upload_part(**upload, PartNumber=1, Body=chance.randbytes(MIB))["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})


def read_all(s3: Any) -> list[object]:
    found: list[object] = []
    for bucket in ("plain", "locked"):
        for version in s3.list_object_versions(Bucket=bucket)["Versions"]:
            reply = s3.get_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
            found.append((version, reply.get("ObjectLockMode"), reply.get("ObjectLockRetainUntilDate"), reply["Body"].read()))
    return found


def main() -> None:
    with contextlib.ExitStack() as stack:
        primary = MortalSite(stack)
        standby = MortalSite(stack)
        fill(primary.s3)
        written = read_all(primary.s3)
        standby.ask("operator", "add", "--root")
        addresses = ("--to", standby.endpoint, "--own-url", primary.endpoint)
        primary.ask("site", "add", *addresses, "--key-file", "-", stdin=f"{ROOT.key_id}:{ROOT.secret}")
        wait_for(lambda: primary.ask("site", "status")["pair"]["loss_ms"] is not None, "the first copy")

        standby.burn()
        # It may be refused while the loss is known. Its first success must mean that all bytes are back.
        wait_for(lambda: primary.run("site", "switchover", "--yes").returncode == 0, lambda: primary.ask("site", "status"))
        primary.stop()
        assert read_all(standby.s3) == written, "the new primary has other versions"
        assert standby.ask("site", "kept")["kept"] == []


if __name__ == "__main__":
    main()
