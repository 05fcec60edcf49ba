"""The four assertions. Each message begins with the number of the one that fails."""

import dataclasses
from typing import Any

from suites.operate.operator_model.machine import NotYet, eventually, expect

from .bucket import Content, Listed, element
from .ledger import OTHER, REFUSED_KEY, SITES, Fate, Version, current_contents
from .round import Round


def await_link(round: Round, site: str) -> Any:
    """Waits until the link has sent or named each change. The bound is on its standstill, not on the machine's speed."""
    seen = set()

    def advanced() -> Any:
        link = round.link(site)
        progress = (link["pending"], link["scanned"])
        expect(link["state"] == "current" or progress not in seen, f"3: the link of {site} does not end: {link}")
        seen.add(progress)
        return link

    link = eventually(advanced)
    while link["state"] != "current":
        link = eventually(advanced)
    assert link["last_failure"] or not link["failed"], f"3: a failure has no name: {link}"
    return link


def settle(round: Round) -> None:
    """Heals the lines, and compares the versions and the current objects of both sites with the ledger."""
    round.note("  the links catch up")
    for line in round.lines.values():
        line.heal()
    links = [await_link(round, site) for site in round.ledger.senders]
    if any(link.get("parked") for link in links):
        eventually(lambda: compare_sites(round))
    else:
        compare_sites(round)
    round.ledger.catch_up()


def compare_sites(round: Round) -> None:
    listings = {site: round.buckets[site].versions() for site in round.writers}
    for site, listing in listings.items():
        compare_listing(round, site, listing)
        compare_current(round, site, listing)
    if not round.features.keeps_ids:
        compare_plain_target(round)
        return
    for name in listings["A"].keys() & listings["B"].keys():
        expect(listings["A"][name] == listings["B"][name], f"1: the dates of {name} differ")


def may_have_expired(round: Round, version: Version, site: str) -> bool:
    copy = version.copies[site]
    return copy.was_due and (version.content is None or round.sites[site].servers.has_short_days)


def compare_listing(round: Round, site: str, listing: dict[Listed, str]) -> None:
    for version in round.ledger.versions:
        fate = version.copies[site].fate
        if version.name in listing:
            expect(fate != Fate.ABSENT, f"1: {site} must not have the {version}")
        elif not may_have_expired(round, version, site):
            expect(fate != Fate.HELD, f"1: {site} lacks the {version}")
            if fate == Fate.HELD_OR_FAILED:
                status = status_of(round, version)
                expect(status == "FAILED", f"3: {site} lacks the {version}, whose status is {status}")
    expired_keys = {it.name.key for it in round.ledger.versions if it.copies[site].was_due}
    for name in listing.keys() - {it.name for it in round.ledger.versions}:
        expect(name.etag is None and name.key in expired_keys, f"1: {site} has {name}, which no client wrote")


def compare_current(round: Round, site: str, listing: dict[Listed, str]) -> None:
    for key, history in round.ledger.histories().items():
        # The listing has settled the many keys of a burst.
        if len(history) > 1:
            right = current_contents(history, site, lambda version: version.name in listing)
            found = round.buckets[site].read(key)
            expect(found in right, f"1: {site} reads {key!r:.40} as {found}, not as one of {right}")


def compare_plain_target(round: Round) -> None:
    """Such a target has the current objects. With `--keep-deleted` it also keeps each one that it has had."""
    target = round.buckets["B"]
    stored = {(it.key, it.etag) for it in target.versions()}
    for key, history in round.ledger.histories().items():
        found = target.read(key)
        if key == REFUSED_KEY or not round.ledger.is_sent("A", key):
            expect(found is None, f"1: B must not have {key!r}")
            continue
        right: list[Content | None] = []
        for version in history:
            copy = version.copies["A"]
            if copy.fate == Fate.HELD or round.features.keeps_deleted:
                right.append(version.content)
            if copy.was_due:
                right.append(None)
            elif copy.fate == Fate.HELD:
                break
        else:
            right.append(None)
        expect(found in right, f"1: B reads {key!r:.40} as {found}, not as one of {right}")
    if round.features.keeps_deleted:
        expect(round.kept_objects <= stored, f"1: B has not kept {round.kept_objects - stored}")
        round.kept_objects = stored


def status_of(round: Round, version: Version) -> str | None:
    answer = round.buckets[version.writer].attempt("HEAD", version.name.key, versionId=version.name.id)
    return answer.headers.get("x-amz-replication-status")


def compare_object(round: Round, site: str, version: Version, claim: str) -> None:
    """Compares the bytes, the headers, the checksum and the lock."""
    copy = version.copies[site]
    asked = {"x-amz-checksum-mode": "ENABLED"}
    answer = round.buckets[site].attempt("GET", version.name.key, headers=asked, versionId=version.name.id)
    headers = answer.headers
    subject = f"{claim}: on {site}, the {version}"
    expect(answer.status == 200, f"{subject} answers {answer.code()}")
    expect(Content.of(answer) == version.content, f"{subject} reads as {Content.of(answer)}")
    expect(version.sha256 in (None, headers.get("x-amz-checksum-sha256")), f"{subject} lacks its checksum")
    expect(not copy.has_legal_hold or headers.get("x-amz-object-lock-legal-hold") == "ON", f"{subject} lacks its hold")
    if copy.retention:
        mode = headers.get("x-amz-object-lock-mode")
        until = headers.get("x-amz-object-lock-retain-until-date", "")
        is_retained = mode in (copy.retention.mode, "COMPLIANCE") and until >= copy.retention.until
        expect(is_retained, f"{subject} has {mode} until {until}, not {copy.retention}")


def compare_objects(round: Round) -> None:
    """Reads each version on each site. The links have caught up."""
    for site in round.writers:
        bucket = round.buckets[site]
        listing = bucket.versions()
        round.counts["(markers of lifecycle)"] += len(listing.keys() - {it.name for it in round.ledger.versions})
        for version in round.ledger.versions:
            copy = version.copies[site]
            if version.name not in listing:
                round.counts["(expired versions)"] += copy.fate == Fate.HELD
            elif version.content:
                compare_object(round, site, version, "1")
                tag = element(bucket.send("GET", version.name.key, tagging="", versionId=version.name.id), "Value")
                expect(tag in copy.tags, f"1: on {site}, the {version} has the tag {tag}, not one of {set(copy.tags)}")


def check_completed(round: Round) -> None:
    """Holds at any moment, for each version that neither a client nor a rule has removed from the target."""
    for key, history in round.ledger.histories().items():
        for version in history if round.features.keeps_ids else history[:1]:
            target = OTHER[version.writer]
            if not version.content or version.is_removed or may_have_expired(round, version, target):
                continue
            if status_of(round, version) != "COMPLETED":
                continue
            round.counts["(completed versions)"] += 1
            if round.features.keeps_ids:
                compare_object(round, target, version, "2")
            elif not version.copies["A"].was_due:
                found = round.buckets[target].read(key)
                expect(found == version.content, f"2: the {version} is COMPLETED, but B reads {found}")


def check_fresh_object(round: Round, site: str) -> Version:
    round.lines[site].heal()
    version = round.put(site, round.new_key("fresh"), round.content())

    def has_arrived() -> None:
        if round.buckets[OTHER[site]].read(version.name.key) != version.content:
            raise NotYet(f"4: the fresh {version} does not arrive")

    eventually(has_arrived)
    return version


def check_no_echo(round: Round) -> None:
    # A scan that still runs would offer the fresh replicas to their writer.
    settle(round)
    fresh = [check_fresh_object(round, site) for site in round.ledger.senders]
    for version in fresh:
        round.tag(version.writer, version, "fresh")
    settle(round)
    for version in fresh:
        # An echo would have to pass the way back before that link ends.
        if OTHER[version.writer] in round.ledger.senders:
            await_link(round, OTHER[version.writer])
        assert version.name.key not in round.lines[OTHER[version.writer]].written_keys, f"3: the {version} came back"


def check_snapshots(round: Round) -> None:
    source = round.buckets["A"]
    for name, objects in round.snapshots.items():
        fork = dataclasses.replace(source, name=f"{round.name}-{name}")
        fork.send("PUT", headers={"x-tigris-fork-source-bucket": round.name, "x-tigris-fork-source-bucket-snapshot": name})
        eventually(lambda: expect(fork.attempt("GET").status == 200, f"4: the fork of {name} does not open"))
        for key, content in objects.items():
            found = source.read(key, {"x-tigris-snapshot-version": name})
            assert found == content, f"1: {name} reads {key!r:.40} as {found}, not as {content}"
            assert fork.read(key) == content, f"4: the fork of {name} differs in {key!r:.40}"


def check_verify(round: Round) -> None:
    """`replicate verify` names no key that the ledger expects to be equal, and each that the target has refused."""
    named = set()
    page = {"next": ""}
    while page["next"] is not None:
        page = round.sites["A"].admin("GET", f"/v1/replication/{round.name}/verify", after=page["next"])
        named |= {it["key"] for it in page["differences"]}
    for key, history in round.ledger.histories().items():
        if all(is_same_on_both(version) for version in history):
            assert key not in named, f"3: verify names {key!r:.40}, which is equal"
        elif key == REFUSED_KEY and history[0].copies["B"].fate == Fate.HELD_OR_FAILED:
            assert key in named, "3: verify does not name the refused key"


def is_same_on_both(version: Version) -> bool:
    first, second = (version.copies[site] for site in SITES)
    return first == second and first.fate in (Fate.HELD, Fate.ABSENT) and not first.was_due
