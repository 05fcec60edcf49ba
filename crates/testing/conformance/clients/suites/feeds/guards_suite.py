"""Policies and the operator's limits hold for replicas and for other stores' extensions. The server replicates to itself."""

import io
import json
import os
import tarfile
import uuid
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

from harness.cases import Case, main
from harness.common import ENDPOINT, REGION, ROOT, request, signed, unique
from harness.feeds import Site, client, versions, wait_for
from harness.sigv4 import Identity

SITE = Site(ENDPOINT, os.environ.get("UC_META", "meta"))
IAM = client("iam", ENDPOINT)
MANUAL = Path(__file__).resolve().parents[6] / "docs/operate/replication.md"
UUID = "5f0c1b1e-7b0a-4c56-9d3e-0123456789ab"
REPLICA = {"x-minio-source-replication-request": "true"}
MARKER = {"x-minio-source-deletemarker": "true"}
TAGGED = {"x-amz-tagging": "t=1"}
UNTAGGED = {"x-minio-source-replication-tagging-timestamp": "2020-01-02T03:04:05Z"}
RETAINED = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": "2020-01-02T03:04:05Z"}
ENCRYPTED = {"x-amz-server-side-encryption": "AES256"}
WITHOUT_ENCRYPTION = {"Null": {"s3:x-amz-server-side-encryption": "true"}}
EVERYTHING = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}


def document(*statements: Mapping[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class UserCase(Case):
    """A bucket with object lock, and a user whose policy the test sets."""

    def setUp(self) -> None:
        self.bucket = unique("guarded")
        self.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        self.user = IAM.create_user(UserName=unique("user"))["User"]
        key = IAM.create_access_key(UserName=self.user["UserName"])["AccessKey"]
        self.key = Identity(key["AccessKeyId"], key["SecretAccessKey"], REGION)

    def set_policy(self, *statements: Mapping[str, Any]) -> None:
        IAM.put_user_policy(UserName=self.user["UserName"], PolicyName="own", PolicyDocument=document(*statements))

    def deny(self, action: str, **more: Any) -> None:
        self.set_policy(EVERYTHING, {"Effect": "Deny", "Action": f"s3:{action}", "Resource": "*", **more})

    def replica(self, method: str, key: str, headers: dict[str, str], version: str = UUID) -> int:
        return signed(method, f"/{self.bucket}/{key}", [("versionId", version)], REPLICA | headers, identity=self.key).status


class Snapshots(UserCase):
    def test_a_deny_of_one_version_holds_for_the_snapshot_that_sees_it(self) -> None:
        denied = self.s3.put_object(Bucket=self.bucket, Key="denied", Body=b"x")["VersionId"]
        self.s3.put_object(Bucket=self.bucket, Key="other", Body=b"x")
        self.assertEqual(signed("PUT", f"/{self.bucket}", headers={"x-tigris-snapshot": "true; name=old"}).status, 200)
        self.deny("GetObjectVersion", Condition={"StringEquals": {"s3:VersionId": denied}})
        old = {"x-tigris-snapshot-version": "old"}
        for key, status in [("denied", 403), ("other", 200)]:
            for method in ("GET", "HEAD"):
                self.assertEqual(signed(method, f"/{self.bucket}/{key}", headers=old, identity=self.key).status, status)
            wanted = json.dumps({"keys": [key]}).encode()
            bundle = signed("POST", f"/{self.bucket}", [("bundle", "")], old, wanted, self.key)
            self.assertEqual(bundle.status, 200)
            with tarfile.open(fileobj=io.BytesIO(bundle.body)) as archive:
                self.assertEqual(key in archive.getnames(), status == 200)

    def test_a_snapshot_shows_only_the_tags_and_holds_that_its_version_shows(self) -> None:
        written = self.s3.put_object(Bucket=self.bucket, Key="a", Tagging="t=1", ObjectLockLegalHoldStatus="ON")
        self.assertEqual(signed("PUT", f"/{self.bucket}", headers={"x-tigris-snapshot": "true; name=old"}).status, 200)
        old = {"x-tigris-snapshot-version": "old"}
        headers = {"GetObjectVersionTagging": "x-amz-tagging-count", "GetObjectLegalHold": "x-amz-object-lock-legal-hold"}
        for action, hidden in headers.items():
            self.deny(action, Condition={"StringEquals": {"s3:VersionId": written["VersionId"]}})
            answer = signed("GET", f"/{self.bucket}/a", headers=old, identity=self.key)
            self.assertEqual([name for name in headers.values() if name not in answer.headers], [hidden])
        self.assertEqual(signed("GET", f"/{self.bucket}", [("list-type", "2"), ("metadata", "true")], old).status, 501)


class Replicas(UserCase):
    def test_each_deny_stops_exactly_the_writes_with_its_effect(self) -> None:
        writes = {
            "plain": ("PUT", {}),
            "tagged": ("PUT", TAGGED),
            "untagged": ("PUT", UNTAGGED),
            "retained": ("PUT", RETAINED),
            "held": ("PUT", {"x-amz-object-lock-legal-hold": "ON"}),
            "marker": ("DELETE", MARKER),
            "removal": ("DELETE", {}),
        }
        for action, stopped in {
            "GetObject": "",
            "PutObject": "plain tagged untagged retained held",
            "PutObjectTagging": "tagged untagged",
            "PutObjectVersionTagging": "tagged untagged",
            "DeleteObjectTagging": "untagged",
            "DeleteObjectVersionTagging": "untagged",
            "PutObjectRetention": "retained",
            "PutObjectLegalHold": "held",
            "DeleteObject": "marker",
            "DeleteObjectVersion": "removal",
        }.items():
            self.deny(action)
            for name, (method, headers) in writes.items():
                expected = 403 if name in stopped.split() else {"PUT": 200, "DELETE": 204}[method]
                self.assertEqual(self.replica(method, f"{action}/{name}", headers), expected, (action, name))

    def test_minios_repeated_marker_is_a_removal(self) -> None:
        headers = MARKER | {"user-agent": "MinIO (linux; amd64)"}
        self.deny("DeleteObjectVersion")
        self.assertEqual([self.replica("DELETE", "a", headers) for _ in range(2)], [204, 403])
        self.assertEqual(self.replica("DELETE", "a", MARKER), 204)
        self.assertEqual(len(versions(self.s3, self.bucket)), 1)
        self.set_policy(EVERYTHING)
        self.assertEqual(self.replica("DELETE", "a", headers), 204)
        self.assertEqual(versions(self.s3, self.bucket), [])

    def test_a_deny_of_one_version_holds_for_both_spellings_of_its_id(self) -> None:
        spellings = [UUID, UUID.replace("-", "")]
        for denied in spellings:
            self.deny("DeleteObjectVersion", Condition={"StringEquals": {"s3:VersionId": denied}})
            self.assertEqual([self.replica("DELETE", "a", {}, version) for version in spellings], [403, 403])
            self.assertEqual(self.replica("DELETE", "a", {}, UUID.replace("5", "6")), 204)

    def test_the_id_that_orders_a_foreign_version_only_resumes_a_listing(self) -> None:
        self.deny("*", Condition={"StringEquals": {"s3:VersionId": UUID}})
        older = UUID.replace("5", "6")
        path = f"/{self.bucket}/a"
        for version, year in [(older, 2020), (UUID, 2021)]:
            dated = REPLICA | {"x-minio-source-mtime": f"{year}-01-02T03:04:05Z"}
            self.assertEqual(signed("PUT", path, [("versionId", version)], dated).status, 200)
        marker = self.s3.list_object_versions(Bucket=self.bucket, MaxKeys=1)["NextVersionIdMarker"]
        for state in ("current", "noncurrent"):
            for spelling in (marker, str(uuid.UUID(marker))):
                named = [("versionId", spelling)]
                copy = {"x-amz-copy-source": f"{path}?versionId={spelling}"}
                answers = [
                    signed("GET", path, named, identity=self.key).status,
                    signed("PUT", f"/{self.bucket}/b", headers=copy, identity=self.key).status,
                    signed("DELETE", path, named, identity=self.key).status,
                    self.replica("PUT", "a", TAGGED, spelling),
                    self.replica("DELETE", "a", {}, spelling),
                ]
                self.assertEqual(answers, [404, 404, 204, 400, 400], (state, spelling))
            self.assertEqual(self.s3.get_object_tagging(Bucket=self.bucket, Key="a", VersionId=UUID)["TagSet"], [])
            self.s3.put_object(Bucket=self.bucket, Key="a")
        rest = self.s3.list_object_versions(Bucket=self.bucket, KeyMarker="a", VersionIdMarker=marker)
        self.assertEqual([version["VersionId"] for version in rest["Versions"]], [older])

    def test_a_deny_of_the_bypass_keeps_a_governance_retention_and_admits_new_versions(self) -> None:
        governance = RETAINED | {"x-amz-object-lock-retain-until-date": "2090-01-02T03:04:05Z"}
        compliance = {
            "x-amz-object-lock-mode": "COMPLIANCE",
            "x-amz-object-lock-retain-until-date": "2091-01-02T03:04:05Z",
            "x-amz-object-lock-legal-hold": "ON",
        }
        copy = {"x-amz-copy-source": f"/{self.bucket}/a?versionId={UUID}"}
        self.deny("BypassGovernanceRetention")
        self.assertEqual(self.replica("PUT", "new", compliance), 200)
        self.assertEqual([self.replica("PUT", "a", it) for it in (governance, compliance, copy | compliance)], [200, 403, 403])
        stored = self.s3.head_object(Bucket=self.bucket, Key="a")
        self.assertEqual(stored["ObjectLockMode"], "GOVERNANCE")
        self.assertEqual(stored["ObjectLockRetainUntilDate"].year, 2091)
        self.assertEqual(stored["ObjectLockLegalHoldStatus"], "ON")
        self.set_policy({"Effect": "Allow", "Action": "s3:Replicate*", "Resource": "*"})
        self.assertEqual(self.replica("PUT", "a", copy | compliance), 200)
        self.assertEqual(self.s3.get_object_retention(Bucket=self.bucket, Key="a")["Retention"]["Mode"], "COMPLIANCE")

    def test_an_import_skips_no_default_retention_that_a_policy_enforces(self) -> None:
        imported = {"x-undercroft-import": "true"}
        self.deny("PutObjectRetention", Condition={"NumericLessThan": {"s3:object-lock-remaining-retention-days": 1}})
        self.assertEqual(self.replica("PUT", "before", imported), 200)
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
        self.s3.put_object_lock_configuration(Bucket=self.bucket, ObjectLockConfiguration=lock)
        self.assertEqual(self.replica("PUT", "after", imported), 403)
        self.assertEqual(self.replica("PUT", "after", {}), 200)

    def test_parts_have_the_condition_keys_of_their_upload(self) -> None:
        self.deny("PutObject", Condition=WITHOUT_ENCRYPTION)
        path = f"/{self.bucket}/a"
        begin = [("uploads", ""), ("versionId", UUID)]
        self.assertEqual(signed("POST", path, begin, REPLICA, identity=self.key).status, 403)
        self.assertEqual(signed("POST", path, begin, REPLICA | ENCRYPTED, identity=self.key).status, 200)
        upload = self.s3.list_multipart_uploads(Bucket=self.bucket)["Uploads"][0]["UploadId"]
        part = [("partNumber", "1"), ("uploadId", upload)]
        self.assertEqual(signed("PUT", path, part, REPLICA, b"x", self.key).status, 200)
        self.deny("PutObject")
        self.assertEqual(signed("PUT", path, part, REPLICA, b"x", self.key).status, 403)

    def test_a_deny_of_a_tag_holds_for_the_copy_that_retags_a_replica(self) -> None:
        self.deny("PutObjectTagging", Condition={"StringEquals": {"s3:RequestObjectTag/t": "1"}})
        self.assertEqual(self.replica("PUT", "a", {}), 200)
        copy = {"x-amz-copy-source": f"/{self.bucket}/a?versionId={UUID}"}
        self.assertEqual(self.replica("PUT", "a", copy | TAGGED), 403)
        self.assertEqual(self.replica("PUT", "a", copy | {"x-amz-tagging": "t=2"}), 200)

    def test_explain_and_the_simulator_agree(self) -> None:
        self.deny("PutObject")
        arn = f"arn:aws:s3:::{self.bucket}/a"
        for action, explained, simulated in [
            ("s3:ReplicateObject", "denied", "explicitDeny"),
            ("s3:ReplicateDelete", "allowed", "allowed"),
        ]:
            answer = SITE.run("policy", "explain", "--as", self.user["UserName"], "--action", action, "--resource", arn)
            self.assertRegex(answer.stdout, f"Decision: +{explained}")
            results = IAM.simulate_principal_policy(PolicySourceArn=self.user["Arn"], ActionNames=[action], ResourceArns=[arn])
            self.assertEqual(results["EvaluationResults"][0]["EvalDecision"], simulated)

    def test_health_names_a_blocked_bucket_until_the_manuals_policy_exempts_the_sender(self) -> None:
        source = unique("source")
        self.s3.create_bucket(Bucket=source)
        self.set_policy(EVERYTHING)
        SITE.replicate(source, f"{ENDPOINT}/{self.bucket}", key=self.key)
        policy = MANUAL.read_text().split("```json")[1].split("```")[0].replace("photos", self.bucket)
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy)
        self.assertEqual(self.replica("PUT", "a", {}), 403)
        self.s3.put_object(Bucket=source, Key="a", Body=b"x", Tagging="t=1")
        self.s3.delete_object(Bucket=source, Key="a")

        def is_named() -> bool:
            finding = f"{self.bucket} refuses replicas from {self.user['Arn']}"
            return finding in SITE.run("status", "--json").stdout

        wait_for(is_named, "the finding")
        self.assertEqual(versions(self.s3, self.bucket), [])
        policy = policy.replace("arn:aws:iam::123456789012:user/replicator", self.user["Arn"])
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy)
        wait_for(lambda: versions(self.s3, self.bucket) == versions(self.s3, source), "the replicas")
        wait_for(lambda: not is_named(), "the end of the finding")
        for headers in ({}, REPLICA):
            self.assertEqual(signed("PUT", f"/{self.bucket}/b", headers=headers, identity=ROOT).status, 403)

    def test_a_tenant_narrows_the_operators_options_and_never_widens_them(self) -> None:
        target = f"{ENDPOINT}/{unique('backup')}"
        SITE.replicate(self.bucket, target, "--keep-deleted", "--only-new", "--prefix", "p/")
        rules = signed("GET", f"/{self.bucket}", [("replication", "")]).body.decode()

        def save(old: str, new: str) -> int:
            self.assertIn(old, rules)
            return signed("PUT", f"/{self.bucket}", [("replication", "")], body=rules.replace(old, new).encode()).status

        def enable(switch: str) -> int:
            return save(f"<{switch}><Status>Disabled", f"<{switch}><Status>Enabled")

        self.assertEqual(save("<Prefix>p/", "<Prefix>p/q/"), 200)
        self.s3.delete_bucket_replication(Bucket=self.bucket)
        self.assertEqual(enable("DeleteReplication"), 403)
        self.assertEqual(enable("ExistingObjectReplication"), 403)
        self.assertEqual(save("<Prefix>p/", "<Prefix>"), 403)
        wait_for(lambda: f"{target} sends nothing" in SITE.run("status", "--json").stdout, "the finding")
        link = SITE.replicate(self.bucket, target, "--replace")
        self.assertEqual((link["keeps_deleted"], link["prefixes"]), (True, ["p/"]))
        SITE.replicate(self.bucket, target, "--replace", "--keep-deleted=false")
        self.assertEqual(enable("DeleteReplication"), 200)


class Extensions(UserCase):
    def test_a_deny_of_listing_stops_listening(self) -> None:
        def listen(prefix: str) -> int:
            link = request("GET", f"/{self.bucket}", [("events", "s3:ObjectCreated:*"), ("prefix", prefix)])
            try:
                reply = urlopen(ENDPOINT + link.presign(self.key).target())
            except HTTPError as refusal:
                reply = refusal
            with reply:
                return reply.status

        self.deny("ListBucket", Condition={"StringNotLike": {"s3:prefix": "home/*"}})
        self.assertEqual([listen(prefix) for prefix in ("home/", "hr/", "")], [200, 403, 403])

    def test_an_inventory_has_only_the_fields_that_a_policy_admits(self) -> None:
        arn = f"arn:aws:s3:::{self.bucket}"
        delivery = EVERYTHING | {"Principal": {"Service": "s3.amazonaws.com"}, "Resource": f"{arn}/*"}
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=document(delivery))
        only_size = {"ForAllValues:StringEquals": {"s3:InventoryAccessibleOptionalFields": ["Size"]}}
        self.set_policy(EVERYTHING | {"Condition": only_size})
        config = {
            "Id": "i",
            "IsEnabled": False,
            "IncludedObjectVersions": "Current",
            "Schedule": {"Frequency": "Daily"},
            "Destination": {"S3BucketDestination": {"Bucket": arn, "Format": "CSV"}},
        }
        put = client("s3", ENDPOINT, self.key).put_bucket_inventory_configuration
        put(Bucket=self.bucket, Id="i", InventoryConfiguration=config | {"OptionalFields": ["Size"]})
        with self.refused(403, "AccessDenied"):
            put(Bucket=self.bucket, Id="i", InventoryConfiguration=config | {"OptionalFields": ["Size", "ETag"]})

    def test_a_snowball_meets_a_policy_on_its_headers_and_stores_no_order_to_unpack(self) -> None:
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            entry = tarfile.TarInfo("inner.tar")
            entry.pax_headers = {"minio.metadata.Snowball-Auto-Extract": "true", "minio.metadata.owner": "ann"}
            tar.addfile(entry)
        self.deny("PutObject", Condition=WITHOUT_ENCRYPTION)
        unpack = {"x-amz-meta-snowball-auto-extract": "true"}
        for headers, status in [(unpack, 403), (unpack | ENCRYPTED, 200)]:
            self.assertEqual(signed("PUT", f"/{self.bucket}/t", [], headers, archive.getvalue(), self.key).status, status)
        self.assertEqual(self.get("inner.tar")["Metadata"], {"owner": "ann"})

    def test_a_forced_delete_works_in_ones_own_prefix(self) -> None:
        self.bucket = unique("homes")
        self.s3.create_bucket(Bucket=self.bucket)
        for key in ("ann/a", "ann/b/c", "anna/a"):
            self.put(key)
        listing = EVERYTHING | {"Action": "s3:ListBucket*", "Condition": {"StringLike": {"s3:prefix": "ann/*"}}}
        self.set_policy(listing, EVERYTHING | {"Resource": f"arn:aws:s3:::{self.bucket}/ann/*"})
        for path, status in [("anna", 403), ("ann/b", 204), ("ann/", 204)]:
            answer = signed("DELETE", f"/{self.bucket}/{path}", headers={"x-minio-force-delete": "true"}, identity=self.key)
            self.assertEqual(answer.status, status, path)
        self.assertEqual(self.keys(), ["anna/a"])


if __name__ == "__main__":
    main()
