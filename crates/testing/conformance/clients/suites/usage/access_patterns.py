"""`undercroft access`. Usage: access_patterns.py read|top|advice; the server restarts between them, and `advice` needs short days."""

import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

from harness import common
from suites.access.identity_commands import ask, refusal, text

S3 = common.boto()
IDLE = 'app/it\'s $HOME "é" \\ 😀/'
HOT = "app/live/\x1b[2J"
SMALL_OBJECTS = 1001
RULES: list[dict[str, Any]] = [
    {
        "ID": "soon",
        "Status": "Enabled",
        "Filter": {"Tag": {"Key": "k", "Value": "'"}},
        "Expiration": {"Date": "2099-01-01T00:00:00Z"},
    },
    {
        "ID": "tidy",
        "Status": "Enabled",
        "Filter": {},
        "Expiration": {"ExpiredObjectDeleteMarker": True},
        "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 2},
    },
    {
        "ID": "off",
        "Status": "Disabled",
        "Filter": {
            "And": {
                "Prefix": "app/",
                "Tags": [{"Key": "a", "Value": ""}],
                "ObjectSizeGreaterThan": 1,
                "ObjectSizeLessThan": 9,
            }
        },
        "Transitions": [{"Days": 3, "StorageClass": "GLACIER"}],
        "NoncurrentVersionTransitions": [{"NoncurrentDays": 1, "StorageClass": "GLACIER"}],
        "NoncurrentVersionExpiration": {"NoncurrentDays": 7, "NewerNoncurrentVersions": 3},
    },
]


def get(key: str) -> None:
    S3.get_object(Bucket="logs", Key=key)["Body"].read()


def until(probe: Callable[[], Any], holds: Callable[[Any], bool]) -> Any:
    """Polls, and keeps the hot object in use."""
    deadline = time.monotonic() + 120
    while True:
        get(HOT)
        if holds(found := probe()):
            return found
        assert time.monotonic() < deadline, found
        time.sleep(0.2)


def read() -> None:
    for bucket in ["logs", "copies"]:
        S3.create_bucket(Bucket=bucket)
    for key in [IDLE + "a", IDLE + "b", HOT]:
        S3.put_object(Bucket="logs", Key=key, Body=common.data(common.MIB))
    S3.put_object(Bucket="logs", Key=IDLE + "small", Body=b"x")
    common.put_all("logs", ((f"a/{number}", [], b"x") for number in range(SMALL_OBJECTS)))
    for _ in range(3):
        get(HOT)
    S3.head_object(Bucket="logs", Key=IDLE + "a")
    S3.copy_object(Bucket="copies", Key="copy", CopySource="logs/a/0")


def top() -> None:
    assert [(it["key"], it["reads"], it["reads_max"]) for it in ask("access top")["objects"]] == [
        (HOT, 3, 3),
        ("a/0", 1, 1),
    ]
    assert "app/live/\\u{1b}[2J" in text("access top --limit 1")
    ask("tenant create acme")
    assert ask("access top --bucket copies")["objects"] == ask("access top --tenant acme")["objects"] == []
    assert "only 0 of the 30 days" in text("access idle")
    assert "no bucket" in refusal("access idle --tenant acme --bucket logs")
    assert "between 1 and" in refusal("access idle --days 0")
    assert "STANDARD_IA" in refusal("access advice --class warm")


def lifecycle() -> tuple[list[Any], str]:
    found = S3.get_bucket_lifecycle_configuration(Bucket="logs")
    return found["Rules"], found["TransitionDefaultMinimumObjectSize"]


def advised(flags: str = "") -> str:
    return str(
        until(
            lambda: text(f"access advice --days 1 {flags}"),
            lambda said: f"Moving logs/{IDLE} to" in said and said.count("Moving") == 1,
        )
    )


def advice() -> None:
    S3.put_bucket_lifecycle_configuration(
        Bucket="logs",
        LifecycleConfiguration={"Rules": RULES},
        TransitionDefaultMinimumObjectSize="varies_by_storage_class",
    )
    rules, minimum = lifecycle()
    ask("price set --hot 1024 --warm 512")
    ask("class set STANDARD 2+1")
    idle = [(IDLE, 3), ("a/", SMALL_OBJECTS)]
    until(
        lambda: ask("access idle --days 1 --bucket logs")["prefixes"],
        lambda found: [(it["prefix"], it["objects"]) for it in found] == idle,
    )
    assert ask("access idle --days 1 --tenant acme")["prefixes"] == []
    said = advised()
    assert "First set up the warm tier" in said and "aws s3api" not in said, said
    assert "until a client restores it" in advised("--class GLACIER")
    for drive in ask("drive list")[:3]:
        ask(f"drive tier {drive['id']} warm")
    said = until(advised, lambda said: "aws s3api" in said and "objects: 2," in said)
    assert "to warm (STANDARD_IA) saves 1.50 USD a month" in said, said

    [command] = [line for line in said.splitlines() if line.startswith("aws ")]
    subprocess.run(
        ["sh", "-c", 'aws() { "$0" -B -m awscli "$@"; }; ' + command, sys.executable], check=True, timeout=120
    )
    new_rules, new_minimum = lifecycle()
    assert (new_rules[:-1], new_minimum) == (rules, minimum), new_rules
    moved = ["STANDARD_IA", "STANDARD_IA", "STANDARD", "STANDARD"]
    until(
        lambda: S3.list_objects_v2(Bucket="logs", Prefix="app/")["Contents"],
        lambda found: [it["StorageClass"] for it in found] == moved,
    )
    until(lambda: ask("access advice --days 1")["buckets"], lambda found: found == [])


if __name__ == "__main__":
    {"read": read, "top": top, "advice": advice}[sys.argv[1]]()
