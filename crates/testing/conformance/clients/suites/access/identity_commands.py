"""The commands for users, groups, roles and policies, judged by what an S3 client may then do.

UC_PROGRAM is the binary and UC_META the metadata directory of the server that takes the commands. In a cluster the clients use another node.
"""

import json
import os
import subprocess
import time
from pathlib import Path
from typing import Any

import boto3
from harness import cases
from harness import common
from harness import sigv4
from botocore.exceptions import ClientError


def run(line: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    command = [os.environ["UC_PROGRAM"], *line.split(), "--meta", os.environ["UC_META"]]
    return subprocess.run(command, input=stdin, capture_output=True, env={"UNDERCROFT_SETTINGS": ""}, check=False, timeout=120)


def text(line: str, stdin: bytes = b"") -> str:
    done = run(line, stdin)
    assert done.returncode == 0, done
    return done.stdout.decode()


def ask(line: str, stdin: bytes = b"") -> Any:
    return json.loads(text(f"{line} --json", stdin))


def refusal(line: str, stdin: bytes = b"") -> str:
    done = run(line, stdin)
    assert done.returncode != 0, done
    return done.stderr.decode()


def policy(effect: str, action: str, resource: str = "*", **more: Any) -> bytes:
    statement = {"Effect": effect, "Action": action, "Resource": resource, **more}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]}, indent=1).encode()


def client(key: dict[str, str]) -> Any:
    return common.boto(sigv4.Identity(key["access_key_id"], key["secret_access_key"]))


class Commands(cases.Case):
    def setUp(self) -> None:
        self.put("k", b"text")

    def can(self, s3: Any, operation: str = "get_object") -> bool:
        try:
            getattr(s3, operation)(Bucket=self.bucket, Key="k")
        except ClientError as error:
            self.assertEqual(error.response["ResponseMetadata"]["HTTPStatusCode"], 403, error)
            return False
        return True

    def test_a_revocation_holds_on_the_next_request(self) -> None:
        text("user create alice --policy ReadWrite")
        key = ask("key create --user alice")
        alice, key_id, deadline = client(key), key["access_key_id"], time.monotonic() + 60
        # Another node learns a new key through its watch.
        while not self.can(alice):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
        self.assertTrue(self.can(alice, "put_object"))
        text("policy detach readwrite --user alice")
        self.assertFalse(self.can(alice))
        text("policy attach readonly --user alice")
        self.assertEqual((self.can(alice), self.can(alice, "put_object")), (True, False))
        self.assertIn("access keys (1), policies (1)", refusal("user delete alice"))
        text("user delete alice --forced")
        self.assertFalse(self.can(alice))
        self.assertNotIn(key_id, text("key list"))

    def test_groups_boundaries_and_versions_apply(self) -> None:
        windows = ("\ufeff" + policy("Allow", "s3:GetObject").decode().replace("\n", "\r\n")).encode()
        self.assertEqual(ask("policy create reader", windows)["document"].encode(), policy("Allow", "s3:GetObject"))
        text("group create staff --policy reader")
        text("user create bob --group staff")
        bob = client(ask("key create --user bob"))
        self.assertEqual((self.can(bob), self.can(bob, "put_object")), (True, False))
        [key] = ask("user show BOB")["keys"]
        self.assertEqual((key["user"], key["last_service"]), ("bob", "s3"))
        self.assertRegex(text("key list"), rf"{key['id']} .* bob +20\d\d-")
        for _ in range(5):
            updated = ask("policy update reader -", policy("Allow", "s3:*"))
        self.assertEqual((updated["version"], self.can(bob, "put_object")), (6, True))
        text("policy attach readonly --user bob --boundary")
        self.assertEqual((self.can(bob), self.can(bob, "put_object")), (True, False))
        text("policy put-inline never --group staff", policy("Deny", "s3:GetObject"))
        self.assertFalse(self.can(bob))
        text("policy delete-inline never --group staff")
        self.assertTrue(self.can(bob))
        self.assertIn("group staff", refusal("policy delete reader"))
        text("group remove staff bob")
        self.assertFalse(self.can(bob))
        text("group add staff bob")
        text("group delete staff --forced")
        text("group create guests --policy readonly")
        self.assertIn("still has", refusal("group remove guests"))
        text("group remove guests --force")
        self.assertEqual((ask("user show bob")["groups"], self.can(bob)), ([], False))
        text("policy delete reader")

    def test_a_role_without_json_can_be_assumed(self) -> None:
        text("user create carol")
        key = ask("key create --user carol")
        arn = ask("role create backup --trust-user carol --policy readonly --max-session 2h")["arn"]
        sts = boto3.client("sts", aws_access_key_id=key["access_key_id"], aws_secret_access_key=key["secret_access_key"])
        given = sts.assume_role(RoleArn=arn, RoleSessionName="nightly", DurationSeconds=7200)["Credentials"]
        session = boto3.Session(given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"]).client("s3")
        self.assertEqual((self.can(session), self.can(client(key))), (True, False))
        self.assertEqual(ask("policy explain --as carol --action sts:AssumeRole --resource role/backup")["decision"], "allow")
        self.assertEqual(ask(f"policy explain --as {arn} --action s3:GetObject --resource {self.bucket}/k")["decision"], "allow")
        text("role delete backup --forced")
        self.assertFalse(self.can(session))

    def test_explain_names_the_statement_and_warns(self) -> None:
        objects = f"arn:aws:s3:::{self.bucket}/*"
        office = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}, "Bool": {"aws:SecureTransport": "true"}}
        text("user create dave")
        text("policy put-inline office --user dave", policy("Allow", "s3:GetObject", objects, Sid="Office", Condition=office))
        explain = f"policy explain --as dave --action s3:getobject --resource s3://{self.bucket}/k"
        self.assertEqual(ask(explain)["decision"], "deny")
        self.assertRegex(text(f"{explain} --context aws:SourceIp=10.1.2.3 --context aws:SecureTransport=true"), r"allowed\n.*\(Office\)")
        tagged = {"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}
        text("policy put-inline tagged --user dave", policy("Allow", "s3:GetObject", objects, Condition=tagged))
        self.assertEqual(ask(explain)["decision"], "depends_on_object")
        self.assertIn("nearest is s3:PutObject", text("policy put-inline typo --user dave", policy("Allow", "s3:PutObjekt")))
        asked, stored = ask(explain.replace("getobject", "GetObjekt"))["warnings"]
        self.assertIn("nearest is s3:GetObject", asked)
        self.assertIn("inline policy typo of user dave", stored)
        self.assertEqual([ask(explain.replace("dave", caller))["decision"] for caller in ["root", "anonymous"]], ["allow", "deny"])

    def test_a_policy_that_does_less_than_it_says_gets_a_warning(self) -> None:
        keys = ["jwt:groups", "aws:RequestedRegion", "s3:prefix", "aws:RequestTag/team", "idp.example.com:sub", "localhost:8443:aud"]
        condition = {"StringEquals": dict.fromkeys(keys, "x")}
        (created,) = ask("policy create guard", policy("Deny", "s3:*", Condition=condition))["warnings"]
        self.assertIn("never supplies the condition key jwt:groups", created)
        self.assertIn('"eu-west-1" grants nothing', text("policy create abroad", policy("Allow", "*", "arn:aws:dynamodb:eu-west-1:*:table/t")))
        bucket = common.unique()
        self.s3.create_bucket(Bucket=bucket)
        explain = f"policy explain --as root --action s3:DeleteObject --resource {bucket}/k"
        for more, expected in [
            ({"Condition": condition}, f"the bucket policy: {created}"),
            ({}, "Statement[0] of the bucket policy denies it for an unversioned object"),
        ]:
            denial = policy("Deny", "s3:DeleteObjectVersion", f"arn:aws:s3:::{bucket}/*", Principal="*", **more)
            self.s3.put_bucket_policy(Bucket=bucket, Policy=denial.decode())
            self.assertEqual(ask(explain)["warnings"], [expected])

    def test_a_key_without_a_user_is_root_within_the_operators_limit(self) -> None:
        created = run("key create --tenant acme --json")
        self.assertIn(b"--user", created.stderr)
        self.assertEqual(run("key create --tenant acme --root").stderr, b"")
        root, bucket = client(json.loads(created.stdout)), common.unique()
        text("tenant set acme --acls on")
        root.create_bucket(Bucket=bucket)
        root.put_object(Bucket=bucket, Key="k", ACL="public-read")
        Path("limit.json").write_bytes(policy("Allow", "s3:Get*"))
        self.assertRegex(text("tenant set acme --limit limit.json"), r"(?s) on +yes\b.*s3:Get\*")
        with self.refused(403, "AccessDenied"):
            root.put_object(Bucket=bucket, Key="k")
        text("tenant set acme --no-limit")
        root.put_object(Bucket=bucket, Key="k")
        self.assertEqual([ask("tenant show acme")[field] for field in ["uses_acls", "limit"]], [True, None])

    def test_an_acl_names_a_tenant_by_its_address(self) -> None:
        text("tenant create granting")
        text("tenant set granting --acls on")
        reader = ask("tenant create reading --email Reader@Example.com")
        self.assertEqual(reader["email"], "reader@example.com")
        self.assertIn(reader["tenant"], refusal("tenant set granting --email READER@example.com"))
        self.assertIn("NAME@DOMAIN", refusal("tenant create third --email third"))
        owner, other = (client(ask(f"key create --root --tenant {name}")) for name in ["granting", "reading"])
        bucket, grant = common.unique(), 'emailAddress="reader@EXAMPLE.com"'
        owner.create_bucket(Bucket=bucket, GrantRead=grant)
        owner.put_object(Bucket=bucket, Key="k", GrantRead=grant)
        self.assertEqual(other.list_objects_v2(Bucket=bucket)["KeyCount"], 1)
        grants = [{"Grantee": {"Type": "AmazonCustomerByEmail", "EmailAddress": "reader@example.com"}, "Permission": "WRITE"}]
        owner.put_bucket_acl(Bucket=bucket, AccessControlPolicy={"Owner": owner.list_buckets()["Owner"], "Grants": grants})
        self.assertEqual([grant["Grantee"]["ID"] for grant in owner.get_bucket_acl(Bucket=bucket)["Grants"]], [reader["tenant"]])
        text("tenant set reading --no-email")
        other.get_object(Bucket=bucket, Key="k")
        with self.refused(400, "UnresolvableGrantByEmailAddress"):
            owner.put_object_acl(Bucket=bucket, Key="k", GrantRead=grant)

    def test_mistakes_change_nothing_and_say_what_to_do(self) -> None:
        self.assertIn("undercroft policy list", refusal("user create erin --policy readwirte"))
        self.assertIn("cannot be found", refusal("user create erin --policy arn:aws:iam::aws:policy/none"))
        self.assertIn("undercroft user list", refusal("key create --user erin"))
        self.assertIn("--trust-user", refusal("role create open"))
        self.assertIn("Statement[0].Effect", refusal("policy create wrong", policy("Permit", "s3:*")))
        self.assertIn("canned", refusal("policy create Admin", policy("Allow", "*")))
        self.assertIn("canned", refusal("policy update admin", policy("Allow", "*")))
        self.assertIn("nothing.json", refusal("policy create wrong nothing.json"))


if __name__ == "__main__":
    cases.main()
