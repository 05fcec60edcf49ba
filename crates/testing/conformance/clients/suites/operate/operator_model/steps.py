"""Accidents and chores. A step returns False, and changes nothing, if the cluster's state does not allow it."""

import shutil
from collections.abc import Callable
from pathlib import Path

from harness import sigv4
from harness.clock import DAY_S, shifted_clock

from .cluster import DRIVES_MAX, MACHINES_MAX, Backup, Cluster, Shape
from .machine import Machine, eventually, expect, free_url

Step = Callable[[Cluster], bool]
STEPS: dict[str, Step] = {}


def step(function: Step) -> Step:
    STEPS[function.__name__] = function
    return function


def _may_destroy(cluster: Cluster, what: str) -> int:
    """The figures cover current objects. If those of the backup tolerate less, `status` must advise a new one."""
    if cluster.backup:
        cluster.settle()
        if any("make a new backup" in note for note in eventually(cluster.any().status)["notes"]):
            cluster.note("  a new backup, as advised")
            backup(cluster)
    return cluster.may_lose(what)


@step
def lose_drives(cluster: Cluster) -> bool:
    allowed = _may_destroy(cluster, "drives")
    if allowed:
        lost = cluster.chance.sample(cluster.drives(), cluster.chance.choice((1, allowed)))
        _lose(cluster, lost, restarts=cluster.chance.random() < 0.4, replaces=cluster.chance.random() < 0.6)
    return allowed > 0


@step
def lose_first_drive(cluster: Cluster) -> bool:
    allowed, machine = _may_destroy(cluster, "drives"), cluster.any()
    if allowed:
        _lose(cluster, [(machine, machine.drives[0])], restarts=True, replaces=True)
    return allowed > 0


@step
def replace_drives_in_turn(cluster: Cluster) -> bool:
    machine = cluster.any()
    if len(machine.drives) < 2 or not _may_destroy(cluster, "drives"):
        return False
    for path in machine.drives[-2:]:
        _lose(cluster, [(machine, path)], restarts=False, replaces=True)
        cluster.settle()
    return True


def _lose(cluster: Cluster, lost: list[tuple[Machine, Path]], restarts: bool, replaces: bool) -> None:
    cluster.note(f"  {_names(lost)}, {restarts=}, {replaces=}")
    ids = {path: cluster.listed(path)["id"] for _, path in lost}
    # A machine dies with its last drive.
    dead = {machine: cluster.node_id(machine) for machine, _ in lost if set(machine.drives) <= set(ids)}
    for machine, path in lost:
        if restarts or machine in dead:
            machine.kill()
        shutil.rmtree(machine.pull(path), ignore_errors=True)
    for machine in dead:
        cluster.machines.remove(machine)
    cluster.start_all()
    cluster.ledger.verify(cluster.any())
    for node in dead.values():
        cluster.any().ask("node", "remove", node, "--forced")
    for machine, path in lost:
        if machine in dead:
            continue
        if replaces:
            machine.ask("drive", "replace", ids[path])
        else:
            cluster.any().ask("drive", "remove", ids[path], "--forced")
            machine.drives.remove(path)


def _names(drives: list[tuple[Machine, Path]]) -> str:
    return " ".join(f"{machine.name}/{path.name}" for machine, path in drives)


@step
def lose_meta_directory(cluster: Cluster) -> bool:
    machine = cluster.any()
    if not machine.meta or not eventually(machine.status)["metadata"]["members"]:
        return False
    cluster.note(f"  {machine.name}")
    machine.kill()
    shutil.rmtree(machine.meta)
    machine.start()
    return True


@step
def stop_machine(cluster: Cluster) -> bool:
    machine = cluster.any()
    if not cluster.may_lose("machines"):
        return False
    cluster.note(f"  {machine.name}")
    eventually(lambda: machine.attempt("node", "ok-to-stop"))
    machine.stop()
    _serve_without(cluster)
    machine.start()
    return True


@step
def cut_power_of_zone(cluster: Cluster) -> bool:
    zone = cluster.any().zone
    if not zone or not cluster.may_lose("zones"):
        return False
    cluster.note(f"  {zone}")
    for machine in cluster.machines:
        if machine.zone == zone:
            machine.kill()
    _serve_without(cluster)
    cluster.start_all()
    return True


@step
def lose_machine(cluster: Cluster) -> bool:
    allowed = _may_destroy(cluster, "machines")
    if not allowed:
        return False
    lost = {machine: cluster.node_id(machine) for machine in cluster.shuffled()[:allowed]}
    for machine in lost:
        cluster.note(f"  {machine.name}")
        machine.kill()
        cluster.machines.remove(machine)
    _serve_without(cluster)
    for node in lost.values():
        cluster.any().ask("node", "remove", node, "--forced")
    return True


def _serve_without(cluster: Cluster) -> None:
    """Clients go on, and health neither hides the loss nor raises a false alarm."""
    cluster.ledger.verify(cluster.any())
    cluster.use()
    for machine in cluster.running():
        eventually(lambda: expect((status := machine.status())["status"] == "degraded", status))


@step
def cut_power(cluster: Cluster) -> bool:
    for machine in cluster.machines:
        machine.kill()
        cluster.chance.shuffle(machine.drives)
    cluster.start_all()
    return True


@step
def add_drive(cluster: Cluster) -> bool:
    machine = cluster.any()
    if len(machine.drives) >= DRIVES_MAX:
        return False
    cluster.add_drive(machine)
    return True


@step
def add_machine(cluster: Cluster) -> bool:
    if len(cluster.machines) == MACHINES_MAX:
        return False
    first = cluster.machines[0]
    if not first.url:
        first.stop()
        first.url = free_url()
        first.start()
    cluster.join(cluster.chance.randint(1, DRIVES_MAX))
    return True


@step
def drain_drive(cluster: Cluster) -> bool:
    machine, path = cluster.chance.choice(cluster.drives())
    if len(machine.drives) < 2 or not (machine.meta or eventually(machine.status)["metadata"]["members"]):
        return False
    cluster.note(f"  {_names([(machine, path)])}")
    drive = cluster.listed(path)["id"]
    cluster.any().ask("drive", "drain", drive)
    cluster.use()
    cluster.any().ask("drive", "remove", drive)
    machine.pull(path)
    machine.drives.remove(path)
    return True


@step
def drain_machine(cluster: Cluster) -> bool:
    if len(cluster.machines) < 2:
        return False
    machine, other, *_ = cluster.shuffled()
    cluster.note(f"  {machine.name}")
    node = cluster.node_id(machine)
    other.ask("node", "drain", node)
    cluster.use()
    other.ask("node", "remove", node)
    machine.kill()
    cluster.machines.remove(machine)
    return True


@step
def rotate(cluster: Cluster) -> bool:
    machine = cluster.any()
    machine.ask("key", "rotate", "--keyring")
    machine.ask("key", "save", cluster.new_file("keyring"))
    cluster.use()
    eventually(lambda: expect(not (waiting := machine.ask("key", "rotations")), waiting))
    return True


@step
def upgrade(cluster: Cluster) -> bool:
    """Upgrades each machine in turn, rolls each back, upgrades again, and finalizes."""
    if "former" not in cluster.shape.options:
        return False
    for is_former in (False, True, False):
        for machine in cluster.shuffled():
            cluster.note(f"  {machine.name}, {is_former=}")
            machine.stop()
            machine.is_former = is_former
            machine.start()
            cluster.use()
        cluster.settle()
        cluster.any().ask("meta", "verify")
    assert cluster.any().ask("upgrade", "finalize")["cluster"] == 5
    cluster.shape = Shape(cluster.shape.drives, cluster.shape.options - {"former"})
    return True


@step
def backup(cluster: Cluster) -> bool:
    file = cluster.new_file("backup")
    keyring = cluster.new_file("keyring")
    cluster.any().ask("meta", "backup", file)
    eventually(lambda: cluster.any().attempt("key", "save", keyring))
    cluster.backup = Backup(file, keyring, *cluster.ledger.snapshot())
    return True


@step
def restore(cluster: Cluster) -> bool:
    """The procedure of docs/operate/restore.md."""
    cluster.settle()
    if not cluster.backup:
        return False
    restorer = cluster.any()
    cluster.note(f"  on {restorer.name}")
    _lose_present(cluster)
    restorer.attempt("meta", "restore", cluster.backup.file, "--yes")
    cluster.start_all()
    for machine in cluster.machines:
        eventually(lambda: expect("meta reconcile" in str(status := machine.status()), status))
        if not cluster.second_site:
            cluster.ledger.verify(machine)
    _remove_departed(cluster, restorer)
    _finish_recovery(cluster, restorer)
    return True


def _lose_present(cluster: Cluster) -> None:
    """Kills all machines. Items go back to the backup, and so do objects unless a second site has them."""
    assert cluster.backup
    if cluster.second_site:
        cluster.second_site.catch_up(cluster.any())
    for machine in cluster.machines:
        machine.kill()
    objects = cluster.ledger.objects if cluster.second_site else cluster.backup.objects
    cluster.ledger.roll_back(objects, cluster.backup.items)


def _finish_recovery(cluster: Cluster, machine: Machine) -> None:
    machine.ask("recover", "--yes")
    for member in cluster.machines:
        cluster.ledger.verify(member)
    cluster.settle()
    machine.ask("meta", "verify")
    machine.ask("meta", "reconcile", "--yes")
    cluster.backup = None


@step
def add_second_site(cluster: Cluster) -> bool:
    if cluster.second_site or "former" in cluster.shape.options:
        return False
    cluster.add_second_site()
    # An older backup does not know the link.
    if cluster.backup:
        backup(cluster)
    return True


@step
def lose_every_drive(cluster: Cluster) -> bool:
    """Only a backup, its keyring and the second site remain. The new machines have another shape."""
    add_second_site(cluster)
    if not cluster.second_site:
        return False
    _replace_site(cluster, keeps_drives=False)
    return True


@step
def keep_only_the_drives(cluster: Cluster) -> bool:
    """The drives end up in other machines, some without their `meta`."""
    if "former" in cluster.shape.options:
        return False
    _replace_site(cluster, keeps_drives=True)
    return True


def _replace_site(cluster: Cluster, keeps_drives: bool) -> None:
    cluster.settle()
    if not cluster.backup:
        backup(cluster)
        cluster.use()
    _lose_present(cluster)
    old_drives = [path for _, path in cluster.drives()]
    for path in old_drives:
        if not keeps_drives:
            shutil.rmtree(path)
        elif cluster.chance.random() < 0.3:
            shutil.rmtree(path / "meta")
    shape = Shape.draw(cluster.chance)
    if keeps_drives:
        shape.drives = [1] * len(shape.drives)
    cluster.note(f"  on {shape}")
    cluster.refound(shape, old_drives if keeps_drives else [])
    _finish_recovery(cluster, cluster.any())


@step
def switch_off_for_months(cluster: Cluster) -> bool:
    """For longer than the machines' certificates last. The second site sleeps as long, or its signatures would fail."""
    if "former" in cluster.shape.options:
        return False
    cluster.kill_all()
    cluster.ledger.skew_s += cluster.chance.choice((91, 200, 5 * 365)) * DAY_S
    cluster.note(f"  until day {cluster.ledger.skew_s // DAY_S}")
    cluster.clock = shifted_clock(cluster.folder, cluster.ledger.skew_s / DAY_S)
    for machine in cluster.machines:
        machine.environment |= cluster.clock
    if cluster.second_site:
        cluster.second_site.machine.environment |= cluster.clock
        cluster.second_site.machine.start()
    cluster.start_all()
    # The backup's hold has ended.
    cluster.backup = None
    return True


def _remove_departed(cluster: Cluster, machine: Machine) -> None:
    """The backup may name machines that have left since."""
    members = {cluster.node_id(member) for member in cluster.machines}
    for node in sorted({row["node"] for row in machine.ask("drive", "list")} - members):
        cluster.note(f"  removes {node} again")
        machine.ask("node", "remove", node, "--forced")


@step
def lose_too_many_machines(cluster: Cluster) -> bool:
    if len(cluster.machines) < 2:
        return False
    witness, *others = cluster.shuffled()
    cluster.settle()
    for machine in others[: cluster.may_lose("machines") + 1]:
        cluster.note(f"  {machine.name}")
        machine.kill()
    _await_truth(cluster, witness)
    cluster.start_all()
    return True


@step
def remove_too_many_drives(cluster: Cluster) -> bool:
    """Removes drives by force until objects are lost, then adds them again."""
    cluster.settle()
    witness = cluster.any()
    replicas = {member["drive"] for member in eventually(witness.status)["metadata"]["members"]}
    ids = {path: cluster.listed(path)["id"] for _, path in cluster.drives()}
    spare = [(machine, path) for machine, path in cluster.drives() if path != machine.drives[0]]
    # The metadata must keep its majority, or no command works.
    lost = [drive for drive in spare if ids[drive[1]] not in replicas]
    lost += [drive for drive in spare if ids[drive[1]] in replicas][: (len(replicas) - 1) // 2]
    if not replicas or len(lost) <= cluster.may_lose("drives"):
        return False
    cluster.note(f"  {_names(lost)}")
    disks = {path: machine.pull(path) for machine, path in lost}
    for path in disks:
        eventually(lambda: expect((row := cluster.listed(path))["state"] == "away", row))
    _await_truth(cluster, witness)
    for path in disks:
        witness.ask("drive", "remove", ids[path], "--forced")
    _await_truth(cluster, witness)
    for machine, path in lost:
        # This fails if the server has written into the empty mount point.
        disks[path].rename(path)
        machine.ask("drive", "add", path)
    return True


def _await_truth(cluster: Cluster, machine: Machine) -> None:
    """Health is `unhealthy` exactly if an object cannot be read."""

    def is_true() -> None:
        is_readable, status = cluster.ledger.is_readable(machine), machine.status()
        code = sigv4.ask(machine.endpoint("Admin"), sigv4.Request("GET", "/health")).status
        claim = f"{is_readable=}, but /health is {code} and {status['status']}: {status['problems']}"
        expect((status["status"] != "unhealthy", code == 200) == (is_readable, is_readable), claim)
        if not is_readable:
            expect(status["drives_may_be_lost_now"] == 0, status)
            expect(not status["metadata"]["available"] or status.get("unreadable_objects") != 0, status)

    eventually(is_true)
