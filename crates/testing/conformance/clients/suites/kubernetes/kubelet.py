"""A stand-in for the kubelets, the network plugin, the cluster's DNS and a storage driver."""

import base64
import http.client
import json
import re
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from suites.deploy.network import BridgeNetwork, NetworkLink
from suites.deploy.sandbox import BindMount, ContainerSpec, Sandbox

from .control_plane import IN_NAMESPACE, NAMESPACE, ApiError, ControlPlane, Resource

HOSTS = 6
TICK_S = 0.5


class Kubelets:
    """Runs each pod that the scheduler has placed."""

    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane
        self.folder = plane.folder / "pods"
        self.network = BridgeNetwork(plane.folder)
        self.pods: dict[str, RunningPod] = {}
        # The errors of its threads, and the probes that a kubelet would have answered with a restart.
        self.faults: list[str] = []
        self.stopping = threading.Event()
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        self.folder.mkdir()
        for name in (f"host-{number}" for number in range(HOSTS)):
            room = {"cpu": "16", "memory": "64Gi", "pods": "110"}
            status = {"capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}]}
            self.plane.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}}, "status": status})
        self.plane.callback(self._stop)
        self._spawn(self._follow)

    def volume_of(self, claim: str) -> Path:
        return self.plane.folder / "volumes" / self.plane.call("GET", f"{IN_NAMESPACE}/persistentvolumeclaims/{claim}")["spec"]["volumeName"]

    def logs(self) -> str:
        """The ends of the logs of the newest pods."""
        return "\n".join(f"--- {pod.name} at {pod.address}\n{pod.log()[-4000:]}" for pod in list(self.pods.values())[-HOSTS:])

    def _spawn(self, work: Callable[[], None]) -> None:
        def guarded() -> None:
            try:
                work()
            except Exception:
                self.faults.append(traceback.format_exc())

        self._threads.append(threading.Thread(target=guarded, daemon=True))
        self._threads[-1].start()

    def _stop(self) -> None:
        self.stopping.set()
        for thread in self._threads:
            thread.join()

    def _follow(self) -> None:
        provided: set[str] = set()
        while not self.stopping.wait(TICK_S):
            for claim in self.plane.items(f"{IN_NAMESPACE}/persistentvolumeclaims"):
                if claim["metadata"]["uid"] not in provided:
                    provided.add(claim["metadata"]["uid"])
                    self._provide(claim)
            self._publish_names()
            placed = {pod["metadata"]["uid"]: pod for pod in self.plane.items(f"{IN_NAMESPACE}/pods") if "nodeName" in pod["spec"]}
            for uid, pod in placed.items():
                if uid not in self.pods:
                    self.pods[uid] = RunningPod(self, pod, self.network.connect())
                    self._spawn(self.pods[uid].run)
            for uid, running in self.pods.items():
                if uid not in placed or "deletionTimestamp" in placed[uid]["metadata"]:
                    running.deleted.set()

    def _provide(self, claim: Resource) -> None:
        name = f"volume-{claim['metadata']['uid']}"
        folder = self.plane.folder / "volumes" / name
        folder.mkdir(parents=True)
        spec = {
            "capacity": claim["spec"]["resources"]["requests"],
            "accessModes": claim["spec"]["accessModes"],
            "claimRef": {field: claim["metadata"][field] for field in ("name", "namespace", "uid")},
            "hostPath": {"path": str(folder)},
        }
        self.plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": spec})

    def ready_endpoints(self) -> list[tuple[str, Resource]]:
        """The pods to which each Service leads, as the controller has published them."""
        slices = self.plane.items(f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices")
        pairs = [(found["metadata"]["labels"]["kubernetes.io/service-name"], endpoint) for found in slices for endpoint in found["endpoints"] or []]
        return [(service, endpoint) for service, endpoint in pairs if endpoint["conditions"]["ready"]]

    def _publish_names(self) -> None:
        named = [(service, endpoint) for service, endpoint in self.ready_endpoints() if "hostname" in endpoint]
        self.network.publish({f"{endpoint['hostname']}.{service}.{NAMESPACE}.svc.cluster.local": endpoint["addresses"][0] for service, endpoint in named})


class RunningPod:
    """One pod, from its placement to its deletion. Its probes ignore `initialDelaySeconds`, which would only cost time."""

    def __init__(self, kubelets: Kubelets, pod: Resource, link: NetworkLink) -> None:
        self.name = pod["metadata"]["name"]
        self.address = link.address
        self.deleted = threading.Event()
        self._kubelets = kubelets
        self._plane = kubelets.plane
        self._pod = pod
        [self._container] = pod["spec"]["containers"]
        self._link = link
        self._folder = kubelets.folder / pod["metadata"]["uid"]
        self._published: Resource = {}

    def log(self) -> str:
        log = self._folder / "log"
        return log.read_text(errors="replace") if log.exists() else ""

    def run(self) -> None:
        self._folder.mkdir()
        mounts = self._mounts()
        while not self._is_ending():
            self._run_container(mounts)
            self._publish(is_ready=False)
            self.deleted.wait(2)
        self._link.remove()
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._pod["metadata"]["uid"]}}
        if self.deleted.is_set():
            self._change("DELETE", "", options)

    def _is_ending(self) -> bool:
        return self.deleted.is_set() or self._kubelets.stopping.is_set()

    def _run_container(self, mounts: dict[str, BindMount]) -> None:
        assert self._container["securityContext"]["readOnlyRootFilesystem"]
        user = self._pod["spec"]["securityContext"]["runAsUser"]
        sandbox = Sandbox(self._folder, ContainerSpec(self._container["args"], self._variables(), mounts, user, self._link.namespace))
        try:
            (self._folder / "exec.json").write_text(json.dumps(sandbox.entrance()))
            self._probe(sandbox)
            if self.deleted.is_set():
                self._terminate(sandbox)
        finally:
            sandbox.kill()

    def _terminate(self, sandbox: Sandbox) -> None:
        # The kernel drops a signal for process 1 until that has a handler, so a server that is still starting may miss it.
        was_ready = self._published.get("status") == "True"
        self._publish(is_ready=False)
        time.sleep(self._container.get("lifecycle", {}).get("preStop", {}).get("sleep", {}).get("seconds", 0))
        if not sandbox.terminate(self._pod["spec"]["terminationGracePeriodSeconds"]):
            print(f"{self.name} has outlived its grace period:\n{self.log()[-4000:]}")
            if was_ready:
                self._kubelets.faults.append(f"{self.name} has ignored SIGTERM")

    def _probe(self, sandbox: Sandbox) -> None:
        """Returns when the container has exited, or is to end."""
        life = self._container.get("startupProbe")
        readiness = self._container.get("readinessProbe")
        alive_at = time.monotonic()
        ready_at = None
        while sandbox.is_running() and not self._is_ending():
            if life and self._answers(life):
                life = self._container["livenessProbe"]
                alive_at = time.monotonic()
            if life and has_expired(life, alive_at):
                self._kubelets.faults.append(f"{self.name} failed {life}")
                return
            if readiness and self._answers(readiness):
                ready_at = time.monotonic()
            self._publish(is_ready=not readiness or (ready_at is not None and not has_expired(readiness, ready_at)))
            self.deleted.wait(1)

    def _answers(self, probe: Resource) -> bool:
        request = probe["httpGet"]
        [port] = (port["containerPort"] for port in self._container["ports"] if port["name"] == request["port"])
        connection = http.client.HTTPConnection(self.address, port, timeout=probe["timeoutSeconds"])
        try:
            connection.request("GET", request["path"])
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def _publish(self, is_ready: bool) -> None:
        if self._published.get("status") == str(is_ready):
            return
        self._published = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}
        status = {"phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [self._published]}
        self._change("PATCH", "/status", {"metadata": {"uid": self._pod["metadata"]["uid"]}, "status": status})

    def _change(self, method: str, part: str, body: Resource) -> None:
        try:
            self._plane.call(method, f"{IN_NAMESPACE}/pods/{self.name}{part}", body)
        except ApiError as error:
            # The pod is gone, or its successor has the name.
            if error.status not in (404, 409) and "metadata.uid" not in str(error):
                raise

    def _data(self, kind: str, name: str, is_optional: bool) -> dict[str, bytes]:
        """The content of one of the `secrets` or `configmaps`."""
        found = self._plane.find(f"{IN_NAMESPACE}/{kind}/{name}")
        assert found or is_optional, f"{self.name} needs {kind}/{name}"
        decode = base64.b64decode if kind == "secrets" else str.encode
        return {key: decode(value) for key, value in (found or {}).get("data", {}).items()}

    def _variables(self) -> dict[str, str]:
        # The test's disk may be nearly full.
        variables = {"UNDERCROFT_KEEP_FREE": "0%"}
        for entry in self._container["env"]:
            match entry.get("valueFrom"):
                case None:
                    variables[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda use: variables.get(use[1], use[0]), entry["value"])
                case {"fieldRef": {"fieldPath": path}}:
                    variables[entry["name"]] = self._pod["metadata"][path.removeprefix("metadata.")]
                case source:
                    [(field, reference)] = source.items()
                    is_optional = reference.get("optional", False)
                    data = self._data({"secretKeyRef": "secrets", "configMapKeyRef": "configmaps"}[field], reference["name"], is_optional)
                    if reference["key"] in data or not is_optional:
                        variables[entry["name"]] = data[reference["key"]].decode()
        return variables

    def _mounts(self) -> dict[str, BindMount]:
        folders = {volume["name"]: self._volume(volume) for volume in self._pod["spec"]["volumes"]}
        mounts = {mount["mountPath"]: BindMount(folders[mount["name"]], mount.get("readOnly", False)) for mount in self._container["volumeMounts"]}
        return mounts | self._kubelets.network.mounts

    def _volume(self, volume: Resource) -> Path:
        if claim := volume.get("persistentVolumeClaim"):
            return self._kubelets.volume_of(claim["claimName"])
        folder = self._folder / "volumes" / volume["name"]
        folder.mkdir(parents=True)
        if "emptyDir" not in volume:
            secret = volume["secret"]
            for key, content in self._data("secrets", secret["secretName"], secret.get("optional", False)).items():
                (folder / key).write_bytes(content)
                (folder / key).chmod(secret["defaultMode"])
        return folder


def has_expired(probe: Resource, succeeded_at: float) -> bool:
    return time.monotonic() - succeeded_at > probe["periodSeconds"] * probe["failureThreshold"]
