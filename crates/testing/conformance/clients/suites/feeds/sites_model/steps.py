"""The requests of clients, the accidents, and the recipes of the manual."""

import dataclasses
import json
import time
from collections.abc import Callable

from harness import sigv4
from suites.operate.operator_model.machine import eventually, expect

from . import checks
from .features import TAGS, Features, Past
from .ledger import OTHER, SHORT_LIVED_BYTES, Fate, Retention, Version
from .line import Refusal
from .round import Round
from .site import SHORT_FEED_ENTRIES

Step = Callable[[Round], None]

CHANCE_S = 4
RULES = f"""<LifecycleConfiguration>
<Rule><ID>short-lived</ID><Status>Enabled</Status>
  <Filter><And>
    <ObjectSizeGreaterThan>{SHORT_LIVED_BYTES - 1}</ObjectSizeGreaterThan>
    <ObjectSizeLessThan>{SHORT_LIVED_BYTES + 1}</ObjectSizeLessThan>
  </And></Filter>
  <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>
  <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>
</Rule>
<Rule><ID>markers</ID><Status>Enabled</Status><Filter/>
  <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>
  <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>
</Rule>
</LifecycleConfiguration>"""


def give_a_chance(has_happened: Callable[[], object]) -> None:
    """Waits briefly for an order of events that is worth testing, but that no server owes."""
    end = time.monotonic() + CHANCE_S
    while not has_happened() and time.monotonic() < end:
        time.sleep(0.1)


def burst(round: Round) -> range:
    """More changes than A's link sends at once."""
    return range(10 if round.sites["A"].has_small_windows else 34)


def any_site(round: Round) -> str:
    return round.chance.choice(round.writers + round.ledger.senders)


def any_version(round: Round, site: str, suits: Callable[[Version], object]) -> Version | None:
    held = [it for it in round.ledger.versions if it.copies[site].is_certain and it.name.key in round.keys]
    return round.chance.choice([it for it in held if suits(it)] or [None])


def put(round: Round) -> None:
    round.put(any_site(round), round.chance.choice(round.keys), round.awkward_content())


def upload_and_copy(round: Round) -> None:
    source = round.put_in_parts(any_site(round), round.chance.choice(round.keys), round.content(9_000))
    if round.chance.random() < 0.3:
        round.copy_with_checksum(source, round.new_key("copies"))


def mark(round: Round) -> None:
    round.mark(any_site(round), round.chance.choice(round.keys))


def remove(round: Round) -> None:
    site = any_site(round)
    if version := any_version(round, site, lambda _: True):
        round.remove(site, version)


def tag(round: Round) -> None:
    site = any_site(round)
    if version := any_version(round, site, lambda it: it.content):
        round.tag(site, version, round.chance.choice([*TAGS, None]))


def lock(round: Round) -> None:
    site = "A" if round.features.default_retention else any_site(round)
    version = any_version(round, site, lambda it: it.content and it.writer == site and not it.is_removed)
    if not version:
        return
    bucket = round.buckets[site]
    if version.copies[site].retention or round.chance.random() < 0.2:
        round.note(f"  {site} puts a legal hold on the {version}")
        hold = b"<LegalHold><Status>ON</Status></LegalHold>"
        bucket.send("PUT", version.name.key, hold, legal_hold="", versionId=version.name.id)
        for copy in round.ledger.changed_copies(site, version):
            copy.has_legal_hold = True
        return
    mode = round.chance.choice(["GOVERNANCE", "COMPLIANCE"])
    until = f"{sigv4.utc_now(round.chance.choice([30, 30, 120]) * 86_400):%Y-%m-%dT%H:%M:%S}"
    document = f"<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}Z</RetainUntilDate></Retention>"
    answer = bucket.attempt("PUT", version.name.key, document.encode(), retention="", versionId=version.name.id)
    round.note(f"  {site} retains the {version}: {mode} until {until}: {answer.status}")
    # B's longer default may have come back with a change that was made there.
    if answer.status == 403 and round.features.default_retention:
        return
    assert answer.status == 200, answer
    for copy in round.ledger.changed_copies(site, version):
        copy.retention = Retention(mode, until)


def cut_line(round: Round) -> None:
    site = round.chance.choice(round.ledger.senders)
    round.note(f"  from {site}")
    round.lines[site].is_cut = True


def lose_answers(round: Round) -> None:
    round.lines[round.chance.choice(round.ledger.senders)].answers_to_lose = 3


def change_on_both_sites(round: Round) -> None:
    """Each site tags or removes one version before the other's change arrives."""
    checks.settle(round)
    version = any_version(round, "A", lambda it: it.content and it.copies["B"].is_certain)
    if not version:
        return
    for line in round.lines.values():
        line.is_cut = True
    for site in round.chance.sample(round.writers, 2):
        if round.chance.random() < 0.3:
            round.remove(site, version)
        else:
            round.tag(site, version, site)


def overflow_feed(round: Round) -> None:
    site = round.chance.choice(round.ledger.senders)
    if not round.sites[site].servers.has_short_feeds:
        return
    round.lines[site].is_cut = True
    for step in (put, remove, tag, mark):
        step(round)
    version = round.put(site, round.new_key("retagged"), round.content())
    for number in range(SHORT_FEED_ENTRIES + 10):
        round.tag(site, version, str(number))
    give_a_chance(lambda: round.link(site)["dropped"])


def apply_rules(round: Round, site: str) -> None:
    round.note(f"  {site} applies its lifecycle rules")
    round.ledger.expire(site)
    bucket = round.buckets[site]
    bucket.configure("lifecycle", RULES)
    if bucket.site.servers.has_short_days:
        # The abort of this upload shows that a day has passed, and a scan after it.
        bucket.send("POST", "hourglass", uploads="")
        eventually(lambda: expect(b"<Upload>" not in bucket.send("GET", uploads="").body, "3: lifecycle does not run"))
    else:
        bucket.site.scan_for_expiry()
    bucket.send("DELETE", lifecycle="")


def expire(round: Round) -> None:
    apply_rules(round, round.chance.choice(round.writers))


def fail_over(round: Round) -> None:
    """Clients overwrite an object on one site, while the other one, cut off, expires it."""
    site = round.chance.choice(round.ledger.senders)
    key = round.chance.choice(round.keys)
    round.put(round.chance.choice(round.ledger.senders), key, round.content(SHORT_LIVED_BYTES))
    checks.settle(round)
    for line in round.lines.values():
        line.is_cut = True
    round.put(site, key, round.content())
    apply_rules(round, OTHER[site])
    checks.settle(round)


def snapshot(round: Round) -> None:
    checks.settle(round)
    name = f"snapshot-{len(round.snapshots)}"
    round.sites["A"].admin("POST", f"/v1/buckets/{round.name}/snapshots", name=name)
    # The ledger has just confirmed these answers. Only the retry of a parked change may alter one meanwhile.
    unsure = {it.name.key for it in round.ledger.versions if it.copies["A"].fate in (Fate.EITHER, Fate.HELD_OR_FAILED)}
    round.snapshots[name] = {key: round.buckets["A"].read(key) for key in round.keys if key not in unsure}


def send_failed_again(round: Round) -> None:
    """An obstacle is gone. A link retries by itself, but only `--small-feeds` makes it do so soon."""
    round.lines["A"].heal()
    if not round.sites["A"].has_small_windows and checks.await_link(round, "A")["failed"]:
        round.resync("A")
    checks.settle(round)


def fill_quota(round: Round) -> None:
    line = round.lines["A"]
    line.heal()
    round.sites["B"].admin("POST", f"/v1/buckets/{round.name}/quota", size=0)
    key = round.put("A", round.new_key("quota"), round.content(SHORT_LIVED_BYTES)).name.key
    refused = round.buckets["B"].attempt("PUT", "in/above the quota", b"refused")
    assert refused.code() == "QuotaExceeded", refused
    give_a_chance(lambda: key in line.written_keys)
    checks.check_completed(round)
    if round.features.lifecycle:
        round.put("A", key, round.content())
        apply_rules(round, "A")
    round.sites["B"].admin("DELETE", f"/v1/buckets/{round.name}/quota")
    send_failed_again(round)


def deny_deletes(round: Round) -> None:
    checks.settle(round)
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:ReplicateDelete"}
    deny["Resource"] = f"arn:aws:s3:::{round.name}/*"
    round.buckets["B"].configure("policy", json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    if version := any_version(round, "A", lambda _: True):
        round.remove("A", version)
    for _ in burst(round):
        round.mark("A", round.new_key("denied"))
    checks.check_fresh_object(round, "A")
    round.buckets["B"].send("DELETE", policy="")
    send_failed_again(round)


def fail_some_keys(round: Round) -> None:
    """The target answers 503 for some keys only, as when one set of its drives is offline."""
    checks.settle(round)
    with round.lines["A"].refusing(Refusal(503, "ServiceUnavailable", lambda it: it.key.startswith("in/offline/"))):
        for _ in burst(round):
            round.put("A", round.new_key("offline"), round.content())
        checks.check_fresh_object(round, "A")
        checks.check_completed(round)
    send_failed_again(round)


def resync(round: Round) -> None:
    round.resync(round.chance.choice(round.ledger.senders))


def replace_key(round: Round) -> None:
    round.lines["A"].heal()
    round.buckets["B"] = dataclasses.replace(round.buckets["B"], identity=round.sites["B"].new_key())
    round.add_link("A", replace=True)


def remove_and_add_link(round: Round) -> None:
    """In between, an object gets other headers with the same bytes."""
    key = round.chance.choice(round.keys)
    content = round.content()
    round.put("A", key, content)
    checks.settle(round)
    round.remove_link("A")
    round.put("A", key, dataclasses.replace(content, media_type="text/rewritten"))
    round.add_link("A", **round.link_options())
    checks.settle(round)


def lose_target_bucket(round: Round) -> None:
    """A client deletes B's bucket by force, and the operator has it filled again."""
    checks.settle(round)
    sends_back = "B" in round.ledger.senders
    force = {"x-minio-force-delete": "true"}
    answer = round.buckets["B"].attempt("DELETE", headers=force)
    if answer.status != 204:
        assert sends_back, answer
        checks.settle(round)
        round.remove_link("B")
        round.buckets["B"].send("DELETE", headers=force)
    round.ledger.refill("B")
    round.kept_objects.clear()
    round.add_link("A", replace=True)
    if sends_back:
        round.add_link("B", **round.link_options())
    checks.settle(round)


def weights(features: Features) -> dict[Step, float]:
    """A weight of 0 leaves out a step that the features do not allow."""
    sends_all = not (features.only_new or features.refused_key or features.past == Past.FILLED_TARGET)
    return {
        put: 16,
        upload_and_copy: 2,
        mark: 5,
        remove: 8,
        tag: 6,
        lock: 8 * features.locks,
        cut_line: 3,
        lose_answers: 1.5,
        checks.settle: 2,
        checks.check_completed: 1,
        change_on_both_sites: 1.5 * features.keeps_ids,
        overflow_feed: 0.4,
        expire: 2.5 * features.lifecycle,
        fail_over: 1 * (features.lifecycle and features.keeps_ids),
        snapshot: 1.5 * features.snapshots,
        fill_quota: 1.5 * features.quotas,
        deny_deletes: 0.8 * (features.denials and features.keeps_ids),
        fail_some_keys: 0.6 * features.denials,
        resync: 0.5,
        replace_key: 0.3,
        remove_and_add_link: (0.3 if features.keeps_ids else 1) * (not features.only_new),
        lose_target_bucket: 0.8 * (sends_all and not features.locks),
    }


def take(round: Round, count: int) -> None:
    allowed = weights(round.features)
    for step in round.chance.choices(list(allowed), list(allowed.values()), k=count):
        round.note(step.__name__)
        round.counts[step.__name__] += 1
        step(round)


def change_after_backup(round: Round, restored: str) -> None:
    """Makes only changes that the other site can bring back, so the restore must leave the ledger true."""
    features = round.features
    if OTHER[restored] not in round.ledger.senders:
        return

    def is_on_both(version: Version) -> bool:
        return all(copy.is_certain for copy in version.copies.values()) and not round.ledger.may_be_locked(version)

    for site in round.ledger.senders:
        keys = [key for key in round.keys if round.ledger.is_sent(site, key)]
        round.put(site, round.chance.choice(keys), round.awkward_content())
        round.mark(site, round.chance.choice(keys))
        if version := any_version(round, site, lambda it: it.content and is_on_both(it)):
            round.tag(site, version, "after the backup")
        if not features.keeps_deleted and (version := any_version(round, site, is_on_both)):
            round.remove(site, version)
    checks.settle(round)


def recover_from_restore(round: Round, restored: str) -> None:
    round.note(f"{restored} is restored")
    round.kept_objects.clear()
    if OTHER[restored] in round.ledger.senders:
        round.resync(OTHER[restored])
    checks.settle(round)


def leave_work(round: Round) -> None:
    """Keeps the links busy for the kill that follows."""
    for line in round.lines.values():
        line.heal()
    for step in (put, remove, tag, mark, put):
        step(round)
    round.note("a site is killed")


def finish(round: Round) -> None:
    round.note("finish")
    checks.check_no_echo(round)
    checks.compare_objects(round)
    checks.check_completed(round)
    checks.check_verify(round)
    snapshot(round)
    checks.check_snapshots(round)
