"""Tokens, queues and copies on three machines that leave format 4: upgraded in turn, rolled back, upgraded and finalized.

Only the real 0.4 issues tokens that S3 must refuse, so set UC_FORMER_BINARY to it before a release.
"""

import json
import os
import shutil
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.feeds import client
from harness.sigv4 import Identity, Request, ask
from harness.waiting import eventually, expect
from suites.operate.operator_model.machine import BINARY, FORMER_BINARY, Machine
from suites.operate.upgrade_tour.world import ATTEMPTS, refusal

NEEDS_FORMAT_5 = "AWS.SimpleQueueService.UnsupportedOperation"
TRACE = "Root=1-5759e988-bd862e3fe1be46a994272793"


@dataclass
class IssuedToken:
    text: str
    is_of_0_4: bool


def runs_0_4(machine: Machine) -> bool:
    return machine.is_former and FORMER_BINARY != BINARY


class MixedCluster:
    def __init__(self, folder: Path) -> None:
        self.machines = [Machine(folder / f"m{number}", 1, {"url", "former", "format4"}, "") for number in (1, 2, 3)]
        self.tokens: list[IssuedToken] = []
        self.copies: list[str] = []

    def found(self) -> None:
        first = self.machines[0]
        first.start()
        for machine in self.machines[1:]:
            eventually(lambda machine=machine: machine.attempt("join", "--token", first.ask("token", "create")["token"], *machine.reach()))
            machine.start()
        first.ask("tenant", "create", "acme")
        made = first.ask("key", "create", "--root", "--tenant", "acme")
        self.key = Identity(made["access_key_id"], made["secret_access_key"])
        s3 = self.client("s3", first)
        s3.create_bucket(Bucket="kept")
        upload = {"Bucket": "kept", "Key": "parts"}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        etag = s3.upload_part(**upload, PartNumber=1, Body=b"one part")["ETag"]
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        sqs = self.client("sqs", first)
        sqs.create_queue(QueueName="dead")
        self.dead_arn = sqs.get_queue_attributes(QueueUrl="dead", AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        redrive = json.dumps({"deadLetterTargetArn": self.dead_arn, "maxReceiveCount": 5})
        sqs.create_queue(QueueName="jobs", Attributes={"RedrivePolicy": redrive})
        self.jobs_arn = self.dead_arn.removesuffix("dead") + "jobs"
        assert self.with_token(first, "Tables", made["bearer_token"], "PUT", "/v1/tenant/acme/table/notes") < 300

    def client(self, service: str, machine: Machine) -> Any:
        made = client(service, f"http://{machine.endpoint('S3')}", self.key, ATTEMPTS)
        made.meta.events.register("before-sign", lambda request, **_: request.headers.add_header("X-Amzn-Trace-Id", TRACE))
        return made

    def with_token(self, machine: Machine, face: str, token: str, method: str, path: str) -> int:
        return ask(machine.endpoint(face), Request(method, path, (), {"authorization": f"Bearer {token}"})).status

    def restart(self, machine: Machine, is_former: bool) -> None:
        eventually(lambda: machine.attempt("node", "ok-to-stop"))
        machine.stop()
        machine.is_former = is_former
        machine.start()
        eventually(lambda: expect(machine.status()["metadata"]["available"], f"{machine.name} has no metadata"))

    def use(self, name: str, door: Machine) -> None:
        """Writes through `door`, and reads through each machine."""
        made = door.ask("key", "create", "--root", "--tenant", "acme")
        self.tokens.append(IssuedToken(made["bearer_token"], runs_0_4(door)))
        self.client("s3", door).copy_object(Bucket="kept", Key=name, CopySource="kept/parts")
        self.copies.append(name)
        for machine in self.machines:
            for token in (self.tokens[0], self.tokens[-1]):
                self.check_token(machine, token)
            s3 = self.client("s3", machine)
            assert all(s3.get_object(Bucket="kept", Key=copy)["Body"].read() == b"one part" for copy in self.copies)
            sent = self.client("sqs", door).send_message(QueueUrl="jobs", MessageBody=name)["MessageId"]
            self.take(machine, sent)

    def check_token(self, machine: Machine, token: IssuedToken) -> None:
        def opens_documents() -> None:
            status = self.with_token(machine, "Tables", token.text, "GET", "/v1/tenant/acme/table/notes")
            expect(status == 200, f"{machine.name} answers {status}")

        eventually(opens_documents)
        expected = 400 if runs_0_4(machine) else 403 if token.is_of_0_4 else 200
        status = self.with_token(machine, "S3", token.text, "GET", "/kept/parts")
        assert status == expected, f"{machine.name} answers {status}; {token.is_of_0_4=}"

    def take(self, machine: Machine, message_id: str | None = None) -> dict[str, Any]:
        """Receives and deletes messages until it has this one, or else any. A repeated send may have left a twin."""
        sqs = self.client("sqs", machine)

        def receive() -> dict[str, Any]:
            found = sqs.receive_message(QueueUrl="jobs", MessageSystemAttributeNames=["All"], WaitTimeSeconds=1).get("Messages")
            expect(found, "no message")
            sqs.delete_message(QueueUrl="jobs", ReceiptHandle=found[0]["ReceiptHandle"])
            expect(message_id in (None, found[0]["MessageId"]), found)
            return found[0]

        return eventually(receive)

    def check_that_format_5_waits(self, machine: Machine) -> None:
        sqs = self.client("sqs", machine)
        policy = json.dumps({"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage"}]})
        own_dead_letters = json.dumps({"deadLetterTargetArn": self.dead_arn, "maxReceiveCount": 1})
        refusals = [
            refusal(sqs.send_message, QueueUrl="jobs", MessageBody="grouped", MessageGroupId="one"),
            refusal(sqs.start_message_move_task, SourceArn=self.dead_arn),
            refusal(sqs.set_queue_attributes, QueueUrl="jobs", Attributes={"Policy": policy}),
            refusal(sqs.set_queue_attributes, QueueUrl="dead", Attributes={"RedrivePolicy": own_dead_letters}),
        ]
        assert refusals == [NEEDS_FORMAT_5] * 4, refusals

    def check_format_5(self) -> None:
        sqs = self.client("sqs", self.machines[1])
        sqs.send_message(QueueUrl="dead", MessageBody="grouped", MessageGroupId="one")
        sqs.start_message_move_task(SourceArn=self.dead_arn, DestinationArn=self.jobs_arn)
        attributes = self.take(self.machines[2])["Attributes"]
        assert attributes["MessageGroupId"] == "one" and attributes["AWSTraceHeader"] == TRACE, attributes


def play(cluster: MixedCluster) -> None:
    cluster.found()
    cluster.use("before", cluster.machines[0])
    for stage in ("upgrade", "rollback", "again"):
        for machine in cluster.machines:
            cluster.restart(machine, is_former=stage == "rollback")
            cluster.use(f"{stage}-{machine.name}", machine)
            if not machine.is_former:
                cluster.check_that_format_5_waits(machine)
    assert cluster.machines[0].ask("upgrade", "finalize")["cluster"] == 5
    cluster.use("final", cluster.machines[0])
    for token in cluster.tokens:
        cluster.check_token(cluster.machines[1], token)
    cluster.check_format_5()
    cluster.machines[0].ask("meta", "verify")
    print(f"all is kept; of {len(cluster.tokens)} tokens, the real 0.4 issued {sum(token.is_of_0_4 for token in cluster.tokens)}")


def main() -> None:
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    folder = Path(tempfile.mkdtemp(prefix="mixed-"))
    cluster = MixedCluster(folder)
    try:
        play(cluster)
    except Exception:
        for log in sorted(folder.glob("*/log")):
            print(f"--- {log}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
        raise
    finally:
        for machine in cluster.machines:
            machine.kill()
    shutil.rmtree(folder)


main()
