"""A MinIO that random operations have aged is read from its drives. The copy must serve boto3 what MinIO served."""

import os
import random
import unittest
from pathlib import Path
from typing import Any

from harness.cases import main
from harness.common import KIB, MIB, PART_MIN, SOAK, md5, noise
from harness.feeds import put_in_parts, versions
from harness.moves import code_of, minio, mirror, undercroft

SEED = int(os.environ["UC_SEED"])
BUCKETS = ["plain", "history", "switched"]
KEYS = ["a", "b c+%", "ü/😀", "dir/x", "dir-x", "dir/deep/y", "z.bin", "q?#"]
# Shards inside xl.meta and in files, in one block and in two.
SIZES = [0, 1, 201, 5 * KIB, 300 * KIB + 1, MIB + 3]
# One set of four drives, and then two more.
POOLS = ["./a{1...4}", "./b{1...8}"]
SETS = [["./a1", "./a2", "./a3", "./a4"], ["./b1", "./b2", "./b3", "./b4"], ["./b5", "./b6", "./b7", "./b8"]]


class Ageing:
    """Each operation takes the bucket and key that it changes."""

    def __init__(self, s3: Any, chance: random.Random) -> None:
        self.s3 = s3
        self.chance = chance

    def run(self, steps: int) -> None:
        on_any = [self.put] * 12 + [self.delete, self.delete_version, self.switch] * 2 + [self.upload, self.abandon]
        on_current = [self.replace_metadata] * 10 + [self.tag, self.copy] * 4
        for _ in range(steps):
            name = self.draw_name()
            exists = code_of(self.s3.head_object, **name) == "ok"
            self.chance.choice(on_any + on_current if exists else on_any)(name)

    def draw_name(self) -> dict[str, str]:
        return {"Bucket": self.chance.choice(BUCKETS), "Key": self.chance.choice(KEYS)}

    def draw_word(self) -> str:
        return self.chance.randbytes(3).hex()

    def put(self, name: dict[str, str]) -> None:
        body = noise(self.chance, self.chance.choice(SIZES))
        algorithm = self.chance.choice(["CRC32", "SHA1", "SHA256"])
        self.s3.put_object(**name, Body=body, Metadata={"word": self.draw_word()}, ChecksumAlgorithm=algorithm)

    def upload(self, name: dict[str, str]) -> None:
        lengths = self.chance.choice([[PART_MIN + 1, 7], [300]])
        parts = [noise(self.chance, length) for length in lengths]
        put_in_parts(self.s3, name["Bucket"], name["Key"], parts, ChecksumAlgorithm="CRC32")

    def abandon(self, name: dict[str, str]) -> None:
        upload = self.s3.create_multipart_upload(**name)["UploadId"]
        self.s3.upload_part(**name, UploadId=upload, PartNumber=1, Body=b"never completed")

    def replace_metadata(self, name: dict[str, str]) -> None:
        self.s3.copy_object(**name, CopySource=name, MetadataDirective="REPLACE", ContentType=f"a/{self.draw_word()}")

    def copy(self, name: dict[str, str]) -> None:
        if (other := self.draw_name()) != name:
            self.s3.copy_object(**other, CopySource=name)

    def tag(self, name: dict[str, str]) -> None:
        self.s3.put_object_tagging(**name, Tagging={"TagSet": [{"Key": "word", "Value": self.draw_word()}]})

    def delete(self, name: dict[str, str]) -> None:
        self.s3.delete_object(**name)

    def delete_version(self, name: dict[str, str]) -> None:
        page = self.s3.list_object_versions(Bucket=name["Bucket"], Prefix=name["Key"])
        if listed := page.get("Versions", []) + page.get("DeleteMarkers", []):
            self.s3.delete_object(**name, VersionId=self.chance.choice(listed)["VersionId"])

    def switch(self, _: dict[str, str]) -> None:
        status = self.chance.choice(["Enabled", "Suspended"])
        self.s3.put_bucket_versioning(Bucket="switched", VersioningConfiguration={"Status": status})


def served(s3: Any) -> set[tuple[Any, ...]]:
    """Each entry of the listings, and the bytes, metadata and tags of each version."""
    seen = set()
    for bucket in BUCKETS:
        seen |= {(bucket, *entry) for entry in versions(s3, bucket)}
        for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
            for it in page.get("Versions", []):
                name = {"Bucket": bucket, "Key": it["Key"], "VersionId": it["VersionId"]}
                got = s3.get_object(**name)
                details = [got["ContentType"], got["Metadata"], s3.get_object_tagging(**name)["TagSet"]]
                seen.add((bucket, it["Key"], it["VersionId"].replace("-", ""), md5(got["Body"].read()), str(details)))
    return seen


class AgedDrives(unittest.TestCase):
    def test_the_drives_give_what_minio_served_and_a_part_of_them_removes_nothing(self) -> None:
        print(f"seed {SEED}")
        chance = random.Random(SEED)
        steps = 1000 if SOAK else 150
        with minio(POOLS[0]) as old:
            for bucket in BUCKETS:
                old.s3.create_bucket(Bucket=bucket)
            old.s3.put_bucket_versioning(Bucket="history", VersioningConfiguration={"Status": "Enabled"})
            Ageing(old.s3, chance).run(steps)
        with minio(" ".join(POOLS), MINIO_ERASURE_SET_DRIVE_COUNT="4") as old:
            # MinIO makes these folders in the background, and refuses writes to the new pool until then.
            for drive in SETS[1] + SETS[2]:
                for bucket in BUCKETS:
                    Path(drive, bucket).mkdir(exist_ok=True)
            # MinIO chooses the pool of a new key at random, so from here on a seed does not repeat a run.
            if SOAK:
                Ageing(old.s3, chance).run(steps)
            while not all(any(Path(drives[0], "plain").glob("*/xl.meta")) for drives in SETS):
                old.s3.put_object(Bucket="plain", Key=f"new-{chance.random()}", Body=b"new")
            expected = served(old.s3)
        with undercroft() as new:
            mirror(*POOLS, "new", new=new)
            self.assertEqual(served(new.s3), expected)
            # With half of the drives, most objects need their parity.
            halves = [drive for drives in SETS for drive in chance.sample(drives, 2)]
            mirror(*halves, "new", "--dry-run", "--verify", new=new)
            incomplete = [
                (SETS[0], "1 of MinIO's 2 pools"),
                (SETS[1] + SETS[2], "1 of MinIO's 2 pools"),
                (SETS[0] + SETS[1], "lacks 4 of its 4 drives"),
                (SETS[0] + SETS[1] + SETS[2][:1], "lacks 3 of its 4 drives"),
            ]
            for drives, cause in incomplete:
                report = mirror(*drives, "new", "--delete", code=1, new=new)
                self.assertIn(cause, " ".join(group["cause"] for group in report["findings"]))
            self.assertEqual(served(new.s3), expected)


if __name__ == "__main__":
    main()
