"""Runs the image without a container engine: `containers.py OCI_ARCHIVE COMPOSE_FILE...`, in an empty folder.

The caller provides namespaces for mounts, processes and the network, so ports are free and nothing outlives the script.
The image runs once as it is, and once for each compose file, in place of the image that the file names.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import yaml

from harness.sigv4 import Identity, Request, Response, Wire

PATIENCE_S = 180
# Larger than an inline object, so that it reaches the drives.
BODY = bytes(range(256)) * 400
KEY_NAMES = [
    ("UNDERCROFT_ACCESS_KEY_ID", "UNDERCROFT_SECRET_ACCESS_KEY"),
    ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"),
    ("MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"),
]
SERVICE_KEYS = {"image", "command", "entrypoint", "environment", "healthcheck", "ports", "read_only", "volumes"}


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def words(value: str | list[str]) -> list[str]:
    return shlex.split(value) if isinstance(value, str) else value


def variables(value: dict[str, str] | list[str]) -> dict[str, str]:
    return value if isinstance(value, dict) else dict(entry.split("=", 1) for entry in value)


class Container:
    """A compose service on top of the image's configuration, merged by Docker's rules."""

    def __init__(self, name: str, image: dict[str, Any], service: dict[str, Any]) -> None:
        assert set(service) <= SERVICE_KEYS, f"{name}: the runner does not interpret {set(service) - SERVICE_KEYS}"
        self.name = name
        self.root = Path(name).absolute()
        self.uid, self.gid = map(int, image["User"].split(":"))
        self.environment = variables(image["Env"]) | variables(service["environment"])
        # An entry point of the service discards the image's command.
        command = service.get("command", [] if "entrypoint" in service else image["Cmd"])
        self.command = words(service.get("entrypoint", image["Entrypoint"])) + words(command)
        kind, *self.health_command = service.get("healthcheck", {}).get("test", image["Healthcheck"]["Test"])
        assert kind == "CMD", f"{name}: the image has no shell"
        self.port = service["ports"][0].rsplit(":", 1)[-1]
        self.volumes = set(image["Volumes"]) | {entry.split(":")[-1] for entry in service.get("volumes", [])}
        self.mount("ro" if service.get("read_only") else "rw")

    def mount(self, mode: str) -> None:
        """Builds the root, with `mode`, and its volumes."""
        run("cp", "-al", "bundle/rootfs", self.root)
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")
        for folder in ["/proc", "/dev", *self.volumes]:
            (self.root / folder[1:]).mkdir(exist_ok=True)
        for device in ["dev/null", "dev/urandom"]:
            (self.root / device).touch()
        run("mount", "--bind", "-o", mode, self.root, self.root)
        run("mount", "-t", "proc", "proc", self.root / "proc")
        for device in ["dev/null", "dev/urandom"]:
            run("mount", "--bind", f"/{device}", self.root / device)
        for path in self.volumes:
            # A new volume takes the owner and the mode of the folder that it covers.
            volume = f"{self.name}-{path[1:]}"
            run("cp", "-a", self.root / path[1:], volume)
            run("mount", "--bind", volume, self.root / path[1:])

    def execute(self, command: list[str]) -> subprocess.Popen[bytes]:
        def enter() -> None:
            os.chroot(self.root)
            os.chdir("/")
            os.setgroups([])
            os.setgid(self.gid)
            os.setuid(self.uid)

        return subprocess.Popen(command, env=self.environment, preexec_fn=enter, stdin=subprocess.DEVNULL)

    def is_healthy(self) -> bool:
        return self.execute(self.health_command).wait(PATIENCE_S) == 0

    def start(self) -> None:
        print(f"--- {self.name}: {self.command}", flush=True)
        self.server = self.execute(self.command)
        deadline = time.monotonic() + PATIENCE_S
        while not self.is_healthy():
            assert self.server.poll() is None, f"{self.name} exited with {self.server.returncode}"
            assert time.monotonic() < deadline, f"{self.name} did not become healthy"
            time.sleep(0.2)

    def stop(self) -> None:
        self.server.terminate()
        assert self.server.wait(PATIENCE_S) == 0, f"{self.name} did not stop cleanly"

    def ask(self, method: str, path: str, body: bytes = b"") -> Response:
        key_id, secret = next(names for names in KEY_NAMES if names[0] in self.environment)
        identity = Identity(self.environment[key_id], self.environment[secret])
        # Another address than 127.0.0.1: a published port reaches only a server that listens on all addresses.
        host = f"127.0.0.2:{self.port}"
        with Wire(host, PATIENCE_S) as wire:
            response = wire.ask(Request(method, path, body=body, host=host).sign(identity))
        assert response.status == 200, f"{self.name}: {method} {path}: {response}"
        return response


def unpack(archive: str) -> dict[str, Any]:
    """Unpacks the image into `bundle`, and returns its configuration."""
    source = f"oci-archive:{archive}"
    run("skopeo", "--insecure-policy", "--tmpdir", ".", "copy", "--quiet", source, "oci:layout:image")
    run("umoci", "unpack", "--image", "layout:image", "bundle")
    shutil.rmtree("layout")
    return json.loads(run("skopeo", "--tmpdir", ".", "inspect", "--config", "--raw", source))["config"]


def check_files(root: Path) -> None:
    assert sorted(os.listdir(root / "usr/bin")) == ["curl", "mc", "minio", "undercroft"]
    assert (root / "etc/ssl/certs/ca-certificates.crt").read_text().count("BEGIN CERTIFICATE") > 50
    assert (root / "usr/share/zoneinfo/Europe/Berlin").read_bytes().startswith(b"TZif")
    assert (root / "tmp").stat().st_mode & 0o7777 == 0o1777
    assert "\nca-certificates " in (root / "usr/share/doc/undercroft/THIRD-PARTY-LICENSES").read_text()
    assert "/tzdata@" in (root / "usr/share/doc/undercroft/sbom.cdx.json").read_text()


def check_defaults(image: dict[str, Any]) -> None:
    """Two keys and a bucket's name suffice, even with a read-only root, and the volume keeps an object over a restart."""
    environment = {
        "UNDERCROFT_ACCESS_KEY_ID": "image-key",
        "UNDERCROFT_SECRET_ACCESS_KEY": "the-secret-of-the-image",
        "UNDERCROFT_BUCKETS": "first",
    }
    container = Container("defaults", image, {"environment": environment, "ports": ["9000"], "read_only": True})
    assert container.uid != 0
    container.start()
    container.ask("PUT", "/first/object", BODY)
    container.stop()
    assert not container.is_healthy(), "the health check passes without a server"
    container.start()
    assert container.ask("GET", "/first/object").body == BODY
    container.stop()


def check_compose_file(image: dict[str, Any], file: Path) -> None:
    (service,) = yaml.safe_load(file.read_text())["services"].values()
    container = Container(file.stem, image, service)
    container.start()
    container.ask("PUT", "/bucket")
    container.ask("PUT", "/bucket/object", BODY)
    assert container.ask("GET", "/bucket/object").body == BODY
    container.stop()


def main() -> None:
    archive, *files = sys.argv[1:]
    assert files, "no compose files were given"
    run("ip", "link", "set", "lo", "up")
    image = unpack(archive)
    check_files(Path("bundle/rootfs"))
    check_defaults(image)
    for file in files:
        check_compose_file(image, Path(file))


if __name__ == "__main__":
    main()
