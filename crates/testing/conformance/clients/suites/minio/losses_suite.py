"""The guards of `undercroft mirror` that need a real server or a terminal. Its library tests cover the others."""

import os
import pty
import subprocess
import unittest
from pathlib import Path

from harness.cases import main
from harness.feeds import LIMIT_S, versions
from harness.moves import (
    BINARY,
    Store,
    allow,
    code_of,
    forge_copy,
    mirror,
    named,
    policy_file,
    sender,
    start_mirror,
    undercroft,
)


class Losses(unittest.TestCase):
    def refuse_overlaps(self, store: Store) -> None:
        other = Store(store.url.replace("127.0.0.1", "localhost"), store.root)
        store.s3.create_bucket(Bucket="app")
        store.s3.put_object(Bucket="app", Key="backup/a", Body=b"good")
        before = versions(store.s3, "app")
        for line in ("s/app/backup s/app", "s/app/backup other/app", "s/app other/app/new --watch", "s other"):
            child = start_mirror(*line.split(), "--delete", s=store, other=other)
            errors = child.communicate(timeout=LIMIT_S)[1]
            self.assertEqual(child.returncode, 1, line)
            self.assertIn("overlap", errors)
            self.assertEqual(versions(store.s3, "app"), before)
        mirror("s/app/backup", "other/app/backup-2", "--delete", s=store, other=other)

    def repair(self, store: Store) -> None:
        s3 = store.s3
        s3.create_bucket(Bucket="original")
        for key in ("covered", "deleted", "tagged"):
            s3.put_object(Bucket="original", Key=key, Body=b"right")
        mirror("s/original", "s/copy", s=store)
        forge_copy(store, "original", "copy", "covered")
        forge_copy(store, "original", "copy", "tagged")
        tags = [{"Key": "later", "Value": "yes"}]
        s3.put_object_tagging(Bucket="copy", Key="tagged", Tagging={"TagSet": tags})
        s3.delete_object(Bucket="copy", Key="deleted")
        s3.put_bucket_versioning(Bucket="copy", VersioningConfiguration={"Status": "Enabled"})
        s3.put_object(Bucket="copy", Key="covered", Body=b"later")
        without_original = mirror("s/copy", "s/no-such-bucket", "--dry-run", "--verify", code=1, s=store)
        self.assertEqual(sorted(named(without_original, "failed")), ["copy/covered", "copy/tagged"])

        before = versions(s3, "copy")
        notes = named(mirror("s/original", "s/copy", "--repair-only", code=1, s=store), "note")
        self.assertEqual(versions(s3, "copy"), before)
        for key in ("covered", "tagged"):
            self.assertIn("repaired", notes[f"original/{key}"])
            self.assertEqual(s3.get_object(Bucket="copy", Key=key, VersionId="null")["Body"].read(), b"right")
        self.assertEqual(s3.get_object(Bucket="copy", Key="covered")["Body"].read(), b"later")
        self.assertEqual(s3.get_object_tagging(Bucket="copy", Key="tagged")["TagSet"], tags)

    def name_omissions(self, store: Store) -> None:
        s3 = store.s3
        s3.create_bucket(Bucket="odd", ObjectOwnership="ObjectWriter")
        for key in ("dump", "dir/"):
            s3.put_object(Bucket="odd", Key=key, Body=b"x")
        self.assertIn("odd/dump/", named(mirror("s/odd/dump", "./out", code=1, s=store), "differs")[""])
        left = named(mirror("s/odd/dir", "./out", code=3, s=store), "not_carried_over")
        self.assertIn("the prefix itself", left["odd/dir/"])
        self.assertIn("ACLs", left["odd/dir"])

    def spare_an_emptied_bucket(self, store: Store) -> None:
        rule = {"ID": "r", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 30}}
        store.s3.put_bucket_lifecycle_configuration(Bucket="original", LifecycleConfiguration={"Rules": [rule]})
        store.s3.create_bucket(Bucket="emptied")
        self.assertIn("lifecycle", named(mirror("s/original", "s/emptied", code=1, s=store), "differs")["original"])
        found = code_of(store.s3.get_bucket_lifecycle_configuration, Bucket="emptied")
        self.assertEqual(found, "NoSuchLifecycleConfiguration")

    def survive_swapped_arguments(self, store: Store) -> None:
        s3 = store.s3
        pending = [{"Key": "undercroft-mirror-pending", "Value": "lifecycle"}]
        s3.put_bucket_tagging(Bucket="emptied", Tagging={"TagSet": pending})
        s3.put_object(Bucket="original", Key="late", Body=b"x")
        kept = named(mirror("s/emptied", "s/original", "--delete", code=1, s=store), "differs")
        self.assertIn("unfinished copy", kept["emptied/late"])
        self.assertEqual(code_of(s3.head_object, Bucket="original", Key="late"), "ok")
        self.assertEqual(code_of(s3.get_bucket_lifecycle_configuration, Bucket="original"), "ok")
        for bucket in ("fresh", "inbox"):
            s3.create_bucket(Bucket=bucket)
        s3.put_bucket_tagging(Bucket="inbox", Tagging={"TagSet": [{"Key": "team", "Value": "a"}]})
        mirror("s/fresh", "s/inbox", "--delete", code=1, s=store)
        self.assertEqual(code_of(s3.get_bucket_tagging, Bucket="inbox"), "ok")

    def spare_what_a_snapshot_keeps(self, store: Store) -> None:
        s3 = store.s3
        for bucket in ("first", "second"):
            s3.create_bucket(Bucket=bucket)
            s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        version = s3.put_object(Bucket="first", Key="k", Body=b"right")["VersionId"]
        forge_copy(store, "first", "second", "k")
        self.assertEqual(mirror("s/first", "s/second", "--repair-only", s=store)["copied_versions"], 1)
        self.assertEqual(s3.get_object(Bucket="second", Key="k", VersionId=version)["Body"].read(), b"right")
        s3.put_object(Bucket="first", Key="kept", Body=b"right")
        forge_copy(store, "first", "second", "kept")
        sender(store, "CreateBucket", {"x-tigris-snapshot": "true"}).create_bucket(Bucket="second")
        failed = named(mirror("s/first", "s/second", "--repair-only", code=1, s=store), "failed")
        self.assertIn("snapshots", failed["first/kept"])
        self.assertEqual(code_of(s3.head_object, Bucket="second", Key="kept"), "ok")

    def replace_a_null_version(self, store: Store) -> None:
        s3 = store.s3
        s3.create_bucket(Bucket="plain")
        for body in (b"old", b"newer"):
            s3.put_object(Bucket="plain", Key="k", Body=body)
            mirror("s/plain", "s/first/plain", s=store)
        s3.put_bucket_policy(
            Bucket="first",
            Policy=Path(policy_file(allow("PutObject", "first/*", effect="Deny", Principal="*"))).read_text(),
        )
        s3.put_object(Bucket="plain", Key="k", Body=b"refused")
        mirror("s/plain", "s/first/plain", code=1, s=store)
        self.assertEqual(s3.get_object(Bucket="first", Key="plain/k")["Body"].read(), b"newer")

    def test_a_run_keeps_the_targets_changes_and_names_what_it_omits(self) -> None:
        with undercroft() as store:
            self.refuse_overlaps(store)
            self.repair(store)
            self.name_omissions(store)
            self.spare_an_emptied_bucket(store)
            self.survive_swapped_arguments(store)
            self.spare_what_a_snapshot_keeps(store)
            self.replace_a_null_version(store)

    def test_a_terminal_decides_about_a_large_share(self) -> None:
        for folder, count in (("few", 1), ("many", 7)):
            Path(folder).mkdir()
            for number in range(count):
                Path(folder, str(number)).touch()
        for answer, code, left in ((b"no\n", 1, 7), (b"yes\n", 0, 1)):
            keyboard, terminal = pty.openpty()
            os.write(keyboard, answer)
            command = [BINARY, "mirror", "./few", "./many", "--delete"]
            shown = b""
            with subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal) as child:
                os.close(terminal)
                # The read fails once the program has ended.
                with self.assertRaises(OSError):
                    while piece := os.read(keyboard, 4096):
                        shown += piece
            os.close(keyboard)
            self.assertEqual((child.returncode, len(os.listdir("many"))), (code, left), shown)
            self.assertIn(b"6 of the 7", shown)
            self.assertEqual(shown.count(b"Removed "), 7 - left)


if __name__ == "__main__":
    main()
