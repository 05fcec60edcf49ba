"""A stand-in for a Docker engine: its images, volumes, networks and containers. `engine_api` serves it to the real clients.

Each image is the server's binary in a sandbox. It has no health check of its own, like an OCI image under Podman.
"""

import contextlib
import secrets
import shutil
import socket
import threading
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from .network import BridgeNetwork, NetworkLink
from .sandbox import PROGRAM, BindMount, ContainerSpec, Sandbox

Resource = dict[str, Any]

IMAGE_USER = 65532
IMAGE_ID = "sha256:" + "5" * 64
NANOSECONDS = 10**9
# Docker's default.
STOP_TIMEOUT_S = 10
# The pause before a restart, and between the health checks of a container that is starting.
TICK_S = 1


class EngineError(Exception):
    """An answer that the Docker engine would give too."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


def now() -> str:
    return datetime.now(UTC).isoformat()


def pour(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)


class PublishedPort:
    """Forwards the connections of a port on the host to a container."""

    def __init__(self, public: tuple[str, int], private: tuple[str, int]) -> None:
        self._listener = socket.create_server(public)
        self._private = private
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._forward, args=[client], daemon=True).start()

    def _forward(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(self._private) as server:
            threading.Thread(target=pour, args=[client, server], daemon=True).start()
            pour(server, client)

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()


@dataclass
class ContainerRun:
    """The time from a container's start to its stop. The restart policy may start several sandboxes in it."""

    link: NetworkLink
    sandbox: Sandbox
    ports: list[PublishedPort]
    stopping: threading.Event = field(default_factory=threading.Event)
    ended: threading.Event = field(default_factory=threading.Event)


class EngineContainer:
    def __init__(self, engine: "StandInEngine", name: str, request: Resource) -> None:
        self.id = secrets.token_hex(32)
        self.name = name
        self.created = now()
        self.host_config = request.pop("HostConfig")
        endpoints = request.pop("NetworkingConfig", {}).get("EndpointsConfig")
        self.networks: dict[str, Resource] = endpoints or {self.host_config["NetworkMode"]: {}}
        self.config = request
        self.status = "created"
        self.health = "starting"
        self.exit_code = 0
        self.run: ContainerRun | None = None
        # Takes over the pipes at the next start, and returns when they have closed.
        self.attachment: Callable[[Sandbox], None] | None = None
        # Counts the ends of its runs.
        self.exits = 0
        self._engine = engine
        self._folder = engine.folder / "containers" / self.id
        self._folder.mkdir(parents=True)
        assert self.host_config["ReadonlyRootfs"], f"{name}: a sandbox has a read-only root"
        assert not request["User"] and not request["Entrypoint"] and not request["Tty"], f"{name}: {request}"
        self.mounts = self._declared_mounts()

    def _declared_mounts(self) -> list[Resource]:
        """Each has the form of the engine's `MountPoint`."""
        wanted = list(self.host_config.get("Mounts") or [])
        for bind in self.host_config.get("Binds") or []:
            source, target, *options = bind.split(":")
            kind = "bind" if source.startswith("/") else "volume"
            wanted.append({"Type": kind, "Source": source, "Target": target, "ReadOnly": "ro" in ",".join(options).split(",")})
        wanted += [{"Type": "tmpfs", "Target": target} for target in self.host_config.get("Tmpfs") or []]
        # The image declares /data, which becomes an anonymous volume unless something else covers it.
        anonymous = {"/data", *(self.config.get("Volumes") or [])} - {mount["Target"] for mount in wanted}
        wanted += [{"Type": "volume", "Target": target} for target in anonymous]
        mounts = []
        for mount in wanted:
            point = {"Type": mount["Type"], "Source": mount.get("Source", ""), "Destination": mount["Target"], "RW": not mount.get("ReadOnly")}
            if mount["Type"] == "volume":
                volume = self._engine.create_volume(mount.get("Source"), {})
                point |= {"Name": volume["Name"], "Source": volume["Mountpoint"]}
            mounts.append(point)
        return mounts

    def _mount(self, point: Resource) -> BindMount:
        if point["Type"] == "volume":
            return BindMount(Path(point["Source"]), is_read_only=not point["RW"])
        own = self._folder / secrets.token_hex(8)
        if point["Type"] == "tmpfs":
            own.mkdir()
            return BindMount(own, is_read_only=False)
        # The sandbox's user owns the test's files, but a container's user has only the rights of others to a host's file.
        assert not point["RW"], f"{self.name}: {point}"
        shutil.copyfile(point["Source"], own)
        own.chmod((Path(point["Source"]).stat().st_mode & 0o007) * 0o111)
        return BindMount(own, is_read_only=True)

    def _sandbox(self, link: NetworkLink) -> Sandbox:
        variables = dict(entry.split("=", 1) for entry in self.config["Env"] or [])
        mounts = {point["Destination"]: self._mount(point) for point in self.mounts} | self._engine.network.mounts
        spec = ContainerSpec(self.config["Cmd"], variables, mounts, IMAGE_USER, link.namespace)
        self.health = "starting"
        return Sandbox(self._folder, spec, is_attached=self.attachment is not None)

    def start(self) -> None:
        if self.run:
            return
        link = self._engine.network.connect()
        ports = []
        for private, bindings in (self.host_config.get("PortBindings") or {}).items():
            target = (link.address, int(private.removesuffix("/tcp")))
            ports += [PublishedPort((binding["HostIp"], int(binding["HostPort"])), target) for binding in bindings]
        run = self.run = ContainerRun(link, self._sandbox(link), ports)
        self.status = "running"
        self._engine.publish_names()
        self._engine.spawn(lambda: self._supervise(run))

    def _supervise(self, run: ContainerRun) -> None:
        while True:
            if self.attachment:
                self.attachment(run.sandbox)
            elif self.health_check():
                self._engine.spawn(lambda sandbox=run.sandbox: self._watch_health(sandbox))
            self.exit_code = run.sandbox.child.wait()
            if run.stopping.is_set() or self.host_config["RestartPolicy"]["Name"] not in ("always", "unless-stopped"):
                break
            self.status = "restarting"
            if run.stopping.wait(TICK_S):
                break
            with self._engine.lock:
                if not run.stopping.is_set():
                    run.sandbox = self._sandbox(run.link)
                    self.status = "running"
        with self._engine.lock:
            for port in run.ports:
                port.close()
            run.link.remove()
            self.run = None
            self.attachment = None
            self.status = "exited"
            self.exits += 1
            self._engine.publish_names()
            if self.host_config.get("AutoRemove"):
                self.remove(with_volumes=True)
            self._engine.lock.notify_all()
        run.ended.set()

    def health_check(self) -> Resource | None:
        check = self.config.get("Healthcheck")
        return check if check and check["Test"] != ["NONE"] else None

    def _watch_health(self, sandbox: Sandbox) -> None:
        check = self.health_check()
        assert check and check["Test"][:2] == ["CMD", PROGRAM], f"{self.name}: the image has no shell"
        began = time.monotonic()
        failures = 0
        while sandbox.is_running():
            probe = sandbox.execute(check["Test"][1:])
            probe.communicate()
            if probe.returncode == 0:
                failures = 0
                self.health = "healthy"
            elif self.health != "starting" or time.monotonic() - began > check["StartPeriod"] / NANOSECONDS:
                failures += 1
            if failures >= check["Retries"] and sandbox.is_running():
                self.health = "unhealthy"
            time.sleep(TICK_S if self.health == "starting" else check["Interval"] / NANOSECONDS)

    def stop(self, grace_s: float | None = None) -> None:
        """Sends SIGTERM, and SIGKILL after the grace period. The caller must not hold the engine's lock."""
        with self._engine.lock:
            run = self.run
            if not run:
                return
            run.stopping.set()
        if grace_s is None:
            grace_s = self.config.get("StopTimeout") or STOP_TIMEOUT_S
        # A sandbox has no init process, so the kernel drops the signal until the server has its handler.
        deadline = time.monotonic() + grace_s
        while not run.sandbox.terminate(grace_s if self.health != "starting" else min(TICK_S, grace_s)) and time.monotonic() < deadline:
            pass
        if grace_s and run.sandbox.is_running():
            self._engine.faults.append(f"{self.name} has outlived its grace period:\n{self.log()[-4000:]}")
        run.sandbox.kill()
        run.ended.wait()

    def remove(self, with_volumes: bool) -> None:
        if self.run:
            raise EngineError(409, f"cannot remove container {self.name}: container is running")
        del self._engine.containers[self.id]
        for name in self.volumes():
            if with_volumes and self._engine.volumes[name]["IsAnonymous"] and not self._engine.users_of(name):
                self._engine.remove_volume(name)

    def volumes(self) -> list[str]:
        return [point["Name"] for point in self.mounts if point["Type"] == "volume"]

    def log(self) -> str:
        log = self._folder / "log"
        return log.read_text(errors="replace") if log.exists() else ""


class StandInEngine:
    """All its networks share one bridge. A container has its aliases while it runs and is in a network."""

    def __init__(self, folder: Path, images: set[str]) -> None:
        self.folder = folder
        self.images = images
        self.network = BridgeNetwork(folder)
        # Guards all resources, and signals the end of a container's run.
        self.lock = threading.Condition()
        self.containers: dict[str, EngineContainer] = {}
        self.volumes: dict[str, Resource] = {}
        self.networks: dict[str, Resource] = {}
        # The errors of its threads, the requests that it cannot interpret, and the containers that it had to kill.
        self.faults: list[str] = []

    def spawn(self, work: Callable[[], None]) -> None:
        def guarded() -> None:
            try:
                work()
            except Exception:
                self.faults.append(traceback.format_exc())

        threading.Thread(target=guarded, daemon=True).start()

    def publish_names(self) -> None:
        addresses = {}
        for container in self.containers.values():
            for endpoint in container.networks.values():
                if container.run:
                    addresses |= dict.fromkeys([container.name, *(endpoint.get("Aliases") or [])], container.run.link.address)
        self.network.publish(addresses)

    def container(self, key: str) -> EngineContainer:
        for container in list(self.containers.values()):
            if key in (container.id, container.name):
                return container
        raise EngineError(404, f"No such container: {key}")

    def find_network(self, key: str) -> Resource:
        for network in self.networks.values():
            if key in (network["Id"], network["Name"]):
                return network
        raise EngineError(404, f"network {key} not found")

    def members_of(self, network: Resource) -> list[EngineContainer]:
        return [container for container in self.containers.values() if container.run and network["Name"] in container.networks]

    def create_volume(self, name: str | None, labels: dict[str, str]) -> Resource:
        key = name or secrets.token_hex(32)
        if key not in self.volumes:
            folder = self.folder / "volumes" / key
            folder.mkdir(parents=True)
            self.volumes[key] = {"Name": key, "Driver": "local", "Labels": labels, "Mountpoint": str(folder), "IsAnonymous": not name}
        return self.volumes[key]

    def volume(self, name: str) -> Resource:
        if name not in self.volumes:
            raise EngineError(404, f"get {name}: no such volume")
        return self.volumes[name]

    def users_of(self, volume: str) -> list[EngineContainer]:
        return [container for container in self.containers.values() if volume in container.volumes()]

    def remove_volume(self, name: str) -> None:
        if self.users_of(name):
            raise EngineError(409, f"remove {name}: volume is in use")
        shutil.rmtree(self.volume(name)["Mountpoint"])
        del self.volumes[name]
