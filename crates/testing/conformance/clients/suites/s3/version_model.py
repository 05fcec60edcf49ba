"""A model of one key in a bucket whose versioning changes, and a search for an order of requests that explains a history.

The search is that of Wing and Gong, with a memory of dead ends. `version_history.py` records the histories.
"""

from typing import Any, NamedTuple

NULL = "null"
READS = ("get", "list")


class Version(NamedTuple):
    """An object or a delete marker. No two puts have the same length."""

    id: str
    length: int | None


class KeyState(NamedTuple):
    """The bucket's versioning (`None` until it is set) and the key's versions, the newest first."""

    versioning: str | None = None
    versions: tuple[Version, ...] = ()

    def without(self, version_id: str) -> "KeyState":
        return self._replace(versions=tuple(v for v in self.versions if v.id != version_id))

    def push(self, version: Version) -> "KeyState":
        return self._replace(versions=(version, *self.without(version.id).versions))

    def find(self, version_id: str | None) -> Version | None:
        """The version with this id; the current one for `None`."""
        return next((v for v in self.versions if version_id in (None, v.id)), None)

    def listing(self) -> dict[str, Any]:
        objects = [list(v) for v in self.versions if v.length is not None]
        markers = [v.id for v in self.versions if v.length is None]
        return {"objects": objects, "markers": markers, "latest": [v.id for v in self.versions[:1]]}


class Event(NamedTuple):
    """One request. `answer` is `None` if the server gave none: the request takes effect before `ended_ns`, or never."""

    action: str
    argument: Any
    answer: dict[str, Any] | None
    began_ns: int
    ended_ns: int


def read_answer(version: Version | None) -> dict[str, Any]:
    if version is None:
        return {"found": "nothing"}
    return {"found": "marker"} if version.length is None else {"found": "object", "id": version.id, "length": version.length}


def write(state: KeyState, length: int | None, new_ids: list[str]) -> list[tuple[KeyState, dict[str, Any]]]:
    """The outcomes of a put, or of a delete without a version id if `length` is `None`."""
    if state.versioning is None and length is None:
        return [(state.without(NULL), {"id": NULL, "marker": False})]
    # A new id exceeds the ids that the key has. Without this rule, only a much later listing refutes a wrong order.
    newest = max((v.id for v in state.versions if v.id != NULL), default="")
    ids = [i for i in new_ids if i != NULL and i > newest] if state.versioning == "Enabled" else [NULL]
    return [(state.push(Version(i, length)), {"id": i, "marker": length is None}) for i in ids]


def outcomes(state: KeyState, event: Event, unclaimed: set[Version]) -> list[KeyState]:
    """The states that `event` can lead to. A write without an answer may have made any `unclaimed` version."""
    match event.action:
        case "put" | "delete":
            ids = [event.answer["id"]] if event.answer else [v.id for v in unclaimed if v.length == event.argument]
            results = write(state, event.argument, ids)
        case "delete_version":
            found = state.find(event.argument)
            results = [(state.without(event.argument), {"marker": found is not None and found.length is None})]
        case "versioning":
            results = [(state._replace(versioning=event.argument), {})]
        case "get":
            results = [(state, read_answer(state.find(event.argument)))]
        case "list":
            results = [(state, state.listing())]
        case other:
            raise ValueError(f"unknown action {other}")
    if event.answer is None:
        return [state, *(after for after, _ in results)]
    return [after for after, answer in results if answer == event.answer]


def unclaimed_versions(events: list[Event]) -> set[Version]:
    """Versions that a read has shown and no answered write has made."""
    shown, claimed = set(), set()
    for action, _, answer, _, _ in events:
        if answer and action == "list":
            shown |= {Version(*v) for v in answer["objects"]} | {Version(i, None) for i in answer["markers"]}
        elif answer and action == "get" and answer["found"] == "object":
            shown.add(Version(answer["id"], answer["length"]))
        elif answer and action in ("put", "delete"):
            claimed.add(answer["id"])
    return {version for version in shown if version.id not in claimed}


def is_linearizable(events: list[Event]) -> bool:
    """Whether one order of `events`, consistent with their times, gives every answer. The history must end with a listing."""
    unclaimed = unclaimed_versions(events)
    start = (frozenset(range(len(events))), KeyState())
    pending, visited = [start], {start}
    while pending:
        left, state = pending.pop()
        if not left:
            return True
        first_end = min(events[at].ended_ns for at in left)
        moves = [(at, after) for at in left if events[at].began_ns <= first_end for after in outcomes(state, events[at], unclaimed)]
        # A read that fits now changes nothing, so no other order needs a try.
        reads = [move for move in moves if events[move[0]].action in READS]
        steps = {(left - {at}, after) for at, after in reads[:1] or moves}
        pending += steps - visited
        visited |= steps
    return False


def test_search() -> None:
    """The search accepts right histories and rejects the faults that it is there to find."""

    def holds(*steps: tuple[str, Any, dict[str, Any] | None]) -> bool:
        return is_linearizable([Event(*step, 2 * at, 2 * at + 1) for at, step in enumerate(steps)])

    def listed(*versions: tuple[str, int | None]) -> tuple[str, None, dict[str, Any]]:
        return "list", None, KeyState(None, tuple(Version(*v) for v in versions)).listing()

    enable, suspend = ("versioning", "Enabled", {}), ("versioning", "Suspended", {})
    put_null, put_a = ("put", 1, {"id": NULL, "marker": False}), ("put", 2, {"id": "a", "marker": False})
    remove_a = ("delete_version", "a", {"marker": False})
    assert holds(put_null, enable, put_a, listed(("a", 2), (NULL, 1)))
    assert not holds(put_null, enable, put_a, listed(("a", 2))), "a lost version"
    assert not holds(put_null, enable, ("delete", None, {"id": NULL, "marker": False}), listed()), "a stale bucket"
    assert holds(put_null, enable, put_a, remove_a, ("get", None, read_answer(Version(NULL, 1))), listed((NULL, 1)))
    assert not holds(put_null, enable, put_a, remove_a, ("get", None, read_answer(None)), listed((NULL, 1))), "no promotion"
    assert not holds(enable, put_a, remove_a, listed(("a", 2))), "a deleted version returns"
    assert not holds(put_null, enable, put_a, suspend, ("put", 3, None), listed((NULL, 3), ("a", 2), (NULL, 1))), "two nulls"
    assert holds(enable, put_a, ("delete", None, None), listed(("m", None), ("a", 2)))
    assert not holds(enable, put_a, listed(("m", None), ("a", 2))), "a marker without a delete"
