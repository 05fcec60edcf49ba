"""Recoveries whose replication target has more, or less, than the backup expects. The first argument names the story."""

import contextlib
import json
import random
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness.feeds import client, put_in_parts
from harness.sigv4 import Identity
from suites.operate.operator_model.machine import Machine, eventually, expect
from suites.operate.operator_model.second_site import SecondSite

BUCKET = "docs"
BODY = random.Random(0).randbytes(100_000)
PART_BYTES = 5 << 20


class LinkedSite:
    """One machine with a versioned bucket, and its target."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.target = SecondSite(folder / "target", {})
        stack.callback(self.target.machine.kill)
        self.machine = self.new_machine("old", drives=1)
        self.machine.start()
        made = self.machine.ask("key", "create", "--root")
        self.key = Identity(made["access_key_id"], made["secret_access_key"], "us-east-1")
        for s3 in (self.s3(), self.target.client()):
            s3.create_bucket(Bucket=BUCKET)
            s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})

    def new_machine(self, name: str, drives: int) -> Machine:
        machine = Machine(self.folder / name, drives, set(), "")
        self.stack.callback(machine.kill)
        return machine

    def s3(self, attempts: int = 10) -> Any:
        return client("s3", f"http://{self.machine.endpoint('S3')}", self.key, attempts)

    def link(self, *flags: str) -> None:
        self.target.replicate(self.machine, BUCKET, *flags)

    def set_rules(self, status: str) -> None:
        configuration = self.s3().get_bucket_replication(Bucket=BUCKET)["ReplicationConfiguration"]
        for rule in configuration["Rules"]:
            rule["Status"] = status
        self.s3().put_bucket_replication(Bucket=BUCKET, ReplicationConfiguration=configuration)

    def await_copy(self, key: str) -> None:
        eventually(lambda: expect((head := self.s3().head_object(Bucket=BUCKET, Key=key)).get("ReplicationStatus") == "COMPLETED", head))

    def send(self, key: str) -> None:
        self.s3().put_object(Bucket=BUCKET, Key=key, Body=BODY)
        self.await_copy(key)

    def read(self, key: str) -> bytes:
        """Asks once, because a failed read may start the refill that the recovery has missed."""
        return bytes(self.s3(attempts=1).get_object(Bucket=BUCKET, Key=key)["Body"].read())

    def back_up(self) -> None:
        self.machine.ask("meta", "backup", self.folder / "backup")
        self.machine.attempt("key", "save", self.folder / "keyring")

    def replace_machine(self, *old_drives: Path) -> None:
        """The first half of a recovery."""
        self.machine.kill()
        self.machine = self.new_machine("new", drives=0 if old_drives else 1)
        self.machine.drives += old_drives
        self.machine.attempt("recover", self.folder / "backup", "--saved-keyring", self.folder / "keyring", "--yes")
        self.machine.start()

    def assert_recovery(self, exit_code: int, words: str, *flags: str) -> None:
        done = self.machine.run("recover", "--yes", *flags)
        assert done.returncode == exit_code and words in done.stdout, done


def files(drive: Path) -> Iterator[Path]:
    return (path for path in drive.rglob("*") if path.is_file() and "meta" not in path.parts)


def changed_rules(site: LinkedSite) -> None:
    """After the backup, a disabled rule was enabled and widened."""
    site.link("--prefix", "a/")
    site.set_rules("Disabled")
    site.back_up()
    site.set_rules("Enabled")
    site.link("--prefix", "")
    site.send("later")
    drill = site.machine.run("recover", site.folder / "backup", "--saved-keyring", site.folder / "keyring", "--drill", site.folder, "--json")
    outcome = json.loads(drill.stdout)
    assert drill.returncode == 1 and not outcome["problems"], drill

    site.replace_machine()
    site.assert_recovery(1, "Enable its rule")
    site.set_rules("Enabled")
    site.assert_recovery(1, "widen them")
    site.link("--prefix", "")
    site.assert_recovery(0, "")
    assert site.read("later") == BODY


def plain_target(site: LinkedSite) -> None:
    """A target without our ids supplies the bytes of known versions, but no later version."""
    site.link("--kind", "s3")
    site.send("known")
    site.back_up()
    site.send("later")
    site.replace_machine()
    site.assert_recovery(1, "keeps no ids")
    site.assert_recovery(0, "", "--skip-doubtful")
    assert site.read("known") == BODY


def shared_target(site: LinkedSite) -> None:
    """What other writers keep outside the rules is no obstacle, and stays there."""
    site.link("--prefix", "a/")
    site.back_up()
    site.send("a/later")
    site.target.client().put_object(Bucket=BUCKET, Key="theirs", Body=BODY)
    site.replace_machine()
    site.assert_recovery(0, "")
    assert [it["Key"] for it in site.s3().list_objects_v2(Bucket=BUCKET)["Contents"]] == ["a/later"]


def rotted_drive(site: LinkedSite) -> None:
    """The old drive has the shard, so only a read shows the loss."""
    site.link()
    site.send("rotted")
    site.back_up()
    site.machine.stop()
    (drive,) = site.machine.drives
    for segment in files(drive / "segments"):
        stored = bytearray(segment.read_bytes())
        stored[len(BODY) // 2] ^= 1
        segment.write_bytes(stored)
    site.replace_machine(drive)
    site.assert_recovery(0, "")
    assert site.read("rotted") == BODY


def lost_first_part(site: LinkedSite) -> None:
    """The target answers a HEAD from its records, and serves the object's last byte."""
    site.link("--kind", "s3")
    put_in_parts(site.s3(), BUCKET, "parts", [random.Random(1).randbytes(PART_BYTES), b"end"])
    site.await_copy("parts")
    site.machine.attempt("replicate", "verify", BUCKET)
    target = site.target.machine
    target.stop()
    (first_part,) = (path for path in files(target.drives[0]) if path.stat().st_size >= PART_BYTES and "segments" not in path.parts)
    first_part.unlink()
    target.start()
    assert site.target.client().get_object(Bucket=BUCKET, Key="parts", Range="bytes=-3")["Body"].read() == b"end"
    done = site.machine.run("replicate", "verify", BUCKET)
    assert done.returncode == 1 and "parts" in done.stdout + done.stderr, done


def main() -> None:
    stories = [changed_rules, plain_target, shared_target, rotted_drive, lost_first_part]
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        try:
            {story.__name__: story for story in stories}[sys.argv[1]](LinkedSite(Path(name), stack))
        except Exception:
            for log in sorted(Path(name).glob("*/log")):
                print(f"--- {log}\n{log.read_text(errors='replace')[-3000:]}")
            raise


main()
