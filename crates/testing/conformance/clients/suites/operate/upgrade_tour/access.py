"""The features of access."""

import json
import re
import secrets

import boto3
from harness.console.harness import Visitor
from harness.sigv4 import Identity
from suites.operate.operator_model.machine import eventually, expect

from .world import REGION, World, refusal


class Identities:
    """A member of a group with a Deny, a role's session, another tenant, and a key that each use creates and the next one revokes."""

    def __init__(self, world: World) -> None:
        s3 = world.client("s3")
        s3.create_bucket(Bucket="staff")
        for key in ("open", "closed"):
            s3.put_object(Bucket="staff", Key=key, Body=key.encode())
        world.ask("group", "create", "staff", "--policy", "readonly")
        world.ask("user", "create", "ann", "--group", "staff")
        world.ask("role", "create", "auditor", "--trust-user", "ann", "--policy", "readonly", "--max-session", "12h")
        deny = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::staff/closed"}
        iam = world.client("iam")
        iam.put_user_policy(UserName="ann", PolicyName="own", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        self.key = world.new_key("--user", "ann")
        role = iam.get_role(RoleName="auditor")["Role"]["Arn"]
        self.session = world.client("sts", self.key).assume_role(RoleArn=role, RoleSessionName="audit", DurationSeconds=43_200)["Credentials"]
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
        session = boto3.Session(self.session["AccessKeyId"], self.session["SecretAccessKey"], self.session["SessionToken"], REGION)
        auditor = session.client("s3", endpoint_url=f"http://{world.door.s3_address}")
        assert auditor.get_object(Bucket="staff", Key="closed")["Body"].read() == b"closed"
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
        url = re.findall(r"Console: +(http://\S+)", world.door.log.read_text(errors="replace"))[-1]
        visitor = Visitor(console=url)
        visitor.post("/sign-in?with=password", "SignInWithPassword", user="olga", password=self.password)
        page = visitor.request("GET", "/cluster")
        assert page.status == 200 and page.path.endswith("/cluster"), page


class Upkeep:
    """Each use backs up the metadata and verifies it. The tables' keys are rotated at the start."""

    def __init__(self, world: World) -> None:
        world.ask("key", "rotate", "--all-tenants")

    def use(self, world: World, name: str) -> None:
        world.ask("meta", "backup", world.folder / f"{name}.backup")
        world.ask("meta", "verify")
