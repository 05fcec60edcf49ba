"""Events and replication before an upgrade is finalized, and across a restore. Each class is a step."""

import json
import os
from pathlib import Path

from harness.cases import Case, main
from harness.common import ENDPOINT
from harness.feeds import Site, client, versions, wait_for

HERE, THERE = Site(ENDPOINT, os.environ["UC_META"]), Site(os.environ["UC_SECOND"], os.environ["UC_SECOND_META"])
BUCKET, SQS = "photos", client("sqs", ENDPOINT)


def sequencer_of(key: str) -> str:
    url = SQS.get_queue_url(QueueName="uploads")["QueueUrl"]

    def find() -> list[str]:
        messages = SQS.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=1).get("Messages", [])
        found = [it["s3"]["object"] for message in messages for it in json.loads(message["Body"]).get("Records", [])]
        return [it["sequencer"] for it in found if it["key"] == key]

    return wait_for(find, f"the event of {key}")[0]


def write(key: str) -> str:
    HERE.s3.put_object(Bucket=BUCKET, Key=key, Body=b"x")
    HERE.catch_up(BUCKET)
    return sequencer_of(key)


class BeforeFinalize(Case):
    def test_nothing_of_format_3_is_stored(self) -> None:
        self.s3.create_bucket(Bucket=BUCKET)
        self.s3.put_bucket_notification_configuration(Bucket=BUCKET, NotificationConfiguration={})
        with self.assertRaisesRegex(Exception, "upgrade finalize"):
            SQS.create_queue(QueueName="uploads")
        with self.assertRaisesRegex(AssertionError, "upgrade finalize"):
            HERE.replicate(BUCKET, f"{THERE.endpoint}/{BUCKET}")
        with self.assertRaisesRegex(AssertionError, "upgrade finalize"):
            THERE.s3.create_bucket(Bucket="theirs")
            THERE.replicate("theirs", f"{ENDPOINT}/{BUCKET}")


class AfterFinalize(Case):
    def test_a_backup_has_the_targets(self) -> None:
        url = SQS.create_queue(QueueName="uploads")["QueueUrl"]
        arn = SQS.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        rules = {"QueueConfigurations": [{"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}]}
        self.s3.put_bucket_notification_configuration(Bucket=BUCKET, NotificationConfiguration=rules)
        HERE.replicate(BUCKET, f"{THERE.endpoint}/{BUCKET}")
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:ReplicateDelete", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
        THERE.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        self.s3.delete_object(Bucket=BUCKET, Key="parked")
        write("saved")
        HERE.ask("meta", "backup", str(Path("saved.backup").resolve()))
        Path("sequencer").write_text(max(write(f"lost-{number}") for number in range(3)))


class AfterRestore(Case):
    def test_both_go_on_and_the_second_site_returns_the_lost_versions(self) -> None:
        self.assertGreater(write("restored"), Path("sequencer").read_text())
        self.assertEqual([it["key"] for it in HERE.link(BUCKET)["parked_changes"]], ["parked"])
        THERE.s3.delete_bucket_policy(Bucket=BUCKET)
        wait_for(lambda: HERE.link(BUCKET)["parked"] == 0, "the parked marker")
        THERE.replicate(BUCKET, f"{ENDPOINT}/{BUCKET}")
        THERE.catch_up(BUCKET)
        self.assertEqual(versions(HERE.s3, BUCKET), versions(THERE.s3, BUCKET))
        self.assertEqual(len(versions(HERE.s3, BUCKET)), 6)


if __name__ == "__main__":
    main()
