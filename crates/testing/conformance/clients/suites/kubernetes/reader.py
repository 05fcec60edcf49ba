"""A reader of the manual, with a shell and a Kubernetes cluster, and an application that stores data in the release."""

import base64
import json
import os
import random
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

from harness.deploy_harness import CHART, ROOT, tool
from harness.feeds import client
from harness.sigv4 import Identity

from suites.operate.guides.page import Page
from suites.operate.operator_model.machine import eventually, expect

from .control_plane import IN_NAMESPACE
from .kubelet import Kubelets

COMMAND_TIMEOUT_S = 600
BUCKET = "photos"
TABLE = "orders"


class Reader:
    def __init__(self, kubelets: Kubelets) -> None:
        self.home = kubelets.plane.folder / "home"
        # The manual's commands run in a checkout.
        self.checkout = kubelets.plane.folder / "checkout"
        self.checkout.mkdir()
        (self.checkout / "deploy").symlink_to(CHART.parents[1])
        self.home.mkdir()
        self.choose({})
        self._environment = {"PATH": os.defpath, "HOME": str(self.home), "KUBECONFIG": str(kubelets.plane.kubeconfig)}
        kubectl = shlex.quote(tool("kubectl"))
        into_pod = shlex.join([sys.executable, "-IB", str(Path(__file__).with_name("kubectl.py")), tool("kubectl"), str(kubelets.folder)])
        self._programs = f"""
            helm() {{ {shlex.quote(tool("helm"))} "$@"; }}
            kubectl() {{ if [ "$1" = exec ]; then {into_pod} "${{@:2}}"; else {kubectl} "$@"; fi; }}
        """

    def choose(self, values: dict[str, Any]) -> None:
        """Sets the reader's own values, which each `helm install` gets in addition to the printed ones."""
        (self.home / "values.json").write_text(json.dumps(values))

    def follow(self, page: str, heading: str, *steps: int, **placeholders: str) -> str:
        """Enters the commands of these steps, and returns their output."""
        commands = Page(ROOT / "docs" / page).commands(heading, *(steps or [0]))
        for name, value in (placeholders | {"REGISTRY": "registry.example.com"}).items():
            commands = [re.sub(rf"\b{name}\b", value, command) for command in commands]
        return "".join(self.enter(command.replace("helm install ", "helm install --values ~/values.json ")) for command in commands)

    def enter(self, command: str) -> str:
        """The command must succeed at once, unless it ends with `# repeat until: WORD`."""
        print(f"$ {command}", flush=True)
        _, _, word = command.partition("# repeat until: ")

        def attempt() -> str:
            done = self.attempt(command)
            expect(done.returncode == 0 and re.search(rf"\b{word}\b", done.stdout), done.stdout + done.stderr)
            return done.stdout

        if word:
            return eventually(attempt)
        done = self.attempt(command)
        print(done.stdout + done.stderr, flush=True)
        assert done.returncode == 0, f"{command}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout

    def attempt(self, command: str) -> subprocess.CompletedProcess[str]:
        """Standard input is a terminal, on which the reader agrees to any question."""
        keyboard, terminal = os.openpty()
        try:
            os.write(keyboard, b"yes\n")
            shell = ["bash", "-euo", "pipefail", "-c", self._programs + command]
            return subprocess.run(shell, stdin=terminal, capture_output=True, text=True, cwd=self.checkout, env=self._environment, timeout=COMMAND_TIMEOUT_S, check=False)
        finally:
            os.close(keyboard)
            os.close(terminal)


class Application:
    """Writes through the clients' Service with boto3, and remembers what each pod behind it must return."""

    def __init__(self, kubelets: Kubelets, has_tables: bool) -> None:
        self._kubelets = kubelets
        self._has_tables = has_tables
        self._random = random.Random(0)
        self.objects: dict[str, bytes] = {}
        self.items: set[str] = set()
        self._client("s3").create_bucket(Bucket=BUCKET)
        if has_tables:
            key = {"AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}], "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}]}
            self._client("dynamodb").create_table(TableName=TABLE, BillingMode="PAY_PER_REQUEST", **key)

    def serving_pods(self) -> dict[str, str]:
        """The names and addresses of the pods to which the Service leads."""
        endpoints = [endpoint for service, endpoint in self._kubelets.ready_endpoints() if service == "undercroft"]
        return {endpoint["targetRef"]["name"]: endpoint["addresses"][0] for endpoint in endpoints}

    def write(self, name: str) -> None:
        """Writes an object that lies in the metadata, one that has shards, and an item."""
        for key, size in {f"{name}/small": 100, f"{name}/large": 300_000}.items():
            self.objects[key] = self._random.randbytes(size)
            self._client("s3").put_object(Bucket=BUCKET, Key=key, Body=self.objects[key])
        if self._has_tables:
            self.items.add(name)
            self._client("dynamodb").put_item(TableName=TABLE, Item={"k": {"S": name}})

    def delete(self, key: str) -> None:
        self._client("s3").delete_object(Bucket=BUCKET, Key=key)
        del self.objects[key]

    def verify(self) -> None:
        for address in self._addresses():
            s3 = self._client("s3", address)
            keys = [found["Key"] for found in s3.list_objects_v2(Bucket=BUCKET)["Contents"]]
            assert keys == sorted(self.objects), keys
            for key, content in self.objects.items():
                assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == content, key
            if self._has_tables:
                items = self._client("dynamodb", address).scan(TableName=TABLE, ConsistentRead=True)["Items"]
                assert {item["k"]["S"] for item in items} == self.items, items

    def _addresses(self) -> list[str]:
        eventually(lambda: expect(self.serving_pods(), "the Service has no pod"))
        return list(self.serving_pods().values())

    def _client(self, service: str, address: str = "") -> Any:
        secret = self._kubelets.plane.call("GET", f"{IN_NAMESPACE}/secrets/undercroft")["data"]
        key_id, key = (base64.b64decode(secret[name]).decode() for name in ("access-key-id", "secret-access-key"))
        return client(service, f"http://{address or self._addresses()[0]}:9000", Identity(key_id, key, "us-east-1"), attempts=10)
