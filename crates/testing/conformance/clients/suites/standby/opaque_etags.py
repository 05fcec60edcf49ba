"""Objects under SSE-KMS whose ETag is no MD5 reach the standby with their bytes, ETags and checksums."""

import hashlib
from typing import Any

from harness.common import PART_MIN, data
from harness.feeds import client, put_in_parts

from .pair import Pair, two_sites
from .site import Shape

BUCKET = "sealed"
SEALING = {"ServerSideEncryption": "aws:kms", "ChecksumAlgorithm": "CRC32"}
PARTS = [data(PART_MIN, 1), data(200_000, 2)]
BODIES = {"whole": data(100_000), "parts": b"".join(PARTS)}


def described(s3: Any, key: str) -> tuple[str, str]:
    """The ETag and the checksum of an object that has the right bytes."""
    found = s3.get_object(Bucket=BUCKET, Key=key, ChecksumMode="ENABLED")
    assert found["Body"].read() == BODIES[key], key
    return found["ETag"], found["ChecksumCRC32"]


def play(pair: Pair) -> None:
    pair.found()
    pair.add()
    identity = pair.primary.new_key()
    first = client("s3", f"http://{pair.primary.host}", identity, attempts=5)
    second = client("s3", f"http://{pair.standby.host}", identity, attempts=5)
    first.create_bucket(Bucket=BUCKET)
    etag = first.put_object(Bucket=BUCKET, Key="whole", Body=BODIES["whole"], **SEALING)["ETag"]
    assert hashlib.md5(BODIES["whole"]).hexdigest() not in etag
    put_in_parts(first, BUCKET, "parts", PARTS, **SEALING)
    written = {key: described(first, key) for key in BODIES}

    pair.catch_up()
    pair.switch_over()
    assert {key: described(second, key) for key in BODIES} == written


if __name__ == "__main__":
    with two_sites(Shape()) as sites:
        play(sites)
