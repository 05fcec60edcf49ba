"""The real Compose and `docker stack` read the files of deploy/compose. Neither needs an engine for that."""

import re
import tempfile
import tomllib
import unittest
from pathlib import Path
from typing import Any

import yaml
from harness.deploy_harness import DEPLOY, ROOT, SECRETS, run, variable

from .engine_api import client_environment
from .sandbox import PROGRAM

FOLDER = DEPLOY / "compose"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
OWN_IMAGE = "registry.example.com/storage/undercroft:mine"
GIVEN = {variable(name): value for name, value in SECRETS.items()} | {"MONGO_KEY": "key", "MONGO_PASSWORD": "password"}
# The values of COMPOSE_FILE in the reference's table.
CHOICES = re.findall(r"^\| `(\S+\.yaml)` \|", (ROOT / "docs/reference/containers.md").read_text(), re.MULTILINE)
STACKS = ["swarm.yaml", "sharded.yaml"]


def servers(project: dict[str, Any]) -> dict[str, Any]:
    return {name: service for name, service in project["services"].items() if "undercroft" in service["image"]}


def images(project: dict[str, Any]) -> set[str]:
    return {service["image"] for service in servers(project).values()}


class ComposeFiles(unittest.TestCase):
    def setUp(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = client_environment(folder, f"unix://{folder}/no-engine") | GIVEN

    def read(self, *command: str, **variables: str) -> dict[str, Any]:
        done = run("docker", *command, cwd=FOLDER, env=self.environment | variables)
        self.assertEqual((done.returncode, done.stderr), (0, ""), "an error or a warning")
        return yaml.safe_load(done.stdout)

    def compose(self, files: str, **variables: str) -> dict[str, Any]:
        # The checkout may have a developer's .env.
        return self.read("compose", "--env-file", "/dev/null", "config", COMPOSE_FILE=files, **variables)

    def stack(self, file: str, **variables: str) -> dict[str, Any]:
        return self.read("stack", "config", "--compose-file", file, **variables)

    def test_the_reference_names_each_file(self) -> None:
        self.assertEqual({*":".join(CHOICES).split(":"), *STACKS}, {path.name for path in FOLDER.glob("*.yaml")})

    def test_one_variable_names_the_image(self) -> None:
        for files in CHOICES:
            self.assertEqual(images(self.compose(files)), {f"undercroft:{VERSION}"}, files)
            self.assertEqual(images(self.compose(files, UNDERCROFT_IMAGE=OWN_IMAGE)), {OWN_IMAGE}, files)
        for file in STACKS:
            self.assertEqual(images(self.stack(file, UNDERCROFT_IMAGE=OWN_IMAGE)), {OWN_IMAGE}, file)
        self.assertEqual(images(self.stack("swarm.yaml", REGISTRY="example.com:5000")), {f"example.com:5000/undercroft:{VERSION}"})

    def test_no_server_relies_on_the_health_check_of_the_image(self) -> None:
        projects = {files: self.compose(files) for files in CHOICES} | {file: self.stack(file, UNDERCROFT_IMAGE=OWN_IMAGE) for file in STACKS}
        for files, project in projects.items():
            for name, service in servers(project).items():
                if files in STACKS and name.startswith("node"):
                    self.assertEqual(service["healthcheck"], {"disable": True}, "Swarm would withhold the node's name")
                else:
                    self.assertEqual(service["healthcheck"]["test"], ["CMD", PROGRAM, "health"], (files, name))

    def test_each_printed_stack_has_volumes_of_its_own(self) -> None:
        manual = "".join(page.read_text() for page in (ROOT / "docs").rglob("*.md"))
        printed = dict(re.findall(r"docker stack deploy -c (\S+) (\S+)", manual))
        self.assertCountEqual(printed, STACKS)
        names = [volume["name"] for file in ("one-node.yaml", "four-nodes.yaml") for volume in self.compose(file)["volumes"].values()]
        for file, stack in printed.items():
            volumes = self.stack(file, UNDERCROFT_IMAGE=OWN_IMAGE)["volumes"]
            # A stack of 0.4 finds its data only as long as Swarm derives these names from the stack's.
            self.assertLessEqual({"node1": {}, "node2": {}, "node3": {}}.items(), volumes.items())
            names += [f"{stack}_{volume}" for volume in volumes]
        self.assertCountEqual(names, set(names))


if __name__ == "__main__":
    unittest.main()
