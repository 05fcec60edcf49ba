"""The files in deploy/: they validate, name only what the server has, and form clusters."""

import json
import os
import re
import shutil
import signal
import tempfile
import tomllib
import unittest
from pathlib import Path
from typing import Any

import yaml
from harness.deploy_harness import (
    BINARY,
    CHART,
    DEPLOY,
    PATIENCE_S,
    ROOT,
    SECRETS,
    ProcessCase,
    chart_containers,
    compose_containers,
    helm_template,
    kubernetes_api,
    of_kind,
    output,
    render,
    run,
    tool,
    variable,
)

RULES = DEPLOY / "prometheus/alerts.yaml"
CONTENT = os.urandom(1 << 20)
EVERY_VALUE = {
    "replicas": 5,
    "drainedTo": 5,
    "updatePartition": 2,
    "image": {"repository": "example.com/undercroft", "tag": "1"},
    "imagePullSecrets": [{"name": "pull"}],
    "drives": {"count": 3, "size": "1Ti", "storageClass": "local"},
    "settings": {"region": "eu-central-1", "domain": ["a.example.com", "b.example.com"], "refuse-signature-v2": True, "trace-sample": 0.5},
    "extraEnv": [{"name": "UNDERCROFT_LOG_FORMAT", "value": "json"}],
    "tls": {"existingSecret": "certificate"},
    "service": {"type": "LoadBalancer", "annotations": {"a": "b"}},
    "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}, "tlsConfig": {"serverName": "s3.example.com"}},
    "antiAffinity": "preferred",
    "nodeSelector": {"disk": "large"},
    "tolerations": [{"key": "storage", "operator": "Exists"}],
    "priorityClassName": "high",
    "podAnnotations": {"a": "b"},
    "podLabels": {"c": "d"},
}


def dashboard_targets() -> list[dict[str, str]]:
    panels = json.loads((DEPLOY / "grafana/undercroft.json").read_text())["panels"]
    return [target for panel in panels for target in panel["targets"]]


def undocumented_series(scrape: str) -> set[str]:
    """The metrics of a scrape whose type, labels or HELP text differ from their row in the manual."""
    rows = (ROOT / "docs/reference/metrics.md").read_text().splitlines()
    helps = dict(re.findall(r"^# HELP (\w+) (.*)", scrape, re.MULTILINE))
    found = set()
    for name, kind, sample in re.findall(r"^# TYPE (\w+) (\w+)\n(.*)", scrape, re.MULTILINE):
        labels = ", ".join(label for label in re.findall(r'(\w+)="', sample) if label != "le")
        found.add(f"| `{name}` | {kind} | {labels} | {helps.get(name)} |")
    return found.difference(rows)


def missing_series(pages: list[str]) -> set[str]:
    """The metrics, labels and states in the alerts and the dashboard that no page has."""
    series: dict[str, set[str]] = {}
    for name, labels in re.findall(r"^(undercroft_\w+)(\S*) ", "\n".join(pages), re.MULTILINE):
        known = series.setdefault(name, set())
        known |= set(re.findall(r'(\w+)="', labels)) | set(re.findall(r'(?:state|face)="\w+"', labels))
    rules = [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
    uses = [(rule["expr"], re.findall(r"\$labels\.(\w+)", str(rule))) for rule in rules]
    uses += [(target["expr"], re.findall(r"\{\{(\w+)", target["legendFormat"])) for target in dashboard_targets()]
    missing = set()
    for query, shown in uses:
        grouped = re.findall(r"\w+", " ".join(re.findall(r"by \(([^)]*)\)", query)))
        available = {"job", "instance", "namespace"}
        for name, matchers in re.findall(r"(undercroft_\w+)(\{[^}]*\})?", query):
            wanted = set(re.findall(r"(\w+)[=!]", matchers)) - {"job"}
            for label, choices in re.findall(r'(state|face)[=!~]+"([^"]*)"', matchers):
                wanted |= {f'{label}="{choice}"' for choice in choices.split("|")}
            missing |= {f"{name} {label}" for label in wanted - series[name]} if name in series else {name}
            available |= series.get(name, set())
        missing |= {f"{label} in {query}" for label in {*grouped, *shown} - available}
    return missing


class Chart(unittest.TestCase):
    def test_rendered_resources_validate_and_fit_together(self) -> None:
        import kubernetes_validate

        single = {"replicas": 1, "serviceMonitor": {"enabled": True}, "listenAddress": "[::]"}
        for values, release, version in [({}, "undercroft", "1.37"), (EVERY_VALUE, "r" * 53, "1.30"), (single, "store", "1.33")]:
            documents = render(values, release)
            for document in documents:
                self.assertLessEqual(len(document["metadata"]["name"]), 63)
                if document["kind"] != "ServiceMonitor":
                    kubernetes_validate.validate(document, version, strict=True)
            self.check_wiring(documents)
            self.assertEqual(len(of_kind(documents, "PodDisruptionBudget")), values.get("replicas") != 1)
            self.assertEqual(len(of_kind(documents, "ServiceMonitor")), "serviceMonitor" in values)
            self.assertEqual(of_kind(documents, "Secret"), [])

    def test_a_pod_can_mount_files_and_see_the_address_of_its_clients(self) -> None:
        import kubernetes_validate

        volume, mount = {"name": "vault", "secret": {"secretName": "vault"}}, {"name": "vault", "mountPath": "/vault"}
        of_pod = {"serviceAccountName": "store", "automountServiceAccountToken": True, "initContainers": [{"name": "agent", "image": "agent"}]}
        service = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "loadBalancerSourceRanges": ["192.0.2.0/24"]}
        for tls in ("", "certificate"):
            documents = render(of_pod | {"extraVolumes": [volume], "extraVolumeMounts": [mount], "service": service, "tls": {"existingSecret": tls}})
            self.check_wiring(documents)
            [stateful] = of_kind(documents, "StatefulSet")
            kubernetes_validate.validate(stateful, "1.30", strict=True)
            pod = stateful["spec"]["template"]["spec"]
            self.assertEqual((pod["volumes"][-1], pod["containers"][0]["volumeMounts"][-1]), (volume, mount))
            self.assertLessEqual(of_pod.items(), pod.items())
            self.assertLessEqual(service.items(), of_kind(documents, "Service")[0]["spec"].items())

    def check_wiring(self, documents: list[dict[str, Any]]) -> None:
        [stateful] = (document["spec"] for document in of_kind(documents, "StatefulSet"))
        pod, labels = stateful["template"]["spec"], stateful["template"]["metadata"]["labels"]
        [container] = pod["containers"]
        env = {entry["name"]: entry.get("value") for entry in container["env"]}
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        for name, listener in {"s3": "S3", "tables": "TABLES", "admin": "ADMIN", "nodes": "NODE"}.items():
            self.assertTrue(env[f"UNDERCROFT_{listener}_LISTEN"].endswith(f":{ports[name]}"))
        volumes = [claim["metadata"]["name"] for claim in stateful["volumeClaimTemplates"]] + [volume["name"] for volume in pod.get("volumes", [])]
        self.assertEqual([mount["name"] for mount in container["volumeMounts"]], volumes)
        self.assertEqual(len(env["UNDERCROFT_DATA"].split(",")), len(stateful["volumeClaimTemplates"]))

        services = of_kind(documents, "Service")
        selectors = [service["spec"]["selector"] for service in services] + [stateful["selector"]["matchLabels"]]
        selectors += [budget["spec"]["selector"]["matchLabels"] for budget in of_kind(documents, "PodDisruptionBudget")]
        for selector in selectors:
            self.assertLessEqual(selector.items(), labels.items())
        self.assertLessEqual({port["targetPort"] for service in services for port in service["spec"]["ports"]}, ports.keys())

        # Each of these would deadlock the first start.
        [headless] = (service for service in services if service["metadata"]["name"] == stateful["serviceName"])
        self.assertEqual((headless["spec"]["clusterIP"], headless["spec"]["publishNotReadyAddresses"]), ("None", True))
        self.assertEqual(stateful["podManagementPolicy"], "Parallel")
        scheme = "https" if "UNDERCROFT_TLS_CERT" in env else "http"
        for probe, path in {"startupProbe": "/livez", "livenessProbe": "/livez", "readinessProbe": "/readyz"}.items():
            self.assertEqual(container[probe]["httpGet"], {"path": path, "port": "admin", "scheme": scheme.upper()})

        # Updates and evictions both wait for readiness.
        self.assertEqual(container["readinessProbe"].get("initialDelaySeconds"), 30 if stateful["replicas"] > 1 else None)

        # Kubernetes' restricted profile.
        self.assertIs(pod["enableServiceLinks"], False)
        self.assertEqual((pod["securityContext"]["runAsNonRoot"], pod["securityContext"]["seccompProfile"]), (True, {"type": "RuntimeDefault"}))
        self.assertEqual((container["securityContext"]["allowPrivilegeEscalation"], container["securityContext"]["capabilities"]), (False, {"drop": ["ALL"]}))

        for monitor in of_kind(documents, "ServiceMonitor"):
            self.assertEqual((monitor["apiVersion"], set(monitor["spec"])), ("monitoring.coreos.com/v1", {"selector", "endpoints"}))
            wanted = monitor["spec"]["selector"]["matchLabels"].items()
            self.assertEqual([service for service in services if wanted <= service["metadata"]["labels"].items()], [headless])
            self.assertIn("admin", [port["name"] for port in headless["spec"]["ports"]])
            tls = {"tlsConfig": {"serverName": "s3.example.com"}} if scheme == "https" else {}
            self.assertEqual(monitor["spec"]["endpoints"], [{"port": "admin", "path": "/metrics", "interval": "30s", "scheme": scheme} | tls])

    def test_unsafe_or_mistyped_values_are_refused(self) -> None:
        for values, reason in [
            ({"existingSecret": ""}, "no default secrets"),
            ({"replicas": 2}, "no majority"),
            ({"replica": 3}, "replica"),
            ({"settings": {"join-secret": "x"}}, "belongs in existingSecret"),
            ({"service": {"externalTrafficPolicy": "Local"}}, "NodePort or LoadBalancer"),
            ({"settings": {"tls-self-signed": True}}, "the probes would fail"),
            ({"tls": {"existingSecret": "tls"}, "serviceMonitor": {"enabled": True}}, "serverName"),
        ]:
            done = helm_template(values)
            self.assertNotEqual(done.returncode, 0, values)
            self.assertIn(reason, done.stderr)

    def test_an_upgrade_removes_no_pod_that_is_not_drained(self) -> None:
        with kubernetes_api(replicas=6) as flags:
            self.assertIn("lower replicas from 6 to 4", helm_template({"drainedTo": 5}, flags=flags).stderr)
            for values in ({"replicas": 6}, {"replicas": 5, "drainedTo": 5}):
                done = helm_template(values, flags=flags)
                self.assertEqual(done.returncode, 0, done.stderr)

    def test_the_plain_manifests_are_the_chart_with_its_defaults(self) -> None:
        plain = list(yaml.safe_load_all((DEPLOY / "kubernetes/undercroft.yaml").read_text()))
        self.assertEqual(plain, render({}), "render them again with the command in their first lines")

    def test_images_and_variables_are_those_of_the_binary(self) -> None:
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        self.assertEqual(yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"], version)
        files = "".join(file.read_text() for file in DEPLOY.rglob("*.yaml"))
        self.assertEqual(set(re.findall(r'image: .*\bundercroft:([^"}\s]+)', files)), {version})
        containers = compose_containers("one-node.yaml") + compose_containers("four-nodes.yaml", "proxy.yaml")
        containers += chart_containers(EVERY_VALUE | {"gateways": {"enabled": True}, "zones": {"enabled": True}, "setup": {"buckets": {"first": {}}}})
        used = {name for container in containers for name in container.env if name.startswith("UNDERCROFT_")}
        known = set(re.findall(r"UNDERCROFT_\w+", output(BINARY, "serve", "--help")))
        known |= {f"{variable(secret)}_FILE" for secret in SECRETS}
        # Compose reads this one, and the server never gets it.
        known.add("UNDERCROFT_IMAGE")
        self.assertEqual((used | set(re.findall(r"UNDERCROFT_[A-Z0-9]\w+", files))) - known, set())


class Monitoring(unittest.TestCase):
    def test_alerts_fire_as_their_cases_say(self) -> None:
        cases = RULES.with_name("alerts-test.yaml")
        output(tool("promtool"), "check", "rules", RULES)
        output(tool("promtool"), "test", "rules", cases)
        page = (ROOT / "docs/operate/monitoring.md").read_text()
        for alert in re.findall(r"alert: (\w+)", RULES.read_text()):
            self.assertIn(f'alertname="{alert}"', cases.read_text())
            self.assertIn(f"`{alert}`", page)

    def test_the_queries_of_the_dashboard_parse(self) -> None:
        queries = [target["expr"].replace("$__rate_interval", "5m") for target in dashboard_targets()]
        rules = [{"record": f"query_{at}", "expr": query} for at, query in enumerate(queries)]
        with tempfile.NamedTemporaryFile("w") as file:
            json.dump({"groups": [{"name": "dashboard", "rules": rules}]}, file)
            file.flush()
            self.assertIn(f"{len(rules)} rules found", output(tool("promtool"), "check", "rules", file.name))


class Clusters(ProcessCase):
    def test_a_machine_that_cannot_join_says_why(self) -> None:
        node = self.prepare(compose_containers("four-nodes.yaml"))[1]
        for secret, reason in [("", "needs --join-secret"), ("hunter2", "at least 32")]:
            done = run(*node.command(), env=node.env | {"UNDERCROFT_JOIN_SECRET": secret})
            self.assertEqual(done.returncode, 1)
            self.assertIn(reason, done.stderr)
            self.assertNotIn("hunter2", done.stderr)
        self.assertIn("at least 32", run(BINARY, "doctor", env=node.env | {"UNDERCROFT_JOIN_SECRET": "hunter2"}).stdout)
        self.assertIn(node.env["UNDERCROFT_JOIN"].split(",")[0], node.operate("doctor").stdout)
        (node.root / "data").mkdir(parents=True, exist_ok=True)
        (node.root / "data/photo").touch()
        self.assertIn("joins with empty drives", run(*node.command(), env=node.env).stderr)

    def test_sigterm_ends_process_1_while_it_waits_for_its_peers(self) -> None:
        node = self.prepare(compose_containers("four-nodes.yaml"))[1]
        as_process_1 = ("/usr/bin/unshare", "--map-root-user", "--pid", "--fork", "--kill-child")
        node.start(*as_process_1)
        self.until_logged(node, "waiting for the cluster")
        assert node.child
        os.kill(int(Path(f"/proc/{node.child.pid}/task/{node.child.pid}/children").read_text()), signal.SIGTERM)
        node.child.wait(PATIENCE_S)
        self.assertIn("SIGTERM: ending during the start", node.log())

    def test_four_compose_nodes_form_one_cluster_and_never_a_second(self) -> None:
        first, second, third, fourth = self.prepare(compose_containers("four-nodes.yaml", "proxy.yaml"))
        second.start()
        third.start()
        fourth.start(UNDERCROFT_JOIN_SECRET="another-secret-that-is-long-enough")
        first.start()
        self.until_logged(first, f"{fourth.env['UNDERCROFT_NODE_URL']} has another --join-secret")
        self.assertEqual((first.get("/livez")[0], first.get("/readyz")[0]), (200, 503))
        fourth.kill()
        fourth.start()
        self.until_healthy("3+1", replicas=3, may_be_lost=1)
        self.assertEqual([node["name"] for node in first.health()["nodes"]], ["node-1", "node-2", "node-3", "node-4"])
        second.s3().create_bucket(Bucket="kept")
        third.s3().put_object(Bucket="kept", Key="k", Body=CONTENT)
        [lost] = re.findall(r"reached by other nodes.*?node=(\w+)", first.log())
        [lost_drive] = (drive["id"] for node in second.health()["nodes"] if node["id"] == lost for drive in node["drives"])

        # The first node keeps a drive and loses its identity.
        first.kill()
        for name in ("node.json", "machine.copy.json"):
            (first.root / "data/meta" / name).unlink()
        self.assertIn("replace the machine with all its volumes", run(*first.command(), env=first.env).stderr)

        # The first node loses its volume while all are stopped.
        for process in self.processes:
            process.kill()
        shutil.rmtree(first.root / "data")
        first.start()
        self.until_logged(first, "does not answer")
        # Members start without the secret, and then admit no machine.
        second.start(UNDERCROFT_JOIN_SECRET="")
        third.start(UNDERCROFT_JOIN_SECRET="")
        fourth.start(UNDERCROFT_JOIN_SECRET="another-secret-that-is-long-enough")
        self.until_logged(first, "has no --join-secret")
        self.until_logged(fourth, "a host with another --join-secret was refused")
        self.assertEqual(first.get("/readyz")[0], 503)
        self.until("the lost drive's metrics", lambda: lost_drive in second.get("/metrics")[1])
        fourth.kill()
        fourth.start()
        self.until("the first node", lambda: first.get("/readyz")[0] == 200)
        self.assertEqual(first.s3().get_object(Bucket="kept", Key="k")["Body"].read(), CONTENT)
        self.assertIn(f"undercroft node remove {lost} --forced", fourth.log())
        self.until("the removal", lambda: first.operate("node", "remove", lost, "--forced").returncode == 0)
        self.until("the end of the lost drive's metrics", lambda: (page := second.get("/metrics"))[0] == 200 and lost_drive not in page[1])
        for process in self.processes:
            self.assertNotIn(SECRETS["join-secret"], process.log())

    def test_the_pods_of_the_chart_form_a_cluster_that_tolerates_the_loss_of_one(self) -> None:
        values = {"replicas": 3, "drives": {"count": 2}, "tls": {"existingSecret": "tls"}, "settings": {"region": "eu-central-1"}}
        pods = self.prepare(chart_containers(values))
        for pod in reversed(pods):
            tls = Path(pod.env["UNDERCROFT_TLS_CERT"]).parent
            tls.mkdir(parents=True)
            request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pod -addext subjectAltName=IP:127.0.0.1"
            output("openssl", *request.split(), "-keyout", tls / "tls.key", "-out", tls / "tls.crt")
            pod.start()
        self.until_healthy("4+2", replicas=5, may_be_lost=2)
        s3 = pods[1].s3()
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="before", Body=CONTENT)

        def missing() -> set[str]:
            return missing_series([pod.get("/metrics")[1] for pod in pods])

        self.until(f"these metrics: {missing()}", lambda: not missing())
        self.assertEqual(undocumented_series("".join(pod.get("/metrics")[1] for pod in pods)), set())
        pods[0].kill()
        self.until("readiness", lambda: pods[1].get("/readyz")[0] == 200)
        s3.put_object(Bucket="kept", Key="after", Body=CONTENT)
        for key in ("before", "after"):
            self.assertEqual(s3.get_object(Bucket="kept", Key=key)["Body"].read(), CONTENT)


if __name__ == "__main__":
    unittest.main()
