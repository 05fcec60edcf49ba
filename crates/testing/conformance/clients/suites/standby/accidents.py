"""The things that befall a pair. Each begins with a standby that has caught up, and ends with two running sites."""

import contextlib
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from suites.operate.operator_model.machine import NotYet, eventually, expect

from .ledger import State
from .round import Round, lost
from .site import Site
from .survey import Survey

WORK_STEPS = 25


def kill_a_machine(round: Round) -> None:
    pair = round.pair
    site = round.chance.choice((pair.primary, pair.standby))
    machine = round.chance.choice(site.machines)
    round.note(f"  kills {machine.name}")
    with round.traffic() as traffic:
        traffic.await_more(pair.primary)
        machine.kill()
        if pair.primary.running():
            traffic.await_more(pair.primary)
        site.start()
        traffic.await_more(pair.primary)
    assert not traffic.acknowledged(pair.standby)


def cut_the_line(round: Round) -> None:
    """The primary goes on, and its feed overflows. Neither site may understate the loss."""
    pair = round.pair
    round.work().mix(WORK_STEPS)
    pair.cut()
    round.work().mix(WORK_STEPS)
    round.work().overflow_the_feed()
    if round.chance.random() < 0.5:
        restart(round, pair.standby)
    verify_promises(round)
    pair.heal()


def delay_calls(round: Round) -> None:
    """Old calls arrive after their successors, and must undo nothing."""
    pair = round.pair
    line = pair.lines[pair.standby]
    for _ in range(3):
        line.calls_to_delay = 3
        line.answers_to_lose = 3
        round.work().mix(WORK_STEPS)
        eventually(lambda: expect(line.calls_to_delay <= 0 and line.answers_to_lose <= 0, "the primary makes no calls"))
    pair.catch_up()
    pair.cut()
    round.work().mix(WORK_STEPS // 2)
    line.deliver_delayed()
    verify_promises(round)
    pair.heal()


def switch_over(round: Round) -> None:
    pair = round.pair
    former = pair.primary
    with round.traffic() as traffic:
        traffic.await_more(former)
        line = pair.lines[pair.standby]
        line.calls_to_delay = 3
        eventually(lambda: expect(line.calls_to_delay <= 0, "the primary makes no calls"))
        pair.switch_over()
        traffic.await_more(pair.primary)
        line.deliver_delayed()
    traffic.expect_one_writer(former, pair.primary)
    round.expect_no_writes(former, pair.primary)


def interrupt_a_switchover(round: Round) -> None:
    """Either outcome is right, if the sites agree on it by themselves."""
    pair = round.pair
    former = pair.primary
    successor = pair.standby
    # A poll can miss a role, so the later ones count too.
    watched, roles = round.chance.choice([(former, ("handing_over", "standby")), (former, ("standby",)), (successor, ("taking_over", "primary"))])
    victims = round.chance.choice(([former], [successor], [former, successor], []))
    round.note(f"  once {watched.name} is {roles[0]}: " + (f"kills {[it.name for it in victims]}" if victims else "cuts the line"))
    with round.traffic() as traffic, ThreadPoolExecutor(1) as pool:
        traffic.await_more(former)
        command = pool.submit(former.run, "site", "switchover", "--yes", "--timeout=4s")
        while not command.done() and not has_role(watched, roles):
            time.sleep(0.005)
        pair.cut()
        for site in victims:
            site.kill()
        if former not in victims:
            # Without its standby, the primary takes writes again, unless it has passed the point of no return.
            eventually(lambda: expect(has_role(former, ("primary", "standby")), f"{former.name} still hands over"))
        pair.heal()
        for site in victims:
            site.start()
        done = command.result()
        if eventually(lambda: agreed_primary(former, successor)) is successor:
            pair.exchange_roles()
        round.note(f"  the command ends with {done.returncode}, and {pair.primary.name} is the primary")
        assert done.returncode != 0 or pair.primary is successor, done
        traffic.await_more(pair.primary)
    traffic.expect_one_writer(former, successor)
    assert pair.primary is successor or not traffic.acknowledged(successor)


def lose_the_primary(round: Round) -> None:
    pair = round.pair
    former = pair.primary
    with round.traffic() as traffic:
        traffic.await_more(former)
        if round.chance.random() < 0.5:
            pair.cut()
            traffic.await_more(former)
        promised = eventually(former.promised_moment)
        former.kill()
    before = round.ledger.state()
    pair.heal()
    survivors = promote(round, promised)
    round.work().mix(WORK_STEPS)
    # A returning primary asks the other site before it takes a write.
    with round.traffic() as traffic:
        former.start()
        former.await_role("replaced")
        traffic.await_more(pair.primary)
    assert not traffic.acknowledged(former), "the replaced site has taken a write"
    rejoin(round, lost(before, survivors))


def split_the_brain(round: Round) -> None:
    """The primary is only cut off, and both sites take writes until the line heals."""
    pair = round.pair
    former = pair.primary
    pair.lines[pair.standby].calls_to_delay = 3
    round.work().mix(WORK_STEPS // 2)
    pair.cut()
    round.work().mix(WORK_STEPS)
    promised = eventually(former.promised_moment)
    before = round.ledger.state()
    survivors = promote(round, promised)
    round.work().mix(WORK_STEPS)
    pair.heal()
    pair.lines[pair.primary].deliver_delayed()
    former.await_role("replaced")
    eventually(lambda: expect(pair.primary.pair()["other"]["role"] == "replaced", "the primary has not met the replaced site"))
    kept = Survey(former, round.ledger).facts
    assert kept == before, f"the replaced site has changed: {sorted(kept.items() ^ before.items())[:6]}"
    rejoin(round, lost(before, survivors))


def promote(round: Round, promised: float) -> State:
    """Returns what the new primary begins with."""
    pair = round.pair
    promised = max(promised, eventually(pair.standby.promised_moment))
    pair.standby.ask("site", "promote", "--yes")
    pair.exchange_roles()
    if round.chance.random() < 0.3:
        restart(round, pair.primary)
    survivors = round.verify(pair.primary, promised)
    round.note(f"  {pair.primary.name} is promoted, and lacks {len(lost(round.ledger.state(), survivors))} versions and items")
    round.ledger.begin_again(survivors)
    return survivors


def rejoin(round: Round, unsent: State) -> None:
    pair = round.pair
    former = pair.standby
    round.expect_no_writes(former, pair.primary)
    round.verify(pair.primary)
    with round.traffic():
        former.ask("site", "rejoin", "--yes")
        if round.chance.random() < 0.5:
            time.sleep(round.chance.random())
            restart(round, round.chance.choice((former, pair.primary)))
    round.settle()
    round.expect_kept("unsent", unsent)


def verify_promises(round: Round) -> None:
    """The line must be cut."""
    pair = round.pair
    promised = max(eventually(site.promised_moment) for site in (pair.primary, pair.standby))
    round.verify(pair.standby, promised)


def restart(round: Round, site: Site) -> None:
    round.note(f"  kills {site.name}")
    site.kill()
    site.start()


def has_role(site: Site, roles: tuple[str, ...]) -> bool:
    with contextlib.suppress(NotYet):
        return site.pair()["role"] in roles
    return False


def agreed_primary(*sites: Site) -> Site:
    roles = {site.pair()["role"]: site for site in sites}
    expect(roles.keys() == {"primary", "standby"}, f"the roles are {list(roles)}")
    return roles["primary"]


ACCIDENTS: dict[str, Callable[[Round], None]] = {
    accident.__name__: accident
    for accident in (kill_a_machine, cut_the_line, delay_calls, switch_over, interrupt_a_switchover, lose_the_primary, split_the_brain)
}
