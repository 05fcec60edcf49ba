"""The pools of gateways in the chart, in Compose and in the Swarm stack, as processes."""

import json
import os
import shutil
import unittest
from typing import Any

from harness.deploy_harness import (
    APP_SECRETS,
    PATIENCE_S,
    Process,
    ProcessCase,
    chart_containers,
    compose_containers,
    run,
)

CONTENT = os.urandom(100_000)


def members(node: Process) -> list[dict[str, Any]]:
    listed = node.operate("node", "list", "--json")
    return json.loads(listed.stdout) if listed.returncode == 0 else []


def gateway_ids(node: Process) -> set[str]:
    return {member["id"] for member in members(node) if member["roles"] == ["gateway"]}


def own_id(process: Process) -> str:
    [facts] = process.root.glob("*/meta/node.json")
    return json.loads(facts.read_text())["node"]


class GatewayPools(ProcessCase):
    def until_ready(self, process: Process) -> None:
        self.until(f"the readiness of {process.container.host}", lambda: process.get("/readyz")[0] == 200)

    def until_pool_is(self, node: Process, *gateways: Process) -> None:
        expected = {own_id(gateway) for gateway in gateways}
        self.until(f"only the gateways {expected}", lambda: gateway_ids(node) == expected)

    def test_the_chart_spreads_over_zones_and_its_gateways_apply_the_setup(self) -> None:
        key = {name: {"secretKeyRef": {"name": "app", "key": name}} for name in ("id", "secret")}
        table = {"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]}
        user = {"policies": ["AmazonS3FullAccess", "AmazonDynamoDBFullAccess"], "keys": [key]}
        setup = {"users": {"app": user}, "buckets": {"photos": {}}, "tables": {"orders": table}}
        values = {"replicas": 3, "gateways": {"enabled": True}, "zones": {"enabled": True}, "setup": setup}
        *pods, first, second = self.prepare(chart_containers(values))
        for process in (first, second, *pods):
            process.start()
        self.until_ready(first)
        # A gateway that is ready has applied the file.
        first.client("dynamodb", *APP_SECRETS["app"].values()).put_item(TableName="orders", Item={"id": {"S": "1"}})
        self.until_healthy("2+1", replicas=3, may_be_lost=1)
        first.client("s3", *APP_SECRETS["app"].values()).put_object(Bucket="photos", Key="k", Body=CONTENT)
        self.assertEqual(second.s3().get_object(Bucket="photos", Key="k")["Body"].read(), CONTENT)
        drives = json.loads(first.operate("drive", "list", "--json").stdout)
        self.assertCountEqual([drive["zone"] for drive in drives], ["zone-0", "zone-1", "zone-2"])
        for process in self.processes:
            self.assertNotIn(APP_SECRETS["app"]["secret"], process.log())

    def test_a_compose_gateway_that_stops_leaves_the_cluster(self) -> None:
        *nodes, first, second = self.prepare(compose_containers("four-nodes.yaml", "proxy.yaml", "gateways.yaml"))
        for process in self.processes:
            process.start()
        self.until_healthy("3+1", replicas=3, may_be_lost=1)
        first.s3().create_bucket(Bucket="kept")
        first.s3().put_object(Bucket="kept", Key="k", Body=CONTENT)
        self.assertEqual({member["urls"][0] for member in members(nodes[0]) if member["id"] == own_id(first)}, {f"grpc://127.0.0.1:{first.ports['7400']}"})
        # A restore waits for the peers in this file.
        self.assertNotIn(own_id(first), (nodes[0].root / "data/meta/node.json").read_text())
        self.assertIn("takes no drives", first.operate("drive", "add", str(first.root / "data")).stderr)
        self.assertIn("another server uses", run(*first.command(), env=first.env).stderr)

        assert first.child
        first.child.terminate()
        self.assertEqual(first.child.wait(PATIENCE_S), 0)
        first.kill()
        self.until_pool_is(nodes[0], second)
        self.assertEqual(second.s3().get_object(Bucket="kept", Key="k")["Body"].read(), CONTENT)
        self.assertNotIn("a background sweep", first.log())
        self.until("a healthy cluster", lambda: second.operate("status").returncode == 0)

    def test_the_stack_replaces_crashed_gateways_and_survives_a_node(self) -> None:
        *nodes, first, second = self.prepare(compose_containers("swarm.yaml"))
        for node in nodes:
            # Shortens the minute for which the cluster waits for a silent gateway.
            node.start(UNDERCROFT_REPAIR_AFTER="10s")
        first.start()
        second.start()
        self.until_healthy("2+1", replicas=3, may_be_lost=1)
        first.s3().create_bucket(Bucket="kept")
        first.s3().put_object(Bucket="kept", Key="k", Body=CONTENT)

        # One restarts on its files, as a container of a pod does. The other is a new task.
        crashed = {own_id(first), own_id(second)}
        first.kill()
        second.kill()
        shutil.rmtree(second.root / "tmp")
        first.start()
        second.start()
        self.until_ready(first)
        self.until_ready(second)
        self.assertEqual(crashed & {own_id(first), own_id(second)}, set())
        self.until_pool_is(nodes[0], first, second)

        nodes[0].kill()
        self.until_ready(second)
        second.s3().put_object(Bucket="kept", Key="later", Body=CONTENT)
        for key in ("k", "later"):
            self.assertEqual(first.s3().get_object(Bucket="kept", Key=key)["Body"].read(), CONTENT)

        # The directory of a storage node is no scratch directory.
        kept = sorted(os.listdir(nodes[0].root / "data/meta"))
        refused = run(*first.command(), env=first.env | {"UNDERCROFT_META": str(nodes[0].root / "data/meta")})
        self.assertIn("a permanent member", refused.stderr)
        self.assertEqual(sorted(os.listdir(nodes[0].root / "data/meta")), kept)

    def test_a_gateway_with_wrong_settings_says_so(self) -> None:
        gateway = self.prepare(compose_containers("four-nodes.yaml", "gateways.yaml"))[-1]
        for changes, reason in [
            ({"UNDERCROFT_DATA": str(gateway.root / "data")}, "takes no drives"),
            ({"UNDERCROFT_JOIN_SECRET": ""}, "needs --join and --join-secret"),
            ({"UNDERCROFT_ROLE": "gateway,control"}, "only the role gateway"),
        ]:
            done = run(*gateway.command(), env=gateway.env | changes, timeout=PATIENCE_S)
            self.assertEqual(done.returncode, 1)
            self.assertIn(reason, done.stderr)


if __name__ == "__main__":
    unittest.main()
