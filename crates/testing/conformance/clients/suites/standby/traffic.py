"""Clients that write in the background during an accident. They try both sites, so they find each site that takes writes."""

import contextlib
import math
import random
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from suites.operate.operator_model.machine import NotYet, eventually, expect

from .client import Refused
from .ledger import ACCOUNTS, OPENING_BALANCE, Ledger, Write
from .site import Site
from .survey import balances
from .work import TRAFFIC_BUCKET, Work, new_name

# A long wait must not make a long survey, so each pause is this much longer than the one before.
SLOWDOWN = 1.02


def put_new_object(work: Work) -> None:
    work.put(TRAFFIC_BUCKET, new_name("new"), work.chance.choice((100, 5_000)))


def change_definitions(work: Work) -> None:
    work.chance.choice((Work.create_bucket, Work.create_table, Work.create_queue, Work.create_user, Work.revoke_key, Work.revoke_key))(work)


def audit(work: Work) -> None:
    found = balances(work.client())
    assert sum(found.values()) == OPENING_BALANCE * len(ACCOUNTS), f"a read of {work.site.name} sees a torn transfer: {found}"


# With their first pauses in seconds. No write is repeated, so a later one cannot hide the loss of an earlier one.
CLIENTS: dict[Callable[[Work], None], float] = {put_new_object: 0.03, Work.transfer: 0.03, change_definitions: 0.3, audit: 0.1}


class Traffic:
    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._first = len(ledger.writes)

    def acknowledged(self, site: Site) -> list[Write]:
        return [it for it in self._ledger.writes[self._first :] if it.site == site.name and it.acknowledged_at < math.inf]

    def await_more(self, site: Site, count: int = 8) -> None:
        goal = len(self.acknowledged(site)) + count
        eventually(lambda: expect(len(self.acknowledged(site)) >= goal, f"{site.name} takes no writes"))

    def expect_one_writer(self, former: Site, later: Site) -> None:
        """`former` must take no write that was sent after `later` had acknowledged its first."""
        handed_over_at = min((it.acknowledged_at for it in self.acknowledged(later)), default=math.inf)
        late = [it for it in self.acknowledged(former) if it.sent_at > handed_over_at]
        assert not late, f"both sites have taken writes: {late[:3]}"


@contextlib.contextmanager
def traffic(sites: list[Site], ledger: Ledger, chance: random.Random) -> Iterator[Traffic]:
    has_ended = threading.Event()

    def run(step: Callable[[Work], None], seed: int) -> None:
        own_chance = random.Random(seed)
        pause_s = CLIENTS[step]
        while not has_ended.wait(pause_s):
            pause_s *= SLOWDOWN
            for site in sites:
                with contextlib.suppress(Refused, NotYet):
                    step(Work(site, ledger, own_chance, is_patient=False))

    record = Traffic(ledger)
    with ThreadPoolExecutor(len(CLIENTS)) as pool:
        clients = [pool.submit(run, step, chance.getrandbits(32)) for step in CLIENTS]
        try:
            yield record
        finally:
            has_ended.set()
            for client in clients:
                client.result()
