"""The features that a seed draws, and the awkward values."""

import dataclasses
import enum
import random

# Seeds that differ only in the last digit share their servers.
GROUP_SEEDS = 10
PREFIX = "in/"
KEYS = (
    "in/plain",
    "in/plain/below",
    "in/folder/",
    "in/a b+c%2F=&?#",
    "in/<\"quoted'>",
    "in/é e\u0301 日本 🙂",
    "in/9.41\u202fAM.png",
    "in//twice",
    "in/../up",
    "in/ends in a space ",
    "in/" + "long" * 255,
)
KEY_OUTSIDE = "out/side"
NOTES = ("plain", "two  spaces", 'a,b;c="d"%20')
UNICODE_NOTES = ("9.41\u202fAM", "no\u00a0break", "wide\u3000space", "é 日本")
TAGS = ("1", "a b", "x+y=z/@:", "é")


class Past(enum.StrEnum):
    """The bucket before its link is added."""

    EMPTY = enum.auto()
    VERSIONED = enum.auto()
    UNVERSIONED = enum.auto()
    SUSPENDED = enum.auto()
    # An earlier bucket of that name has replicated the same keys, and their deletion.
    RECREATED = enum.auto()
    # Each site has its own `null` versions of the same keys.
    FILLED_TARGET = enum.auto()


class Target(enum.StrEnum):
    ONE_WAY = enum.auto()
    BOTH_WAYS = enum.auto()
    # B acts as any S3 server, which makes its own ids.
    PLAIN = enum.auto()
    # The same, and it answers 501 to versioning.
    PLAIN_UNVERSIONED = enum.auto()


@dataclasses.dataclass
class Features:
    past: Past
    target: Target
    prefix: str
    keeps_deleted: bool
    only_new: bool
    lifecycle: bool
    locks: bool
    default_retention: bool
    snapshots: bool
    quotas: bool
    denials: bool
    unicode_notes: bool
    refused_key: bool

    @classmethod
    def draw(cls, chance: random.Random) -> "Features":
        (target,) = chance.choices(list(Target), (3, 5, 1, 1))
        keeps_ids = target in (Target.ONE_WAY, Target.BOTH_WAYS)
        past = chance.choice([it for it in Past if keeps_ids or it != Past.FILLED_TARGET])
        locks = keeps_ids and chance.random() < 0.35
        return cls(
            past=past,
            target=target,
            prefix=PREFIX if chance.random() < 0.25 else "",
            keeps_deleted=chance.random() < (0.2 if keeps_ids else 0.4),
            only_new=keeps_ids and chance.random() < 0.2,
            lifecycle=chance.random() < 0.5,
            locks=locks,
            default_retention=locks and chance.random() < 0.5,
            snapshots=chance.random() < 0.4,
            quotas=chance.random() < 0.3,
            denials=chance.random() < 0.3,
            unicode_notes=chance.random() < 0.2,
            refused_key=chance.random() < 0.15,
        )

    @property
    def keeps_ids(self) -> bool:
        return self.target in (Target.ONE_WAY, Target.BOTH_WAYS)

    def __str__(self) -> str:
        return " ".join(name if value is True else f"{name}={value}" for name, value in vars(self).items() if value)


@dataclasses.dataclass(frozen=True)
class Servers:
    """The features that the rounds of a group share."""

    engine: str
    # Only `dev` shortens the day, which the expiry of noncurrent versions needs. The other groups run `serve`.
    has_short_days: bool
    has_short_feeds: bool
    has_small_windows: bool
    # The background comparison must do no harm, but would hide a change that the feed has lost.
    compares: bool
    restored: str
    killed: str

    @classmethod
    def draw(cls, group: int) -> "Servers":
        chance = random.Random(f"group {group}")
        return cls(
            engine=("embedded", "embedded", "embedded", "postgres", "mongodb")[group % 5],
            has_short_days=group % 2 == 1,
            has_short_feeds=chance.random() < 0.5,
            restored=chance.choice("AB"),
            killed=chance.choice("AB"),
            has_small_windows=group % 7 != 6,
            compares=group % 3 == 1,
        )
