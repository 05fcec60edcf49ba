"""Runs the containers of compose files and of the chart as processes on loopback, with names, ports and volumes substituted."""

import json
import os
import random
import re
import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[5]
DEPLOY = ROOT / "deploy"
CHART = DEPLOY / "helm/undercroft"
BINARY = os.environ["UC_BINARY"]
SECRETS = {
    "access-key-id": "DEPLOYTESTKEY",
    "secret-access-key": "the-secret-key-of-this-test",
    "join-secret": "the-join-secret-of-this-test-0123456789",
}
# Further Secrets of the namespace, by name.
APP_SECRETS = {"app": {"id": "app-key", "secret": "the-secret-of-the-application"}}
# The listeners that the image's environment sets.
IMAGE_ENV = {"UNDERCROFT_S3_LISTEN": "0.0.0.0:9000", "UNDERCROFT_TABLES_LISTEN": "0.0.0.0:8000", "UNDERCROFT_ADMIN_LISTEN": "0.0.0.0:9001"}
PATIENCE_S = 180
# Above the ports of the Rust harness, and below those that the kernel picks.
_ports = iter(random.sample(range(30000, 32768), 2768))
_claims: list[socket.socket] = []


def run(*command: Any, **more: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False, **more)


def output(*command: Any, **more: Any) -> str:
    done = run(*command, **more)
    assert done.returncode == 0, f"{command}:\n{done.stdout}{done.stderr}"
    return done.stdout


def tool(name: str) -> str:
    """A program that `cargo xtask setup` has installed, or found on the PATH."""
    places = [ROOT / ".servers" / name / "bin", ROOT / ".servers/usr/bin", os.environ["PATH"]]
    found = shutil.which(name, path=os.pathsep.join(map(str, places)))
    assert found, f"{name} is missing: run `cargo xtask setup`"
    return found


def helm_template(values: dict[str, Any], release: str = "undercroft", flags: tuple[str, ...] = (), chart: Path = CHART) -> subprocess.CompletedProcess[str]:
    text = json.dumps({"existingSecret": "undercroft"} | values)
    version = "1.35.0" if values.get("zones") else "1.30.0"
    return run(tool("helm"), "template", release, chart, "--kube-version", version, "--values", "-", *flags, input=text)


@contextmanager
def kubernetes_api(replicas: int) -> Iterator[tuple[str, ...]]:
    """Mocks an API server that has the chart's StatefulSet, and yields the flags that make helm use it."""
    kinds = {"v1": "Service", "apps/v1": "StatefulSet", "policy/v1": "PodDisruptionBudget"}
    groups = [{"name": name, "versions": [{"groupVersion": f"{name}/v1", "version": "v1"}]} for name in ("apps", "policy")]
    pages: dict[str, Any] = {
        "/version": {"major": "1", "minor": "30", "gitVersion": "v1.30.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "groups": groups},
        "/apis/apps/v1/namespaces/default/statefulsets/undercroft": {"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"replicas": replicas}},
    }
    for version, kind in kinds.items():
        resource = {"name": f"{kind.lower()}s", "kind": kind, "namespaced": True}
        pages["/api/v1" if version == "v1" else f"/apis/{version}"] = {"kind": "APIResourceList", "groupVersion": version, "resources": [resource]}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            page = pages.get(self.path.split("?")[0])
            self.send_response_only(200 if page else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(page or {}).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield "--dry-run=server", "--disable-openapi-validation", "--take-ownership", "--kubeconfig", os.devnull, "--kube-apiserver", f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def render(values: dict[str, Any], release: str = "undercroft") -> list[dict[str, Any]]:
    done = helm_template(values, release)
    assert done.returncode == 0, done.stderr
    return [document for document in yaml.safe_load_all(done.stdout) if document]


def of_kind(documents: list[dict[str, Any]], kind: str) -> list[dict[str, Any]]:
    return [document for document in documents if document["kind"] == kind]


def variable(setting: str) -> str:
    return "UNDERCROFT_" + setting.upper().replace("-", "_")


def claim(port: int) -> bool:
    """Keeps other tests off a port until this process ends. It looks free to them while its server does not listen."""
    name = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
        name.bind(f"\0undercroft-test-port-{port}")
    except OSError:
        name.close()
        return False
    _claims.append(name)
    return True


def free_port() -> int:
    for port in filter(claim, _ports):
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("127.0.0.1", port))
                udp.bind(("127.0.0.1", port))
            except OSError:
                continue
            return port
    raise AssertionError("no port is free")


@dataclass
class Container:
    """A container as its file describes it."""

    host: str
    args: list[str]
    env: dict[str, str]
    mounts: list[str]
    # The texts of mounted secrets and configuration, by path.
    files: dict[str, str]


def compose_containers(*files: str) -> list[Container]:
    """The containers of Undercroft in these compose files or stacks; a later file adds to an earlier one."""
    given = {variable(name): value for name, value in SECRETS.items()}

    def interpolate(value: str) -> str:
        return re.sub(r"\$\{(\w+):?([?-])([^}]*)\}", lambda use: given[use[1]] if use[2] == "?" else use[3], value)

    services: dict[str, list[Container]] = {}
    for file in files:
        for name, service in yaml.safe_load((DEPLOY / "compose" / file).read_text())["services"].items():
            if "UNDERCROFT_IMAGE" in service.get("image", ""):
                services[name] = compose_replicas(name, service)
            for container in services.get(name, []):
                container.env |= {key: interpolate(value) for key, value in service.get("environment", {}).items()}
    return [container for replicas in services.values() for container in replicas]


def compose_replicas(name: str, service: dict[str, Any]) -> list[Container]:
    mounts = [volume.split(":")[:2][-1] if isinstance(volume, str) else volume["target"] for volume in service.get("volumes", [])]
    mounts += service.get("tmpfs", [])
    sources = [secret["source"] for secret in service.get("secrets", [])]
    files = {f"/run/secrets/{source}": SECRETS[source.removeprefix("undercroft-")] + "\n" for source in sources}
    if files:
        mounts.append("/run/secrets")
    replicas = service.get("deploy", {}).get("replicas")
    hosts = [f"{name}-{number}" for number in range(replicas)] if replicas else [name]
    return [Container(host, service["command"], dict(IMAGE_ENV), mounts, files) for host in hosts]


def chart_containers(values: dict[str, Any]) -> list[Container]:
    """The pods of the chart: first the storage pods, each under the name that Kubernetes' DNS gives it, then the gateways."""
    documents = render(values)
    workloads = of_kind(documents, "StatefulSet") + of_kind(documents, "Deployment")
    return [chart_pod(workload, ordinal, documents) for workload in workloads for ordinal in range(workload["spec"]["replicas"])]


def chart_pod(workload: dict[str, Any], ordinal: int, documents: list[dict[str, Any]]) -> Container:
    pod = workload["spec"]["template"]["spec"]
    [container] = pod["containers"]
    name = f"{workload['metadata']['name']}-{ordinal}"
    fields = {"metadata.name": name, "metadata.namespace": "storage", "metadata.labels['topology.kubernetes.io/zone']": f"zone-{ordinal % 3}"}
    env = dict(IMAGE_ENV)
    for entry in container["env"]:
        source = entry.get("valueFrom", {})
        if "fieldRef" in source:
            env[entry["name"]] = fields[source["fieldRef"]["fieldPath"]]
        elif "configMapKeyRef" in source:
            assert source["configMapKeyRef"]["optional"], entry
        elif "secretKeyRef" not in source:
            env[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda use: env[use[1]], entry["value"])
        elif source["secretKeyRef"]["key"] in SECRETS or not source["secretKeyRef"]["optional"]:
            env[entry["name"]] = SECRETS[source["secretKeyRef"]["key"]]
    mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
    files = {}
    for volume in pod.get("volumes", []):
        for source in volume.get("projected", {}).get("sources", []):
            files |= {f"{mounts[volume['name']]}/{path}": text for path, text in projected_files(source, documents).items()}
    service = workload["spec"].get("serviceName")
    host = f"{name}.{service}.storage.svc.cluster.local" if service else name
    return Container(host, container["args"], env, list(mounts.values()), files)


def projected_files(source: dict[str, Any], documents: list[dict[str, Any]]) -> dict[str, str]:
    if "secret" in source:
        return {item["path"]: APP_SECRETS[source["secret"]["name"]][item["key"]] for item in source["secret"]["items"]}
    [data] = (found["data"] for found in of_kind(documents, "ConfigMap") if found["metadata"]["name"] == source["configMap"]["name"])
    return data


@dataclass
class Process:
    """A container as a process, with its volumes below `root`."""

    container: Container
    root: Path
    ports: dict[str, int] = field(default_factory=lambda: {port: free_port() for port in ("9000", "8000", "9001", "9002", "7400")})
    env: dict[str, str] = field(default_factory=dict)
    child: subprocess.Popen[bytes] | None = None

    def localize(self, value: str, hosts: dict[str, "Process"]) -> str:
        def one(item: str) -> str:
            if own := re.fullmatch(r"grpc://0\.0\.0\.0:(\d+)", item):
                return f"grpc://0.0.0.0:{self.ports[own[1]]}"
            if url := re.fullmatch(r"grpc://(.+):(\d+)", item):
                return f"grpc://localhost:{hosts[url[1]].ports[url[2]]}"
            if listen := re.fullmatch(r"0\.0\.0\.0:(\d+)", item):
                return f"127.0.0.1:{self.ports[listen[1]]}"
            if item.startswith("/"):
                assert any(Path(item).is_relative_to(mount) for mount in self.container.mounts), f"{item} is on no volume"
                return f"{self.root}{item}"
            return item

        return ",".join(map(one, value.split(",")))

    def command(self) -> list[str]:
        return [BINARY, *(self.localize(word, {}) for word in self.container.args)]

    def start(self, *launcher: str, **changes: str) -> None:
        for mount in self.container.mounts:
            Path(f"{self.root}{mount}").mkdir(parents=True, exist_ok=True)
        for path, text in self.container.files.items():
            file = Path(f"{self.root}{path}")
            file.parent.mkdir(parents=True, exist_ok=True)
            # Paths in a JSON file move below the root too.
            file.write_text(text.replace('"/', f'"{self.root}/'))
            file.chmod(0o640)
        with open(self.root / "log", "wb") as log:
            self.child = subprocess.Popen([*launcher, *self.command()], env=self.env | changes, stdout=log, stderr=log)

    def kill(self) -> None:
        if self.child:
            self.child.kill()
            self.child.wait()
            self.child = None

    def log(self) -> str:
        return (self.root / "log").read_text() if (self.root / "log").exists() else ""

    def operate(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a command with the container's environment, as `kubectl exec` does."""
        return run(BINARY, *words, env=self.env)

    def url(self, port: str) -> str:
        return f"{'https' if 'UNDERCROFT_TLS_CERT' in self.env else 'http'}://127.0.0.1:{self.ports[port]}"

    def get(self, path: str) -> tuple[int, str]:
        """Status and body from the admin listener; status 0 while it does not listen."""
        trust = ssl.create_default_context(cafile=self.env["UNDERCROFT_TLS_CERT"]) if "UNDERCROFT_TLS_CERT" in self.env else None
        opener = urllib.request.OpenerDirector()
        opener.add_handler(urllib.request.HTTPSHandler(context=trust) if trust else urllib.request.HTTPHandler())
        try:
            with opener.open(self.url("9001") + path, timeout=60) as reply:
                return reply.status, reply.read().decode()
        except OSError:
            return 0, ""

    def health(self) -> dict[str, Any]:
        return json.loads(self.get("/health")[1] or "{}")

    def s3(self) -> Any:
        return self.client("s3", SECRETS["access-key-id"], SECRETS["secret-access-key"])

    def client(self, service: str, key_id: str, secret: str) -> Any:
        """A client of any service at the one address."""
        import boto3
        from botocore.config import Config

        return boto3.client(
            service,
            endpoint_url=self.url("9000"),
            region_name=self.env.get("UNDERCROFT_REGION", "us-east-1"),
            aws_access_key_id=key_id,
            aws_secret_access_key=secret,
            verify=self.env.get("UNDERCROFT_TLS_CERT"),
            config=Config(retries={"total_max_attempts": 10, "mode": "standard"}),
        )


class ProcessCase(unittest.TestCase):
    """A test case that ends its processes."""

    processes: list[Process]

    def prepare(self, containers: list[Container]) -> list[Process]:
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        hosts = {container.host: Process(container, root / str(at)) for at, container in enumerate(containers)}
        for process in hosts.values():
            process.env = {name: process.localize(value, hosts) for name, value in process.container.env.items()}
            # The test's disk may be nearly full.
            process.env["UNDERCROFT_KEEP_FREE"] = "0%"
            if "UNDERCROFT_NODE_URL" in process.env:
                process.env.setdefault("UNDERCROFT_NODE_LISTEN", f"127.0.0.1:{process.ports['7400']}")
            self.addCleanup(process.kill)
        self.processes = list(hosts.values())
        return self.processes

    def until(self, what: str, holds: Callable[[], Any]) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while not holds():
            has_ended = any(process.child and process.child.poll() is not None for process in self.processes)
            if has_ended or time.monotonic() > deadline:
                states = (f"--- {process.container.host}\n{process.health()}\n{process.log()[-3000:]}" for process in self.processes)
                self.fail(f"waited in vain for {what}\n" + "\n".join(states))
            time.sleep(0.3)

    def until_logged(self, process: Process, text: str) -> None:
        self.until(f"{text!r} in the log of {process.container.host}", lambda: text in process.log())

    def until_healthy(self, geometry: str, replicas: int, may_be_lost: int) -> None:
        """Waits until every process reports one healthy cluster of all those with drives."""
        with_drives = [process for process in self.processes if "UNDERCROFT_DATA" in process.env]
        expected = ("healthy", len(with_drives), geometry, replicas, may_be_lost)

        def is_healthy(process: Process) -> bool:
            health = process.health()
            if "nodes" not in health:
                return False
            voters = len(health["metadata"]["members"])
            return (health["status"], len(health["nodes"]), health["geometry"], voters, health["drives_may_be_lost_now"]) == expected

        self.until(str(expected), lambda: all(map(is_healthy, self.processes)))
