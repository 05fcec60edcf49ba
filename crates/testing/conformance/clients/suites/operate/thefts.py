"""Shares of the keyring, and what a thief gets. The first argument names the story."""

import base64
import json
import random
import secrets
import shutil
import sys
import tempfile
import threading
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from suites.operate.operator_model import steps
from suites.operate.operator_model.cluster import Cluster, Shape
from suites.operate.operator_model.machine import Machine, eventually, expect

SHARE_FILE = "meta/keyring.shares.json"
EXPOSED = "a stolen drive opens"
# What a story has started, and what must therefore be killed at its end.
MACHINES: list[Machine] = []
CLUSTERS: list[Cluster] = []


def found(folder: Path, shape: str) -> Cluster:
    """Its operator follows the advice of `status`, and so saves the keyring."""
    cluster = Cluster(folder, Shape.parse(shape), random.Random(0))
    CLUSTERS.append(cluster)
    cluster.found()
    return cluster


def await_shares(machine: Machine, state: str = "on", above_epoch: int = -1) -> Any:
    def has_state() -> Any:
        shares = machine.ask("key", "shares", "status")
        expect(shares["state"] == state and shares.get("epoch", 0) > above_epoch, shares)
        return shares

    return eventually(has_state)


def await_status(machine: Machine, words: str) -> None:
    eventually(lambda: expect(words in (said := "".join(outputs(machine, "status"))), said))


def outputs(machine: Machine, *command: object) -> tuple[str, str]:
    done = machine.run(*command)
    return done.stdout, done.stderr


def refused(machine: Machine, words: str, *command: object) -> None:
    done = machine.run(*command)
    assert done.returncode != 0 and words in done.stdout + done.stderr, done


def save(cluster: Cluster) -> Path:
    file = cluster.new_file("keyring")
    cluster.any().ask("key", "save", file)
    return file


def secrets_of(cluster: Cluster, keyring: Path) -> list[bytes]:
    """The keyring's keys in each usual form, and the secrets that they protect."""
    keys = [bytes.fromhex(entry["key"]) for entry in json.loads(keyring.read_text())["keys"]]
    forms = [form for key in keys for form in (key, key.hex().encode(), base64.b64encode(key)[:40])]
    texts = [cluster.ledger.key[1]]
    for machine in cluster.running():
        texts += [machine.attempt("secret", name).strip() for name in ("access-key", "admin-token")]
    assert len(keys) >= 2 and all(len(text) >= 20 for text in texts)
    return forms + [text.encode() for text in texts]


def files_with(wanted: list[bytes], drives: Iterable[Path]) -> list[Path]:
    def has_one(path: Path) -> bool:
        try:
            content = path.read_bytes()
        except (FileNotFoundError, IsADirectoryError):
            return False
        return any(secret in content for secret in wanted)

    return [path for drive in drives for path in drive.rglob("*") if path.is_file() and has_one(path)]


def await_no_secret(cluster: Cluster, keyring: Path) -> None:
    wanted = secrets_of(cluster, keyring)
    drives = [drive for machine in cluster.running() for drive in machine.drives]
    eventually(lambda: expect(not (files := files_with(wanted, drives)), files))


def loot(folder: Path, drives: list[Path]) -> Machine:
    """A machine of the thief, with copies of the drives."""
    thief = Machine(folder, 0, set(), "")
    MACHINES.append(thief)
    for drive in drives:
        thief.drives.append(shutil.copytree(drive, folder / drive.name, ignore=shutil.ignore_patterns("*.sock")))
    return thief


def assert_opens_nothing(thief: Machine, backup: Path, keyring: Path) -> None:
    """Even beside a backup, which has all records."""
    assert thief.run("secret", "credentials").returncode != 0
    old_drives = [word for drive in thief.drives for word in ("--old-drive", drive)]
    drill = ["recover", backup, "--drill", thief.home, *old_drives, "--json"]
    desk = Machine(thief.home / "desk", 1, set(), "")
    refused(desk, "--saved-keyring", *drill)
    # The same files do give the items to the owner of the keyring.
    assert json.loads(desk.run(*drill, "--saved-keyring", keyring).stdout)["items"] > 0


def power_cut(cluster: Cluster) -> None:
    cluster.kill_all()
    cluster.start_all()
    cluster.use()


def stolen_machine(folder: Path) -> None:
    cluster = found(folder, "2,1,1,1")
    stolen, *others = cluster.machines
    shares = await_shares(stolen)
    assert (shares["opened_by"], len(shares["holders"])) == ("two_machines", 4) and "warning" not in shares, shares
    keyring = save(cluster)
    await_no_secret(cluster, keyring)
    power_cut(cluster)
    cluster.settle()
    backup = cluster.new_file("backup")
    cluster.any().ask("meta", "backup", backup)
    token = stolen.ask("token", "create")["token"]
    stolen_id = cluster.node_id(stolen)
    authority = stolen.ask("ca", "status")["fingerprint"]
    stolen.kill()
    MACHINES.append(stolen)
    cluster.machines = others
    assert_opens_nothing(loot(folder / "thief", stolen.drives), backup, keyring)

    operator = others[0]
    refused(operator, "is banned, but", "node", "stolen", stolen_id, "--save", "/dev/null/keyring")
    new_keyring = cluster.new_file("keyring")
    report = operator.ask("node", "stolen", stolen_id, "--save", new_keyring)
    assert report["node"]["state"] == "banned" and report["authority"]["fingerprint"] != authority, report
    assert [key["id"] for key in report["exposed"]["access_keys"]] == [cluster.ledger.key[0]], report
    assert report["shares"]["epoch"] > shares["epoch"] and len(report["shares"]["holders"]) == 3, report
    refused(operator, "stale", "key", "save", "--existing", keyring)
    later = operator.ask("key", "create", "--root")["access_key_id"]
    listed = operator.attempt("key", "exposed")
    assert cluster.ledger.key[0] in listed and later not in listed and "admin token" in listed, listed

    # The thief has a route to the cluster.
    stolen.spawn()
    assert stolen.process and stolen.process.wait(120) != 0 and "or banned" in stolen.said()
    assert "unlocked" not in stolen.said()
    newcomer = Machine(folder / "newcomer", 1, {"url"}, "")
    assert newcomer.run("join", "--token", token, *newcomer.reach()).returncode != 0
    assert len(operator.ask("node", "list")) == 4

    eventually(lambda: expect(not (rotations := operator.ask("key", "rotations")), rotations))
    power_cut(cluster)
    await_no_secret(cluster, new_keyring)
    # The old keyring opens no later backup.
    later_backup = cluster.new_file("backup")
    operator.ask("meta", "backup", later_backup)
    refused(newcomer, "does not open this backup", "recover", later_backup, "--drill", folder, "--saved-keyring", keyring)


def one_of_three(folder: Path) -> None:
    """The smallest cluster loses a machine, and then restores a backup from before the theft."""
    cluster = found(folder, "2,2,2")
    *others, stolen = cluster.machines
    assert await_shares(stolen)["opened_by"] == "two_machines"
    keyring = save(cluster)
    await_no_secret(cluster, keyring)
    steps.backup(cluster)
    assert cluster.backup
    stolen_id = cluster.node_id(stolen)
    wanted = secrets_of(cluster, keyring)
    stolen.kill()
    MACHINES.append(stolen)
    cluster.machines = others
    assert not files_with(wanted, stolen.drives)
    assert_opens_nothing(loot(folder / "thief", stolen.drives), cluster.backup.file, keyring)

    operator = others[0]
    # A wrong id must not stop the cluster.
    for machine, words in zip(others, ("is this machine", "no majority of the metadata without"), strict=True):
        refused(operator, words, "node", "stolen", cluster.node_id(machine), "--save", folder / "unsaved")
    later_keyring = cluster.new_file("keyring")
    operator.ask("node", "stolen", stolen_id, "--save", later_keyring)
    stolen.spawn()
    assert stolen.process and stolen.process.wait(120) != 0 and "or banned" in stolen.said()
    assert "unlocked" not in stolen.said()

    cluster.kill_all()
    operator.attempt("meta", "restore", cluster.backup.file, "--yes")
    cluster.start_all()
    await_status(operator, "keys from before `key rotate --all` are in use")

    def has_new_keys() -> None:
        operator.attempt("key", "save", cluster.new_file("keyring"))
        expect(operator.ask("key", "exposed")["new_keys_at_ms"], "the stolen keys are in use")

    eventually(has_new_keys)
    refused(operator, "stale", "key", "save", "--existing", keyring)
    cluster.ledger.verify(operator)

    # A site that is rebuilt with the stolen keyring learns of the theft from the later copy.
    cluster.kill_all()
    rebuilt = Machine(folder / "rebuilt", 1, set(), "")
    MACHINES.append(rebuilt)
    rebuilt.attempt("recover", cluster.backup.file, "--saved-keyring", keyring, "--yes")
    rebuilt.start()
    refused(rebuilt, "from after a theft", "key", "save", "--existing", later_keyring)
    await_status(rebuilt, "key save FILE")
    rebuilt.ask("key", "save", cluster.new_file("keyring"))
    eventually(lambda: expect(rebuilt.ask("key", "exposed")["new_keys_at_ms"], "the stolen keys are in use"))


def absent_machines(folder: Path) -> None:
    """Neither a machine that is off nor one that has lost its only drive may keep a thief's access open unnoticed."""
    cluster = found(folder, "1,1,1,1,1")
    await_shares(cluster.machines[0])
    *others, off, stolen = cluster.machines
    operator = others[0]
    off_id, stolen_id = cluster.node_id(off), cluster.node_id(stolen)
    drive = cluster.listed(stolen.drives[0])["id"]
    stolen.kill()
    MACHINES.append(stolen)
    cluster.machines = [*others, off]
    operator.ask("drive", "remove", drive, "--forced")
    await_status(operator, f"a removed drive has the key of machine {stolen_id}")
    known_to_thief = await_shares(operator)["epoch"]
    eventually(lambda: operator.attempt("node", "ok-to-stop", off_id))
    operator.ask("node", "disable", off_id)
    off.kill()

    report = operator.ask("node", "stolen", stolen_id, "--save", cluster.new_file("keyring"))
    assert report["shares"]["state"] == "changing" and "warning" not in report["shares"], report
    for machine in others:
        epochs = json.loads((machine.drives[0] / SHARE_FILE).read_text())["file"]["epochs"]
        (former,) = (kept for kept in epochs if kept["epoch"]["number"] == known_to_thief)
        assert "file_key" not in former, machine.name
    power_cut(cluster)
    operator.ask("node", "enable", off_id)
    await_shares(operator)


def restore_after_ban(folder: Path) -> None:
    cluster = found(folder, "1,1,1,1")
    *others, banned = cluster.machines
    epoch = await_shares(banned)["epoch"]
    steps.backup(cluster)
    banned_id = cluster.node_id(banned)
    banned.kill()
    MACHINES.append(banned)
    cluster.machines = others
    operator = others[0]
    operator.ask("node", "ban", banned_id)
    epoch = await_shares(operator, above_epoch=epoch)["epoch"]
    generation = operator.ask("ca", "status")["generation"]

    assert cluster.backup
    cluster.kill_all()
    operator.attempt("meta", "restore", cluster.backup.file, "--yes")
    banned.spawn()
    cluster.start_all()
    shares = await_shares(operator, above_epoch=epoch)
    assert f"machine/{banned_id}" not in str(shares), shares
    assert [node["state"] for node in operator.ask("node", "list") if node["id"] == banned_id] == ["banned"]
    eventually(lambda: expect(operator.ask("ca", "status")["generation"] > generation, "the former authority is back"))
    assert banned.process and banned.process.wait(120) != 0
    assert "Admin endpoint" not in banned.said()
    cluster.ledger.verify(operator)


def authority(folder: Path) -> None:
    cluster = found(folder, "1,1,1")
    first, second, off = cluster.machines
    await_shares(first)
    off_id = cluster.node_id(off)
    token = first.ask("token", "create")["token"]
    off.kill()
    for generation, machine in enumerate((first, second), 1):
        status = machine.ask("ca", "rotate")
        assert (status["generation"], status["renewing"], status["offline"]) == (generation, [], [off_id]), status
        cluster.use()
    newcomer = Machine(folder / "newcomer", 1, {"url"}, "")
    assert newcomer.run("join", "--token", token, *newcomer.reach()).returncode != 0
    assert all(listed["used_by"] for listed in first.ask("token", "list"))

    # The machine that has missed both rotations is needed for the majority, and for the second share.
    first.kill()
    second.kill()
    second.spawn()
    off.start()
    second.await_banner()
    cluster.use()
    first.start()
    eventually(lambda: expect(not (status := first.ask("ca", "status"))["renewing"] and not status["offline"], status))
    cluster.join(1)
    cluster.settle()
    assert len(await_shares(first)["holders"]) == 4


def one_server(folder: Path) -> None:
    cluster = found(folder, "3")
    (server,) = cluster.machines
    shares = await_shares(server)
    # The drives of a test are folders of one disk.
    assert shares["opened_by"] == "one_machine" and "has two shares" in shares["warning"], shares
    keyring = save(cluster)
    await_no_secret(cluster, keyring)
    assert EXPOSED not in str(server.status())
    backup = cluster.new_file("backup")
    server.ask("meta", "backup", backup)
    credentials = server.attempt("secret", "credentials")
    server.stop()
    assert server.attempt("secret", "credentials") == credentials
    server.attempt("check")
    for drive in server.drives:
        assert_opens_nothing(loot(folder / f"thief-of-{drive.name}", [drive]), backup, keyring)
    two_drives = [word for drive in server.drives[1:] for word in ("--old-drive", drive)]
    desk = Machine(folder / "desk", 1, set(), "")
    assert json.loads(desk.attempt("recover", backup, "--drill", folder, *two_drives, "--json"))["missing"] == []

    for drive in server.drives:
        disk = server.pull(drive)
        server.start()
        cluster.ledger.verify(server)
        server.kill()
        drive.rmdir()
        disk.rename(drive)

    damaged, lost, _ = (drive / SHARE_FILE for drive in server.drives)
    content = bytearray(damaged.read_bytes())
    content[len(content) // 2] ^= 1
    damaged.write_bytes(content)
    refused(server, str(damaged), "check")
    server.start()
    await_status(server, f"the share in {damaged} was damaged")
    server.kill()
    lost.unlink()
    server.start()
    eventually(lambda: expect(lost.exists(), "the share stays lost"))
    missing = [cluster.listed(drive)["id"] for drive in server.drives[:2]]
    server.stop()

    damaged.unlink()
    lost.unlink()
    unchecked = server.run("check")
    assert unchecked.returncode == 3 and "--keyring" in unchecked.stdout + unchecked.stderr, unchecked
    server.attempt("check", "--keyring", keyring)
    server.spawn()
    await_status(server, "locked")
    assert all(drive in "".join(outputs(server, "status")) for drive in missing)
    other = folder / "other-keyring"
    other.write_text(keyring.read_text().replace(json.loads(keyring.read_text())["keys"][0]["key"], "0" * 64))
    eventually(lambda: expect("does not open" in (said := "".join(outputs(server, "key", "unlock", other))), said))
    assert not damaged.exists() and not lost.exists()
    server.attempt("key", "unlock", keyring)
    server.await_banner()
    await_shares(server)
    power_cut(cluster)

    server.attempt("key", "shares", "off")
    await_status(server, EXPOSED)
    assert len(files_with(secrets_of(cluster, keyring)[:2], server.drives)) >= 3
    power_cut(cluster)
    assert not any((drive / SHARE_FILE).exists() for drive in server.drives)
    server.attempt("key", "shares", "on")
    await_no_secret(cluster, keyring)

    # Shares make the saved copy the last resort, so new keys wait for it.
    server.attempt("key", "rotate", "--keyring")
    assert "key save" in server.attempt("key", "rotations")
    keyring = save(cluster)
    eventually(lambda: expect(not (rotations := server.ask("key", "rotations")), rotations))
    power_cut(cluster)
    await_no_secret(cluster, keyring)


def unlock_file(folder: Path) -> None:
    cluster = found(folder, "1")
    (server,) = cluster.machines
    assert EXPOSED in str(server.status())
    refused(server, "--unlock-file", "key", "shares", "on")
    server.stop()
    file = folder / "unlock"
    secret = secrets.token_hex(32)
    file.write_text(secret + "\n")
    file.chmod(0o600)
    server.environment["UNDERCROFT_UNLOCK_FILE"] = str(file)
    server.start()
    assert "has two shares" in await_shares(server)["warning"]
    keyring = save(cluster)
    await_no_secret(cluster, keyring)
    assert not files_with([secret.encode()], server.drives)
    backup = cluster.new_file("backup")
    server.ask("meta", "backup", backup)
    power_cut(cluster)
    server.stop()
    server.attempt("check")
    file.write_text(secrets.token_hex(32))
    assert_opens_nothing(loot(folder / "thief", server.drives), backup, keyring)

    server.spawn()
    await_status(server, "locked")
    # As an editor on Windows saves it.
    file.write_text(f"\ufeff{secret}\r\n")
    server.await_banner()
    cluster.use()


def upgrade(folder: Path) -> None:
    cluster = found(folder, "1,2,1+former+format4")
    first = cluster.machines[0]
    assert steps.upgrade(cluster)
    await_status(first, EXPOSED)
    keyring = save(cluster)
    assert first.ask("key", "shares", "status")["state"] == "off"
    has_ended = threading.Event()
    failures: list[BaseException] = []

    def write() -> None:
        try:
            while not has_ended.is_set():
                cluster.ledger.write(cluster.machines[1], 1)
        except AssertionError as failure:
            failures.append(failure)

    writer = threading.Thread(target=write, daemon=True)
    before = len(cluster.ledger.objects)
    writer.start()
    assert first.ask("key", "shares", "on")["opened_by"] == "two_machines"
    first.ask("ca", "rotate")
    has_ended.set()
    writer.join()
    assert not failures and len(cluster.ledger.objects) > before, failures
    await_no_secret(cluster, keyring)
    power_cut(cluster)


STORIES = [stolen_machine, one_of_three, absent_machines, restore_after_ban, authority, one_server, unlock_file, upgrade]


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        try:
            {story.__name__: story for story in STORIES}[sys.argv[1]](folder)
        except Exception:
            for log in sorted(folder.glob("*/log")):
                print(f"--- {log}\n{log.read_text(errors='replace')[-3000:]}")
            raise
        finally:
            for machine in MACHINES + [machine for cluster in CLUSTERS for machine in cluster.machines]:
                machine.kill()


main()
