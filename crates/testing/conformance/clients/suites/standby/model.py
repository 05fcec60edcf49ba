"""Plays rounds. Each pairs two sites, and then has every accident once, in the order that its seed draws."""

import argparse

from .accidents import ACCIDENTS, WORK_STEPS
from .pair import two_sites
from .round import Round
from .site import Shape


def play(seed: int, shape: Shape, accidents: list[str] | None) -> None:
    with two_sites(shape) as pair:
        pair.found()
        round = Round(pair, seed)
        round.work().mix(2 * WORK_STEPS)
        with round.traffic() as traffic:
            pair.add()
            traffic.await_more(pair.primary)
        round.settle()
        round.expect_no_writes(pair.standby, pair.primary)
        for name in accidents or round.chance.sample(list(ACCIDENTS), len(ACCIDENTS)):
            round.note(f"{name}, while {pair.primary.name} is the primary")
            ACCIDENTS[name](round)
            round.settle()
            round.work().mix(WORK_STEPS)
            round.settle()


def main() -> None:
    parser = argparse.ArgumentParser(prog="model")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--rounds", type=int, default=1, help="the further ones count on from the seed")
    parser.add_argument("--machines", type=int, default=1, help="of each site")
    parser.add_argument("--database", metavar="URL", help="for the metadata; SITE stands for a new name")
    parser.add_argument("--accidents", nargs="+", choices=ACCIDENTS, help="in place of all")
    arguments = parser.parse_args()
    for seed in range(arguments.seed, arguments.seed + arguments.rounds):
        print(f"--seed {seed}", flush=True)
        play(seed, Shape(arguments.machines, arguments.database), arguments.accidents)


if __name__ == "__main__":
    main()
