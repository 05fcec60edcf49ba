"""Seeded changes of tags, locks and holds at the source and on MinIO, and deletions. boto3 judges each replica."""

import contextlib
import dataclasses
import datetime
import os
import random
from typing import Any

from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import ENDPOINT, SOAK
from harness.feeds import Site, wait_for
from harness.moves import minio

HERE = Site(ENDPOINT, os.environ["UC_META"])
SEED = int(os.environ["UC_SEED"])
TODAY = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
VERSIONS = 200 if SOAK else 30
ROUNDS = 12 if SOAK else 6


@dataclasses.dataclass(frozen=True)
class Settings:
    tags: str
    is_held: bool
    # The end of the protection against anyone, and against a client without the bypass.
    compliance: datetime.datetime
    retention: datetime.datetime

    @property
    def is_locked(self) -> bool:
        return self.is_held or self.retention > TODAY

    def protects_like(self, other: "Settings") -> bool:
        return self.is_held >= other.is_held and self.compliance >= other.compliance and self.retention >= other.retention


@dataclasses.dataclass(frozen=True)
class Copy:
    """One version at one site."""

    s3: Any
    name: dict[str, str]

    def read(self) -> Settings | None:
        try:
            head = self.s3.head_object(**self.name)
        except ClientError as error:
            assert error.response["Error"]["Code"] == "404", error
            return None
        until = head.get("ObjectLockRetainUntilDate", TODAY)
        compliance = until if head.get("ObjectLockMode") == "COMPLIANCE" else TODAY
        tags = str(self.s3.get_object_tagging(**self.name)["TagSet"])
        return Settings(tags, head.get("ObjectLockLegalHoldStatus") == "ON", compliance, until)

    def change_lock(self, chance: random.Random) -> None:
        mode = chance.choice(["GOVERNANCE", "GOVERNANCE", "COMPLIANCE"])
        retention = {"Mode": mode, "RetainUntilDate": TODAY + datetime.timedelta(days=chance.randint(1, 9))}
        # The lock that it has may refuse the change.
        with contextlib.suppress(ClientError):
            if chance.random() < 0.4:
                self.s3.put_object_legal_hold(**self.name, LegalHold={"Status": chance.choice(["ON", "OFF"])})
            else:
                self.s3.put_object_retention(**self.name, Retention=chance.choice([retention, retention, {}]), BypassGovernanceRetention=True)

    def change_tags(self, chance: random.Random) -> None:
        tags = [{"Key": "stage", "Value": str(chance.random())}]
        self.s3.put_object_tagging(**self.name, Tagging={"TagSet": tags if chance.random() < 0.8 else []})


@dataclasses.dataclass(frozen=True)
class Change:
    """What one round has done to a version."""

    replica_before: Settings
    source_before: Settings


class Locks(Case):
    def is_settled(self, bucket: str) -> bool:
        link = HERE.link(bucket)
        return bool(link["pending"] == link["stalled"] and link["scanned"] is None)

    def change(self, source: Copy, replica: Copy, chance: random.Random) -> Change:
        """MinIO's own client goes first, so that all later differences are the link's work."""
        if chance.random() < 0.3:
            replica.change_lock(chance)
        if chance.random() < 0.1:
            replica.change_tags(chance)
        replica_before = replica.read()
        source_before = source.read()
        assert replica_before and source_before
        for _ in range(chance.randint(1, 2)):
            chance.choice([source.change_lock, source.change_tags])(chance)
        if chance.random() < 0.12:
            with contextlib.suppress(ClientError):
                source.s3.delete_object(**source.name, BypassGovernanceRetention=True)
        return Change(replica_before, source_before)

    def judge(self, source: Copy, replica: Copy, change: Change) -> None:
        original = source.read()
        copy = replica.read()
        story = f"seed {SEED}, {source.name}: {change} became {original} and {copy}"
        if copy is None:
            self.assertTrue(original is None and not change.replica_before.is_locked, story)
            return
        self.assertTrue(copy.protects_like(change.replica_before), story)
        if original is None:
            self.assertTrue(copy.is_locked, story)
            return
        if original.tags != change.source_before.tags:
            self.assertEqual(copy.tags, original.tags, story)
        has_news = dataclasses.replace(original, tags="") != dataclasses.replace(change.source_before, tags="")
        if has_news and not copy.protects_like(original):
            # Only a compliance retention cannot take the later date of one in governance mode.
            self.assertTrue(copy.compliance > TODAY and original.compliance == TODAY, story)
            self.assertEqual(source.s3.head_object(**source.name)["ReplicationStatus"], "FAILED", story)

    def test_no_replica_gets_less_protection_or_other_tags(self) -> None:
        peer = self.enterContext(minio("minio-drive"))
        chance = random.Random(SEED)
        bucket = "ledger"
        for s3 in (self.s3, peer.s3):
            s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
        HERE.replicate(bucket, f"{peer.url}/{bucket}", key=peer.root)
        ids = [self.s3.put_object(Bucket=bucket, Key=str(number), Body=b"x")["VersionId"] for number in range(VERSIONS)]
        HERE.catch_up(bucket)
        theirs = {it["Key"]: it["VersionId"] for it in peer.s3.list_object_versions(Bucket=bucket)["Versions"]}
        pairs = []
        for number, version in enumerate(ids):
            name = {"Bucket": bucket, "Key": str(number)}
            pairs.append((Copy(self.s3, name | {"VersionId": version}), Copy(peer.s3, name | {"VersionId": theirs[str(number)]})))
        spared = 0
        for _ in range(ROUNDS):
            changes = [self.change(source, replica, chance) for source, replica in pairs]
            wait_for(lambda: self.is_settled(bucket), lambda: HERE.link(bucket))
            deleted = [(source, replica) for source, replica in pairs if source.read() is None]
            spared += sum(replica.read() is not None for _, replica in deleted)
            self.assertGreaterEqual(HERE.link(bucket)["parked"], spared)
            for (source, replica), change in zip(pairs, changes, strict=True):
                self.judge(source, replica, change)
            pairs = [pair for pair in pairs if pair not in deleted]
        self.assertTrue(spared or SOAK, "no locked replica has met a deletion")


if __name__ == "__main__":
    main()
