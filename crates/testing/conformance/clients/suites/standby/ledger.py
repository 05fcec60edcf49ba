"""The writes that clients have sent, and what a site must therefore hold. It asks no server."""

import contextlib
import dataclasses
import hashlib
import math
import time
from collections.abc import Iterator
from typing import NamedTuple

from harness import sigv4
from suites.operate.operator_model.machine import NotYet

ROOT = "root"
MARKER = "a delete marker"
# Transfers move money between the accounts of two tables, and add an entry to a third.
ACCOUNT_TABLES = ("east", "west")
ENTRIES_TABLE = "entries"
ACCOUNTS = [(table, str(number)) for table in ACCOUNT_TABLES for number in range(4)]
OPENING_BALANCE = 1000


class Fact(NamedTuple):
    """Something that a client can read, such as an object's tag."""

    tenant: str
    kind: str
    # The bucket, table, user or queue.
    holder: str
    key: str = ""
    version: str = ""


State = dict[Fact, str]
# `None` ends a fact.
Changes = dict[Fact, str | None]


def describe(body: bytes, note: str) -> str:
    return f"{note}: {len(body)} bytes, {hashlib.sha256(body).hexdigest():.16}"


@dataclasses.dataclass
class Write:
    site: str
    changes: Changes
    sent_at: float
    # Stays infinite if the outcome is unknown.
    acknowledged_at: float = math.inf


class Ledger:
    """Two writes of the same fact never overlap, so their order here is the order of their commits."""

    def __init__(self, root: sigv4.Identity) -> None:
        self.roots = {ROOT: root}
        # Also the revoked ones.
        self.user_keys: dict[Fact, sigv4.Identity] = {}
        self.writes: list[Write] = []
        self._base: State = {}

    @contextlib.contextmanager
    def recording(self, site: str, changes: Changes) -> Iterator[Changes]:
        """Records the request of the body, unless it is refused. The body may add the changes that only the answer tells."""
        write = Write(site, changes, time.monotonic())
        try:
            yield changes
        except NotYet:
            self.writes.append(write)
            raise
        write.acknowledged_at = time.monotonic()
        self.writes.append(write)

    def state(self, moment: float = math.inf) -> State:
        """The result of the writes that were acknowledged before `moment`."""
        facts: Changes = dict(self._base)
        for write in self.writes:
            if write.acknowledged_at < moment:
                facts |= write.changes
        return {fact: value for fact, value in facts.items() if value is not None}

    def judge(self, site: str, found: State, moment: float = math.inf) -> None:
        """`found` must have each write that was acknowledged before `moment`. It may have any other that was not refused."""
        allowed: dict[Fact, set[str | None]] = {fact: {value} for fact, value in self._base.items()}
        for write in self.writes:
            for fact, value in write.changes.items():
                earlier = set() if write.acknowledged_at < moment else allowed.get(fact, {None})
                allowed[fact] = earlier | {value}
        wrong = [
            f"{fact} is {found.get(fact)!r:.200}, not {allowed.get(fact, {None})!r:.400}"
            for fact in sorted(allowed.keys() | found.keys())
            if found.get(fact) not in allowed.get(fact, {None})
        ]
        assert not wrong, f"{site} has {len(wrong)} wrong facts:\n" + "\n".join(wrong[:12])

    def begin_again(self, judged: State) -> None:
        """Settles the unknown outcomes, and after a promotion the lost writes."""
        self._base = dict(judged)
        self.writes = []


def expected_balances(state: State) -> dict[tuple[str, str], int]:
    """Follows from the entries alone, so a torn transfer shows as a difference."""
    balances = dict.fromkeys(ACCOUNTS, OPENING_BALANCE)
    for fact, entry in state.items():
        if (fact.kind, fact.holder) == ("item", ENTRIES_TABLE):
            payer, payee, amount = map(int, entry.split())
            balances[ACCOUNTS[payer]] -= amount
            balances[ACCOUNTS[payee]] += amount
    return balances
