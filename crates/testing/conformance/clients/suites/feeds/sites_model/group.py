"""The rounds that share two servers. They meet for what befalls a whole site: a backup, a restore and a kill."""

import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import checks, past, steps
from .features import Servers
from .ledger import SITES
from .round import Round
from .site import Site

STEPS_A_PHASE = 20


class Group:
    def __init__(self, folder: Path, servers: Servers, database: str | None) -> None:
        self.folder = folder
        self.servers = servers
        self.sites = {name: Site(folder / name, servers, database) for name in SITES}
        self.rounds: list[Round] = []

    def play(self, seeds: list[int]) -> None:
        try:
            for site in self.sites.values():
                site.start()
            self.rounds = [Round(seed, self.sites) for seed in seeds]
            self._each(past.begin, take_steps, checks.settle)
            self._back_up_and_restore()
            self._each(take_steps)
            self._each(steps.leave_work)
            self.sites[self.servers.killed].kill()
            self.sites[self.servers.killed].start()
            self._each(take_steps, steps.finish)
            self._examine_sites()
        finally:
            for site in self.sites.values():
                site.kill()
            with ThreadPoolExecutor(2 * len(seeds)) as pool:
                pool.map(lambda line: line.close(), [line for it in self.rounds for line in it.lines.values()])

    def _each(self, *actions: steps.Step) -> None:
        """A round that fails drops out, and the others go on."""

        def act(round: Round) -> None:
            for line in round.lines.values():
                line.awake.set()
            try:
                for action in actions:
                    action(round)
            except Exception:
                round.failure = traceback.format_exc()
            for line in round.lines.values():
                line.awake.clear()

        with ThreadPoolExecutor(len(self.rounds)) as pool:
            pool.map(act, [it for it in self.rounds if not it.failure])

    def _back_up_and_restore(self) -> None:
        site = self.sites[self.servers.restored]
        backup = self.folder / "earlier.backup"
        site.ask("meta", "backup", backup)
        self._each(lambda round: steps.change_after_backup(round, site.name))
        site.restore(backup)
        self._each(lambda round: steps.recover_from_restore(round, site.name))

    def _examine_sites(self) -> None:
        for site in self.sites.values():
            site.ask("meta", "backup", site.home / "fresh.backup")
        for site in self.sites.values():
            site.stop()
            site.attempt("check")
            log = site.log.read_text(errors="replace")
            assert "panicked at" not in log, log[log.find("panicked at") :][:3000]


def take_steps(round: Round) -> None:
    steps.take(round, STEPS_A_PHASE)
