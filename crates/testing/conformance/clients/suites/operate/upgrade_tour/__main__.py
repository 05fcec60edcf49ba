"""Follows docs/operate/upgrade.md. A failure prints the end of each machine's log."""

import argparse
import os
import shutil
import sys
import tempfile
from pathlib import Path

from suites.operate.operator_model.machine import BINARY, FORMER_BINARY, Machine, eventually

from .access import Audit, Console, Identities, Upkeep
from .buckets import CustomerKeys, Feeds, Functions, Locks, Quotas, Settings, Snapshots, Tiers, Uploads, Versions
from .load import Load
from .sessions import Sessions, ldap_settings
from .tables import Tables
from .world import World, refusal

PLAIN_FEATURES = (Versions, Uploads, CustomerKeys, Locks, Settings, Snapshots, Functions, Quotas, Identities, Sessions, Console, Audit, Upkeep)


def restart(world: World, machine: Machine, is_former: bool) -> None:
    world.settle()
    eventually(lambda: machine.attempt("node", "ok-to-stop"))
    machine.stop()
    machine.is_former = is_former
    machine.start()


def play(world: World, others: list[Machine]) -> None:
    world.found()
    tiers = Tiers(world)
    feeds = Feeds(world)
    others.append(feeds.site.machine)
    tables = Tables(world)
    features = [tiers, feeds, tables, *(feature(world) for feature in PLAIN_FEATURES)]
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
    assert world.ask("upgrade", "finalize")["cluster"] == 5
    use_all("final", world.machines[1])
    world.client("sqs").send_message(**message)
    load.finish()
    tables.restore_the_present(world)
    world.settle()
    print(f"all is kept: {len(load.objects)} objects and {len(load.transfers)} transfers; {load.interrupted} writes found no server or failed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ldap-url", required=True, metavar="URL", help="the directory of tests/sts.rs")
    parser.add_argument("--ldap-certificate", required=True, metavar="FILE", help="its certificate NAME.pem, whose key is NAME.key")
    parser.add_argument("--database", metavar="URL", help="an empty database for the metadata; default: the embedded store")
    options = parser.parse_args()
    if FORMER_BINARY == BINARY:
        print("this build plays both releases; set UC_FORMER_BINARY to the program of the former release")
    folder = Path(tempfile.mkdtemp(prefix="upgrade-"))
    # The OIDC provider uses the directory's certificate, and writes its signing key to the working directory.
    os.environ["UC_CERTIFICATE"] = options.ldap_certificate
    os.chdir(folder)
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    settings = ldap_settings(folder, options.ldap_url, options.ldap_certificate)
    if options.database:
        settings["UNDERCROFT_METADATA"] = options.database
    world = World(folder, settings)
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
