"""What each site must hold once the links have caught up. It follows the manual, and sends no request."""

import dataclasses
import enum
from collections.abc import Callable
from typing import NamedTuple

from .bucket import Content, Listed
from .features import Features, Target

SITES = ("A", "B")
OTHER = {"A": "B", "B": "A"}
# Lifecycle rules select the objects of this size, so the ledger knows without a clock for which they were due.
SHORT_LIVED_BYTES = 50
# The line to B refuses this key for good, as MinIO does.
REFUSED_KEY = "in/a//refused"


class Fate(enum.Enum):
    HELD = enum.auto()
    ABSENT = enum.auto()
    # A race decides, and both outcomes are right.
    EITHER = enum.auto()
    # The site may refuse the version, and its writer must then say so.
    HELD_OR_FAILED = enum.auto()


class Retention(NamedTuple):
    mode: str
    # ISO 8601 to the second, so texts compare as times.
    until: str


@dataclasses.dataclass
class Copy:
    """One version on one site."""

    fate: Fate
    # The site was seen with it, or has written it.
    has_arrived: bool = False
    # A lifecycle rule of the site has selected it.
    was_due: bool = False
    # The values that its tag may have; `None` stands for no tag.
    tags: frozenset[str | None] = frozenset([None])
    # The least lock that it must have.
    retention: Retention | None = None
    has_legal_hold: bool = False

    @property
    def is_locked(self) -> bool:
        return self.has_legal_hold or self.retention is not None

    @property
    def is_certain(self) -> bool:
        return self.fate == Fate.HELD and self.has_arrived and not self.was_due


@dataclasses.dataclass(eq=False)
class Version:
    name: Listed
    # `None` for a delete marker.
    content: Content | None
    writer: str
    copies: dict[str, Copy]
    sha256: str | None = None
    # The option `--only-new` has left it out.
    is_left_out: bool = False
    is_removed: bool = False
    # The tags that it has had since the links last caught up.
    recent_tags: frozenset[str | None] = frozenset([None])

    def __str__(self) -> str:
        return f"{'object' if self.content else 'marker'} {self.name.key!r:.40} {self.name.id} of {self.writer}"


class Ledger:
    def __init__(self, features: Features) -> None:
        self.features = features
        self.senders = SITES if features.target == Target.BOTH_WAYS else SITES[:1]
        # The oldest first.
        self.versions: list[Version] = []

    def is_sent(self, site: str, key: str) -> bool:
        return site in self.senders and key.startswith(self.features.prefix)

    def may_be_locked(self, version: Version) -> bool:
        has_default = self.features.default_retention and version.content is not None
        return has_default or any(copy.is_locked for copy in version.copies.values())

    def write(self, site: str, name: Listed, content: Content | None) -> Version:
        copies = {site: Copy(Fate.HELD, has_arrived=True), OTHER[site]: Copy(Fate.ABSENT)}
        version = Version(name, content, site, copies)
        self.versions.append(version)
        if self.is_sent(site, name.key):
            copies[OTHER[site]].fate = Fate.HELD
        return version

    def link(self) -> None:
        """All versions so far are older than the links."""
        for version in self.versions:
            copy = version.copies[OTHER[version.writer]]
            if copy.fate == Fate.HELD and self.features.only_new:
                version.is_left_out = True
                copy.fate = Fate.ABSENT
            elif copy.fate == Fate.HELD and self.may_be_refused(version):
                copy.fate = Fate.HELD_OR_FAILED

    def may_be_refused(self, version: Version) -> bool:
        namesakes = [it for it in self.versions if it.name.key == version.name.key and it.name.id == version.name.id]
        return version.name.key == REFUSED_KEY or len(namesakes) > 1

    def changed_copies(self, site: str, version: Version) -> list[Copy]:
        """The copies that a change of tags or locks reaches."""
        if version.is_left_out or not self.is_sent(site, version.name.key):
            return [version.copies[site]]
        return list(version.copies.values())

    def tag(self, site: str, version: Version, value: str | None) -> None:
        version.recent_tags |= {value}
        if version.is_left_out:
            version.copies[OTHER[site]].tags |= {value}
        for copy in self.changed_copies(site, version):
            copy.tags = frozenset([value])

    def remove(self, site: str, version: Version) -> None:
        version.is_removed = True
        version.copies[site].fate = Fate.ABSENT
        other = version.copies[OTHER[site]]
        if other.fate == Fate.ABSENT or not self.is_sent(site, version.name.key):
            return
        # The removal overtakes the changes that still wait.
        other.tags |= version.recent_tags
        if self.features.keeps_deleted or other.is_locked:
            other.fate = other.fate if other.has_arrived else Fate.EITHER
        else:
            other.fate = Fate.EITHER if self.may_be_locked(version) else Fate.ABSENT

    def expire(self, site: str) -> None:
        for version in self.versions:
            if version.content is None or len(version.content.body) == SHORT_LIVED_BYTES:
                version.copies[site].was_due = True

    def resync(self, site: str) -> None:
        """An operator's resync is not bound by `--only-new`."""
        for version in self.versions:
            if version.is_left_out and version.writer == site and not version.is_removed:
                version.copies[OTHER[site]].fate = Fate.EITHER

    def refill(self, site: str) -> None:
        """The site has lost its bucket, and gets the versions of the other one."""
        for version in self.versions:
            source = version.copies[OTHER[site]]
            fate = source.fate if self.is_sent(OTHER[site], version.name.key) else Fate.ABSENT
            if fate == Fate.HELD and source.was_due:
                fate = Fate.EITHER
            version.copies[site] = dataclasses.replace(source, fate=fate, has_arrived=False)

    def catch_up(self) -> None:
        for version in self.versions:
            version.recent_tags = version.copies["A"].tags | version.copies["B"].tags
            for copy in version.copies.values():
                copy.has_arrived = copy.fate == Fate.HELD

    def histories(self) -> dict[str, list[Version]]:
        """The versions of each key, the newest first."""
        histories: dict[str, list[Version]] = {}
        for version in reversed(self.versions):
            histories.setdefault(version.name.key, []).append(version)
        return histories


def current_contents(history: list[Version], site: str, is_held: Callable[[Version], bool]) -> list[Content | None]:
    """The right answers to a GET without an id."""
    answers: list[Content | None] = []
    for version in history:
        copy = version.copies[site]
        # An expiry hides this version and the older ones, but never a newer one.
        if copy.was_due and (version.content or copy.fate != Fate.ABSENT):
            answers.append(None)
        # A key stays deleted when lifecycle removes its marker.
        if is_held(version) or (version.content is None and copy.fate == Fate.HELD):
            return [*answers, version.content]
    return [*answers, None]
