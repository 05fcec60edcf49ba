"""Each function causes a guide's accident, does the steps that are prose, and enters the others."""

import random
import re
import shutil
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from suites.operate.operator_model.cluster import Cluster, Shape
from suites.operate.operator_model.machine import Machine, eventually, expect

from .lost_site import recover
from .page import Page
from .standby import standby
from .terminal import Terminal

MANUAL = Path(__file__).resolve().parents[7] / "docs"


def printed(pattern: str, output: str) -> str:
    found = re.findall(pattern, output)
    expect(found, f"no {pattern} in: {output}")
    return found[0]


def printed_key(output: str) -> dict[str, str]:
    """From the banner of `dev`, or from `key create`."""
    return {
        "KEY": printed(r"(?:AWS_ACCESS_KEY_ID=|Access key: +)(\S+)\s", output),
        "SECRET": printed(r"(?:AWS_SECRET_ACCESS_KEY=|Secret access key: +)(\S+)\s", output),
    }


def new_machine(cluster: Cluster, *options: str) -> Terminal:
    cluster.machines.append(Machine(cluster.folder / "new", 0, set(options), ""))
    return Terminal(cluster.machines[-1])


def getting_started(page: Page, cluster: Cluster) -> None:
    shell = new_machine(cluster)
    shell.enter(page.commands("Store something", 1))
    key = eventually(lambda: printed_key(shell.machine.log.read_text()))
    shell.enter(page.commands("Store something", 2, 3), **key)
    shell.machine.stop()
    shell.enter(page.commands("Lose two drives", 4, 5))
    shell.machine.stop()
    shell.enter(page.commands("Lose two drives", 6))
    key = printed_key(shell.enter(page.commands("Serve from real disks", 1, 2, 3)))
    shell.enter(page.commands("Serve from real disks", 4, 5), **key)


def tokens(page: Page, cluster: Cluster) -> None:
    shell = new_machine(cluster)
    shell.enter(["undercroft serve --data /mnt/disk1"])
    token = printed(r"Bearer token: +(\S+)", shell.enter(page.commands("Use a token", 1)))
    assert "hello" in shell.enter(page.commands("Use a token", 2), PRINTED_TOKEN=token)


def replace(page: Page, cluster: Cluster) -> None:
    cluster.found()
    lost, survivor, third = cluster.machines
    shell, drive, node = Terminal(survivor), cluster.listed(survivor.drives[0])["id"], cluster.node_id(lost)
    survivor.pull(survivor.drives[0])
    assert drive in shell.enter(page.commands("Replace a drive", 1))
    shell.enter(page.commands("Replace a drive", 3, 4), DRIVE=drive)

    lost.kill()
    cluster.machines.remove(lost)
    cluster.use()
    output = shell.enter(page.commands("Replace a machine", 1))
    assert node in output
    successor = new_machine(cluster, "url")
    successor.enter(page.commands("Replace a machine", 2), TOKEN=printed(r"uc1_[\w-]+", output))
    shell.enter(page.commands("Replace a machine", 3, 4), MACHINE=node)
    # Without the third machine, reads need both replacements.
    eventually(lambda: third.attempt("node", "ok-to-stop"))
    third.kill()
    cluster.ledger.verify(successor.machine)


def restore_in_place(page: Page, cluster: Cluster) -> None:
    cluster.found()
    shell = Terminal(cluster.machines[0])
    shell.enter(["undercroft meta backup /mnt/backups/monday.backup"])
    snapshot = cluster.ledger.snapshot()
    cluster.use()
    cluster.ledger.roll_back(*snapshot)
    restore(page, cluster, page.commands("Restore in place", 2), kept=None)
    members = {member["drive"] for member in eventually(shell.machine.status)["metadata"]["members"]}
    first_drives = [machine.drives[0] for machine in cluster.machines]
    kept = next(drive for drive in first_drives if cluster.listed(drive)["id"] in members) / "meta/replica"
    restore(page, cluster, page.commands("Start from one replica", 0), kept)


def restore(page: Page, cluster: Cluster, step_2: list[str], kept: Path | None) -> None:
    """Destroys all replicas but `kept`, and recovers."""
    shell = Terminal(next(machine for machine in cluster.machines if not kept or machine.home in kept.parents))
    for machine in cluster.machines:
        machine.kill()
    replicas = set(cluster.folder.glob("*/*/meta/replica"))
    assert len(replicas) >= 3, replicas
    for replica in replicas - {kept}:
        shutil.rmtree(replica)
    shell.enter(step_2)
    cluster.start_all()
    shell.enter(page.commands("Finish", 1))
    for machine in cluster.machines:
        cluster.ledger.verify(machine)
    shell.enter(page.commands("Finish", 3))
    cluster.settle()
    shell.enter(page.commands("Finish", 4))
    cluster.settle()
    for machine in cluster.machines:
        cluster.ledger.verify(machine)


@dataclass(frozen=True)
class Guide:
    page: str
    follow: Callable[[Page, Cluster], None]
    # The headings that another guide to the same page follows. No heading may be left out by both.
    left_out: frozenset[str] = frozenset()


GUIDES = {
    "getting-started": Guide("start/getting-started.md", getting_started),
    "tokens": Guide("access/tokens.md", tokens),
    "replace": Guide("operate/replace.md", replace),
    "restore-in-place": Guide("operate/restore.md", restore_in_place, frozenset({"Rebuild a site", "Rehearse"})),
    "rebuild-a-site": Guide("operate/restore.md", recover, frozenset({"Restore in place", "Start from one replica"})),
    "standby": Guide("operate/standby.md", standby),
}


def main() -> None:
    guide = GUIDES[sys.argv[1]]
    never_followed = frozenset.intersection(*(other.left_out for other in GUIDES.values() if other.page == guide.page))
    assert not never_followed, f"no guide follows {sorted(never_followed)}"
    with tempfile.TemporaryDirectory() as folder:
        page, cluster = Page(MANUAL / guide.page), Cluster(Path(folder), Shape.parse("2,2,2"), random.Random(0))
        try:
            guide.follow(page, cluster)
        except Exception:
            for machine in cluster.running():
                print(f"--- {machine.log}\n{machine.log.read_text(errors='replace')[-3000:]}")
            raise
        finally:
            cluster.kill_all()
    unused = sorted((heading, step) for heading, step in page.unused if heading not in guide.left_out)
    assert not unused, f"the commands of these steps did not run: {unused}"


main()
