"""Plays the rounds. A failed round prints its journal, the end of each log, and the arguments that repeat it."""

import argparse
import collections
import random
import shutil
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .cluster import Cluster, Shape
from .steps import STEPS

STEPS_A_ROUND = 5


def draw_steps(chance: random.Random) -> list[str | None]:
    """`None` stands for any step. A restore needs a backup, so half of the rounds plan both."""
    steps: list[str | None] = [None] * STEPS_A_ROUND
    if chance.random() < 0.5:
        first, second = sorted(chance.sample(range(STEPS_A_ROUND), 2))
        steps[first], steps[second] = "backup", "restore"
    return steps


def take_step(cluster: Cluster, choices: list[str]) -> str:
    """Takes the first step that the cluster allows."""
    for name in choices:
        cluster.note(name)
        if STEPS[name](cluster):
            cluster.use()
            return name
        cluster.note("  not allowed")
    raise AssertionError(f"the cluster does not allow {choices}")


def play(seed: int, arguments: argparse.Namespace) -> list[str] | None:
    """The steps taken, or `None` if the round failed."""
    chance, taken = random.Random(seed), []
    folder = Path(tempfile.mkdtemp(prefix=f"round-{seed}-"))
    cluster = Cluster(folder, arguments.shape or Shape.draw(chance), chance)
    try:
        cluster.found()
        for planned in arguments.steps or draw_steps(chance):
            others = [] if arguments.steps else chance.sample(sorted(STEPS), len(STEPS))
            taken.append(take_step(cluster, [planned, *others] if planned else others))
        cluster.settle()
        for machine in cluster.machines:
            cluster.ledger.verify(machine)
        cluster.any().ask("meta", "verify")
        cluster.note(f"seed {seed}, {cluster.shape}: {','.join(taken)}")
        print("\n".join(cluster.journal if arguments.verbose else cluster.journal[-1:]), flush=True)
    except Exception:
        logs = [f"--- {log}\n{log.read_text(errors='replace')[-3000:]}" for log in sorted(folder.glob("*/log"))]
        head = f"FAILED: --seed {seed} ({cluster.shape})"
        print("\n".join([head, *cluster.journal, traceback.format_exc(), *logs]), file=sys.stderr, flush=True)
        return None
    finally:
        cluster.kill_all()
    shutil.rmtree(folder)
    return taken


def main() -> None:
    parser = argparse.ArgumentParser(prog="operator_model")
    parser.add_argument("--seed", type=int, required=True, help="of the first round; the others count on")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--at-once", type=int, default=1, help="rounds that run side by side")
    parser.add_argument("--shape", type=Shape.parse, help="such as 4,4,4+meta+keyring+url+zones")
    parser.add_argument("--steps", type=lambda text: text.split(","), help=", ".join(STEPS))
    parser.add_argument("--verbose", action="store_true", help="print the journal of each round")
    arguments = parser.parse_args()
    with ThreadPoolExecutor(arguments.at_once) as pool:
        rounds = list(pool.map(lambda number: play(arguments.seed + number, arguments), range(arguments.rounds)))
    counts = collections.Counter(name for taken in rounds for name in taken or ())
    print(f"{rounds.count(None)} of {len(rounds)} rounds failed; steps: {dict(counts)}")
    sys.exit(None in rounds)


main()
