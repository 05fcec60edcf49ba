"""The reader of the manual with a Kubernetes cluster, and the application that stores data in the release."""

import base64
import json
import os
import re
import shlex
import sys
from pathlib import Path
from typing import Any

from harness.deploy_harness import DEPLOY, tool
from harness.sigv4 import Identity
from harness.waiting import eventually, expect

from suites.deploy.reader import Application, Reader

from .control_plane import IN_NAMESPACE
from .kubelet import Kubelets


class HelmReader(Reader):
    def __init__(self, kubelets: Kubelets) -> None:
        kubectl = shlex.quote(tool("kubectl"))
        into_pod = shlex.join([sys.executable, "-IB", str(Path(__file__).with_name("kubectl.py")), tool("kubectl"), str(kubelets.folder)])
        functions = f"""
            helm() {{ {shlex.quote(tool("helm"))} "$@"; }}
            kubectl() {{ if [ "$1" = exec ]; then {into_pod} "${{@:2}}"; else {kubectl} "$@"; fi; }}
        """
        super().__init__(kubelets.plane.folder, {"PATH": os.defpath, "KUBECONFIG": str(kubelets.plane.kubeconfig)}, functions)
        (self.checkout / "deploy").symlink_to(DEPLOY)
        self.choose({})

    def choose(self, values: dict[str, Any]) -> None:
        """Sets the reader's own values, which each `helm install` gets in addition to the printed ones."""
        (self.home / "values.json").write_text(json.dumps(values))

    def adapt(self, command: str) -> str:
        command = re.sub(r"\bREGISTRY\b", "registry.example.com", command)
        return command.replace("helm install ", "helm install --values ~/values.json ")


class ServiceApplication(Application):
    """Reaches the pods behind the clients' Service."""

    def __init__(self, kubelets: Kubelets, has_tables: bool) -> None:
        self._kubelets = kubelets
        super().__init__(has_tables)

    def serving_pods(self) -> dict[str, str]:
        """The names and addresses of the pods to which the Service leads."""
        endpoints = [endpoint for service, endpoint in self._kubelets.ready_endpoints() if service == "undercroft"]
        return {endpoint["targetRef"]["name"]: endpoint["addresses"][0] for endpoint in endpoints}

    def endpoints(self) -> list[str]:
        eventually(lambda: expect(self.serving_pods(), "the Service has no pod"))
        return [f"http://{address}:9000" for address in self.serving_pods().values()]

    def identity(self) -> Identity:
        secret = self._kubelets.plane.call("GET", f"{IN_NAMESPACE}/secrets/undercroft")["data"]
        key_id, key = (base64.b64decode(secret[name]).decode() for name in ("access-key-id", "secret-access-key"))
        return Identity(key_id, key, "us-east-1")
