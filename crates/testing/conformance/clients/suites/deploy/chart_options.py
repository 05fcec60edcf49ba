"""The chart's gateways, zones, Ingress and set-up, as rendered, and what they mean for an installed release."""

import json
import unittest
from typing import Any

from harness.deploy_harness import helm_template, of_kind, render

Document = dict[str, Any]

APP_SECRET = {"secretKeyRef": {"name": "app", "key": "secret"}}
GATEWAYS = {"gateways": {"enabled": True}}
INGRESS = {"enabled": True, "host": "s3.example.com"}


def setup_with(secret: Any) -> Document:
    return {"setup": {"tenants": {"acme": {"users": {"app": {"keys": [{"id": "app-key", "secret": secret}]}}}}}}


EVERY_OPTION = setup_with(APP_SECRET) | {
    "gateways": {"enabled": True, "replicas": 3, "settings": {"object-cache": "1GiB"}, "resources": {"limits": {"memory": "4Gi"}}},
    "zones": {"enabled": True},
    "ingress": INGRESS | {"className": "traefik", "wildcard": True, "tablesHost": "tables.example.com", "consoleHost": "console.example.com", "tlsSecret": "public"},
    "service": {"type": "LoadBalancer", "console": False},
    "serviceMonitor": {"enabled": True},
    "settings": {"role": ["data", "metadata", "control"], "backup-dir": "/backups", "region": "eu-central-1"},
    "nodeSelector": {"disk": "large"},
}


def pod_of(documents: list[Document], kind: str) -> Document:
    [workload] = of_kind(documents, kind)
    return workload["spec"]["template"]


def env_of(pod: Document) -> dict[str, Any]:
    return {entry["name"]: entry.get("value") for entry in pod["spec"]["containers"][0]["env"]}


def selected(documents: list[Document], labels: dict[str, str]) -> list[str]:
    """The kinds of the workloads whose pods have these labels."""
    workloads = of_kind(documents, "StatefulSet") + of_kind(documents, "Deployment")
    return [it["kind"] for it in workloads if labels.items() <= it["spec"]["template"]["metadata"]["labels"].items()]


def services(documents: list[Document]) -> dict[str, tuple[str, list[int], list[str]]]:
    """The type, the ports and the workloads of each Service."""
    specs = {service["metadata"]["name"]: service["spec"] for service in of_kind(documents, "Service")}
    return {
        name: (spec.get("type", "headless"), [port["port"] for port in spec["ports"]], selected(documents, spec["selector"]))
        for name, spec in specs.items()
    }


class ChartOptions(unittest.TestCase):
    every_option: list[Document]

    @classmethod
    def setUpClass(cls) -> None:
        cls.every_option = render(EVERY_OPTION)

    def test_all_resources_validate(self) -> None:
        import kubernetes_validate

        for document in render(EVERY_OPTION, "r" * 53):
            self.assertLessEqual(len(document["metadata"]["name"]), 63)
            if document["kind"] != "ServiceMonitor":
                kubernetes_validate.validate(document, "1.35", strict=True)

    def test_clients_reach_only_the_gateways_and_the_console_stays_inside(self) -> None:
        expected = {
            "undercroft": ("LoadBalancer", [9000, 8000], ["Deployment"]),
            "undercroft-console": ("ClusterIP", [9002], ["Deployment"]),
            "undercroft-gateways": ("headless", [9001], ["Deployment"]),
            "undercroft-nodes": ("headless", [7400, 9001], ["StatefulSet"]),
        }
        self.assertEqual(services(self.every_option), expected)
        waiting = render({"gateways": {"enabled": True, "takeTraffic": False}})
        self.assertEqual(services(waiting)["undercroft"], ("ClusterIP", [9000, 8000, 9002], ["StatefulSet"]))

    def test_no_selector_mixes_gateways_and_storage_pods(self) -> None:
        documents = self.every_option
        budgets = [it["spec"]["selector"]["matchLabels"] for it in of_kind(documents, "PodDisruptionBudget")]
        self.assertCountEqual([selected(documents, labels) for labels in budgets], [["Deployment"], ["StatefulSet"]])
        for kind in ("Deployment", "StatefulSet"):
            [workload] = of_kind(documents, kind)
            [spread] = pod_of(documents, kind)["spec"]["topologySpreadConstraints"]
            for selector in (workload["spec"]["selector"], spread["labelSelector"]):
                self.assertEqual(selected(documents, selector["matchLabels"]), [kind])

    def test_prometheus_scrapes_both_as_one_job(self) -> None:
        [monitor] = (document["spec"] for document in of_kind(self.every_option, "ServiceMonitor"))
        wanted = monitor["selector"]["matchLabels"].items()
        scraped = [it["metadata"]["name"] for it in of_kind(self.every_option, "Service") if wanted <= it["metadata"]["labels"].items()]
        self.assertCountEqual(scraped, ["undercroft-gateways", "undercroft-nodes"])
        self.assertEqual(monitor["endpoints"][0]["relabelings"][0]["replacement"], "undercroft-nodes")

    def test_a_gateway_inherits_nothing_that_concerns_drives(self) -> None:
        gateway = pod_of(self.every_option, "Deployment")
        env = env_of(gateway)
        self.assertEqual((env["UNDERCROFT_REGION"], env["UNDERCROFT_OBJECT_CACHE"]), ("eu-central-1", "1GiB"))
        self.assertEqual({"UNDERCROFT_DATA", "UNDERCROFT_ROLE", "UNDERCROFT_BACKUP_DIR"} & env.keys(), set())
        self.assertNotIn("nodeSelector", gateway["spec"])
        self.assertEqual(gateway["spec"]["containers"][0]["resources"], {"limits": {"memory": "4Gi"}})
        self.assertNotIn("UNDERCROFT_OBJECT_CACHE", env_of(pod_of(self.every_option, "StatefulSet")))

    def test_the_ingress_routes_each_host_to_a_port_that_exists(self) -> None:
        [ingress] = (document["spec"] for document in of_kind(self.every_option, "Ingress"))
        ports = {(it["metadata"]["name"], port["name"]): port["port"] for it in of_kind(self.every_option, "Service") for port in it["spec"]["ports"]}
        backends = {rule["host"]: rule["http"]["paths"][0]["backend"]["service"] for rule in ingress["rules"]}
        routes = {host: ports[backend["name"], backend["port"]["name"]] for host, backend in backends.items()}
        self.assertEqual(routes, {"s3.example.com": 9000, "*.s3.example.com": 9000, "tables.example.com": 8000, "console.example.com": 9002})
        self.assertEqual(ingress["tls"], [{"secretName": "public", "hosts": list(routes)}])
        env = env_of(pod_of(self.every_option, "Deployment"))
        self.assertEqual((env["UNDERCROFT_S3_URL"], env["UNDERCROFT_CONSOLE_URL"]), ("https://s3.example.com", "https://console.example.com"))
        self.assertIn("s3.example.com", env["UNDERCROFT_DOMAIN"].split(","))

    def test_a_changed_setup_restarts_the_pods_that_apply_it(self) -> None:
        first = {"setup": {"buckets": {"first": {}}}}
        second = {"setup": {"buckets": {"second": {"quota": {"objects": 10_000_000}, "tags": {"secret": "yes"}}}}}
        alone = render(second)
        self.assertNotEqual(pod_of(render(first), "StatefulSet"), pod_of(alone, "StatefulSet"))
        [file] = (document["data"]["setup.json"] for document in of_kind(alone, "ConfigMap"))
        self.assertEqual(json.loads(file, parse_float=str), second["setup"])
        pooled = render(second | GATEWAYS)
        self.assertNotEqual(pod_of(render(first | GATEWAYS), "Deployment"), pod_of(pooled, "Deployment"))
        self.assertEqual(pod_of(pooled, "StatefulSet"), pod_of(render({}), "StatefulSet"))

    def test_a_stopped_pod_differs_only_in_its_command_its_probes_and_one_mount(self) -> None:
        serving = pod_of(self.every_option, "StatefulSet")
        stopped = pod_of(render(EVERY_OPTION | {"maintenance": "stopped"}), "StatefulSet")
        [container] = stopped["spec"]["containers"]
        self.assertEqual((container["args"], container["volumeMounts"].pop()["mountPath"]), (["idle"], "/recovery"))
        self.assertEqual(stopped["spec"]["volumes"].pop()["secret"]["secretName"], "undercroft-recovery")
        container |= {name: serving["spec"]["containers"][0][name] for name in ("args", "startupProbe", "livenessProbe", "readinessProbe", "lifecycle")}
        self.assertEqual(stopped, serving)
        self.assertIn("needs updatePartition=0", helm_template({"maintenance": "stopped", "updatePartition": 1}).stderr)

    def test_an_extra_variable_overrides_the_charts_own(self) -> None:
        pod = pod_of(render({"settings": {"region": "a"}, "extraEnv": [{"name": "UNDERCROFT_REGION", "value": "b"}]}), "StatefulSet")
        self.assertEqual([entry["value"] for entry in pod["spec"]["containers"][0]["env"] if entry["name"] == "UNDERCROFT_REGION"], ["b"])

    def test_an_upgrade_changes_no_immutable_field(self) -> None:
        labels = {"app.kubernetes.io/name": "undercroft", "app.kubernetes.io/instance": "undercroft"}
        claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "100Gi"}}}}
        of_release_0_3 = {"selector": {"matchLabels": labels}, "serviceName": "undercroft-nodes", "podManagementPolicy": "Parallel", "volumeClaimTemplates": [claim]}
        [stateful] = of_kind(self.every_option, "StatefulSet")
        mutable = {"replicas", "template", "updateStrategy"}
        self.assertEqual({name: value for name, value in stateful["spec"].items() if name not in mutable}, of_release_0_3)

    def test_reused_values_of_an_older_chart_get_the_defaults(self) -> None:
        # A null removes the default of values.yaml, as `--reuse-values` does.
        older = {"gateways": None, "zones": None, "ingress": None, "setup": None, "maintenance": None, "service": {"console": None}}
        self.assertEqual(render(older), render({}))
        absent = dict.fromkeys(["replicas", "takeTraffic", "settings", "resources", "nodeSelector", "tolerations"])
        self.assertEqual(render(older | {"gateways": absent | {"enabled": True}}), render(GATEWAYS))

    def test_unsafe_options_are_refused(self) -> None:
        in_config_map = {"extraVolumes": [{"name": "c", "configMap": {"name": "c"}}], "extraVolumeMounts": [{"name": "c", "mountPath": "/c/"}]}
        for values, reason in [
            (setup_with("hunter2-hunter2-hunter2"), "setup.tenants.acme.users.app.keys[0].secret must come from a Secret"),
            (setup_with({"value": "hunter2"}), "must come from a Secret"),
            (setup_with(APP_SECRET | {"value": "hunter2"}), "must come from a Secret"),
            ({"setup": {"keys": [{"id": "root-key", "key": "hunter2"}]}}, "no field of a key"),
            ({"setup": {"users": [{"accessKey": "app", "secretKey": "hunter2"}]}}, "must come from a Secret"),
            (setup_with({"env": "APP"}) | {"extraEnv": [{"name": "APP", "value": "hunter2"}]}, "must come from a Secret"),
            (setup_with({"file": "/c/secret"}) | in_config_map, "must come from a Secret"),
            (setup_with({"secretKeyRef": {"name": "app"}}), "one of its keys"),
            ({"gateways": {"settings": {"join-secret": "hunter2"}}}, "belongs in existingSecret"),
            ({"ingress": {"enabled": True}}, "set ingress.host"),
            ({"ingress": INGRESS | {"consoleHost": "s3.example.com"}}, "must differ"),
            ({"zones": {"enabled": True}, "settings": {"zone": "a"}}, "remove settings.zone"),
        ]:
            done = helm_template(values)
            self.assertNotEqual(done.returncode, 0, values)
            self.assertIn(reason, done.stderr)
            self.assertNotIn("hunter2", done.stderr)
        self.assertIn("needs Kubernetes 1.35", helm_template({"zones": {"enabled": True}}, flags=("--kube-version", "1.34.2")).stderr)
        render(setup_with({"env": "APP"}) | {"extraEnv": [{"name": "APP", "valueFrom": APP_SECRET}]})


if __name__ == "__main__":
    unittest.main()
