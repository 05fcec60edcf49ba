"""Gives a round its past, and adds its links."""

from . import checks, steps
from .features import Past, Target
from .ledger import REFUSED_KEY, SITES, Ledger
from .line import Refusal
from .round import Round

DEFAULT_RETENTION = "<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>90</Days></DefaultRetention></Rule>"


def begin(round: Round) -> None:
    features = round.features
    refusals = round.lines["A"].refusals
    if features.target == Target.PLAIN_UNVERSIONED:
        refusals.append(Refusal(501, "NotImplemented", lambda it: it.method == "PUT" and "versioning" in it.query))
    for bucket in round.buckets.values():
        bucket.send("PUT")
    write_past(round)
    if features.refused_key:
        refusals.append(Refusal(400, "XMinioInvalidObjectName", lambda it: it.key == REFUSED_KEY))
        round.put("A", REFUSED_KEY, round.content())
    if features.locks:
        enable_locks(round)
    round.ledger.link()
    if features.lifecycle and features.keeps_ids and features.past != Past.EMPTY and round.chance.random() < 0.5:
        delete_during_first_copy(round)
    else:
        add_links(round)


def write_past(round: Round) -> None:
    past = round.features.past
    source = round.buckets["A"]
    if past == Past.EMPTY:
        return
    if past == Past.RECREATED:
        replicate_and_delete_bucket(round)
    if past == Past.FILLED_TARGET:
        for key in round.keys[1:]:
            round.put("B", key, round.content())
    if past in (Past.VERSIONED, Past.SUSPENDED):
        source.set_versioning("Enabled")
        for key in round.keys[1:]:
            round.put("A", key, round.awkward_content())
        round.mark("A", round.chance.choice(round.keys))
    if past == Past.SUSPENDED:
        source.set_versioning("Suspended")
    for key in round.keys[:3]:
        round.put("A", key, round.awkward_content())


def replicate_and_delete_bucket(round: Round) -> None:
    versions = [round.put("A", key, round.content()) for key in round.keys[:2]]
    round.add_link("A")
    checks.await_link(round, "A")
    for version in versions:
        round.remove("A", version)
    checks.await_link(round, "A")
    round.remove_link("A")
    round.buckets["A"].send("DELETE")
    round.buckets["A"].send("PUT")
    round.ledger = Ledger(round.features)


def enable_locks(round: Round) -> None:
    for site in SITES:
        settings = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"
        if site == "B" and round.features.default_retention:
            settings += DEFAULT_RETENTION
        round.buckets[site].set_versioning("Enabled")
        round.buckets[site].configure("object-lock", f"<ObjectLockConfiguration>{settings}</ObjectLockConfiguration>")


def add_links(round: Round) -> None:
    features = round.features
    if features.keeps_deleted and features.target == Target.PLAIN_UNVERSIONED:
        # A server that accepts the option must keep its promise.
        if round.try_link("A", **round.link_options()).status < 300:
            return
        assert round.link("A") is None, "3: a refused link exists"
        features.keeps_deleted = False
    for site in round.ledger.senders:
        round.add_link(site, **round.link_options())


def delete_during_first_copy(round: Round) -> None:
    """The marker may overtake the object, and meet the target's lifecycle rules alone."""
    key = round.keys[0]
    line = round.lines["A"]
    with line.refusing(Refusal(503, "SlowDown", lambda it: it.key == key and it.method != "DELETE")):
        add_links(round)
        round.mark("A", key)
        steps.give_a_chance(lambda: key in line.written_keys)
        steps.apply_rules(round, "B")
    steps.send_failed_again(round)
