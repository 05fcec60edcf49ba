"""The life of `four-nodes.yaml`: its first readiness, a lost volume, and a stop of all machines."""

import json
import shutil
import signal
import time
import unittest
from dataclasses import replace

from harness.deploy_harness import PATIENCE_S, Process, ProcessCase, compose_containers, free_port

CONTENT = bytes(range(256)) * 4096
# Docker kills a container after this time, unless the file says otherwise.
DOCKER_GRACE_S = 10


def is_ready(process: Process) -> bool:
    return process.get("/readyz")[0] == 200


def awaited(process: Process) -> str:
    return json.loads(process.get("/readyz")[1] or "{}").get("forming", "")


def shape(process: Process) -> tuple[int, str, int]:
    """The machines, the geometry and the metadata's voters."""
    health = process.health()
    voters = [member for member in health["metadata"]["members"] if member["state"] != "learner"]
    return len(health["nodes"]), health["geometry"], len(voters)


def node_id(process: Process) -> str:
    return json.loads((process.root / "data/meta/node.json").read_text())["node"]


class Forming(ProcessCase):
    def test_four_machines_form_replace_a_volume_and_stop_together(self) -> None:
        machines = self.prepare(compose_containers("four-nodes.yaml"))
        first, second, third, fourth = machines
        self.wait_for_a_late_machine(machines)
        self.form_with_an_absent_machine(machines)
        first.s3().create_bucket(Bucket="kept")
        first.s3().put_object(Bucket="kept", Key="k", Body=CONTENT)

        # The last two have no quorum.
        self.stop_in_time(first, second)
        self.stop_in_time(third, fourth)

        # A later start needs neither a machine that is down nor one that the list has gained.
        for machine in (first, second, third):
            machine.start(UNDERCROFT_JOIN=f"{machine.env['UNDERCROFT_JOIN']},grpc://localhost:{free_port()}")
        self.until("readiness without the fourth", lambda: all(map(is_ready, (first, second, third))))
        self.assertEqual(shape(first), (4, "3+1", 3))

        lost = node_id(fourth)
        shutil.rmtree(fourth.root / "data")
        fourth.start()
        remedy = f"undercroft node remove {lost} --forced"
        self.until("the advice", lambda: is_ready(fourth) and remedy in first.operate("status").stdout)
        self.assertEqual([shape(machine) for machine in machines], [(5, "3+1", 3)] * 4)
        status = first.operate("status").stdout
        for unwanted in ("of 5 replicas", "undercroft drive"):
            self.assertNotIn(unwanted, status)
        self.until("the removal", lambda: first.operate(*remedy.split()[1:]).returncode == 0)
        self.until_healthy("3+1", replicas=3, may_be_lost=1)
        self.assertEqual(fourth.s3().get_object(Bucket="kept", Key="k")["Body"].read(), CONTENT)
        self.stop_in_time(*machines)

    def wait_for_a_late_machine(self, machines: list[Process]) -> None:
        *early, late = machines
        first = early[0]
        # It proves to be empty, so the cluster is founded. It then ends, because it is too old for that cluster.
        usual = late.container
        late.container = replace(usual, args=[*usual.args, "--speaks=4"])
        late.start()
        late.container = usual
        for machine in early:
            machine.start()
        assert late.child
        self.assertEqual(late.child.wait(PATIENCE_S), 1, late.log())
        late.kill()
        reason = f"it waits for {late.env['UNDERCROFT_NODE_URL']} to join"

        def all_wait() -> bool:
            self.assertFalse(any(map(is_ready, early)))
            return all(reason in awaited(machine) for machine in early) and shape(first) == (3, "2+1", 3)

        self.until("three machines that wait for the fourth", all_wait)
        self.assertEqual(first.operate("health").returncode, 1)
        self.assertIn(reason, first.log())
        for machine in early:
            machine.kill()
            machine.start()
        self.until("the same after a crash", all_wait)

    def form_with_an_absent_machine(self, machines: list[Process]) -> None:
        """The late machine must not pass for the replacement of one that is down."""
        first, second, absent, late = machines
        # After a restart, the others know at once that they do not hear it.
        for machine in (absent, second, first):
            machine.kill()
        for machine in (first, second):
            machine.start()
        self.until("two machines that wait", lambda: all("it waits for" in awaited(it) for it in (first, second)))
        late.start()
        reason = f"machine {node_id(absent)} does not answer"
        self.until("the wait for that machine", lambda: reason in awaited(first) and reason in awaited(late))
        self.assertFalse(is_ready(first))

        absent.start()
        for machine in machines:
            self.until("readiness", lambda machine=machine: is_ready(machine))
            self.assertEqual(shape(machine), (4, "3+1", 3))
            self.assertEqual(awaited(machine), "")

    def stop_in_time(self, *machines: Process) -> None:
        began = time.monotonic()
        for machine in machines:
            assert machine.child
            machine.child.send_signal(signal.SIGTERM)
        for machine in machines:
            assert machine.child
            self.assertEqual(machine.child.wait(PATIENCE_S), 0, machine.log())
            self.assertLess(time.monotonic() - began, DOCKER_GRACE_S, machine.log()[-3000:])
            machine.kill()


if __name__ == "__main__":
    unittest.main()
