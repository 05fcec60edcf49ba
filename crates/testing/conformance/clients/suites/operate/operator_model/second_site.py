"""The server at another site, to which a cluster replicates."""

from pathlib import Path
from typing import Any

from harness.feeds import client, versions
from harness.sigv4 import Identity

from .machine import Machine, eventually, expect, free_url


class SecondSite:
    def __init__(self, home: Path, clock: dict[str, str], former_format: int | None = None) -> None:
        """With a `former_format`, the site runs the former release."""
        self.machine = Machine(home, 1, {"former"} if former_format else set(), "")
        self.machine.former_format = former_format or self.machine.former_format
        # The links must find it again after a restart.
        self.machine.s3_address = free_url().removeprefix("grpc://")
        self.machine.environment |= clock
        self.url = f"http://{self.machine.s3_address}"
        self.machine.start()
        made = self.machine.ask("key", "create", "--root")
        self.key = Identity(made["access_key_id"], made["secret_access_key"], "us-east-1")
        self.key_file = home / "site.key"
        self.key_file.touch(0o600)
        self.key_file.write_text(f"{self.key.key_id}:{self.key.secret}")

    def replicate(self, source: Machine, bucket: str, *flags: str) -> None:
        source.ask("replicate", "add", bucket, "--to", f"{self.url}/{bucket}", "--key-file", self.key_file, "--replace", *flags)

    @staticmethod
    def catch_up(source: Machine) -> None:
        def is_current() -> None:
            links = source.ask("replicate", "list")
            expect(all(link["state"] == "current" for link in links), links)

        eventually(is_current)

    def client(self) -> Any:
        return client("s3", self.url, self.key)

    def create_bucket(self, name: str) -> None:
        self.client().create_bucket(Bucket=name)

    def contents(self) -> dict[str, list[tuple[Any, ...]]]:
        """All versions of all buckets."""
        s3 = self.client()
        return {bucket["Name"]: versions(s3, bucket["Name"]) for bucket in s3.list_buckets()["Buckets"]}
