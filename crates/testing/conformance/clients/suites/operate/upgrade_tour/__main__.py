"""Follows docs/operate/upgrade.md. A failure prints the end of each machine's log."""

import shutil
import sys
import tempfile
from pathlib import Path

from suites.operate.operator_model.machine import Machine, eventually

from .access import Console, Identities, Upkeep
from .buckets import Feeds, Functions, Locks, Quotas, Settings, Snapshots, Uploads, Versions
from .load import Load
from .tables import Tables
from .world import World, refusal

PLAIN_FEATURES = (Versions, Uploads, Locks, Settings, Snapshots, Functions, Quotas, Identities, Console, Upkeep)


def restart(world: World, machine: Machine, is_former: bool) -> None:
    world.settle()
    eventually(lambda: machine.attempt("node", "ok-to-stop"))
    machine.stop()
    machine.is_former = is_former
    machine.start()


def play(world: World, others: list[Machine]) -> None:
    world.found()
    feeds = Feeds(world)
    others.append(feeds.site.machine)
    tables = Tables(world)
    features = [feeds, tables, *(feature(world) for feature in PLAIN_FEATURES)]
    load = Load(world)

    def use_all(name: str, door: Machine) -> None:
        world.door = door
        for feature in features:
            feature.use(world, name)
        print(f"{name}: through {door.name}; {len(load.objects)} objects and {len(load.transfers)} transfers so far", flush=True)

    use_all("before", world.machines[0])
    for stage in ("upgrade", "rollback", "again"):
        for number, machine in enumerate(world.machines):
            restart(world, machine, is_former=stage == "rollback")
            # In turn, the door runs the stage's release in a minority, the other release in a minority, and the only one.
            use_all(f"{stage}-{number}", world.machines[0 if number == 0 else 2])
    message = {"QueueUrl": feeds.queue, "MessageBody": "of format 4"}
    assert refusal(world.client("sqs").send_message, **message), "format 4 is written before it is final"
    world.settle()
    assert world.ask("upgrade", "finalize")["cluster"] == 4
    use_all("final", world.machines[1])
    world.client("sqs").send_message(**message)
    load.finish()
    tables.restore_the_present(world)
    world.settle()
    print(f"all is kept: {len(load.objects)} objects and {len(load.transfers)} transfers; {load.interrupted} writes found no server or failed")


def main() -> None:
    folder = Path(tempfile.mkdtemp(prefix="upgrade-"))
    world = World(folder)
    others: list[Machine] = []
    try:
        play(world, others)
    except Exception:
        for log in sorted(folder.glob("*/log")):
            print(f"--- {log}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
        raise
    finally:
        for machine in world.machines + others:
            machine.kill()
    shutil.rmtree(folder)


main()
