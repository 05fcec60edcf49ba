"""Parked changes, probes and the background comparison. The server replicates to itself through a line that refuses.

It needs `--allow-outbound=127.0.0.1 --lifecycle-day=1s --small-feeds --compare-replicas=1s`.
"""

import json
import os
import types
import urllib.parse
from collections.abc import Callable
from typing import Any, cast

from harness.cases import Case, main
from harness.common import ENDPOINT, unique
from harness.console.harness import ConsoleCase
from harness.feeds import Site, Webhook, versions, wait_for
from suites.feeds.sites_model.line import Line, Refusal

SITE = Site(ENDPOINT, os.environ.get("UC_META", "meta"))
# More than a lane delivers at once.
BAD_KEYS = [f"bad-{number}" for number in range(5)]
POISON = b"a poisoned body"
EXPIRY = {"Rules": [{"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}]}


def line_to(url: str) -> Line:
    return Line(cast(Any, types.SimpleNamespace(host=urllib.parse.urlsplit(url).netloc)))


class Links(ConsoleCase):
    def setUp(self) -> None:
        self.bucket = unique("source")
        self.copy = unique("copy")
        self.line = line_to(ENDPOINT)
        self.s3.create_bucket(Bucket=self.bucket)

    def link(self, *flags: str) -> None:
        SITE.replicate(self.bucket, f"{self.line.url}/{self.copy}", *flags)
        self.addCleanup(SITE.ask, "replicate", "remove", self.bucket)
        SITE.catch_up(self.bucket)

    def await_link(self, is_reached: Callable[[Any], object]) -> Any:
        return wait_for(lambda: is_reached(link := SITE.link(self.bucket)) and link, lambda: SITE.link(self.bucket))

    def await_all(self) -> None:
        self.await_link(lambda link: link["state"] == "current" and link["parked"] == 0)

    def keys_in(self, bucket: str) -> list[str]:
        return [key for key, *_ in versions(self.s3, bucket)]

    def status(self, key: str, **version: str) -> str:
        return self.s3.head_object(Bucket=self.bucket, Key=key, **version)["ReplicationStatus"]

    def test_stalled_versions_are_named_spared_and_overtaken_and_arrive_later(self) -> None:
        self.link()
        with self.line.refusing(Refusal(503, "SlowDown", lambda it: POISON in it.raw)):
            stalled = {key: self.put(key, POISON)["VersionId"] for key in BAD_KEYS}
            for key in ("bad-0", "good", "good"):
                self.put(key)
            link = self.await_link(lambda link: link["pending"] == link["stalled"] == len(BAD_KEYS))
            self.assertEqual(link["state"], "failing")
            self.assertEqual({it["key"]: it["version"] for it in link["parked_changes"]}, stalled)
            self.assertRegex(SITE.run("replicate", "status", self.bucket).stdout, f"{stalled['bad-0']}.*503")
            self.assert_shows(self.console.get("/cluster/replication"), "5 parked", stalled["bad-0"])
            self.assertEqual(self.keys_in(self.copy), ["bad-0", "good", "good"])
            self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration=EXPIRY)
            wait_for(lambda: self.keys_in(self.bucket).count("good") == 1, "the expiry")
            self.assertEqual(self.status("bad-0", VersionId=stalled["bad-0"]), "FAILED")
        self.await_all()
        self.assertEqual(self.keys_in(self.copy), ["bad-0", *BAD_KEYS, "good", "good"])
        self.assertEqual(self.status("bad-1"), "COMPLETED")

    def test_denied_removals_stop_nothing_and_keep_deleted_drops_them(self) -> None:
        self.link("--name", "vault")
        written = {key: self.put(key)["VersionId"] for key in BAD_KEYS}
        self.await_all()
        with self.line.refusing(Refusal(403, "AccessDenied", lambda it: it.method == "DELETE")):
            for key, version in written.items():
                self.s3.delete_object(Bucket=self.bucket, Key=key, VersionId=version)
            self.put("good")
            self.await_link(lambda link: link["state"] == "current" and link["failed"] == len(BAD_KEYS))
            SITE.replicate(self.bucket, f"{self.line.url}/{self.copy}", "--replace", "--keep-deleted")
            self.await_all()
        self.assertEqual(self.keys_in(self.copy), [*BAD_KEYS, "good"])
        self.s3.delete_object(Bucket=self.copy, Key="good")
        verified = SITE.ask("replicate", "verify", self.bucket)
        self.assertEqual([it["key"] for it in verified["omissions"]], ["good"])
        self.assertEqual(verified["exclusions"], ["versions that only the target has"])

    def test_a_rejected_key_stops_neither_the_first_copy_nor_verify(self) -> None:
        for key in "abcdef":
            self.put(key)
        with self.line.refusing(Refusal(400, "", lambda it: it.key == "a")):
            self.link()
            self.assertEqual(self.keys_in(self.copy), list("bcdef"))
            verified = SITE.run("replicate", "verify", self.bucket, "--json")
            self.assertEqual(verified.returncode, 1)
            self.assertEqual([it["key"] for it in json.loads(verified.stdout)["differences"]], ["a"])
            wait_for(lambda: f"{self.copy} has refused changes (1)" in SITE.run("status", "--json").stdout, "the note")
        self.await_all()
        self.assertEqual(self.keys_in(self.copy), list("abcdef"))

    def test_a_parked_version_never_lands_on_a_later_one_at_a_plain_target(self) -> None:
        self.link("--kind", "s3")
        with self.line.refusing(Refusal(500, "InternalError", lambda it: POISON in it.raw)):
            old = self.put("k", POISON)["VersionId"]
            self.put("k", b"later")
            self.await_link(lambda link: link["state"] == "current" and "no longer current" in str(link["last_failure"]))
        SITE.ask("replicate", "resync", self.bucket)
        SITE.catch_up(self.bucket)
        self.assertEqual(self.s3.get_object(Bucket=self.copy, Key="k")["Body"].read(), b"later")
        self.assertEqual(self.status("k", VersionId=old), "FAILED")
        self.s3.delete_object(Bucket=self.bucket, Key="k", VersionId=old)
        self.await_all()

    def test_a_lost_target_is_noticed_and_refilled_within_the_rules(self) -> None:
        self.put("p/old")
        self.link("--only-new", "--prefix", "p/")
        self.s3.put_object_tagging(Bucket=self.bucket, Key="p/old", Tagging={"TagSet": [{"Key": "t", "Value": "1"}]})
        self.put("private")
        name = {"Bucket": self.copy, "Key": "p/new", "VersionId": self.put("p/new")["VersionId"]}
        self.await_all()
        self.assertEqual(self.keys_in(self.copy), ["p/new"])
        with self.line.refusing(Refusal(404, "NoSuchBucket", lambda _: True)):
            self.await_link(lambda link: link["state"] == "failing" and "--replace" in link["error"])
            self.s3.delete_object(**name)
            self.s3.delete_bucket(Bucket=self.copy)
            self.s3.create_bucket(Bucket=self.copy)
            self.s3.put_bucket_versioning(Bucket=self.copy, VersioningConfiguration={"Status": "Enabled"})
            self.s3.put_object(Bucket=self.copy, Key="p/theirs")
        wait_for(lambda: "p/new" in self.keys_in(self.copy), "the comparison")
        self.s3.delete_object(**name)
        self.await_link(lambda link: "has deleted it" in str(link["last_failure"]))
        self.assertEqual(self.keys_in(self.copy), ["p/theirs"])
        self.assertEqual(self.status("p/new"), "FAILED")

    def test_changes_at_a_plain_target_are_reported_and_kept(self) -> None:
        for key in ("deleted", "retyped"):
            self.put(key, b"x", ContentType="text/plain")
        self.link("--kind", "s3")
        self.s3.delete_object(Bucket=self.copy, Key="deleted")
        self.s3.put_object(Bucket=self.copy, Key="retyped", Body=b"x", ContentType="text/html")
        theirs = versions(self.s3, self.copy)
        self.await_link(lambda link: link["comparison"] and link["comparison"]["in_doubt"] == 2)
        self.assertEqual(versions(self.s3, self.copy), theirs)
        self.assert_shows(self.console.get("/cluster/replication"), "found differences in 2 versions")
        self.assertRegex(SITE.run("replicate", "verify", self.bucket).stdout, "retyped.*other headers")

    def edit_rule(self, **changes: object) -> None:
        rules = self.s3.get_bucket_replication(Bucket=self.bucket)["ReplicationConfiguration"]
        rules["Rules"][0] |= changes
        self.s3.put_bucket_replication(Bucket=self.bucket, ReplicationConfiguration=rules)

    def test_an_edited_rule_sends_no_withheld_deletion_and_spares_what_waits(self) -> None:
        self.link("--only-new")
        self.edit_rule(DeleteMarkerReplication={"Status": "Disabled"})
        kept = self.put("kept")["VersionId"]
        self.await_all()
        # The cursor waits at this version, so the new rules judge the deletions behind it.
        self.line.is_cut = True
        self.put("first")
        self.s3.delete_object(Bucket=self.bucket, Key="kept", VersionId=kept)
        self.s3.delete_object(Bucket=self.bucket, Key="deleted")
        self.edit_rule(DeleteMarkerReplication={"Status": "Enabled"})
        SITE.replicate(self.bucket, f"{ENDPOINT}/{self.copy}", "--replace", "--keep-deleted=false")
        self.put("later")
        self.await_link(lambda link: link["comparison"] and link["comparison"]["compared"] >= 2)
        self.assertEqual(self.keys_in(self.copy), ["first", "kept", "later"])
        self.line.is_cut = False
        SITE.replicate(self.bucket, f"{self.line.url}/{self.copy}", "--replace")
        self.await_all()
        self.line.is_cut = True
        self.put("waiting")
        self.edit_rule(Filter={"Prefix": "w"})
        self.assertEqual(self.status("waiting"), "PENDING")

    def test_verify_names_the_tags_that_a_target_cannot_store(self) -> None:
        self.put("k", b"x", Tagging="t=1")
        with self.line.refusing(Refusal(501, "NotImplemented", lambda it: b"tagging" in it.raw)):
            self.link("--kind", "s3")
            omissions = SITE.ask("replicate", "verify", self.bucket)["omissions"]
        self.assertEqual([it["difference"] for it in omissions], ["kept without its tags"])


class Events(Case):
    def test_rejected_events_stop_no_other_key_and_arrive_in_order(self) -> None:
        self.bucket = unique("events")
        self.s3.create_bucket(Bucket=self.bucket)
        hook = Webhook()
        line = line_to(hook.url)
        rule = {"TopicArn": SITE.ask("event", "add", self.bucket, "--to", line.url)["arn"], "Events": ["s3:ObjectCreated:*"]}
        self.s3.put_bucket_notification_configuration(Bucket=self.bucket, NotificationConfiguration={"TopicConfigurations": [rule]})

        def sizes(key: str) -> list[int]:
            objects = [record["s3"]["object"] for record in hook.records()]
            return list(dict.fromkeys(it["size"] for it in objects if it["key"] == key))

        with line.refusing(Refusal(400, "", lambda it: b'"size":7' in it.raw)):
            for key in BAD_KEYS:
                self.put(key, bytes(7))
            self.put("bad-0", b"x")
            self.put("good", b"x")
            wait_for(lambda: sizes("good"), "the later event")
            wait_for(lambda: "parked (6)" in str(SITE.ask("event", "list")), lambda: SITE.ask("event", "list"))
        wait_for(lambda: all(map(sizes, BAD_KEYS)) and 1 in sizes("bad-0"), "the parked events")
        self.assertEqual(sizes("bad-0"), [7, 1])


if __name__ == "__main__":
    main()
