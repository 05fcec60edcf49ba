"""A pair of the former release upgrades one site at a time, in either order. UC_FORMER_BINARY may name that release."""

from suites.operate.operator_model.machine import eventually, expect

from .mistakes import paired, write_some
from .pair import Pair, two_sites
from .round import Round
from .site import Site

FORMER_FORMAT = 4
SCANS = "positions of scans"


def install(site: Site, is_former: bool) -> None:
    site.stop()
    for machine in site.machines:
        machine.is_former = is_former
    site.start()


def work_in_both_roles(round: Round) -> None:
    for _ in range(2):
        write_some(round.work())
        round.settle()
        round.pair.switch_over()


def upgrade(pair: Pair, first: Site, second: Site) -> None:
    for machine in first.machines + second.machines:
        machine.is_former = True
        machine.former_format = FORMER_FORMAT
    round = paired(pair)
    install(first, is_former=False)
    work_in_both_roles(round)
    install(first, is_former=True)
    write_some(round.work())
    round.settle()

    install(first, is_former=False)
    first.ask("upgrade", "finalize")
    work_in_both_roles(round)
    install(second, is_former=False)
    eventually(lambda: expect(SCANS in str(pair.primary.pair()["left_behind"]), "the status does not name the scans"))
    second.ask("upgrade", "finalize")
    eventually(lambda: expect(SCANS not in str(pair.primary.pair()["left_behind"]), "the sites share no order"))
    work_in_both_roles(round)


if __name__ == "__main__":
    for begins_with_primary in (True, False):
        with two_sites() as sites:
            order = [sites.primary, sites.standby]
            upgrade(sites, *(order if begins_with_primary else order[::-1]))
