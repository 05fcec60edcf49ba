"""The part of Docker's Engine API that the real `docker` and Compose use for the guide. Any other request is a fault."""

import contextlib
import json
import os
import re
import secrets
import struct
import subprocess
import threading
import traceback
import urllib.parse
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import IO, Any

from harness.deploy_harness import tool

from .engine import IMAGE_ID, EngineContainer, EngineError, Resource, StandInEngine, now
from .network import take_over_namespace
from .sandbox import Sandbox

API_VERSION = "1.48"
STDOUT = 1
STDERR = 2
# A handler returns this after it has written the answer itself.
STREAMED = object()
ROUTES: list[tuple[str, Callable[..., Any]]] = []


def route(pattern: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    def register(handler: Callable[..., Any]) -> Callable[..., Any]:
        ROUTES.append((pattern, handler))
        return handler

    return register


@dataclass
class ExecSession:
    container: EngineContainer
    request: Resource
    exit_code: int | None = None


def describe(container: EngineContainer) -> Resource:
    state: Resource = {"Status": container.status, "Running": container.run is not None, "ExitCode": container.exit_code}
    if container.health_check():
        state["Health"] = {"Status": container.health}
    return {
        "Id": container.id,
        "Name": f"/{container.name}",
        "Created": container.created,
        "Image": IMAGE_ID,
        "State": state,
        "Config": container.config,
        "HostConfig": container.host_config,
        "Mounts": container.mounts,
        "NetworkSettings": {"Networks": container.networks},
    }


def summarize(container: EngineContainer) -> Resource:
    shared = {key: value for key, value in describe(container).items() if key in ("Id", "Mounts", "NetworkSettings")}
    own = {"Names": [f"/{container.name}"], "Image": container.config["Image"], "ImageID": IMAGE_ID, "State": container.status}
    return shared | own | {"Labels": container.config["Labels"]}


class EngineServer(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, engine: StandInEngine) -> None:
        super().__init__(("127.0.0.1", 0), EngineRequest)
        self.engine = engine
        self.sessions: dict[str, ExecSession] = {}


class EngineRequest(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: EngineServer

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def dispatch(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        self.engine = self.server.engine
        self.query = dict(urllib.parse.parse_qsl(url.query))
        self.body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        line = f"{self.command} {re.sub(r'^/v[0-9.]+', '', url.path)}"
        try:
            matches = ((handler, found) for pattern, handler in ROUTES if (found := re.fullmatch(pattern, line)))
            handler, found = next(matches, (None, None))
            assert handler and found, "the stand-in does not know this request"
            reply = handler(self, *found.groups())
            if reply is not STREAMED:
                self.answer(204 if reply is None else 200, reply)
        except EngineError as error:
            self.answer(error.status, {"message": str(error)})
        except ConnectionError:
            self.close_connection = True
        except Exception as error:
            self.engine.faults.append(f"{line} {self.query}\n{traceback.format_exc()}")
            self.answer(500, {"message": f"{line}: {error!r}"})

    do_HEAD = do_GET = do_POST = do_DELETE = dispatch

    def begin(self, status: int, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in ({"Api-Version": API_VERSION, "Ostype": "linux"} | headers).items():
            self.send_header(name, value)
        self.end_headers()

    def answer(self, status: int, reply: Any) -> None:
        body = b"" if reply is None or self.command == "HEAD" else json.dumps(reply).encode()
        self.begin(status, {"Content-Type": "application/json", "Content-Length": str(len(body))})
        self.wfile.write(body)

    def has(self, flag: str) -> bool:
        return self.query.get(flag) in ("1", "true")

    def filtered(self, resources: list[Resource]) -> list[Resource]:
        def matches(resource: Resource, kind: str, wanted: str) -> bool:
            labels = resource.get("Labels") or {}
            if kind == "label":
                name, has_value, value = wanted.partition("=")
                return labels.get(name) == value if has_value else name in labels
            assert kind == "name", kind
            return any(re.search(wanted, name) for name in resource.get("Names") or [resource["Name"]])

        conditions = [(kind, wanted) for kind, values in json.loads(self.query.get("filters", "{}")).items() for wanted in values]
        return [resource for resource in resources if all(matches(resource, *condition) for condition in conditions)]

    def upgrade(self) -> None:
        self.begin(101, {"Connection": "Upgrade", "Upgrade": "tcp", "Content-Type": "application/vnd.docker.multiplexed-stream"})
        self.close_connection = True

    def send_frame(self, stream: int, data: bytes) -> None:
        self.wfile.write(struct.pack(">BxxxI", stream, len(data)) + data)

    def relay(self, child: subprocess.Popen[bytes], has_input: bool) -> None:
        """Connects the client to the pipes of a process, until that has closed its output."""
        frames = threading.Lock()
        # The handler closes `rfile` when it returns, and would wait for a thread that is reading it.
        connection = self.connection.dup()

        def feed(pipe: IO[bytes]) -> None:
            with contextlib.suppress(OSError), connection, pipe:
                while has_input and (data := connection.recv(1 << 16)):
                    pipe.write(data)
                    pipe.flush()

        def drain(pipe: IO[bytes], stream: int) -> None:
            with contextlib.suppress(OSError), pipe:
                while data := os.read(pipe.fileno(), 1 << 16):
                    with frames:
                        self.send_frame(stream, data)

        assert child.stdout
        threading.Thread(target=feed, args=[child.stdin], daemon=True).start()
        errors = threading.Thread(target=drain, args=[child.stderr, STDERR], daemon=True)
        errors.start()
        drain(child.stdout, STDOUT)
        errors.join()

    @route("(?:HEAD|GET) /_ping")
    def ping(self) -> str:
        return "OK"

    @route("GET /(?:version|info)")
    def version(self) -> Resource:
        return {"ApiVersion": API_VERSION, "MinAPIVersion": "1.24", "Os": "linux", "OSType": "linux", "Swarm": {"LocalNodeState": "inactive"}}

    @route("GET /images/(.+)/json")
    def inspect_image(self, name: str) -> Resource:
        if name not in self.engine.images | {IMAGE_ID}:
            raise EngineError(404, f"No such image: {name}")
        return {"Id": IMAGE_ID, "RepoTags": [name], "Os": "linux", "Config": {"Volumes": {"/data": {}}}}

    @route("POST /images/(.+)/tag")
    def tag_image(self, name: str) -> None:
        self.inspect_image(name)
        self.engine.images.add(f"{self.query['repo'].removeprefix('docker.io/library/')}:{self.query['tag']}")

    @route("DELETE /images/(.+)")
    def remove_image(self, name: str) -> list[Resource]:
        self.inspect_image(name)
        self.engine.images.remove(name)
        return [{"Untagged": name}]

    @route("GET /volumes")
    def list_volumes(self) -> Resource:
        return {"Volumes": self.filtered(list(self.engine.volumes.values()))}

    @route("POST /volumes/create")
    def create_volume(self) -> Resource:
        with self.engine.lock:
            return self.engine.create_volume(self.body["Name"], self.body.get("Labels"))

    @route("GET /volumes/(.+)")
    def inspect_volume(self, name: str) -> Resource:
        return self.engine.volume(name)

    @route("DELETE /volumes/(.+)")
    def remove_volume(self, name: str) -> None:
        with self.engine.lock:
            if name in self.engine.volumes or not self.has("force"):
                self.engine.remove_volume(name)

    @route("GET /networks")
    def list_networks(self) -> list[Resource]:
        return self.filtered(list(self.engine.networks.values()))

    @route("POST /networks/create")
    def create_network(self) -> Resource:
        network = self.body | {"Id": secrets.token_hex(32), "Created": now()}
        self.engine.networks[network["Name"]] = network
        return {"Id": network["Id"]}

    @route("GET /networks/(.+)")
    def inspect_network(self, key: str) -> Resource:
        with self.engine.lock:
            network = self.engine.find_network(key)
            return network | {"Containers": {member.id: {"Name": member.name} for member in self.engine.members_of(network)}}

    @route("DELETE /networks/(.+)")
    def remove_network(self, key: str) -> None:
        with self.engine.lock:
            network = self.engine.find_network(key)
            if self.engine.members_of(network):
                raise EngineError(403, f"network {network['Name']} has active endpoints")
            del self.engine.networks[network["Name"]]

    @route("POST /networks/(.+)/(connect|disconnect)")
    def connect(self, key: str, change: str) -> None:
        with self.engine.lock:
            name = self.engine.find_network(key)["Name"]
            networks = self.engine.container(self.body["Container"]).networks
            if change == "connect":
                networks[name] = self.body.get("EndpointConfig") or {}
            else:
                del networks[name]
            self.engine.publish_names()

    @route("GET /containers/json")
    def list_containers(self) -> list[Resource]:
        with self.engine.lock:
            return self.filtered([summarize(container) for container in self.engine.containers.values() if container.run or self.has("all")])

    @route("POST /containers/create")
    def create_container(self) -> Resource:
        self.inspect_image(self.body["Image"])
        name = self.query.get("name") or secrets.token_hex(8)
        with self.engine.lock:
            if any(container.name == name for container in self.engine.containers.values()):
                raise EngineError(409, f"The container name {name} is already in use")
            container = EngineContainer(self.engine, name, self.body)
            self.engine.containers[container.id] = container
        return {"Id": container.id}

    @route("GET /containers/(.+)/json")
    def inspect_container(self, key: str) -> Resource:
        return describe(self.engine.container(key))

    @route("POST /containers/(.+)/rename")
    def rename(self, key: str) -> None:
        self.engine.container(key).name = self.query["name"]

    @route("POST /containers/(.+)/start")
    def start(self, key: str) -> None:
        with self.engine.lock:
            self.engine.container(key).start()

    @route("POST /containers/(.+)/stop")
    def stop(self, key: str) -> None:
        self.engine.container(key).stop(float(self.query["t"]) if "t" in self.query else None)

    @route("DELETE /containers/(.+)")
    def remove_container(self, key: str) -> None:
        container = self.engine.container(key)
        if self.has("force"):
            container.stop(grace_s=0)
        with self.engine.lock:
            container.remove(with_volumes=self.has("v"))

    @route("POST /containers/(.+)/attach")
    def attach(self, key: str) -> object:
        container = self.engine.container(key)
        assert not container.run, "a sandbox gets its pipes at its start"
        closed = threading.Event()

        def attachment(sandbox: Sandbox) -> None:
            self.relay(sandbox.child, self.has("stdin"))
            closed.set()

        container.attachment = attachment
        self.upgrade()
        closed.wait()
        return STREAMED

    @route("POST /containers/(.+)/wait")
    def wait(self, key: str) -> object:
        """Waits for the next exit. The client starts the container only when it has the headers."""
        container = self.engine.container(key)
        exits = container.exits
        self.begin(200, {"Content-Type": "application/json", "Connection": "close"})
        with self.engine.lock:
            self.engine.lock.wait_for(lambda: container.exits > exits)
        self.wfile.write(json.dumps({"StatusCode": container.exit_code}).encode())
        return STREAMED

    @route("GET /containers/(.+)/logs")
    def logs(self, key: str) -> object:
        log = self.engine.container(key).log()
        self.begin(200, {"Content-Type": "application/vnd.docker.multiplexed-stream", "Connection": "close"})
        self.send_frame(STDERR, log.encode())
        return STREAMED

    @route("POST /containers/(.+)/exec")
    def create_exec(self, key: str) -> Resource:
        container = self.engine.container(key)
        if container.status != "running":
            raise EngineError(409, f"container {key} is {container.status}")
        assert not self.body.get("Tty") and not self.body.get("User"), self.body
        session = secrets.token_hex(32)
        self.server.sessions[session] = ExecSession(container, self.body)
        return {"Id": session}

    @route("POST /exec/(.+)/start")
    def start_exec(self, key: str) -> object:
        session = self.server.sessions[key]
        if not (run := session.container.run):
            raise EngineError(409, f"container {session.container.name} is not running")
        child = run.sandbox.execute(session.request["Cmd"])
        self.upgrade()
        self.relay(child, session.request["AttachStdin"])
        session.exit_code = child.wait()
        return STREAMED

    @route("GET /exec/(.+)/json")
    def inspect_exec(self, key: str) -> Resource:
        exit_code = self.server.sessions[key].exit_code
        return {"ID": key, "Running": exit_code is None, "ExitCode": exit_code}


def client_environment(folder: Path, host: str) -> dict[str, str]:
    """The variables with which `docker` is the tests' own client, has Compose, and calls only `host`."""
    plugins = folder / "docker/cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(tool("docker-compose"))
    path = os.pathsep.join([str(Path(tool("docker")).parent), os.defpath])
    return {"PATH": path, "DOCKER_CONFIG": str(plugins.parent), "DOCKER_HOST": host}


@contextlib.contextmanager
def stand_in(folder: Path, image: str) -> Iterator[dict[str, str]]:
    """Serves an engine that has `image`, and yields the environment of its clients. It fails if the engine had faults."""
    take_over_namespace()
    engine = StandInEngine(folder, {image})
    with EngineServer(engine) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield client_environment(folder, f"tcp://127.0.0.1:{server.server_port}")
        finally:
            server.shutdown()
            print(*engine.faults, sep="\n")
    assert not engine.faults, "the stand-in for the engine had faults"
    left = [*engine.containers, *engine.volumes, *engine.networks, *(engine.images - {image})]
    assert not left, f"the run has left {left} in the engine"
