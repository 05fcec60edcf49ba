"""The procedures of the manual's pages on Kubernetes work as they are printed. Each test needs namespaces of its own."""

import json
import tempfile
import unittest
import urllib.request
from pathlib import Path
from typing import Any

from harness.deploy_harness import BINARY, ROOT
from harness.waiting import eventually, expect

from suites.deploy.network import OUTSIDE
from suites.deploy.reader import BUCKET
from suites.operate.guides.page import Page

from .control_plane import IN_NAMESPACE, ControlPlane
from .kubelet import Kubelets
from .reader import HelmReader, ServiceApplication

GUIDE = "start/kubernetes.md"
REFERENCE = "reference/chart.md"
RESTORE = "Restore a backup"
RECOVER = "Recover a lost site"
WITHOUT_OUTAGE = "Add drives without an outage"
# The steps with commands, all of which the tests below follow.
STEPS = {
    GUIDE: {
        "Install": [1, 2],
        "Back up": [0],
        RESTORE: [1, 2, 3, 4, 5, 6],
        RECOVER: [1, 2],
        "Add pods": [0],
        "Add drives": [0],
        "Replace lost volumes": [1, 2],
        "Add gateways": [0],
        "Uninstall": [0],
    },
    # The first two are values, and no commands.
    REFERENCE: {"Ingress": [0], "Files for settings": [0], WITHOUT_OUTAGE: [1, 2, 3]},
}
UPGRADE = "helm upgrade undercroft deploy/helm/undercroft --reuse-values"
IN_FIRST_POD = "kubectl exec undercroft-0 -- undercroft"
UNTIL_HEALTHY = f"{IN_FIRST_POD} status # repeat until: healthy"
SITE_KEY = {"UNDERCROFT_ACCESS_KEY_ID": "SECONDSITE", "UNDERCROFT_SECRET_ACCESS_KEY": "the-secret-of-the-second-site"}


class Pages(unittest.TestCase):
    def test_the_tests_know_each_printed_command(self) -> None:
        for page, headings in STEPS.items():
            self.assertEqual(Page(ROOT / "docs" / page).unused, {(heading, step) for heading, steps in headings.items() for step in steps})


class Procedures(unittest.TestCase):
    def setUp(self) -> None:
        self.plane = self.enterContext(ControlPlane(Path(self.enterContext(tempfile.TemporaryDirectory()))))
        self.plane.start()
        self.kubelets = Kubelets(self.plane)
        self.kubelets.start()
        self.reader = HelmReader(self.kubelets)

    def tearDown(self) -> None:
        print(self.kubelets.logs())
        self.assertEqual(self.kubelets.faults, [])
        self.assertEqual([path.name for path in self.reader.checkout.iterdir()], ["deploy"], "a command left a file in the checkout")

    def install(self, values: dict[str, Any], has_tables: bool = True) -> ServiceApplication:
        self.reader.choose(values)
        self.reader.follow(GUIDE, "Install", 1, 2)
        application = ServiceApplication(self.kubelets, has_tables)
        application.write("first")
        return application

    def pods(self) -> dict[str, str]:
        """The unique id of each pod, by its name."""
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.plane.items(f"{IN_NAMESPACE}/pods")}

    def drives(self) -> dict[str, list[str]]:
        """The ids of the drives of each storage node, by its id."""
        address = self.plane.call("GET", f"{IN_NAMESPACE}/pods/undercroft-0")["status"]["podIP"]
        with urllib.request.urlopen(f"http://{address}:9001/health", timeout=60) as reply:
            nodes = json.load(reply)["nodes"]
        return {node["id"]: [drive["id"] for drive in node["drives"]] for node in nodes if node["drives"]}

    def until_drives(self, *counts: int) -> None:
        eventually(lambda: expect(tuple(map(len, (drives := self.drives()).values())) == counts, drives))

    def node_of(self, pod: str) -> str:
        return json.loads((self.kubelets.volume_of(f"data-{pod}") / "meta/node.json").read_text())["node"]

    def finish_restore(self, application: ServiceApplication) -> None:
        """Follows the steps that a restore and a recovery share. Clients stay out until the fifth, which restarts no server."""
        self.assertEqual(application.serving_pods(), {})
        self.reader.follow(GUIDE, RESTORE, 3, 4)
        self.assertEqual(application.serving_pods(), {})
        servers = self.pods()
        self.assertEqual([name for name in servers if "gateway" in name], [])
        self.reader.follow(GUIDE, RESTORE, 5, 6)
        self.assertLessEqual(servers.items(), self.pods().items())
        application.verify()
        application.write("afterwards")
        application.verify()

    def back_up_and_go_on(self, application: ServiceApplication) -> None:
        """Makes changes after the backup. The application then expects the state of the backup."""
        self.reader.follow(GUIDE, "Back up")
        for file in ("undercroft.backup", "undercroft-keyring.json"):
            self.assertEqual((self.reader.home / file).stat().st_mode & 0o777, 0o600)
        with application.to_be_undone():
            application.delete("first/large")
            application.write("later")

    def replicate_to_a_second_site(self) -> None:
        site = self.plane.folder / "second-site"
        site.mkdir()
        flags = [f"--data={site}", f"--s3-listen={OUTSIDE}:9000", "--keep-free=0%"]
        self.plane.launch("second-site", BINARY, "serve", *flags, XDG_RUNTIME_DIR=str(self.plane.folder), **SITE_KEY)
        eventually(lambda: expect(f"{OUTSIDE}:9000" in self.plane.log("second-site"), self.plane.log("second-site")))
        key = ":".join(SITE_KEY.values())
        self.reader.enter(f"echo {key} | kubectl exec -i undercroft-0 -- undercroft replicate add {BUCKET} --to http://{OUTSIDE}:9000/{BUCKET} --key-file -")
        eventually(lambda: expect((done := self.reader.attempt(f"{IN_FIRST_POD} replicate verify {BUCKET}")).returncode == 0, done))

    def lose_the_site(self) -> None:
        self.reader.follow(GUIDE, "Uninstall")
        self.reader.enter("kubectl delete pvc --all")

    def use_database(self, prefix: str) -> None:
        url = f"etcd://{OUTSIDE}:2479/{prefix}"
        self.reader.enter(f"kubectl create secret generic database --from-literal=url={url} --dry-run=client -o yaml | kubectl apply -f -")

    def test_restore_with_more_drives_and_gateways(self) -> None:
        application = self.install({})
        self.reader.refused("kubectl exec undercroft-0 -- sh -c true", "No such file")
        self.reader.refused(f"{IN_FIRST_POD} key save /keyring.json", "Read-only file system")
        self.reader.refused(f"{UPGRADE} --set drives.count=2", 'follow "Add drives"')
        self.reader.follow(GUIDE, "Add drives")
        self.until_drives(2, 2, 2, 2)
        servers = self.pods()
        self.reader.follow(GUIDE, "Add gateways")
        self.assertLessEqual(servers.items(), self.pods().items())
        eventually(lambda: expect(application.serving_pods().keys() == self.pods().keys() - servers.keys(), "the Service leads to storage pods"))
        application.write("second")

        self.back_up_and_go_on(application)
        self.reader.follow(GUIDE, RESTORE, 1)
        self.reader.refused("head -c 1000 ~/undercroft.backup | kubectl exec -i undercroft-0 -- undercroft meta restore - --yes", "nothing was changed")
        self.reader.follow(GUIDE, RESTORE, 2)
        # A pod that is evicted between two steps returns without its server, and with the restore on its volumes.
        evicted = self.pods()["undercroft-0"]
        self.reader.enter("kubectl delete pod undercroft-0 --wait=false")
        eventually(lambda: expect(self.pods().get("undercroft-0", evicted) != evicted, "the pod has not returned"))
        self.reader.enter("kubectl rollout status statefulset undercroft")
        self.finish_restore(application)
        self.assertEqual(len(application.serving_pods()), 2)

    def test_restore_after_most_pods_have_lost_their_volumes(self) -> None:
        application = self.install({"replicas": 3, "settings": {"allow-outbound": [OUTSIDE]}})
        self.replicate_to_a_second_site()
        self.reader.follow(GUIDE, "Back up")
        lost = [self.node_of("undercroft-0"), self.node_of("undercroft-1")]
        self.reader.enter("kubectl delete pvc data-undercroft-0 data-undercroft-1 --wait=false")
        self.reader.follow(GUIDE, RESTORE, 1)
        self.reader.enter(f"kubectl exec -i undercroft-2 -- undercroft meta restore - --yes --lost {lost[0]} --lost {lost[1]} < ~/undercroft.backup")
        self.reader.enter(f"{UPGRADE} --set maintenance=closed; kubectl delete pods -l app.kubernetes.io/instance=undercroft --wait=false")
        unlock = "kubectl exec -i undercroft-2 -- undercroft key unlock - < ~/undercroft-keyring.json"
        eventually(lambda: expect("Unlocked" in (done := self.reader.attempt(unlock)).stdout, done))
        self.reader.enter("kubectl rollout status statefulset undercroft")
        for node in lost:
            self.reader.enter(f"kubectl exec -it undercroft-2 -- undercroft node remove {node} --forced")
        self.reader.enter("kubectl exec -it undercroft-2 -- undercroft recover")
        self.reader.follow(GUIDE, RESTORE, 5, 6)
        self.until_drives(1, 1, 1)
        application.verify()

    def test_recovery_that_fails_at_first(self) -> None:
        application = self.install({"drives": {"count": 2}, "gateways": {"enabled": True}, "settings": {"allow-outbound": [OUTSIDE]}})
        self.replicate_to_a_second_site()
        self.reader.follow(GUIDE, "Back up")
        self.lose_the_site()
        self.reader.follow(GUIDE, RECOVER, 1)

        # The reader overlooks a failure, and starts the servers.
        self.reader.refused("kubectl exec -i undercroft-0 -- undercroft recover - --yes < ~/undercroft.backup", "keyring")
        self.reader.enter(f"{UPGRADE} --set maintenance=closed; kubectl delete pods -l app.kubernetes.io/instance=undercroft --wait=false")
        eventually(lambda: expect("--join-only forbids a new cluster" in self.kubelets.logs(), "no pod has refused to start"))

        self.reader.follow(GUIDE, RESTORE, 1)
        self.reader.follow(GUIDE, RECOVER, 2)
        self.finish_restore(application)
        self.until_drives(2, 2, 2, 2)

    def test_restore_and_recovery_with_an_outside_store(self) -> None:
        self.plane.start_etcd("database", f"{OUTSIDE}:2479", peer_port=2480)
        self.use_database("first")
        metadata = {"name": "UNDERCROFT_METADATA", "valueFrom": {"secretKeyRef": {"name": "database", "key": "url"}}}
        application = self.install({"replicas": 3, "extraEnv": [metadata], "settings": {"allow-outbound": [OUTSIDE]}}, has_tables=False)
        self.back_up_and_go_on(application)
        self.use_database("restored")
        self.reader.follow(GUIDE, RESTORE, 1, 2)
        self.finish_restore(application)

        self.replicate_to_a_second_site()
        self.reader.follow(GUIDE, "Back up")
        self.lose_the_site()
        self.use_database("recovered")
        self.reader.follow(GUIDE, RECOVER, 1, 2)
        self.finish_restore(application)

    def test_more_pods_lost_volumes_and_uninstall(self) -> None:
        application = self.install({})
        lost = self.node_of("undercroft-1")
        self.assertIn(lost, self.reader.follow(GUIDE, "Replace lost volumes", 1))
        self.reader.follow(GUIDE, "Replace lost volumes", 2, ID=lost)
        self.assertNotIn(lost, self.drives())
        application.verify()

        self.reader.follow(GUIDE, "Add pods")
        self.until_drives(1, 1, 1, 1, 1)
        self.reader.refused(f"{UPGRADE} --set replicas=4", "lower replicas from 5 to 4")
        application.write("second")

        self.reader.follow(GUIDE, "Uninstall")
        self.reader.refused("helm install undercroft deploy/helm/undercroft --set existingSecret=undercroft", "data-undercroft-4 belongs to a pod beyond replicas=4")
        self.reader.enter("helm install undercroft deploy/helm/undercroft --set existingSecret=undercroft,replicas=5 --wait")
        application.verify()

    def test_adding_drives_while_a_pod_is_lost(self) -> None:
        application = self.install({})
        self.reader.follow(REFERENCE, WITHOUT_OUTAGE, 1)
        self.reader.follow(REFERENCE, WITHOUT_OUTAGE, 2, POD="undercroft-0")
        application.write("second")

        self.reader.enter("kubectl delete pod undercroft-3")
        self.reader.enter("kubectl wait statefulset undercroft --for=jsonpath={.status.replicas}=3 --timeout=2m")
        others = self.pods()
        self.assertNotIn("undercroft-3", others, "Kubernetes has replaced the pod, so the manual's warning is out of date")
        application.write("third")
        self.reader.follow(REFERENCE, WITHOUT_OUTAGE, 3)
        self.reader.follow(REFERENCE, WITHOUT_OUTAGE, 1)
        self.assertLessEqual(others.items(), self.pods().items())

        for pod in ("undercroft-1", "undercroft-2", "undercroft-3"):
            self.reader.follow(REFERENCE, WITHOUT_OUTAGE, 2, POD=pod)
            application.write(pod)
        self.until_drives(2, 2, 2, 2)
        self.assertEqual(self.pods()["undercroft-0"], others["undercroft-0"])
        application.verify()

        # The reference's steps for one lost drive of several.
        drive = json.loads((self.kubelets.volume_of("data2-undercroft-2") / "drive.json").read_text())["drive"]
        self.reader.enter("kubectl delete pvc data2-undercroft-2 --wait=false; kubectl delete pod undercroft-2; kubectl rollout status statefulset undercroft")
        self.reader.enter(f"kubectl exec -it undercroft-2 -- undercroft drive replace {drive}")
        self.reader.enter(UNTIL_HEALTHY)
        self.until_drives(2, 2, 2, 2)
        application.verify()


if __name__ == "__main__":
    unittest.main()
