"""Enters the Compose commands of docs/start/containers.md as they are printed, and judges the data with boto3.

    UNDERCROFT_IMAGE=… python -m suites.deploy.container_guide --engine docker [FILE…]
    UC_BINARY=… unshare --map-root-user --net --mount --pid --fork --kill-child --mount-proc python -m suites.deploy.container_guide --engine stand-in

With `docker` it needs only boto3, `docker` with Compose, bash, openssl and the files' ports on 127.0.0.1, and no root. It works
in a copy of the files and under a random project name, so it touches no other deployment, and it removes what it creates.
"""

import argparse
import json
import os
import re
import secrets
import shlex
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness.sigv4 import Identity
from harness.waiting import eventually, expect

from suites.operate.guides.page import Page

from .reader import BUCKET, ROOT, Application, Reader

GUIDE = "start/containers.md"
RESTORE = "Restore a backup"
RECOVER = "Recover a lost site"
REPLACE = "Replace a lost volume"
# The steps with commands. The run follows all but those for Swarm.
STEPS = {
    "Start": [0],
    "Save the keyring": [0],
    "Back up": [0],
    RESTORE: [1, 2, 3, 5],
    RECOVER: [1, 2],
    REPLACE: [1, 2],
    "Update": [2, 3],
    "Swarm": [0],
}
# The reader's own settings, which Compose adds to the guide's file.
OWN_FILE = "own.yaml"
SITE_KEY = Identity("SECONDSITE", "the-secret-of-the-second-site", "us-east-1")


@dataclass
class ComposeFile:
    name: str
    # The client port of each service on the host.
    ports: dict[str, int]

    def first(self) -> str:
        return next(iter(self.ports))

    def is_cluster(self) -> bool:
        return len(self.ports) > 1


FILES = [
    ComposeFile("four-nodes.yaml", {"node1": 9010, "node2": 9020, "node3": 9030, "node4": 9040}),
    ComposeFile("one-node.yaml", {"undercroft": 9000}),
]


class ComposeReader(Reader):
    """Chooses a file, an image and the project's name. Otherwise it changes a command only as the guide says."""

    def __init__(self, folder: Path, environment: dict[str, str], file: ComposeFile, image: str) -> None:
        self.project = f"guide-{secrets.token_hex(4)}"
        super().__init__(folder, environment | {"COMPOSE_PROJECT_NAME": self.project})
        self.file = file
        self.image = image
        self.folder = self.checkout / "deploy/compose"
        self.folder.mkdir(parents=True)
        shutil.copy(ROOT / "deploy/compose" / file.name, self.folder)

    def adapt(self, command: str) -> str:
        command = command.replace("COMPOSE_FILE=four-nodes.yaml", f"COMPOSE_FILE={self.file.name}:{OWN_FILE}")
        command = re.sub(r"UNDERCROFT_IMAGE=\S+", f"UNDERCROFT_IMAGE={self.image}", command)
        command = command.replace(" undercroft_node", f" {self.project}_node")
        if self.file.is_cluster():
            return command
        # The section "One machine" asks for these two changes.
        return "true" if "node ok-to-stop" in command else command.replace("node1", self.file.first())

    def settings(self) -> dict[str, str]:
        return dict(line.split("=", 1) for line in (self.folder / ".env").read_text().splitlines())


class ComposeApplication(Application):
    def __init__(self, reader: ComposeReader) -> None:
        self._reader = reader
        super().__init__(has_tables=True)

    def endpoints(self) -> list[str]:
        return [f"http://127.0.0.1:{port}" for port in self._reader.file.ports.values()]

    def identity(self) -> Identity:
        settings = self._reader.settings()
        return Identity(settings["UNDERCROFT_ACCESS_KEY_ID"], settings["UNDERCROFT_SECRET_ACCESS_KEY"], "us-east-1")

    def buckets(self) -> list[str]:
        return [bucket["Name"] for bucket in self._client("s3").list_buckets()["Buckets"]]


class GuideRun:
    """One deployment goes through all procedures."""

    def __init__(self, reader: ComposeReader) -> None:
        self.reader = reader
        self.file = reader.file
        self.network = f"{reader.project}_default"
        # The container of the replication target.
        self.site = f"{reader.project}-site"
        self.next_image = f"{reader.project}:next"
        self.operate = f"docker compose exec -T {self.file.first()} undercroft"

    def follow(self, heading: str, *steps: int, **placeholders: str) -> str:
        return self.reader.follow(GUIDE, heading, *steps, **placeholders)

    def play(self) -> None:
        # The test's disk may be nearly full.
        environment = {"UNDERCROFT_KEEP_FREE": "0%", "UNDERCROFT_ALLOW_OUTBOUND": self.site}
        services = {service: {"environment": environment} for service in self.file.ports}
        (self.reader.folder / OWN_FILE).write_text(json.dumps({"services": services}))
        try:
            self.follow("Start")
            self.follow("Save the keyring")
            application = ComposeApplication(self.reader)
            application.write("first")
            if not self.file.is_cluster():
                assert "data" in application.buckets(), "one-node.yaml creates this bucket"
            self.check_confinement()
            self.restore(application)
            if self.file.is_cluster():
                self.replace_a_volume(application)
            self.update(application)
            self.recover(application)
            self.check_files()
        except BaseException:
            for command in ("docker compose ps --all", "docker compose logs --tail 60", f"docker logs --tail 60 {self.site}"):
                print(self.reader.attempt(f"{command} 2>&1").stdout, flush=True)
            raise
        finally:
            self.clean_up()

    def clean_up(self) -> None:
        """Each command may fail, because the run may have ended before it created that resource."""
        self.reader.attempt(f"docker rm --force --volumes {self.site}")
        self.reader.attempt("docker compose down --volumes --remove-orphans --timeout 0")
        self.reader.attempt(f"docker image rm {self.next_image}")

    def check_confinement(self) -> None:
        self.reader.refused(f"{self.operate} key save /keyring.json", "Read-only file system")
        assert self.reader.attempt(f"docker compose exec -T {self.file.first()} sh -c true").returncode != 0, "the image has a shell"

    def check_files(self) -> None:
        kept = sorted(self.reader.home.glob("undercroft*"))
        dated = sorted(self.reader.home.glob("undercroft-2*.backup"))
        assert [path.name for path in kept if path not in dated] == ["undercroft-keyring.json", "undercroft.backup"], kept
        assert (self.reader.home / "undercroft.backup").samefile(dated[-1]), kept
        for path in [*kept, self.reader.folder / ".env"]:
            assert path.stat().st_mode & 0o777 == 0o600, f"others may read {path}"
        in_checkout = {path.name for path in self.reader.checkout.rglob("*") if path.is_file()}
        assert in_checkout == {".env", OWN_FILE, self.file.name}, f"a command left a file in the checkout: {in_checkout}"

    def finish_restore(self, application: Application, name: str) -> None:
        """Follows the steps that a restore and a recovery share."""
        self.follow(RESTORE, 2, 3, 5)
        application.verify()
        application.write(name)
        application.verify()

    def restore(self, application: Application) -> None:
        self.follow("Back up")
        with application.to_be_undone():
            application.delete("first/large")
            application.write("later")
        self.follow(RESTORE, 1)
        self.finish_restore(application, "restored")

    def nodes(self) -> dict[str, str]:
        """The URL of each node, by its id."""
        return {node["id"]: node["urls"][0] for node in json.loads(self.reader.enter(f"{self.operate} node list --json"))}

    def replace_a_volume(self, application: Application) -> None:
        before = self.nodes()
        [lost] = (node for node, url in before.items() if "node2" in url)
        assert lost in self.follow(REPLACE, 1)
        self.follow(REPLACE, 2, ID=lost)
        after = self.nodes()
        assert lost not in after and sorted(after.values()) == sorted(before.values()), after
        application.verify()

    def images(self) -> list[str]:
        """The image of each service's container."""
        inspect = "docker container inspect --format '{{.Config.Image}}'"
        return [self.reader.enter(f"{inspect} $(docker compose ps --quiet {service})").strip() for service in self.file.ports]

    def update(self, application: Application) -> None:
        """The new image is the same one under another name, which suffices to make Compose replace a container."""
        self.reader.enter(f"docker tag {shlex.quote(self.reader.image)} {self.next_image}")
        settings = self.reader.folder / ".env"
        settings.write_text(settings.read_text().replace(f"={self.reader.image}\n", f"={self.next_image}\n"))
        expected = [self.reader.image] * len(self.file.ports)
        for position, service in enumerate(self.file.ports):
            self.follow("Update", 2, SERVICE=service)
            expected[position] = self.next_image
            assert self.images() == expected, "the step must replace exactly one container"
            application.write(f"updated-{service}")
        self.follow("Update", 3)
        application.verify()

    def replicate_to_a_second_site(self) -> None:
        variables = {"ACCESS_KEY_ID": SITE_KEY.key_id, "SECRET_ACCESS_KEY": SITE_KEY.secret, "KEEP_FREE": "0%"}
        flags = " ".join(f"--env UNDERCROFT_{name}={value}" for name, value in variables.items())
        container = f"--name {self.site} --network {self.network} --read-only"
        self.reader.enter(f"docker run --detach {container} {flags} {self.next_image} server /data")
        self.until_it_succeeds(f"docker exec {self.site} undercroft health")
        target = f"--to http://{self.site}:9000/{BUCKET} --key-file -"
        self.reader.enter(f"echo {SITE_KEY.key_id}:{SITE_KEY.secret} | {self.operate} replicate add {BUCKET} {target}")
        self.until_it_succeeds(f"{self.operate} replicate verify {BUCKET}")

    def until_it_succeeds(self, command: str) -> None:
        eventually(lambda: expect((done := self.reader.attempt(command)).returncode == 0, done))

    def recover(self, application: Application) -> None:
        self.replicate_to_a_second_site()
        self.follow("Back up")
        self.reader.enter(f"docker network disconnect {self.network} {self.site}")
        self.reader.enter("docker compose down --volumes")
        assert not self.reader.enter(f"docker volume ls --quiet --filter name={self.reader.project}_").strip()

        self.follow(RECOVER, 1)
        if self.file.is_cluster():
            self.start_without_a_recovery()
        self.follow(RECOVER, 2)
        self.reader.enter(f"docker network connect {self.network} {self.site}")
        self.finish_restore(application, "recovered")

    def start_without_a_recovery(self) -> None:
        """The reader overlooks that the recovery has failed, and starts the machines. They must not become a cluster."""
        self.reader.refused("docker compose run --rm -T node1 recover - --yes < ~/undercroft.backup", "keyring")
        self.reader.enter("docker compose up -d")
        reason = "--join-only forbids a new cluster"
        eventually(lambda: expect(reason in self.reader.attempt("docker compose logs node1").stdout, "node1 has not refused to start"))
        self.reader.enter("docker compose stop")


@contextmanager
def real_engine() -> Iterator[dict[str, str]]:
    """Yields the caller's environment, without the variables that would override the guide's `.env`."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("UNDERCROFT_", "COMPOSE_"))}
    # The reader has another home folder, but needs the caller's contexts, plugins and logins.
    yield {"DOCKER_CONFIG": str(Path.home() / ".docker")} | kept


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--engine", choices=["docker", "stand-in"], required=True)
    parser.add_argument("files", nargs="*", metavar="FILE", help="a file of deploy/compose that the guide covers; default: each")
    args = parser.parse_args()
    if unknown := set(args.files) - {file.name for file in FILES}:
        parser.error(f"the guide does not cover {', '.join(unknown)}")
    printed = Page(ROOT / "docs" / GUIDE).unused
    assert printed == {(heading, step) for heading, steps in STEPS.items() for step in steps}, f"the guide's steps have changed: {printed}"

    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if args.engine == "docker":
            image = os.environ.get("UNDERCROFT_IMAGE") or parser.error("name the image in UNDERCROFT_IMAGE")
            environment = stack.enter_context(real_engine())
        else:
            # This import needs UC_BINARY.
            from .engine_api import stand_in

            image = "registry.example.com/undercroft:test"
            environment = stack.enter_context(stand_in(folder, image))
        for file in FILES:
            if file.name in args.files or not args.files:
                own_folder = folder / file.name
                own_folder.mkdir()
                GuideRun(ComposeReader(own_folder, environment, file, image)).play()
                print(f"The guide works with {file.name}.", flush=True)


if __name__ == "__main__":
    main()
