"""The features of access."""

import json
import re
import secrets

from harness.console.harness import Visitor
from harness.sigv4 import Identity, Request
from suites.operate.operator_model.machine import Machine, eventually, expect

from .world import World, audit_log, refusal


class Identities:
    """A member of a group with a Deny, another tenant, and a key that each use creates and the next one revokes."""

    def __init__(self, world: World) -> None:
        s3 = world.client("s3")
        s3.create_bucket(Bucket="staff")
        for key in ("open", "closed"):
            s3.put_object(Bucket="staff", Key=key, Body=key.encode())
        world.ask("group", "create", "staff", "--policy", "readonly")
        world.ask("user", "create", "ann", "--group", "staff")
        deny = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::staff/closed"}
        iam = world.client("iam")
        iam.put_user_policy(UserName="ann", PolicyName="own", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        self.key = world.new_key("--user", "ann")
        self.stranger = world.new_key("--tenant", "acme", "--root")
        world.ask("user", "create", "bob", "--group", "staff")
        self.changing = world.new_key("--user", "bob")
        self.revoked: list[Identity] = []

    def use(self, world: World, _name: str) -> None:
        def read(key: Identity, name: str) -> str:
            return refusal(world.client("s3", key).get_object, Bucket="staff", Key=name)

        assert read(self.key, "open") == ""
        assert read(self.key, "closed") == "AccessDenied"
        assert read(self.stranger, "open") == "AccessDenied"
        assert read(self.changing, "open") == ""
        world.client("iam").delete_access_key(UserName="bob", AccessKeyId=self.changing.key_id)
        self.revoked.append(self.changing)
        self.changing = world.new_key("--user", "bob")
        for key in self.revoked:
            eventually(lambda key=key: expect(read(key, "open") == "InvalidAccessKeyId", f"{key.key_id} still works"))


class Console:
    """An operator signs in with a password, and sees the cluster."""

    def __init__(self, world: World) -> None:
        self.password = secrets.token_hex()
        file = world.folder / "password"
        file.touch(0o600)
        file.write_text(self.password)
        world.ask("user", "create", "olga")
        world.ask("user", "password", "olga", "--file", file)
        world.ask("operator", "add", "--user", "olga")

    def use(self, world: World, _name: str) -> None:
        url = re.findall(r"Console: +(https://\S+)", world.door.log.read_text(errors="replace"))[-1]
        visitor = Visitor(console=url)
        visitor.post("/sign-in?with=password", "SignInWithPassword", user="olga", password=self.password)
        page = visitor.request("GET", "/cluster")
        assert page.status == 200 and page.path.endswith("/cluster"), page


class Audit:
    """Each use causes an allow, a deny and an operator's change. The logs keep all these lines, and report no loss."""

    def __init__(self, world: World) -> None:
        world.client("s3").create_bucket(Bucket="audited")
        self.expected: dict[Machine, list[dict[str, str]]] = {machine: [] for machine in world.machines}

    def use(self, world: World, name: str) -> None:
        request_id = world.client("s3").put_object(Bucket="audited", Key=name)["ResponseMetadata"]["RequestId"]
        assert world.send(Request("GET", f"/audited/{name}")).status == 403
        world.ask("group", "create", name)
        decision = {"event": "decision", "resource": f"arn:aws:s3:::audited/{name}"}
        self.expected[world.door] += [
            decision | {"action": "s3:PutObject", "decision": "allow", "request_id": request_id, "access_key": world.root.key_id},
            decision | {"action": "s3:GetObject", "decision": "deny"},
            {"event": "change", "action": "create_group", "resource": f'name="{name}"'},
        ]
        for machine in world.machines:
            eventually(lambda machine=machine: self._expect_lines(machine))

    def _expect_lines(self, machine: Machine) -> None:
        # The server may still be writing the last line.
        lines = [json.loads(line) for line in audit_log(machine).read_bytes().split(b"\n")[:-1]]
        assert not any(line["event"] == "loss" for line in lines), f"{machine.name} has lost lines"
        for fields in self.expected[machine]:
            expect(any(fields.items() <= line.items() for line in lines), f"the audit log of {machine.name} lacks {fields}")


class Upkeep:
    """Each use backs up the metadata and verifies it. The tables' keys are rotated at the start."""

    def __init__(self, world: World) -> None:
        world.ask("key", "rotate", "--all-tenants")

    def use(self, world: World, name: str) -> None:
        world.ask("meta", "backup", world.folder / f"{name}.backup")
        world.ask("meta", "verify")
