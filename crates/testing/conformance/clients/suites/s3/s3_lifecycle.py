"""boto3 on lifecycle configurations: the round trip, refusals, the headers that announce an expiry, and an expiry by date."""

import time
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from typing import Any

from harness.cases import Case, main
from harness.common import OTHER, boto, unique

PAST = datetime(2020, 1, 1, tzinfo=UTC)
FUTURE = datetime(2200, 1, 1, tzinfo=UTC)
TAG = {"Key": "kind", "Value": "log & more"}


def rule(name: str, **fields: Any) -> dict[str, Any]:
    return {"ID": name, "Status": "Enabled", **({} if "Prefix" in fields else {"Filter": {}}), **fields}


def midnight_after(start: datetime, days: int) -> datetime:
    return start.astimezone(UTC).replace(hour=0, minute=0, second=0, microsecond=0) + timedelta(days=days + 1)


class Lifecycle(Case):
    def setUp(self) -> None:
        self.bucket = unique("lifecycle")
        self.s3.create_bucket(Bucket=self.bucket)

    def configure(self, *rules: dict[str, Any], **more: Any) -> dict[str, Any]:
        configuration = {"Rules": list(rules)}
        return self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration=configuration, **more)

    def configuration(self) -> dict[str, Any]:
        return self.s3.get_bucket_lifecycle_configuration(Bucket=self.bucket)

    def test_rules_come_back_as_they_were_written(self) -> None:
        conditions = {"Prefix": " a<", "Tags": [TAG], "ObjectSizeGreaterThan": 0, "ObjectSizeLessThan": 9}
        rules = [
            rule("z", Expiration={"ExpiredObjectDeleteMarker": False}, Status="Disabled"),
            rule("empty prefix", Filter={"Prefix": ""}, AbortIncompleteMultipartUpload={"DaysAfterInitiation": 7}),
            rule("tag", Filter={"Tag": TAG}, Expiration={"Date": FUTURE}),
            rule(
                "all",
                Filter={"And": conditions},
                Expiration={"Days": 90},
                Transitions=[{"Days": 60, "StorageClass": "GLACIER"}, {"Days": 0, "StorageClass": "GLACIER_IR"}],
                NoncurrentVersionExpiration={"NoncurrentDays": 9, "NewerNoncurrentVersions": 3},
                NoncurrentVersionTransitions=[{"NoncurrentDays": 1, "StorageClass": "STANDARD_IA"}],
            ),
        ]
        minimum = "TransitionDefaultMinimumObjectSize"
        self.assertEqual(self.configure(*rules)[minimum], "all_storage_classes_128K")
        self.assertEqual(self.configuration()["Rules"], rules)
        bare = rule("", Prefix="old/", Expiration={"Days": 1})
        self.configure(bare, **{minimum: "varies_by_storage_class"})
        found = self.configuration()
        self.assertEqual(found[minimum], "varies_by_storage_class")
        self.assertTrue(found["Rules"][0]["ID"])
        self.assertEqual([{**stored, "ID": ""} for stored in found["Rules"]], [bare])
        for _ in range(2):
            self.s3.delete_bucket_lifecycle(Bucket=self.bucket)
            with self.refused(404, "NoSuchLifecycleConfiguration"):
                self.configuration()

    def test_a_refused_configuration_changes_nothing(self) -> None:
        good = rule("good", Expiration={"Days": 1})
        self.configure(good)
        for code, rules in [
            ("InvalidArgument", [good, good]),
            ("InvalidArgument", [rule("noon", Expiration={"Date": FUTURE + timedelta(hours=12)})]),
            ("InvalidRequest", [rule("idle")]),
            ("MalformedXML", [rule("class", Transitions=[{"Days": 1, "StorageClass": "TAPE"}])]),
            ("MalformedXML", [rule("class", Transitions=[{"Days": 1, "StorageClass": "STANDARD"}])]),
            ("MalformedXML", [{**good, "ID": str(number)} for number in range(1001)]),
        ]:
            with self.subTest(rules[0]["ID"]), self.refused(400, code):
                self.configure(*rules)
        with self.refused(400, "InvalidRequest"):
            self.configure(good, TransitionDefaultMinimumObjectSize="none")
        with self.refused(403, "AccessDenied"):
            boto(OTHER).delete_bucket_lifecycle(Bucket=self.bucket)
        self.assertEqual(self.configuration()["Rules"], [good])

    def test_replies_announce_the_expiry(self) -> None:
        self.configure(
            rule("dated é", Filter={"Prefix": "d/"}, Expiration={"Date": FUTURE}),
            rule("tagged", Filter={"Tag": {"Key": "a", "Value": "b"}}, Expiration={"Days": 3}),
            rule("uploads", AbortIncompleteMultipartUpload={"DaysAfterInitiation": 2}),
        )
        place = {"Bucket": self.bucket, "Key": "d/k"}
        begun = self.s3.create_multipart_upload(**place)
        upload = {**place, "UploadId": begun["UploadId"]}
        initiated = self.s3.list_multipart_uploads(Bucket=self.bucket)["Uploads"][0]["Initiated"]
        for reply in (begun, self.s3.list_parts(**upload)):
            self.assertEqual((reply["AbortDate"], reply["AbortRuleId"]), (midnight_after(initiated, 2), "uploads"))
        parts = [{"PartNumber": 1, "ETag": self.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]
        for reply in (
            self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}),
            self.put("d/k"),
            self.get("d/k"),
            self.s3.head_object(**place),
            self.s3.copy_object(Bucket=self.bucket, Key="d/copy", CopySource=place),
        ):
            self.assertEqual(reply["Expiration"], 'expiry-date="Wed, 01 Jan 2200 00:00:00 GMT", rule-id="dated%20%C3%A9"')
        self.assertNotIn("Expiration", self.put("other"))
        announced = self.put("other", Tagging="a=b")["Expiration"]
        date = format_datetime(midnight_after(self.get("other")["LastModified"], 3), usegmt=True)
        self.assertEqual(announced, f'expiry-date="{date}", rule-id="tagged"')
        self.s3.delete_bucket_lifecycle(Bucket=self.bucket)
        self.assertNotIn("Expiration", self.get("d/k"))

    def test_a_new_rule_is_applied_soon(self) -> None:
        for key in ("gone/a", "kept"):
            self.put(key)
        self.configure(rule("past", Filter={"Prefix": "gone/"}, Expiration={"Date": PAST}))
        deadline = time.monotonic() + 120
        while len(self.keys()) > 1 and time.monotonic() < deadline:
            time.sleep(0.2)
        self.assertEqual(self.keys(), ["kept"])


if __name__ == "__main__":
    main()
