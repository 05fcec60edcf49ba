"""Writes to the machines in the file `endpoints` until the file `stop` exists, and compares events and replicas with the answers.

The file `progress` has the number of acknowledged writes whose event has arrived.
"""

import functools
import itertools
import json
import os
import random
import threading
import time
from pathlib import Path
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from harness.common import ENDPOINT, data, md5
from harness.feeds import Site, Webhook, client, versions, wait_for

BUCKET, STOP = "events", Path("stop")
acknowledged: set[str] = set()
refused: set[str] = set()


def endpoints() -> list[str]:
    return Path("endpoints").read_text().split()[::2]


def write(seed: int) -> None:
    chance, s3_at = random.Random(seed), functools.cache(functools.partial(client, "s3"))
    for number in itertools.count():
        if STOP.exists():
            return
        s3, name = s3_at(chance.choice(endpoints())), {"Bucket": BUCKET, "Key": f"key-{chance.randrange(20)}"}
        body, kind = data(chance.choice([40, 40, 5000]), seed * 1_000_000 + number), chance.random()
        try:
            if kind < 0.2:
                answer = s3.delete_object(**name)
            else:
                answer = s3.put_object(**name, Body=body, **({"IfNoneMatch": "*"} if kind < 0.5 else {}))
            acknowledged.add(answer["VersionId"])
        except ClientError as error:
            if error.response["Error"]["Code"] == "PreconditionFailed":
                refused.add(md5(body))
        except BotoCoreError:
            pass
        # Leaves the processor to the servers.
        time.sleep(0.05)


def run() -> None:
    chance, site = random.Random(1), Site(ENDPOINT, os.environ["UC_META"])
    hook = Webhook(lambda: chance.choice([200] * 8 + [500, 0]))
    site.s3.create_bucket(Bucket=BUCKET)
    site.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    rule = {"TopicArn": site.ask("event", "add", "hook", "--to", hook.url)["arn"]}
    rule["Events"] = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
    site.s3.put_bucket_notification_configuration(
        Bucket=BUCKET, NotificationConfiguration={"TopicConfigurations": [rule]}
    )

    second = client("s3", os.environ["UC_SECOND"])
    site.replicate(BUCKET, f"{os.environ['UC_SECOND']}/{BUCKET}")

    def arrived() -> dict[str, Any]:
        """By version, in the order of their first arrival."""
        return {record["s3"]["object"]["versionId"]: record["s3"]["object"] for record in hook.records()}

    writers = [threading.Thread(target=write, args=(seed,), daemon=True) for seed in range(3)]
    for writer in writers:
        writer.start()
    while not STOP.exists():
        Path("progress.new").write_text(str(len(acknowledged.copy() & arrived().keys())))
        Path("progress.new").replace("progress")
        time.sleep(0.2)
    for writer in writers:
        writer.join()
    s3 = client("s3", endpoints()[0])

    def lacking() -> set[str]:
        """A write without an answer has an event exactly if it has a version."""
        return {version for _, version, *_ in versions(s3, BUCKET)} ^ arrived().keys()

    wait_for(lambda: not lacking(), lacking)
    wait_for(lambda: versions(s3, BUCKET) == versions(second, BUCKET), "the second site")
    events = arrived()
    assert acknowledged <= events.keys(), acknowledged - events.keys()
    assert refused and not refused & {event.get("eTag") for event in events.values()}
    for key in {event["key"] for event in events.values()}:
        order = [event["sequencer"] for event in events.values() if event["key"] == key]
        assert order == sorted(order), key
    print(json.dumps({"acknowledged": len(acknowledged), "refused": len(refused), "requests": len(hook.requests)}))


if __name__ == "__main__":
    run()
