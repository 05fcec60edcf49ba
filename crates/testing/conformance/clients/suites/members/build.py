"""Walks a model's members, and builds valid requests in which one member has a chosen value."""

import copy
import functools
import re
import string
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from botocore.model import OperationModel, Shape
from suites.members.samples import CONTEXTS, FUTURE, PAST, SAMPLE, SAMPLES, SIBLINGS
from suites.members.world import World


@functools.cache
def pattern(text: str) -> re.Pattern[str]:
    """Searches a path that begins with a dot."""
    signs = {".": r"\.", "*": r"\w*", "{": "(?:", ",": "|", "}": ")"}
    return re.compile(rf"\.{text.translate(str.maketrans(signs))}$")


def fields(shape: Shape) -> dict[str, Shape] | None:
    """The members of a structure. The keys of a map count as members if the model enumerates them."""
    if shape.type_name == "map" and shape.key.enum:
        return dict.fromkeys(shape.key.enum, shape.value)
    return shape.members if shape.type_name == "structure" else None


@dataclass(frozen=True)
class Member:
    """A member of a request. The request itself has no names."""

    operation: OperationModel
    shape: Shape
    names: tuple[str, ...] = ()

    def __str__(self) -> str:
        return ".".join([self.operation.name, *self.names])

    @property
    def service(self) -> str:
        return self.operation.service_model.service_name

    def matching(self, table: dict[str, Any]) -> Iterator[Any]:
        path = f".{self}"
        return (value for text, value in table.items() if pattern(text).search(path))

    def child(self, name: str) -> "Member":
        return Member(self.operation, fields(self.shape)[name], (*self.names, name))

    def element(self) -> "Member":
        """One entry of a list or a map."""
        return Member(self.operation, self.shape.member if self.shape.type_name == "list" else self.shape.value, self.names)

    def children(self) -> list["Member"]:
        # One reader serves all values of items, and they are recursive, so the walk enters them in one place.
        if self.shape.name == "AttributeValue" and str(self) != "UpdateItem.AttributeUpdates.Value":
            return []
        if (members := fields(self.shape)) is not None:
            return [self.child(name) for name in members]
        return self.element().children() if self.shape.type_name in ("list", "map") else []


@functools.cache
def sample(member: Member) -> Any:
    return completed(member, next(member.matching(SAMPLES[member.service]), SAMPLE))


def completed(member: Member, given: Any) -> Any:
    """`given` with all that the model requires."""
    shape = member.shape
    if shape.name == "AttributeValue":
        return {"S": "a"} if given is SAMPLE else given
    if fields(shape) is not None:
        wanted = dict.fromkeys(shape.required_members, SAMPLE) | ({} if given is SAMPLE else given)
        return {name: sample(member.child(name)) if it is SAMPLE else completed(member.child(name), it) for name, it in wanted.items()}
    if shape.type_name == "list":
        return [completed(member.element(), it) for it in ([SAMPLE] if given is SAMPLE else given)]
    if shape.type_name == "map":
        return {key: completed(member.element(), it) for key, it in ({"a": SAMPLE} if given is SAMPLE else given).items()}
    if given is not SAMPLE:
        return given
    if shape.type_name == "string":
        return shape.enum[0] if shape.enum else "sample"
    return {"boolean": True, "timestamp": FUTURE, "blob": b"sample"}.get(shape.type_name, shape.metadata.get("min") or 1)


def other_values(member: Member, valid: Any) -> list[Any]:
    """Values of the right type, the likely wrong ones first. A wrong type would only show that a parser knows the name."""
    if member.shape.name == "AttributeValue":
        return [{"N": "wrong"}]
    match member.shape.type_name:
        case "structure":
            return []
        case "list":
            return [[it] for it in other_values(member.element(), valid[0])]
        case "map":
            key = next(iter(valid))
            return [valid | {key: it} for it in other_values(member.element(), valid[key])]
        case "string":
            return ["~wrong!", *[it for it in member.shape.enum if it != valid][:1], "w" * 1100]
        case "boolean":
            return [not valid]
        case "timestamp":
            return [PAST]
        case "blob":
            return [b"wrong"]
    return [-7, valid + 1]


class Request:
    """A valid request with a place for `member`."""

    def __init__(self, member: Member) -> None:
        self.name = member.names[-1]
        at = Member(member.operation, member.operation.input_shape)
        context = next(member.matching(CONTEXTS.get(member.service, {})), {})
        self.whole = self.parent = value = copy.deepcopy(sample(at) | context)
        for name in member.names:
            while fields(at.shape) is None:
                at = at.element()
                value = value[0] if isinstance(value, list) else next(iter(value.values()))
            self.parent = value
            at = at.child(name)
            for siblings in at.matching(SIBLINGS.get(member.service, {})):
                self.parent.update(copy.deepcopy(siblings))
            if self.parent.get(name) is None:
                self.parent[name] = copy.deepcopy(sample(at))
            value = self.parent[name]
        self.valid = value

    def having(self, value: Any) -> dict[str, Any]:
        """The request with this value of the member. `None` leaves the member out."""
        self.parent[self.name] = value
        return copy.deepcopy(self.whole)


def resolved(value: Any, world: World) -> Any:
    """`value` with the names of real resources, and without its absent members."""
    if isinstance(value, dict):
        return {resolved(key, world): resolved(it, world) for key, it in value.items() if it is not None}
    if isinstance(value, list):
        return [resolved(it, world) for it in value]
    return string.Template(value).substitute(world) if isinstance(value, str) else value
