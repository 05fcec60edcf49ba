"""The chart refuses a value exactly if the API server would refuse what the chart makes of it."""

import json
import shutil
import tempfile
import unittest
from pathlib import Path

import yaml
from harness.deploy_harness import CHART, DEPLOY, helm_template, run, tool

from suites.deploy.chart_options import EVERY_OPTION
from suites.deploy.deploy import EVERY_VALUE

from .control_plane import ControlPlane, Resource

SECRET_VOLUME = {"name": "vault", "secret": {"secretName": "vault"}}
AGENT = {"name": "agent", "image": "agent", "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}
BALANCER = {"type": "LoadBalancer"}
# These need a resource that Kubernetes itself lacks.
PLAIN = {"serviceMonitor": {"enabled": False}, "priorityClassName": ""}

ACCEPTED_NAMES = ["undercroft", "s3-prod", "store1", "r" * 53, "undercroft-1"]
REFUSED_NAMES = ["s3.prod", "1store", "undercroft.prod", "1-undercroft"]
ACCEPTED: list[Resource] = [
    EVERY_VALUE | PLAIN,
    EVERY_OPTION | PLAIN,
    EVERY_OPTION | PLAIN | {"maintenance": "stopped"},
    EVERY_OPTION | PLAIN | {"maintenance": "closed"},
    {"replicas": 1, "listenAddress": "[::]"},
    {"service": BALANCER | {"loadBalancerSourceRanges": ["192.0.2.0/24", "2001:db8::/32"], "externalTrafficPolicy": "Local"}},
    {"podLabels": {"app.kubernetes.io/part-of": "shop", "empty": ""}, "podAnnotations": {"Example.com/any_text": "a b"}},
    {"extraVolumes": [SECRET_VOLUME], "extraVolumeMounts": [{"name": "vault", "mountPath": "/vault"}], "initContainers": [AGENT]},
    {"extraVolumes": [{"name": "tmp", "emptyDir": {}}], "extraVolumeMounts": [{"name": "tmp", "mountPath": "/tmp"}]},
    {"extraVolumeMounts": [{"name": "data", "mountPath": "/backups", "subPath": "backups"}]},
    {"extraEnv": [{"name": "UNDERCROFT_ADMIN_TOKEN", "valueFrom": {"secretKeyRef": {"name": "other", "key": "token"}}}]},
    {"resources": {"requests": {"cpu": 2, "memory": "1024Mi"}, "limits": {"cpu": "2000m", "memory": 1073741824}}},
    {"drives": {"size": "0.5Ti", "storageClass": "local.fast"}},
]
REFUSED: list[Resource] = [
    {"service": {"loadBalancerSourceRanges": ["192.0.2.0/24"]}},
    {"service": {"type": "NodePort", "loadBalancerSourceRanges": ["192.0.2.0/24"]}},
    {"service": BALANCER | {"loadBalancerSourceRanges": ["192.0.2.1"]}},
    {"service": {"externalTrafficPolicy": "Local"}},
    {"service": {"annotations": {"two words": "a"}}},
    {"podLabels": {"app.kubernetes.io/name": "store"}},
    {"podLabels": {"app.kubernetes.io/instance": "store"}},
    {"podLabels": {"team": "two words"}},
    {"podLabels": {"a/b/c": "d"}},
    {"podAnnotations": {"two words": "a"}},
    {"nodeSelector": {"disk": "-"}},
    {"topologyKey": "two words"},
    {"existingSecret": "My_Secret"},
    {"serviceAccountName": "My_Account"},
    {"drives": {"size": "0Gi"}},
    {"drives": {"storageClass": "Fast_SSD"}},
    {"resources": {"limits": {"memory": "512Mi"}}},
    {"resources": {"limits": {"memory": "1G"}}},
    {"resources": {"limits": {"memory": "4GiB"}}},
    {"resources": {"limits": {"cpu": 0.25}}},
    {"gateways": {"enabled": True, "resources": {"requests": {"cpu": 2}, "limits": {"cpu": 1}}}},
    {"extraEnv": [{"name": "NUMBER", "value": 1}]},
    {"extraVolumes": [{"name": "tmp", "emptyDir": {}}]},
    {"extraVolumes": [{"name": "My_Volume", "emptyDir": {}}]},
    {"extraVolumeMounts": [{"name": "vault", "mountPath": "/vault"}]},
    {"extraVolumes": [SECRET_VOLUME], "extraVolumeMounts": [{"name": "vault", "mountPath": "/data"}]},
    {"initContainers": [AGENT | {"name": "undercroft"}]},
    {"initContainers": [AGENT | {"volumeMounts": [{"name": "vault", "mountPath": "/vault"}]}]},
    {"ingress": {"enabled": True, "host": "192.0.2.1"}},
    {"ingress": {"enabled": True, "host": "s3..example.com"}},
    {"ingress": {"enabled": True, "host": "s3.example.com", "className": "My_Class"}},
    {"ingress": {"enabled": True, "host": "s3.example.com", "tlsSecret": "My_Secret"}},
]


def with_children(documents: list[Resource]) -> list[Resource]:
    """Adds a pod and the claims of each workload, which the API server checks only when a controller creates them."""
    children = []
    for workload in (document for document in documents if document["kind"] in ("StatefulSet", "Deployment")):
        template = workload["spec"]["template"]
        claims = workload["spec"].get("volumeClaimTemplates", [])
        names = [claim["metadata"]["name"] for claim in claims]
        volumes = template["spec"]["volumes"] + [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names]
        metadata = template["metadata"] | {"name": f"{workload['metadata']['name']}-0"}
        children.append({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"] | {"volumes": volumes}})
        children += [{"apiVersion": "v1", "kind": "PersistentVolumeClaim"} | claim for claim in claims]
    return documents + children


class Values(unittest.TestCase):
    plane: ControlPlane
    unchecked_chart: Path

    @classmethod
    def setUpClass(cls) -> None:
        folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.plane = cls.enterClassContext(ControlPlane(folder))
        cls.plane.start()
        cls.unchecked_chart = shutil.copytree(CHART, folder / "chart")
        (cls.unchecked_chart / "values.schema.json").unlink()
        (cls.unchecked_chart / "templates/_check.tpl").write_text('{{- define "undercroft.check" }}{{ end -}}')

    def objections(self, manifests: str) -> str:
        """What the API server refuses in a server-side apply, which Helm uses too."""
        documents = with_children([document for document in yaml.safe_load_all(manifests) if document])
        listed = json.dumps({"apiVersion": "v1", "kind": "List", "items": documents})
        flags = ["--kubeconfig", self.plane.kubeconfig, "--cache-dir", self.plane.folder / "cache", "--server-side", "--dry-run=server"]
        done = run(tool("kubectl"), "apply", *flags, "-f", "-", input=listed)
        return done.stderr if done.returncode else ""

    def test_the_api_server_accepts_what_the_chart_accepts(self) -> None:
        self.assertEqual(self.objections((DEPLOY / "kubernetes/undercroft.yaml").read_text()), "")
        for release, values in [(name, {}) for name in ACCEPTED_NAMES] + [("undercroft", values) for values in ACCEPTED]:
            with self.subTest(release=release, values=values):
                rendered = helm_template(values, release)
                self.assertEqual(rendered.returncode, 0, rendered.stderr)
                self.assertEqual(self.objections(rendered.stdout), "")

    def test_the_chart_refuses_what_the_api_server_refuses(self) -> None:
        for release, values in [(name, {}) for name in REFUSED_NAMES] + [("undercroft", values) for values in REFUSED]:
            with self.subTest(release=release, values=values):
                self.assertRegex(helm_template(values, release).stderr, "execution error at|specifications of the schema")
                rendered = helm_template(values, release, chart=self.unchecked_chart)
                self.assertEqual(rendered.returncode, 0, rendered.stderr)
                self.assertRegex(self.objections(rendered.stdout), "is invalid|is forbidden|failed to create typed patch|quantities must match")

    def test_the_namespace_enforces_the_restricted_profile(self) -> None:
        as_root = helm_template({"podSecurityContext": {"runAsNonRoot": False, "runAsUser": 0}})
        self.assertIn('violates PodSecurity "restricted', self.objections(as_root.stdout))


if __name__ == "__main__":
    unittest.main()
