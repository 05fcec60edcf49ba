"""The rows of three machines with a line between them."""

import concurrent.futures
import itertools
import random
import signal
import statistics
import time
from collections.abc import Callable

from benchmarks.hardware.servers import BUCKET
from benchmarks.hardware.trial import Rounds, Trial
from harness.feeds import LIMIT_S, client

LADDER_MS = (150, 300, 500, 3000)
# A lease that the slower line no longer renews expires within this time.
QUIET_S = 6
WRITE_LIMIT_S = 12
# Long enough to drown the processor time of a request, and short enough for every release.
COUNTING_ROUND_TRIP_S = 0.12


def slow_line(trial: Trial) -> Rounds:
    """Slows the line down in steps, until a machine fails to take a write."""
    cluster = trial.undercroft_cluster(has_lines=True)
    pool = trial.stack.enter_context(concurrent.futures.ThreadPoolExecutor(len(cluster.machines)))
    while True:
        working_ms = 0
        falsely_healthy = 0
        for round_trip_ms in LADDER_MS:
            cluster.set_round_trip(round_trip_ms / 1000)
            time.sleep(QUIET_S)
            taken = list(pool.map(lambda machine: machine.takes_a_write(WRITE_LIMIT_S), cluster.machines))
            failing = [machine for machine, is_taken in zip(cluster.machines, taken) if not is_taken]
            if failing:
                falsely_healthy = sum(machine.health()["status"] == "healthy" for machine in failing)
                break
            working_ms = round_trip_ms
        cluster.set_round_trip(0)
        cluster.await_health()
        yield {
            f"longest round trip at which writes work, of {', '.join(map(str, LADDER_MS))} ms": working_ms,
            "machines that fail a write at the next step, but report `healthy`": falsely_healthy,
        }


def failover(trial: Trial) -> Rounds:
    """Kills the machine of the metadata's leader. The line has no delay."""
    cluster = trial.undercroft_cluster(has_lines=False)
    while True:
        followers = cluster.followers()
        [leader] = [machine for machine in cluster.machines if machine not in followers]
        began = time.monotonic()
        leader.stop(signal.SIGKILL)
        while not followers[0].takes_a_write(WRITE_LIMIT_S):
            assert time.monotonic() < began + LIMIT_S, "writes do not resume"
            time.sleep(0.05)
        seconds = time.monotonic() - began
        leader.start()
        cluster.await_health()
        yield {"seconds from `kill -9` of the leader to the next write": seconds}


def round_trips(trial: Trial) -> Rounds:
    """Divides the latency of single requests on a follower by the round trip."""
    cluster = trial.undercroft_cluster(has_lines=True)
    follower = cluster.followers()[0]
    tables = client("dynamodb", f"http://127.0.0.1:{follower.tables_port}")
    schema = {
        "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
    }
    tables.create_table(TableName="items", BillingMode="PAY_PER_REQUEST", **schema)
    tables.put_item(TableName="items", Item={"k": {"S": "one"}})
    query = {"KeyConditionExpression": "k = :k", "ExpressionAttributeValues": {":k": {"S": "one"}}}
    keys = itertools.count()
    requests: dict[str, Callable[[], object]] = {
        "PUT of 4 KiB under a new key": lambda: follower.ask("PUT", f"/{BUCKET}/{next(keys)}", body=bytes(4096)),
        "HEAD": lambda: follower.ask("HEAD", f"/{BUCKET}/0"),
        "ListObjects": lambda: follower.ask("GET", f"/{BUCKET}", query=[("list-type", "2")]),
        "Query": lambda: tables.query(TableName="items", ConsistentRead=True, **query),
    }

    def trips_of(request: Callable[[], object]) -> float:
        # A fixed pause could keep step with the server's own polls.
        time.sleep(random.uniform(0, 2 * COUNTING_ROUND_TRIP_S))
        began = time.monotonic()
        request()
        return (time.monotonic() - began) / COUNTING_ROUND_TRIP_S

    cluster.set_round_trip(COUNTING_ROUND_TRIP_S)
    time.sleep(QUIET_S)
    for request in requests.values():
        request()
    samples = range(trial.scaled(9, least=3))
    while True:
        figures = {name: statistics.median(trips_of(request) for _ in samples) for name, request in requests.items()}
        assert not follower.is_leader(), "the follower has become the leader"
        yield figures
