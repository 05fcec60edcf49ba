"""Pairs that meet bad input. The arguments name the stories."""

import base64
import contextlib
import datetime
import hashlib
import secrets
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

from harness.sigv4 import Identity
from suites.operate.operator_model.machine import eventually, expect

from .client import Client, Refused, texts
from .ledger import ROOT, Fact, describe
from .pair import Pair, two_sites
from .round import Round, lost
from .site import Shape, Site
from .survey import RESCUED, Survey
from .work import TRAFFIC_BUCKET, Work

DAY_MS = 86_400_000
CUSTOMER_KEY = {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": base64.b64encode(bytes(32)).decode(),
    "x-amz-server-side-encryption-customer-key-md5": base64.b64encode(hashlib.md5(bytes(32)).digest()).decode(),
}


def paired(pair: Pair) -> Round:
    pair.found()
    round = Round(pair, seed=0)
    pair.add()
    round.settle()
    return round


def write_some(work: Work) -> None:
    work.put(work.create_bucket(), size=9_000)
    work.put(TRAFFIC_BUCKET, "again", size=100)
    work.put_item(work.create_table())
    work.transfer()
    work.revoke_key()
    work.create_key()


def wrong_pairings(pair: Pair) -> None:
    """Each is refused and changes nothing. The empty cluster and the primary both begin in the format of release 0.3."""
    full = pair.primary
    empty = pair.standby
    for site in (full, empty):
        site.machines[0].flags = ("--speaks=3",)
    pair.found()
    add = pair.add_command(full, empty, pair.key_file(empty))
    for site in (full, empty):
        site.restart()
        full.refuses(*add, saying="upgrade finalize")
        site.ask("upgrade", "finalize")
        site.ask("one-address", "on")
    round = Round(pair, seed=0)

    empty.ask("operator", "remove", "--root")
    full.refuses(*add, saying="operator add --root")
    empty.ask("operator", "add", "--root")
    own_key = pair.key_file(full)
    swapped = empty.run(*pair.add_command(empty, full, own_key))
    assert swapped.returncode == 1 and "not empty" in swapped.stderr and "keys stop working" not in swapped.stderr, swapped
    full.refuses(*pair.add_command(full, full, own_key), saying="is this cluster")
    full.refuses(*pair.add_command(full, empty, own_key), saying="was not made the standby")
    # This address is not loopback. If the server did connect, it would reach the test's own line.
    for line in pair.lines.values():
        full.refuses(*[line.url.replace("127.0.0.1", "0.0.0.0") if word == line.url else word for word in add], saying="TLS")
    assert (full.pair(), empty.pair()) == (None, None)
    round.verify(full)

    for _ in range(2):
        full.ask(*add)
    round.settle()
    empty.refuses("site", "promote", "--yes", saying="primary answers")
    empty.refuses("site", "switchover", "--yes", saying="not the primary")
    full.refuses("site", "rejoin", "--yes", saying="is the primary")
    full.refuses("site", "promote", "--yes", saying="is the primary already")
    for order in ("switchover", "remove"):
        assert full.run("site", order).returncode == 1, "an order needs consent"
    write_some(round.work())
    round.settle()


def configured_keys(pair: Pair) -> None:
    """The key of the empty cluster opens nothing of the primary. That of the primary works at both sites, and says how it ends."""
    first = pair.primary
    added = pair.standby
    keys = {site: Identity(f"configured-{site.name}", f"the-secret-of-the-site-{site.name}") for site in pair.sites}
    for site, key in keys.items():
        site.machines[0].environment |= {"UNDERCROFT_ACCESS_KEY_ID": key.key_id, "UNDERCROFT_SECRET_ACCESS_KEY": key.secret}
    pair.found()
    root = Client(first, keys[first]).account()
    assert root and Client(added, keys[added]).account()
    pair.add()
    pair.catch_up()
    assert Client(added, keys[added]).account() is None
    assert Client(added, keys[first]).account() == root
    first.refuses("key", "delete", keys[first].key_id, saying="stays valid")

    pair.switch_over()
    pair.catch_up()
    assert [Client(site, keys[added]).account() for site in pair.sites] == [None, None]
    for order in ("disable", "delete"):
        done = added.run("key", order, keys[first].key_id)
        assert done.returncode == 0 and "works here again" in done.stderr, done
    added.ask("site", "remove", "--yes")
    added.restart()
    eventually(lambda: expect(f"{keys[added].key_id} has no effect" in added.logs(), added.logs()))
    assert Client(added, keys[added]).account() is None
    assert Client(added, added.new_key()).account() == root


def foreign_primaries(pair: Pair) -> None:
    """Another cluster with the standby's root key, and then an empty one at the primary's own address."""
    round = paired(pair)
    standby = pair.standby
    pair.primary.ask("operator", "add", "--root")
    pair.catch_up()
    root = round.ledger.roots[ROOT]
    key_file = pair.folder / "root.key"
    key_file.touch(0o600)
    key_file.write_text(f"{root.key_id}:{root.secret}")
    stranger = pair.new_site("C")
    stranger.found()
    stranger.refuses(*pair.add_command(stranger, standby, key_file), saying="paired")

    wiped = pair.primary
    wiped.kill()
    wiped.machines[0].pull(wiped.machines[0].drives[0])
    wiped.start()
    wiped.refuses(*pair.add_command(wiped, standby, key_file), saying="paired")
    eventually(lambda: expect("not a member" in str(standby.pair()["other"]["error"]), standby.pair()))
    round.verify(standby)

    # The guide's way to a new standby.
    standby.ask("site", "promote", "--yes")
    standby.ask("site", "remove", "--yes")
    pair.exchange_roles()
    write_some(round.work())
    pair.add()
    round.settle()


def expect_refusal_of_the_primary(round: Round) -> None:
    for site in (round.pair.standby, round.pair.primary):
        site.await_problem("went back in time")
    round.verify(round.pair.standby)


def restored_sites(pair: Pair) -> None:
    """A restored standby catches up by itself. A restored primary is refused, and the operator keeps the standby's data."""
    round = paired(pair)
    for site in (pair.standby, pair.primary):
        backup = site.home / "earlier.backup"
        site.ask("meta", "backup", backup)
        write_some(round.work())
        round.settle()
        site.stop()
        site.machines[0].attempt("meta", "restore", backup, "--yes")
        site.start()
        site.ask("meta", "reconcile", "--yes")
        if site is pair.standby:
            round.settle()
    expect_refusal_of_the_primary(round)
    pair.standby.ask("site", "promote", "--yes")
    pair.exchange_roles()
    pair.standby.ask("site", "rejoin", "--yes")
    round.settle()


@contextlib.contextmanager
def rolled_back(site: Site) -> Iterator[None]:
    """After the block, the site is killed, and starts from a snapshot of its disk from before the block."""
    (drive,) = site.machines[0].drives
    snapshot = site.home / "snapshot"
    site.stop()
    subprocess.run(["cp", "-a", "--sparse=always", drive, snapshot], check=True)
    site.start()
    yield
    site.kill()
    shutil.rmtree(drive)
    snapshot.rename(drive)
    site.start()


def rolled_back_standby(pair: Pair) -> None:
    """It loses writes as soon as it has confirmed them, and gets them again."""
    round = paired(pair)
    with rolled_back(pair.standby):
        write_some(round.work())
        pair.catch_up()
    round.settle()


def rolled_back_primary(pair: Pair) -> None:
    """Its disk returns to a snapshot. The operator accepts that, and the standby sets the later writes aside."""
    round = paired(pair)
    earlier = round.ledger.state()
    with rolled_back(pair.primary):
        write_some(round.work())
        round.settle()
    expect_refusal_of_the_primary(round)

    later = round.ledger.state()
    round.ledger.begin_again(earlier)
    pair.standby.ask("site", "rejoin", "--yes")
    round.settle()
    round.expect_kept("unsent", lost(later, earlier))
    for kept in pair.standby.ask("site", "kept")["kept"]:
        done = pair.standby.run("site", "discard", kept["name"], "--yes")
        assert kept["name"].startswith(RESCUED) and done.returncode == 0, (kept, done)
    eventually(lambda: expect(not (rescued := Survey(pair.standby, round.ledger).rescued), rescued))
    assert pair.standby.ask("site", "kept")["kept"] == []


def writes_after_a_rollback(pair: Pair) -> None:
    """The operator goes on with the standby's data, and the primary sets aside what it took after its rollback."""
    round = paired(pair)
    table = round.work().create_table()
    round.settle()
    with rolled_back(pair.primary):
        for _ in range(30):
            round.work().put_item(table, "sent")
        round.settle()
    sent = round.ledger.state()
    round.work().put_item(table, "unsent")
    unsent = lost(round.ledger.state(), sent)
    assert unsent, "the primary took no write"
    round.ledger.begin_again(sent)
    expect_refusal_of_the_primary(round)
    pair.standby.ask("site", "promote", "--yes")
    pair.exchange_roles()
    pair.standby.ask("site", "rejoin", "--yes")
    round.settle()
    round.expect_kept("unsent", unsent)


def ailing_standby(pair: Pair) -> None:
    """It hangs, is full, and is down. Each write of the primary must succeed at its first attempt."""
    round = paired(pair)
    work = Work(pair.primary, round.ledger, round.chance, is_patient=False)
    with pair.hanging():
        write_some(work)
        work.overflow_the_feed()
    round.settle()

    pair.standby.restart("--keep-free=1000TB")
    work.put(TRAFFIC_BUCKET, "large", size=200_000)
    written_at = time.monotonic()
    work.revoke_key()
    revoked = [Client(pair.standby, key) for fact, key in round.ledger.user_keys.items() if fact not in round.ledger.state()]
    eventually(lambda: expect(not any(it.account() for it in revoked), "a full standby holds a revocation back"))
    eventually(lambda: expect((it := pair.primary.pair())["missing"] or any(part["error"] for part in it["parts"]), it))
    asked_at = time.monotonic()
    status = pair.primary.pair()
    assert status["missing"] or asked_at - status["loss_ms"] / 1000 < written_at, status
    pair.standby.restart()
    round.settle()

    pair.standby.kill()
    write_some(work)
    work.overflow_the_feed()
    # A starting primary waits for its standby, but not without end.
    pair.primary.restart()
    write_some(round.work())
    pair.primary.await_problem("has been silent")
    pair.standby.start()
    round.settle()


def deletions(pair: Pair) -> None:
    round = paired(pair)
    work = round.work()
    bucket = work.create_bucket("doomed")
    table = work.create_table("doomed")
    for key in "abc":
        work.put(bucket, key, size=9_000)
        work.put_item(table, key)
    round.settle()
    before = round.ledger.state()
    work.delete_bucket(bucket)
    work.delete_table(table)
    round.settle()
    kept = pair.standby.ask("site", "kept")["kept"]
    assert sorted((it["kind"], it["name"], it["expires_at_ms"] - it["kept_at_ms"]) for it in kept) == [
        (kind, "doomed", 7 * DAY_MS) for kind in ("bucket", "table")
    ], kept
    round.expect_kept("deleted", lost(before, round.ledger.state()))

    # The primary's client may bypass a retention in governance mode. The standby keeps the version all the same.
    locked = work.create_bucket("locked-records")
    until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    lock = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": f"{until:%Y-%m-%dT%H:%M:%SZ}"}
    version = work.client().s3("PUT", f"{locked.holder}/record", b"record", lock).headers["x-amz-version-id"]
    pair.catch_up()
    work.client().s3("DELETE", f"{locked.holder}/record", headers={"x-amz-bypass-governance-retention": "true"}, versionId=version)
    round.settle()
    record = {Fact(ROOT, "version", locked.holder, "record"): describe(b"record", "")}
    round.expect_kept("unsent", record)

    pair.primary.ask("site", "set", "--keep-deleted=1s")
    eventually(lambda: expect(pair.standby.pair()["keep_deleted_secs"] == 1, "the standby has the former time"))
    bucket = work.create_bucket("brief")
    table = work.create_table("brief")
    round.settle()
    work.delete_bucket(bucket)
    work.delete_table(table)
    round.settle()
    eventually(lambda: expect("brief" not in str(kept := pair.standby.ask("site", "kept")), kept))
    round.expect_kept("unsent", record)


def things_that_stay(pair: Pair) -> None:
    """A switchover names them, and the way back finds them. These sites talk over TLS."""
    round = paired(pair)
    client = round.work().client()
    url = client.queues("CreateQueue", QueueName="jobs")["QueueUrl"]
    client.queues("SendMessage", QueueUrl=url, MessageBody="waiting")
    client.s3("PUT", "staying")
    client.s3("PUT", "staying", b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>", versioning="")
    (upload,) = texts(client.s3("POST", "staying/unfinished", uploads=""), "UploadId")
    client.s3("PUT", "staying/secret", b"secret", CUSTOMER_KEY)
    pair.primary.ask("snapshot", "create", "staying", "monday")
    pair.catch_up()

    done = pair.primary.run("site", "switchover", "--yes")
    assert done.returncode == 0 and all(words in done.stderr for words in ("message", "upload", "SSE-C", "snapshot")), done
    pair.exchange_roles()
    for site in pair.sites:
        eventually(lambda: expect("queue jobs" in str((it := site.pair())["waiting_at_standby"]), it))
    assert "These wait at the standby:" in pair.standby.run("site", "status").stdout
    try:
        client.queues("ReceiveMessage", QueueUrl=url)
        raise AssertionError("a standby hands out messages")
    except Refused:
        pass
    pair.catch_up()
    pair.switch_over()
    assert [it["Body"] for it in client.queues("ReceiveMessage", QueueUrl=url)["Messages"]] == ["waiting"]
    assert texts(client.s3("GET", "staying", uploads=""), "UploadId") == [upload]
    assert client.s3("GET", "staying/secret", headers=CUSTOMER_KEY).body == b"secret"
    assert "monday" in str(pair.primary.ask("snapshot", "list", "staying"))


def reused_number(pair: Pair) -> None:
    """A tenant leaves a backup and a recovered bucket at the standby, and a new one takes its number."""
    number = "111111111111"
    pair.found()
    pair.primary.ask("tenant", "create", number)
    key = pair.primary.new_key("--tenant", number)
    former = Client(pair.primary, key)
    former.s3("PUT", "salaries")
    former.s3("PUT", "salaries/ada", b"secret")
    keys = [{"AttributeName": "k", "KeyType": "HASH"}]
    attributes = [{"AttributeName": "k", "AttributeType": "S"}]
    former.tables("CreateTable", TableName="staff", KeySchema=keys, AttributeDefinitions=attributes, BillingMode="PAY_PER_REQUEST")
    former.tables("CreateBackup", TableName="staff", BackupName="monday")
    eventually(lambda: expect("AVAILABLE" in str(former.tables("ListBackups")), "the backup is not complete"))
    pair.add()
    pair.catch_up()
    pair.switch_over()

    former = Client(pair.primary, key)
    former.s3("DELETE", "salaries/ada")
    former.s3("DELETE", "salaries")
    former.tables("DeleteTable", TableName="staff")
    pair.catch_up()
    pair.standby.ask("site", "recover", "salaries")
    pair.primary.ask("key", "delete", key.key_id)
    # The successor waits for its own object, which needs the name of its KMS key.
    pair.cut()
    pair.primary.ask("tenant", "delete", number)
    pair.primary.ask("tenant", "create", number)
    key = pair.primary.new_key("--tenant", number)
    pair.primary.ask("kms", "create", "own", "--tenant", number)
    sealing = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "own"}
    Client(pair.primary, key).s3("PUT", "new")
    Client(pair.primary, key).s3("PUT", "new/sealed", b"own", sealing)
    pair.heal()
    successor = Client(pair.standby, key)
    pair.switch_over()
    assert successor.s3("GET", "new/sealed").body == b"own"

    def found() -> list[str]:
        backups = successor.tables("ListBackups")["BackupSummaries"]
        return texts(successor.s3("GET", ""), "Name") + [it["BackupName"] for it in backups]

    assert found() == ["new"], found()
    for name in ("salaries", "monday"):
        pair.primary.ask("site", "recover", name)
    assert found() == ["new", "salaries", "monday"], found()
    assert successor.s3("GET", "salaries/ada").body == b"secret"


def after_a_theft(pair: Pair) -> None:
    """Both sites get shares, new keys and a new secret. A failover then needs nothing from the lost site."""
    for site in pair.sites:
        unlock = site.home / "unlock"
        unlock.touch(0o600)
        unlock.write_text(secrets.token_hex(32))
        site.machines[0].environment["UNDERCROFT_UNLOCK_FILE"] = str(unlock)
    round = paired(pair)
    write_some(round.work())
    for site in (pair.primary, pair.standby):
        site.ask("key", "rotate", "--all")
        site.ask("key", "save", pair.folder / f"keyring-{site.name}")
        eventually(lambda: expect(not (rotations := site.ask("key", "rotations")), rotations))
        eventually(lambda: expect((shares := site.ask("key", "shares", "status"))["state"] == "on", shares))
    assert "the secret of the pair" in str(pair.primary.ask("key", "exposed"))
    round.settle()

    secret = pair.folder / "secret"
    secret.write_text("short")
    pair.standby.refuses("site", "rekey", secret, saying="32 random characters")
    secret.write_text(secrets.token_hex(32) + "\n")
    pair.standby.ask("site", "rekey", secret)
    pair.standby.refuses("site", "rekey", secret, saying="already has that secret")
    write_some(round.work())
    eventually(lambda: expect((status := pair.primary.pair())["other"]["error"], status))
    # As an editor on Windows saves it.
    secret.write_text(f"\ufeff{secret.read_text().strip()}\r\n")
    pair.primary.ask("site", "rekey", secret)
    round.settle()

    pair.primary.kill()
    pair.standby.kill()
    pair.standby.start()
    pair.standby.ask("site", "promote", "--yes")
    round.verify(pair.standby)


STORIES: dict[str, Callable[[Pair], None]] = {
    story.__name__: story
    for story in (
        wrong_pairings,
        configured_keys,
        foreign_primaries,
        restored_sites,
        rolled_back_primary,
        rolled_back_standby,
        writes_after_a_rollback,
        ailing_standby,
        deletions,
        things_that_stay,
        reused_number,
        after_a_theft,
    )
}

if __name__ == "__main__":
    for name in sys.argv[1:] or STORIES:
        print(name, flush=True)
        with two_sites(Shape(has_tls=STORIES[name] is things_that_stay)) as sites:
            STORIES[name](sites)
