"""Plays the rounds. A failed round prints its journal and the argument that repeats it."""

import argparse
import collections
import dataclasses
import itertools
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple

from .features import GROUP_SEEDS, Servers
from .group import Group
from .round import Round

# The seeds of `make test`. Each of them finds another fault of version 0.3.
USUAL_SEEDS = (2, 5, 8, 9, 11, 17)


class Outcome(NamedTuple):
    seed: int
    has_failed: bool
    counts: collections.Counter[str]


def play(seeds: list[int], arguments: argparse.Namespace) -> list[Outcome]:
    # The threads yield at each request. By default, each one that waits for its turn wakes 200 times a second.
    sys.setswitchinterval(1)
    servers = Servers.draw(seeds[0] // GROUP_SEEDS)
    database = vars(arguments).get(servers.engine)
    if not database:
        servers = dataclasses.replace(servers, engine="embedded")
    with tempfile.TemporaryDirectory(prefix="sites_") as folder:
        group = Group(Path(folder), servers, database)
        try:
            group.play(seeds)
        except Exception as error:
            error.add_note(f"FAILED: --seed {seeds[0]} --rounds {len(seeds)} ({servers})")
            raise
        finally:
            for round in group.rounds:
                report(round, servers, arguments.verbose)
    return [Outcome(it.seed, bool(it.failure), it.counts) for it in group.rounds]


def report(round: Round, servers: Servers, is_verbose: bool) -> None:
    head = f"--seed {round.seed} ({round.features})"
    if round.failure:
        print("\n".join([f"FAILED: {head}", str(servers), *round.journal, round.failure]), file=sys.stderr, flush=True)
    else:
        print("\n".join([head, *round.journal]) if is_verbose else head, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="sites_model")
    parser.add_argument("--seed", type=int, nargs="+", default=USUAL_SEEDS)
    parser.add_argument("--rounds", type=int, default=1, help="for each seed; the further ones count on")
    parser.add_argument("--at-once", type=int, default=3, help="groups that run side by side")
    for engine in ("postgres", "mongodb"):
        parser.add_argument(f"--{engine}", metavar="URL", help="for groups that draw it; SITE stands for a new name")
    parser.add_argument("--verbose", action="store_true", help="print the journal of each round")
    arguments = parser.parse_args()
    seeds = sorted({first + number for first in arguments.seed for number in range(arguments.rounds)})
    groups = [list(group) for _, group in itertools.groupby(seeds, lambda seed: seed // GROUP_SEEDS)]
    with ProcessPoolExecutor(arguments.at_once) as pool:
        rounds = list(itertools.chain.from_iterable(pool.map(play, groups, itertools.repeat(arguments))))
    failed = [it.seed for it in rounds if it.has_failed]
    counts = sum((it.counts for it in rounds), collections.Counter())
    print(f"{len(failed)} of {len(rounds)} rounds failed {failed}; steps: {dict(sorted(counts.items()))}")
    sys.exit(bool(failed))


if __name__ == "__main__":
    main()
