"""etcd, the API server, the controller manager and the scheduler, on the loopback of the test's own network."""

import http.client
import json
import os
import secrets
import ssl
import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from harness.deploy_harness import output, tool
from harness.waiting import NotYet, eventually, expect

from suites.deploy.network import take_over_namespace

Resource = dict[str, Any]

NAMESPACE = "storage"
IN_NAMESPACE = f"/api/v1/namespaces/{NAMESPACE}"
API_PORT = 6443
# Those that act on the chart's resources. The others would miss the kubelets' heartbeats, or only cost time.
CONTROLLERS = [
    "deployment",
    "disruption",
    "endpointslice",
    "garbagecollector",
    "persistentvolume-binder",
    "pvc-protection",
    "replicaset",
    "serviceaccount",
    "statefulset",
]


class ApiError(Exception):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status}: {message}")
        self.status = status


class ControlPlane(ExitStack):
    """Its one namespace enforces the security profile `restricted`. Leaving the context ends its programs."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self.kubeconfig = folder / "kubeconfig"
        self._certificate = folder / "certs/apiserver.crt"
        self._token = secrets.token_hex(16)

    def start(self) -> None:
        take_over_namespace()
        self.start_etcd("etcd", "127.0.0.1:2379", peer_port=2380)
        self._start_api_server()
        cluster = {"server": f"https://127.0.0.1:{API_PORT}", "certificate-authority": str(self._certificate)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
        }
        self.kubeconfig.touch(mode=0o600)
        self.kubeconfig.write_text(json.dumps(config))
        programs = Path(tool("kube-apiserver")).parent
        shared = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        self.launch("controllers", programs / "kube-controller-manager", *shared, f"--controllers={','.join(CONTROLLERS)}", "--pvclaimbinder-sync-period=1s")
        self.launch("scheduler", programs / "kube-scheduler", *shared)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
        eventually(lambda: expect(self.find(f"{IN_NAMESPACE}/serviceaccounts/default"), self.log("controllers")))

    def start_etcd(self, name: str, address: str, peer_port: int) -> None:
        clients = f"http://{address}"
        peers = f"http://127.0.0.1:{peer_port}"
        flags = [f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}", f"--listen-peer-urls={peers}"]
        self.launch(name, tool("etcd"), f"--data-dir={self.folder / name}", *flags)

    def _start_api_server(self) -> None:
        key = self.folder / "accounts.key"
        output("openssl", "genrsa", "-out", key, "2048")
        tokens = self.folder / "tokens.csv"
        tokens.write_text(f"{self._token},admin,1,system:masters\n")
        flags = {
            "etcd-servers": "http://127.0.0.1:2379",
            "bind-address": "127.0.0.1",
            "secure-port": API_PORT,
            "advertise-address": "127.0.0.1",
            "endpoint-reconciler-type": "none",
            "cert-dir": self._certificate.parent,
            "token-auth-file": tokens,
            "service-cluster-ip-range": "10.96.0.0/16",
            "service-account-key-file": key,
            "service-account-signing-key-file": key,
            "service-account-issuer": f"https://127.0.0.1:{API_PORT}",
            # The controller that lifts this plugin's taint does not run.
            "disable-admission-plugins": "TaintNodesByCondition",
        }
        self.launch("apiserver", tool("kube-apiserver"), *(f"--{name}={value}" for name, value in flags.items()))

        def answers() -> None:
            try:
                self.call("GET", "/readyz")
            except (OSError, ApiError) as error:
                raise NotYet(f"{error}\n{self.log('apiserver')}") from None

        eventually(answers)

    def launch(self, name: str, *command: Any, **variables: str) -> None:
        """Runs a program until the context ends."""
        with open(self.folder / f"{name}.log", "wb") as log:
            child = subprocess.Popen([str(word) for word in command], env={"PATH": os.defpath} | variables, stdout=log, stderr=log)
        self.callback(child.wait)
        self.callback(child.kill)

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(errors="replace")[-3000:]

    def call(self, method: str, path: str, body: Resource | None = None) -> Any:
        trust = ssl.create_default_context(cafile=self._certificate)
        connection = http.client.HTTPSConnection("127.0.0.1", API_PORT, context=trust, timeout=120)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        try:
            connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {self._token}", "Content-Type": kind})
            reply = connection.getresponse()
            text = reply.read().decode()
        finally:
            connection.close()
        if reply.status >= 300:
            raise ApiError(reply.status, text)
        return json.loads(text) if text.startswith("{") else text

    def find(self, path: str) -> Resource | None:
        try:
            return self.call("GET", path)
        except ApiError as error:
            if error.status != 404:
                raise
            return None

    def items(self, path: str) -> list[Resource]:
        return self.call("GET", path)["items"]
