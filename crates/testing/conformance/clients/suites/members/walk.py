"""Gives each request member in botocore's models of our services a verdict, and proves it against the server.

An operation is served, or it answers 501. A member of a served operation is in `verdicts.txt`, or it must prove to be
used: its value changes the reply, or what a read returns afterwards. So a member that AWS adds and the server ignores
fails here when botocore is upgraded. If a used member fails, give it a valid request in `samples.py`.

usage: walk.py [SERVICE ...]
"""

import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.feeds import wait_for
from suites.members.build import Member, Request, other_values, pattern, sample
from suites.members.probe import Probe
from suites.members.wire import call, model

HERE = Path(__file__).resolve().parent
# The number of served operations. It shows one that falls to 501, and a new one that is taken for another.
SERVED = {"s3": 92, "s3control": 6, "dynamodb": 49, "dynamodbstreams": 4, "iam": 98, "sts": 5, "sqs": 23, "sns": 4}
# These send the same requests as the operations whose names end with Configuration.
FORMER_NAMES = {"GetBucketLifecycle", "PutBucketLifecycle", "GetBucketNotification", "PutBucketNotification"}


@dataclass
class Verdict:
    kind: str
    reason: str
    pattern: str
    is_matched: bool = False


def read_verdicts(service: str) -> list[Verdict]:
    section = (HERE / "verdicts.txt").read_text().partition(f"\n[{service}]\n")[2].partition("\n[")[0]
    verdicts = []
    for line in filter(None, section.splitlines()):
        if not line.startswith(" "):
            kind, reason = line.split(": ", 1)
        else:
            verdicts += [Verdict(kind, reason, it) for it in line.split()]
    return verdicts


def leaves(member: Member) -> list[Member]:
    return [leaf for child in member.children() for leaf in leaves(child)] or [member]


def prove_used(probe: Probe, member: Member) -> str | None:
    """Each of the proofs returns its complaint, if it has one."""
    request = Request(member)
    valid = None
    values = other_values(member, request.valid)
    if member.shape.serialization.get("location") != "uri":
        values.append(None)
    for value in values:
        other = probe.ask(request.having(value), reads_back=True)
        if not other.is_success and probe.is_repeatable(request.having(request.valid)):
            return None
        valid = probe.ask(request.having(request.valid), reads_back=other.is_success)
        if valid.is_success and not other.is_success:
            return None
        # A strict parser also rejects a member that it does not know.
        if other == valid or valid.status == 501 or (value is None and not valid.is_success):
            continue
        # The difference must come from the value: neither from chance nor from the effect of the first request.
        again = probe.ask(request.having(value), reads_back=True)
        if again == other or again.status == other.status != valid.status:
            return None
    return f"has no verdict, and no value changes the answer {valid}"


def prove_refused(probe: Probe, member: Member) -> str | None:
    request = Request(leaves(member)[0])
    answer = probe.ask(request.having(request.valid))
    name = member.shape.serialization.get("name", member.names[-1])
    if answer.status != 501 or not (name in answer.text or member.names[-1] in answer.text):
        return f"must get 501 with its name, and gets {answer}"
    empty = {"list": [], "map": {}, "structure": {}, "string": "", "boolean": False}.get(member.shape.type_name)
    # In S3 an empty element can turn a feature on.
    if empty is None or member.service == "s3":
        return None
    answer = probe.ask(Request(member).having(empty))
    return None if answer.is_success else f"asks for nothing when it is empty, and gets {answer}"


def prove_invalid(probe: Probe, member: Member) -> str | None:
    request = Request(member)
    answer = probe.ask(request.having(request.valid))
    return None if answer.status == 400 and "InvalidAttributeName" in answer.text else f"must get 400 as an invalid name, and gets {answer}"


def prove_denied(probe: Probe, member: Member) -> str | None:
    request = Request(member)
    answer = probe.ask(request.having(request.valid))
    return None if answer.status == 403 else f"must get 403, and gets {answer}"


def prove_harmless(probe: Probe, member: Member) -> str | None:
    request = Request(member)
    answer = probe.ask(request.having(request.valid))
    is_accepted = answer.is_success or (answer.status == 404 and answer == probe.ask(request.having(None)))
    return None if is_accepted else f"must be accepted, and gets {answer}"


def prove_tested(verdict: Verdict) -> str | None:
    name = verdict.pattern.rpartition(".")[2].rstrip("*")
    return None if name in (HERE.parent / verdict.reason).read_text() else f"is not in {verdict.reason}"


PROOFS = {"used": prove_used, "refused": prove_refused, "invalid": prove_invalid, "denied": prove_denied, "harmless": prove_harmless}


def judge(probe: Probe, parent: Member, verdicts: list[Verdict], counts: Counter[str]) -> Iterator[str]:
    for member in parent.children():
        verdict = next((it for it in verdicts if pattern(it.pattern).search(f".{member}")), None)
        kind = verdict.kind if verdict else "used"
        # Only a refusal covers the members below it, also those that AWS adds.
        if member.children() and kind != "refused":
            yield from judge(probe, member, verdicts, counts)
            continue
        counts[kind] += 1
        if verdict:
            verdict.is_matched = True
        if kind == "tested":
            complaint = prove_tested(verdict)
        else:
            complaint = PROOFS[kind](probe, member)
        if complaint:
            yield f"{member} {complaint:.400}"


def await_transfers(listing: str) -> None:
    """A transfer that ends between two requests would change their answers by chance."""
    wait_for(lambda: "IN_PROGRESS" not in str(call("dynamodb", listing)), "the end of the transfers")


def walk(service: str) -> Iterator[str]:
    verdicts = read_verdicts(service)
    counts: Counter[str] = Counter()
    for name in model(service).operation_names:
        operation = model(service).operation_model(name)
        if name in FORMER_NAMES:
            continue
        if name in ("ListImports", "ListExports"):
            await_transfers(name)
        probe = Probe(operation)
        whole = Member(operation, operation.input_shape)
        if probe.ask(sample(whole) if whole.shape else {}).status == 501:
            counts["unbuilt operations"] += 1
            continue
        counts["operations"] += 1
        if whole.shape:
            yield from judge(probe, whole, verdicts, counts)
    print(service, dict(counts))
    if counts["operations"] != SERVED[service]:
        yield f"serves {counts['operations']} operations instead of {SERVED[service]}"
    yield from (f"{it.pattern} in verdicts.txt matches no member" for it in verdicts if not it.is_matched)


if __name__ == "__main__":
    complaints = [f"{service}: {complaint}" for service in sys.argv[1:] or SERVED for complaint in walk(service)]
    sys.exit("\n".join(complaints) or 0)
