"""A pair of sites with its ledger, and the checks that the model and the stories of mistakes share."""

import functools
import math
import random
import time
from contextlib import AbstractContextManager

from .client import Client, Refused
from .ledger import MARKER, ROOT, Ledger, State
from .pair import Pair
from .site import Site
from .survey import RESCUED, Survey
from .traffic import Traffic, put_new_object, traffic
from .work import Work, new_name


def lost(before: State, after: State) -> State:
    """The objects and items that only `before` has."""
    return {fact: value for fact, value in before.items() if fact.kind in ("version", "item") and value not in (MARKER, after.get(fact))}


class Round:
    def __init__(self, pair: Pair, seed: int) -> None:
        """Stores something at the primary, which runs and is not paired yet."""
        self.pair = pair
        self.chance = random.Random(seed)
        self._began = time.monotonic()
        self._recovered_ids: set[str] = set()
        self.ledger = Ledger(pair.primary.new_key())
        work = self.work()
        work.begin()
        work.put(work.create_bucket())
        work.put_item(work.create_table())
        work.create_key()

    def note(self, text: str) -> None:
        print(f"{time.monotonic() - self._began:6.1f} s  {text}", flush=True)

    def work(self, site: Site | None = None) -> Work:
        return Work(site or self.pair.primary, self.ledger, self.chance)

    def traffic(self) -> AbstractContextManager[Traffic]:
        return traffic([self.pair.primary, self.pair.standby], self.ledger, self.chance)

    def verify(self, site: Site, moment: float = math.inf) -> State:
        """The site has each write that was acknowledged before `moment`, and nothing that no client wrote."""
        facts = Survey(site, self.ledger).facts
        self.ledger.judge(site.name, facts, moment)
        return facts

    def settle(self) -> None:
        """Takes one of the sites at its word: as soon as it states that nothing would be lost, the standby must have everything."""
        pair = self.pair
        pair.catch_up(self.chance.choice((pair.primary, pair.standby)))
        with pair.hanging():
            copy = Survey(pair.standby, self.ledger)
        original = Survey(pair.primary, self.ledger)
        self.ledger.judge(pair.primary.name, original.facts)
        self.ledger.begin_again(original.facts)
        self.ledger.judge(pair.standby.name, copy.facts)
        assert copy.stamps == original.stamps, f"the sites list other versions: {sorted(copy.stamps ^ original.stamps, key=str)[:6]}"
        self.note(f"  both sites have {len(copy.facts)} facts")

    def expect_kept(self, cause: str, wanted: State) -> None:
        """Recovers all that the standby has set aside for `cause`. Its clients must then find the objects and items of `wanted`."""
        site = self.pair.standby
        # A tenant that has never reached the primary has no key any more.
        accounts = {tenant: Client(site, key).account() for tenant, key in self.ledger.roots.items()}
        for kept in site.ask("site", "kept")["kept"]:
            if kept["cause"] == cause and kept["account"] in accounts.values() and kept["id"] not in self._recovered_ids:
                done = site.run("site", "recover", kept["id"], "--as", new_name(RESCUED))
                assert done.returncode == 0, (kept, done)
                self._recovered_ids.add(kept["id"])
        # Each write has a value of its own, whatever its bucket or table is called now.
        found = {(fact.tenant, fact.key, value) for fact, value in Survey(site, self.ledger).rescued.items()}
        gone = {fact: value[:60] for fact, value in wanted.items() if accounts[fact.tenant] and (fact.tenant, fact.key, value) not in found}
        assert not gone, f"{site.name} has not kept {len(gone)} of {len(wanted)} writes: {sorted(gone.items())[:6]}"

    def expect_no_writes(self, site: Site, primary: Site) -> None:
        """Each API refuses, and names the primary. A replaced site may not know the other tenants."""
        creations = (Work.create_bucket, Work.create_table, Work.create_queue, Work.create_user)
        for step in (put_new_object, Work.transfer, *(functools.partial(it, tenant=ROOT) for it in creations)):
            try:
                step(self.work(site))
            except Refused as refusal:
                assert self.pair.lines[primary].url in str(refusal), refusal
            else:
                raise AssertionError(f"{site.name} has taken a write: {step}")
