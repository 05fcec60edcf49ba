"""`apply`, `export`, `serve --setup` and `mirror --users`, judged with boto3. The arguments name the classes to run."""

import json
import re
import subprocess
import tempfile
import time
import unittest
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError
from harness.cases import main
from harness.common import REGION
from harness.feeds import client
from harness.sigv4 import Identity

from suites.operate.operator_model.machine import ADDRESS, BINARY, PATIENCE_S, Machine, eventually, expect

EXAMPLE = Path(__file__).with_name("example.toml")
MANUAL = Path(__file__).resolve().parents[7] / "docs/operate/setup.md"
ROOT = Identity("setup-root", "not-a-secret-of-root", REGION)
SECRET = "not-a-secret-1"
OTHER_SECRET = "not-a-secret-2"
THIRD_SECRET = "not-a-secret-3"
VARIABLES = {
    "UNDERCROFT_ACCESS_KEY_ID": ROOT.key_id,
    "UNDERCROFT_SECRET_ACCESS_KEY": ROOT.secret,
    "UNDERCROFT_KEEP_FREE": "0",
    "APP_SECRET": SECRET,
}

Document = dict[str, Any]


def key(name: str, secret: str = SECRET) -> Identity:
    return Identity(name, secret, REGION)


def user(name: str, secret: str = SECRET, **more: Any) -> Document:
    """A user who may use all buckets, with a key of its own name."""
    return {"policies": ["AmazonS3FullAccess"], "keys": [{"id": name, "secret": secret}]} | more


def allow(action: str, principal: Document, resource: str | None = None) -> Document:
    statement = {"Effect": "Allow", "Action": action, "Principal": principal} | ({"Resource": resource} if resource else {})
    return {"Version": "2012-10-17", "Statement": [statement]}


def deny_reads(bucket: str, principal: Document | str, **more: Any) -> Document:
    statement = {"Effect": "Deny", "Action": "s3:GetObject", "Principal": principal, "Resource": f"arn:aws:s3:::{bucket}/*"}
    return {"Version": "2012-10-17", "Statement": [statement | more]}


def named(name: str) -> Document:
    return {"AWS": "arn:aws:iam::${account}:user/" + name}


def events_to(queue: str) -> Document:
    return {"QueueConfigurations": [{"QueueArn": "arn:aws:sqs:us-east-1:${account}:" + queue, "Events": ["s3:ObjectCreated:*"]}]}


def service(machine: Machine, name: str, identity: Identity = ROOT) -> Any:
    return client(name, f"http://{machine.endpoint('S3')}", identity)


def works(machine: Machine, identity: Identity) -> bool:
    try:
        service(machine, "s3", identity).list_buckets()
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        return False
    return True


def reads(machine: Machine, identity: Identity, bucket: str) -> bool:
    try:
        service(machine, "s3", identity).get_object(Bucket=bucket, Key="cat")["Body"].read()
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        return False
    return True


def set_secret(machine: Machine, name: str, secret: str) -> None:
    """Replaces the secret of a user's key by hand."""
    file = machine.home / "secret"
    file.write_text(secret)
    machine.attempt("key", "delete", name)
    machine.attempt("key", "create", "--user", name, "--id", name, "--secret-file", file)


def buckets(machine: Machine) -> list[str]:
    return [bucket["Name"] for bucket in service(machine, "s3").list_buckets()["Buckets"]]


def audited(machine: Machine) -> str:
    log = machine.home / "audit.jsonl"
    return log.read_text() if log.exists() else ""


class SetupCase(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.file = self.folder / "setup"
        (self.folder / "acme-backup.secret").write_bytes(f"{OTHER_SECRET}\r\n".encode())

    def prepare(self, machine: Machine, **more: str) -> Machine:
        machine.environment |= VARIABLES | {"UNDERCROFT_AUDIT_LOG": str(machine.home / "audit.jsonl")} | more
        self.addCleanup(machine.kill)
        return machine

    def started(self, name: str = "server", **more: str) -> Machine:
        machine = self.prepare(Machine(self.folder / name, 1, set(), ""), **more)
        machine.start()
        return machine

    def write(self, content: Document | str | bytes) -> Path:
        text = json.dumps(content) if isinstance(content, dict) else content
        self.file.write_bytes(text.encode() if isinstance(text, str) else text)
        return self.file

    def apply(self, machine: Machine, content: Document | str | bytes, *flags: str) -> list[str]:
        """The changes, such as `create user app`."""
        done = machine.run("apply", self.write(content), "--json", *flags)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        return ["{action} {kind} {name}".format(**change) for change in json.loads(done.stdout)["changes"]]

    def refusal(self, machine: Machine, content: Document | str) -> str:
        done = machine.run("apply", self.write(content))
        self.assertEqual(done.returncode, 1, done)
        self.assertIn("nothing was changed", done.stderr)
        return done.stderr


class Files(SetupCase):
    def test_an_export_rebuilds_the_cluster_and_a_second_apply_writes_nothing(self) -> None:
        first = self.started("first")
        dry = first.run("apply", self.write(EXAMPLE.read_bytes()), "--dry-run")
        self.assertEqual((dry.returncode, buckets(first)), (1, []), dry)
        self.assertIn("create table orders", dry.stdout)
        self.apply(first, EXAMPLE.read_bytes())

        def writes_nothing() -> None:
            # A worker may write meanwhile, but not in every attempt.
            before = first.ask("meta", "status")["revision"]
            self.assertEqual(self.apply(first, EXAMPLE.read_bytes()), [])
            expect(first.ask("meta", "status")["revision"] == before, "the second apply has written")

        eventually(writes_nothing)
        exported = first.attempt("export", "--secrets")
        second = self.started("second")
        self.apply(second, exported)
        self.assertEqual(second.attempt("export", "--secrets"), exported)
        self.assertEqual(self.apply(first, exported, "--prune"), [])
        self.assertEqual(self.apply(second, first.attempt("export"), "--dry-run"), [])
        self.use_example(second)
        for machine in (first, second):
            self.assertNotIn(SECRET, machine.log.read_text() + audited(machine))
        second.stop()
        second.attempt("check")

    def use_example(self, machine: Machine) -> None:
        app = key("app-key")
        self.assertIn("VersionId", service(machine, "s3", app).put_object(Bucket="photos", Key="cat", Body=b"cat"))
        with self.assertRaisesRegex(ClientError, "AccessDenied"):
            service(machine, "s3", app).list_objects_v2(Bucket="vault")
        sts = service(machine, "sts", app)
        sts.assume_role(RoleArn=f"arn:aws:iam::{sts.get_caller_identity()['Account']}:role/reader", RoleSessionName="test")
        self.assertEqual(service(machine, "sts", key("acme-backup", OTHER_SECRET)).get_caller_identity()["Account"], "123456789012")
        s3 = service(machine, "s3")
        self.assertEqual(s3.put_object(Bucket="vault", Key="a", Body=b"a")["ServerSideEncryption"], "aws:kms")
        self.assertEqual(s3.head_object(Bucket="vault", Key="a")["ObjectLockMode"], "GOVERNANCE")
        self.assertEqual(s3.get_bucket_lifecycle_configuration(Bucket="photos")["Rules"][0]["Expiration"], {"Days": 7})
        tables = service(machine, "dynamodb", app)
        self.assertEqual(tables.scan(TableName="orders", IndexName="by-day")["Items"], [])
        self.assertEqual(tables.describe_time_to_live(TableName="orders")["TimeToLiveDescription"]["AttributeName"], "expires")
        sqs = service(machine, "sqs")
        url = sqs.get_queue_url(QueueName="jobs")["QueueUrl"]
        attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
        self.assertEqual((attributes["VisibilityTimeout"], json.loads(attributes["RedrivePolicy"])["maxReceiveCount"]), ("60", 3))
        self.assertEqual(sqs.list_queue_tags(QueueUrl=url)["Tags"], {"team": "media"})
        eventually(lambda: expect('"cat"' in str(sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1)), "no event"))

    def test_an_export_names_nothing_that_it_lacks_and_widens_no_right(self) -> None:
        first = self.started("first")
        first.attempt("class", "set", "SCANS", "1+0")
        first.attempt("operator", "add", "--root")
        hook = first.ask("event", "add", "hook", "--to", f"http://{ADDRESS}:9/hook")["arn"]
        queue = "arn:aws:sqs:us-east-1:${account}:"
        of_gone = allow("s3:GetObject", named("gone"), "arn:aws:s3:::shared/*")
        of_gone["Statement"] += allow("s3:PutObject", {"Service": "s3.amazonaws.com"}, "arn:aws:s3:::shared/*")["Statement"]
        content = {
            "users": {"app": user("app"), "gone": {}},
            "roles": {"reader": {"trust": allow("sts:AssumeRole", named("gone"))}},
            "queues": {
                "gone": {},
                "jobs": {"Attributes": {"Policy": allow("sqs:*", named("gone"), "*"), "RedrivePolicy": {"deadLetterTargetArn": queue + "gone"}}},
            },
            "buckets": {
                "gone": {},
                "shared": {"policy": of_gone, "notification": events_to("gone")},
                "secret": {"policy": deny_reads("secret", named("gone")), "logging": {"LoggingEnabled": {"TargetBucket": "gone", "TargetPrefix": ""}}},
                "scans": {
                    "lifecycle": {"Rules": [{"Status": "Enabled", "Filter": {}, "Transitions": [{"Days": 30, "StorageClass": "SCANS"}]}]},
                    "notification": {"TopicConfigurations": [{"TopicArn": hook, "Events": ["s3:ObjectCreated:*"]}]},
                },
                "site": {"policy": allow("s3:GetObject", {"AWS": "*"}, "arn:aws:s3:::site/*"), "public_access_block": {}},
            },
        }
        self.apply(first, content)
        s3 = service(first, "s3")
        sqs = service(first, "sqs")
        report = {"S3BucketDestination": {"Bucket": "arn:aws:s3:::shared", "Format": "CSV"}}
        inventory = {"Id": "all", "IsEnabled": True, "IncludedObjectVersions": "Current", "Schedule": {"Frequency": "Weekly"}, "Destination": report}
        s3.put_bucket_inventory_configuration(Bucket="scans", Id="all", InventoryConfiguration=inventory)
        s3.put_public_access_block(Bucket="site", PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
        s3.delete_bucket(Bucket="gone")
        sqs.delete_queue(QueueUrl=sqs.get_queue_url(QueueName="gone")["QueueUrl"])
        service(first, "iam").delete_user(UserName="gone")

        exported = first.run("export", "--secrets")
        for note in [
            "role reader: the deleted principal AIDA",
            "queue jobs: the deleted principal AIDA",
            "queue jobs: its RedrivePolicy",
            "bucket shared: its events for the deleted queue gone",
            "bucket secret: its logging",
            "bucket scans: its lifecycle.*SCANS",
            "bucket scans: its notification.*hook",
            "bucket scans: its inventories",
            "bucket site: the public statements",
            "root is an operator",
        ]:
            self.assertRegex(exported.stderr, note)
        second = self.started("second")
        self.apply(second, exported.stdout)
        self.assertEqual(second.attempt("export", "--secrets"), exported.stdout)
        self.assertNotIn("change bucket scans", self.apply(first, exported.stdout))
        # As in the first cluster, the Deny holds for a new user of that name.
        self.apply(second, {"users": {"gone": user("gone")}})
        service(second, "s3").put_object(Bucket="secret", Key="cat", Body=b"cat")
        self.assertEqual([reads(second, key(name), "secret") for name in ("app", "gone")], [True, False])

    def test_an_export_keeps_a_restriction_and_a_deny_by_id(self) -> None:
        first = self.started("first")
        shared = allow("s3:GetObject", {"AWS": "*"}, "arn:aws:s3:::shared/www/*")
        shared["Statement"] += allow("s3:GetObject", {"AWS": ["123456789012", named("own")["AWS"]]}, "arn:aws:s3:::shared/*")["Statement"]
        acme = {"keys": [{"id": "acme", "secret": SECRET}]}
        users = {"intern": user("intern"), "own": user("own", policies=[])}
        self.apply(first, {"users": users, "tenants": {"123456789012": acme}, "buckets": {"shared": {"public_access_block": {}, "policy": shared}}})
        intern = service(first, "iam").get_user(UserName="intern")["User"]["UserId"]
        by_id = {name: {"policy": deny_reads(name, "*", Condition={"StringLike": {"aws:userid": it}})} for name, it in [("exact", intern), ("pattern", "AIDA*")]}
        self.apply(first, {"public_access_block": {"BlockPublicPolicy": True, "RestrictPublicBuckets": True}, "buckets": by_id})
        exported = first.run("export", "--secrets")
        self.assertRegex(exported.stderr, "bucket shared: the grants of its policy to other tenants")
        self.assertEqual(re.findall(r"(\w+): the id in its condition", exported.stderr), ["pattern"])
        second = self.started("second")
        self.apply(second, exported.stdout)
        for machine in (first, second):
            for name in ("shared", "exact"):
                service(machine, "s3").put_object(Bucket=name, Key="cat", Body=b"cat")
            self.assertEqual([name for name in ("acme", "intern", "own") if reads(machine, key(name), "shared")], ["intern", "own"])
            self.assertFalse(reads(machine, key("intern"), "exact"))

    def test_a_wrong_file_is_refused_whole_with_line_and_cause(self) -> None:
        machine = self.started()
        head = '[buckets.early]\n[users.early]\n[tenants.early]\n'
        table = 'KeySchema = [{ AttributeName = "id", KeyType = "HASH" }]'
        for tail, line, cause in [
            ("[users.app\n", 4, ""),
            ("[users.app]\npolicy = []\n", 5, "policy"),
            ('[users.app]\npolicies = ["absent"]\n', 4, "absent"),
            ('[users.app]\nkeys = [{ id = "app", secret = { env = "ABSENT" } }]\n', 5, "variable is not set"),
            ('[users.app]\nkeys = [{ id = "app", secret = "short" }]\n', 5, "8 to 256"),
            (f'[users.app]\nkeys = [{{ id = "{ROOT.key_id}", secret = "{SECRET}" }}]\n', 5, ROOT.key_id),
            (f'[users.app]\nkeys = [{{ id = "operator-123456789012", secret = "{SECRET}" }}]\n', 5, "reserved"),
            ("[buckets.Upper]\n", 4, "name of a bucket"),
            ('[buckets.late]\nlifecycle.Rules = [{ Status = "Enabled", Filter.Prefix = "", Expiration.Days = 0 }]\n', 5, "Days"),
            ('[buckets.late]\nlogging.LoggingEnabled = { TargetBucket = "absent", TargetPrefix = "" }\n', 5, "absent"),
            (f"[tables.orders]\n{table}\n", 4, "no definition"),
            ('[buckets.late]\nlifecycle.Rules = [{ Status = "Enabled", Filter.Prefix = 1.10, Expiration.Days = 1 }]\n', 5, "quotes"),
            ("[queues.jobs]\nAttributes.VisibilityTimeout = 99999\n", 5, "VisibilityTimeout"),
        ]:
            with self.subTest(tail):
                self.assertRegex(self.refusal(machine, head + tail), rf"line {line}: .*{cause}")
        self.assertEqual((buckets(machine), service(machine, "iam").list_users()["Users"]), ([], []))
        self.assertNotIn("early", machine.attempt("tenant", "list"))

        # The manual's example, as an editor on Windows saves it.
        example = re.findall(r"```toml\n(.*?)```", MANUAL.read_text(), re.DOTALL)[0].replace("/run/secrets/acme-backup", "acme-backup.secret")
        self.apply(machine, example.replace("\n", "\r\n").encode("utf-8-sig"))
        self.assertEqual(self.apply(machine, example.encode("utf-16")), [])
        self.assertEqual(service(machine, "s3", key("app-key")).list_objects_v2(Bucket="photos")["KeyCount"], 0)

        self.assertNotIn(SECRET, machine.attempt("export"))
        self.assertIn(SECRET, machine.attempt("export", "--secrets"))
        eventually(lambda: expect("export_secrets" in audited(machine), "no audit record"))
        self.assertEqual(audited(machine).count("export_secrets"), 1)

    def test_changes_keep_identities_and_pruning_keeps_data(self) -> None:
        machine = self.started()
        arn = "arn:aws:sqs:us-east-1:${account}:jobs"
        table = {"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]}
        photos = {"tags": {"a": "b"}, "notification": {"QueueConfigurations": [{"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}]}}
        of_bucket = {"Attributes": {"Policy": allow("sqs:SendMessage", {"Service": "s3.amazonaws.com"}, arn)}}
        whole = {
            "users": {"app": user("app"), "old": user("old")},
            "buckets": {"photos": photos, "old": {"object_lock": {}}},
            "tables": {"old": table},
            "queues": {"jobs": of_bucket, "old": {}},
        }
        self.apply(machine, whole)
        self.assertEqual(self.apply(machine, whole), [])
        self.assertNotIn("Status", service(machine, "s3").get_bucket_versioning(Bucket="old"))
        iam = service(machine, "iam")
        before = iam.get_user(UserName="app")["User"]

        of_user = {"Attributes": {"Policy": allow("sqs:*", {"AWS": "arn:aws:iam::${account}:user/app"}, arn)}}
        self.assertIn("sends events here", self.refusal(machine, whole | {"queues": {"jobs": of_user}}))
        self.assertIn("photos sends events here", self.refusal(machine, {"queues": {"jobs": of_user}}))
        numbered = table | {"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "N"}]}
        self.assertIn("cannot change", self.refusal(machine, {"tables": {"old": numbered}}))

        less = {"users": {"app": user("app", OTHER_SECRET, policies=["AmazonS3ReadOnlyAccess"])}, "buckets": {"photos": {}}, "queues": {"jobs": {}}}
        self.assertEqual(self.apply(machine, less), ["change key app", "change user app"])
        self.assertEqual(iam.get_user(UserName="app")["User"], before)
        self.assertEqual([works(machine, it) for it in (key("app"), key("app", OTHER_SECRET), key("old"))], [False, True, True])

        self.apply(machine, less, "--prune")
        self.assertEqual([works(machine, it) for it in (key("app", OTHER_SECRET), key("old"))], [True, False])
        with self.assertRaisesRegex(ClientError, "NoSuchTagSet"):
            service(machine, "s3").get_bucket_tagging(Bucket="photos")
        sqs = service(machine, "sqs")
        urls = sqs.list_queues()["QueueUrls"]
        self.assertNotIn("Attributes", sqs.get_queue_attributes(QueueUrl=urls[0], AttributeNames=["Policy"]))
        self.assertEqual((buckets(machine), service(machine, "dynamodb").list_tables()["TableNames"], len(urls)), (["old", "photos"], ["old"], 2))


class Starts(SetupCase):
    def started_with(self, content: Document | str) -> Machine:
        return self.started(UNDERCROFT_SETUP=str(self.write(content)))

    def restart(self, machine: Machine, content: Document | str) -> None:
        machine.kill()
        self.write(content)
        machine.start()

    def test_a_file_that_cannot_be_read_whole_still_revokes(self) -> None:
        machine = self.started_with({"users": {"app": user("app")}})
        self.assertTrue(works(machine, key("app")))
        text = '[users.app]\nkeys = [{ id = "app", disabled = true }]\n[buckets.data]\nversionning = {}\n'
        done = machine.run("apply", self.write(text))
        self.assertEqual(done.returncode, 1, done)
        self.assertIn("versionning", done.stderr)
        self.assertIn("change key app: disabled", done.stderr)
        self.assertFalse(works(machine, key("app")))

        # A pipe gives the file only once.
        machine.attempt("key", "enable", "app")
        self.assertTrue(works(machine, key("app")))
        command = [machine.binary(), "apply", "-", *machine.places()]
        piped = subprocess.run(command, input=text, capture_output=True, text=True, env=machine.environment, timeout=PATIENCE_S, check=False)
        self.assertEqual(piped.returncode, 1, piped)
        self.assertFalse(works(machine, key("app")))

    def test_a_start_revives_nothing_that_was_revoked(self) -> None:
        names = ["removed", "disabled", "rotated", "extended", "blocked", "manual", "tenants"]
        first: Document = {"users": {name: user(name) for name in names[:5]}, "tenants": {"acme": {"users": {"app": user("tenants")}}}}
        machine = self.started_with(first)
        self.assertTrue(all(works(machine, key(name)) for name in names if name != "manual"))
        iam = service(machine, "iam")
        machine.attempt("key", "delete", "removed")
        machine.attempt("key", "disable", "disabled")
        for name in ("extended", "blocked"):
            iam.attach_user_policy(UserName=name, PolicyArn="arn:aws:iam::aws:policy/AmazonDynamoDBFullAccess")
        machine.attempt("key", "delete", "tenants")
        machine.attempt("user", "delete", "app", "--tenant", "acme", "--forced")
        machine.attempt("tenant", "delete", "acme")
        made = iam.create_access_key()["AccessKey"]
        manual = key(made["AccessKeyId"], made["SecretAccessKey"])

        # A later file revokes three secrets, and has the key that was made by hand under another label.
        later_users = {name: user(name, OTHER_SECRET) for name in ("rotated", "extended")} | {"blocked": user("blocked", disabled=True)}
        later = first | {"users": first["users"] | later_users, "keys": [{"id": manual.key_id, "secret": manual.secret, "label": "other"}]}
        self.restart(machine, later)
        self.assertTrue(all(works(machine, it) for it in (key("rotated", OTHER_SECRET), key("extended", OTHER_SECRET), manual)))
        self.assertIn("the start kept", str(machine.status()["notes"]))
        machine.attempt("key", "delete", manual.key_id)

        revoked = [key(name) for name in names] + [manual]
        self.restart(machine, first)
        self.assertEqual([it.key_id for it in revoked if works(machine, it)], [])
        self.assertIn("is skipped", str(machine.status()["notes"]))

        # This is a new file with the old secrets.
        self.restart(machine, later | {"users": first["users"], "buckets": {"new": {}}})
        self.assertEqual([it.key_id for it in revoked if works(machine, it)], [])
        self.assertEqual(buckets(machine), ["new"])
        self.assertIn("restore key removed", self.apply(machine, first))
        self.assertTrue(works(machine, key("removed")))

    def test_a_wrong_file_stops_no_server_and_a_revision_returns_to_an_earlier_one(self) -> None:
        machine = self.started_with('[buckets.early]\n[users.app]\npolicies = ["absent"]\n')
        status = machine.status()
        self.assertEqual((status["status"], buckets(machine)), ("degraded", []))
        self.assertRegex(str(status["problems"]), "line 2: .*absent")
        narrow = {"users": {"app": user("app", policies=[])}}
        for content, may_list in [(narrow, False), ({"users": {"app": user("app")}}, True), (narrow, True), (narrow | {"revision": 2}, False)]:
            self.restart(machine, content)
            self.assertEqual(works(machine, key("app")), may_list, content)
        self.assertNotIn("set-up", str(machine.status()["problems"]))

    def test_a_start_revokes_a_key_that_was_changed_by_hand(self) -> None:
        names = ["rotated", "unchanged", "expired", "limited", "disabled"]
        first = {name: user(name) for name in names}
        machine = self.started_with({"users": first})
        for name in names:
            set_secret(machine, name, OTHER_SECRET)
        no_lists = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}
        edits = {"rotated": {"secret": THIRD_SECRET}, "expired": {"expires": "2020-01-01T00:00:00Z"}, "limited": {"policy": no_lists}, "disabled": {"disabled": True}}
        later: Document = {"users": {name: user(name, keys=[first[name]["keys"][0] | edits.get(name, {})]) for name in names}}
        drawn = service(machine, "iam").create_access_key()["AccessKey"]
        later["keys"] = [{"id": drawn["AccessKeyId"], "secret": THIRD_SECRET}]
        for _ in range(2):
            self.restart(machine, later)
            self.assertFalse(works(machine, key(drawn["AccessKeyId"], drawn["SecretAccessKey"])))
            valid = [(name, secret) for name in names for secret in (SECRET, OTHER_SECRET, THIRD_SECRET) if works(machine, key(name, secret))]
            self.assertEqual(valid, [("rotated", THIRD_SECRET), ("unchanged", OTHER_SECRET)])
            self.assertRegex(str(machine.status()["notes"]), "the start kept 5 .*key unchanged")
        self.apply(machine, later)
        urllib.request.urlopen(f"http://{machine.endpoint('Admin')}/workers/setup/run", data=b"", timeout=PATIENCE_S).close()
        eventually(lambda: expect("the start kept" not in str(machine.status()["notes"]), "the note stays"))

    def test_a_start_changes_only_the_settings_that_the_file_has_changed(self) -> None:
        def content(edition: int) -> Document:
            bucket = {
                "tags": {"edition": edition},
                "lifecycle": {"Rules": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 7}}]},
                "public_access_block": {},
                "policy": allow("s3:GetObject", {"AWS": "*"}, "arn:aws:s3:::site/*"),
            }
            queue = {"Attributes": {"MessageRetentionPeriod": 3600, "VisibilityTimeout": edition}}
            table = {
                "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
                "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
                "TimeToLiveSpecification": {"Enabled": True, "AttributeName": "expires"},
                "Tags": [{"Key": "edition", "Value": str(edition)}],
            }
            tenant = {"email": f"edition-{edition}@example.com", "public_access_block": {}}
            return {"buckets": {"site": bucket}, "queues": {"jobs": queue}, "tables": {"orders": table}, "tenants": {"acme": tenant}}

        machine = self.started_with(content(1))
        s3 = service(machine, "s3")
        s3.delete_bucket_lifecycle(Bucket="site")
        s3.delete_bucket_policy(Bucket="site")
        s3.put_public_access_block(Bucket="site", PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
        service(machine, "dynamodb").update_time_to_live(TableName="orders", TimeToLiveSpecification={"Enabled": False, "AttributeName": "expires"})
        # An operator's own file is a change by hand too.
        blocked = {"acme": {"public_access_block": {"BlockPublicPolicy": True}}}
        self.apply(machine, {"queues": {"jobs": {"Attributes": {"MessageRetentionPeriod": 86400}}}, "tenants": blocked})

        self.restart(machine, content(2))
        s3 = service(machine, "s3")
        self.assertEqual(s3.get_bucket_tagging(Bucket="site")["TagSet"], [{"Key": "edition", "Value": "2"}])
        self.assertRaisesRegex(ClientError, "NoSuchLifecycle", s3.get_bucket_lifecycle_configuration, Bucket="site")
        self.assertRaisesRegex(ClientError, "NoSuchBucketPolicy", s3.get_bucket_policy, Bucket="site")
        self.assertTrue(s3.get_public_access_block(Bucket="site")["PublicAccessBlockConfiguration"]["RestrictPublicBuckets"])
        sqs = service(machine, "sqs")
        attributes = sqs.get_queue_attributes(QueueUrl=sqs.list_queues()["QueueUrls"][0], AttributeNames=["All"])["Attributes"]
        self.assertEqual((attributes["MessageRetentionPeriod"], attributes["VisibilityTimeout"]), ("86400", "2"))
        self.assertEqual(service(machine, "dynamodb").describe_time_to_live(TableName="orders")["TimeToLiveDescription"]["TimeToLiveStatus"], "DISABLED")
        acme = json.loads(machine.attempt("export"))["tenants"]["acme"]
        self.assertEqual((acme["email"], acme["public_access_block"]["BlockPublicPolicy"]), ("edition-2@example.com", True))
        self.assertIn("bucket site: it was changed", str(machine.status()["notes"]))

    def test_a_start_keeps_the_settings_that_need_a_kept_one(self) -> None:
        def site(name: str, folder: str) -> Document:
            return {"public_access_block": {}, "policy": allow("s3:GetObject", {"AWS": "*"}, f"arn:aws:s3:::{name}/{folder}/*")}

        def content(folder: str) -> Document:
            acme = {"public_access_block": {}, "buckets": {"acme": site("acme", folder)}}
            return {"buckets": {"assets": site("assets", folder), "pay": {}}, "queues": {"jobs": {"Attributes": {"Policy": {}}}}, "tenants": {"acme": acme}}

        machine = self.started_with(content("a"))
        block = {"BlockPublicPolicy": True}
        service(machine, "s3").put_object(Bucket="pay", Key="cat", Body=b"cat")
        service(machine, "s3").put_public_access_block(Bucket="assets", PublicAccessBlockConfiguration=block)
        only_root = {"Attributes": {"Policy": allow("sqs:*", {"AWS": "${account}"}, "*")}}
        self.apply(machine, {"queues": {"jobs": only_root}, "tenants": {"acme": {"public_access_block": block}}})
        later = content("b") | {"users": {"intern": user("intern")}}
        later["buckets"]["pay"] = {"policy": deny_reads("pay", named("intern")), "notification": events_to("jobs")}
        self.restart(machine, later)
        self.assertNotIn("set-up", str(machine.status()["problems"]))
        self.assertEqual(str(machine.status()["notes"]).count("is not set, because"), 3)
        self.assertEqual((works(machine, key("intern")), reads(machine, key("intern"), "pay")), (True, False))

        # The public statement stays out, but the Deny beside it does not wait.
        later["users"]["late"] = user("late")
        later["buckets"]["assets"]["policy"]["Statement"] += deny_reads("assets", named("late"))["Statement"]
        self.restart(machine, later)
        service(machine, "s3").put_object(Bucket="assets", Key="cat", Body=b"cat")
        self.assertEqual((works(machine, key("late")), reads(machine, key("late"), "assets")), (True, False))
        self.assertNotIn("assets/b/", service(machine, "s3").get_bucket_policy(Bucket="assets")["Policy"])
        service(machine, "s3").delete_public_access_block(Bucket="assets")
        self.restart(machine, later | {"revision": 2})
        self.assertIn("assets/b/", service(machine, "s3").get_bucket_policy(Bucket="assets")["Policy"])

    def test_a_start_returns_from_a_file_that_was_applied_before_its_start(self) -> None:
        private = {"buckets": {"site": {"public_access_block": {}, "policy": {}}}}
        public = {"buckets": {"site": {"public_access_block": {}, "policy": allow("s3:GetObject", {"AWS": "*"}, "arn:aws:s3:::site/*")}}}
        machine = self.started_with(private)
        self.apply(machine, public)
        self.restart(machine, public)
        self.restart(machine, private | {"revision": 2})
        self.assertRaisesRegex(ClientError, "NoSuchBucketPolicy", service(machine, "s3").get_bucket_policy, Bucket="site")


class Revocations(SetupCase):
    def test_a_killed_apply_keeps_what_both_files_say(self) -> None:
        def document(effect: str) -> Document:
            return {"Version": "2012-10-17", "Statement": [{"Effect": effect, "Action": "s3:GetObject", "Resource": "*"}]}

        # The grant of `reader` moves from the bucket to the user, and the Deny of `intern` the other way.
        old = {
            "users": {"reader": user("reader", policies=[]), "intern": user("intern", inline_policies={"no": document("Deny")}), "leaver": user("leaver")},
            "buckets": {"pay": {"policy": allow("s3:GetObject", named("reader"), "arn:aws:s3:::pay/*")}},
        }
        users = {"reader": user("reader", policies=[], inline_policies={"yes": document("Allow")}), "intern": user("intern"), "leaver": user("leaver", disabled=True)}
        new = {
            "users": users | {f"new-{number}": user(f"new-{number}") for number in range(60)},
            "buckets": {"pay": {"policy": deny_reads("pay", named("intern"))}} | {f"new-{number}": {} for number in range(20)},
        }
        machine = self.started()
        self.apply(machine, old)
        service(machine, "s3").put_object(Bucket="pay", Key="cat", Body=b"cat")

        def check() -> None:
            self.assertEqual([reads(machine, key(name), "pay") for name in ("reader", "intern")], [True, False])

        with ThreadPoolExecutor() as pool:
            killed = pool.submit(machine.run, "apply", self.write(new))
            while "create user new-0" not in audited(machine) and not killed.done():
                time.sleep(0.002)
            machine.kill()
            self.assertNotEqual(killed.result().returncode, 0)
            machine.start()
            self.assertFalse(works(machine, key("leaver")))
            check()
            repeated = pool.submit(self.apply, machine, new)
            while not repeated.done():
                check()
            self.assertIn("create bucket new-19", repeated.result())
        check()
        self.assertEqual(machine.attempt("apply", self.file, "--dry-run"), "Nothing to change.\n")
        machine.stop()
        machine.attempt("check")

    def test_a_refused_file_revokes(self) -> None:
        users = {name: user(name) for name in ("first", "second", "stays")}
        machine = self.started(UNDERCROFT_SETUP=str(self.write({"users": users})))
        users["first"]["keys"][0]["disabled"] = True
        done = machine.run("apply", self.write({"users": users, "buckets": {"Upper": {}}}))
        self.assertRegex(done.stderr, "(?s)name of a bucket.*done: change key first: disabled")

        # The reader refuses this one.
        users["second"]["keys"][0]["disabled"] = True
        machine.kill()
        self.write({"users": users, "bucket": {}})
        machine.start()
        self.assertEqual([name for name in users if works(machine, key(name))], ["stays"])
        self.assertIn("no such field", str(machine.status()["problems"]))

    def test_an_expired_key_and_another_tenant_are_refused_and_audited(self) -> None:
        expired = user("expired", keys=[{"id": "expired", "secret": SECRET, "expires": "2020-01-01T00:00:00Z"}])
        machine = self.started()
        self.apply(machine, {"users": {"expired": expired}, "queues": {"jobs": {}}, "tenants": {"acme": {"keys": [{"id": "acme", "secret": SECRET}]}}})
        sts = service(machine, "sts", key("expired"))
        for call in (sts.get_caller_identity, sts.get_session_token):
            self.assertRaisesRegex(ClientError, "InvalidClientTokenId|AccessDenied", call)
        url = service(machine, "sqs").get_queue_url(QueueName="jobs")["QueueUrl"]
        self.assertRaisesRegex(ClientError, "AccessDenied", service(machine, "sqs", key("acme")).delete_queue, QueueUrl=url)
        eventually(lambda: expect(audited(machine).endswith("\n") and "sqs:DeleteQueue" in audited(machine), "no audit record"))
        (line,) = (json.loads(it) for it in audited(machine).splitlines() if "sqs:DeleteQueue" in it)
        self.assertEqual((line["access_key"], line["decision"], line["owner"]), ("acme", "deny", url.split("/")[-2]))


class UnfinalizedMachine(Machine):
    """As the former release, it keeps to format 3 and has no set-up file."""

    def launch(self, command: list[str], environment: dict[str, str]) -> None:
        if self.is_former:
            command = [word.replace("--speaks=2", "--speaks=3") for word in command]
            environment = {name: value for name, value in environment.items() if name != "UNDERCROFT_SETUP"}
        super().launch(command, environment)


class Rollbacks(SetupCase):
    def switch(self, machine: Machine, *, is_former: bool) -> None:
        machine.stop()
        machine.is_former = is_former
        machine.attempt("check")
        machine.start()

    def test_a_rollback_keeps_the_set_up_and_the_next_upgrade_revives_no_key(self) -> None:
        names = ["stays", "removed", "disabled", "rotated"]
        content = {"users": {name: user(name) for name in names}, "buckets": {"photos": {"notification": events_to("jobs")}}, "queues": {"jobs": {}}}
        machine = self.prepare(UnfinalizedMachine(self.folder / "server", 1, {"former"}, ""), UNDERCROFT_SETUP=str(self.write(content)))
        machine.start()
        self.switch(machine, is_former=False)
        exported = machine.attempt("export", "--secrets")
        self.assertEqual(self.apply(machine, exported), [])
        self.assertIn("upgrade finalize", self.refusal(machine, {"queues": {"jobs": {"Tags": {"a": "b"}}}}))

        self.switch(machine, is_former=True)
        self.assertTrue(all(works(machine, key(name)) for name in names))
        machine.attempt("key", "delete", "removed")
        machine.attempt("key", "disable", "disabled")
        set_secret(machine, "rotated", OTHER_SECRET)
        self.write(content | {"buckets": {"new": {}}})
        self.switch(machine, is_former=False)
        self.assertEqual(buckets(machine), ["new", "photos"])
        self.assertEqual([name for name in names if works(machine, key(name))], ["stays"])


class ThreeMachines(SetupCase):
    def test_all_start_with_one_file_and_one_is_killed_halfway(self) -> None:
        machines = [Machine(self.folder / f"m{number}", 1, {"url"}, "") for number in range(3)]
        users = [f"user-{number:02}" for number in range(25)]
        names = [f"bucket-{number:02}" for number in range(6)]
        bucket = {"versioning": {"Status": "Enabled"}, "tags": {"a": "b"}, "quota": {"objects": 5}}
        # The tenant is the first change, so the audit log shows it while most are still to come.
        content = {"tenants": {"acme": {}}, "users": {name: user(name) for name in users}, "buckets": dict.fromkeys(names, bucket)}
        file = self.write(content)
        joining = {"UNDERCROFT_JOIN": ",".join(str(it.url) for it in machines), "UNDERCROFT_JOIN_SECRET": "not-a-secret-0123456789-abcdefghijklmnop"}
        for machine in machines:
            self.prepare(machine, UNDERCROFT_SETUP=str(file), **joining).spawn()
        deadline = time.monotonic() + PATIENCE_S
        while not (writers := [it for it in machines if "apply_setup" in audited(it)]):
            if time.monotonic() > deadline:
                self.fail([it.log.read_text()[-1000:] for it in machines])
            time.sleep(0.01)
        victim = writers[0]
        victim.kill()
        self.assertNotIn(" is applied", victim.log.read_text())
        victim.spawn()
        for machine in machines:
            machine.await_banner()
        # An election may outlast the attempts of a start. A worker then repeats it.
        eventually(lambda: expect(any(" is applied" in it.log.read_text() for it in machines), "the file is not applied"))
        self.assertEqual([it["UserName"] for it in service(victim, "iam").list_users()["Users"]], users)
        s3 = service(victim, "s3", key(users[-1]))
        for name in names:
            self.assertEqual(s3.get_bucket_versioning(Bucket=name)["Status"], "Enabled")
            self.assertEqual(s3.get_bucket_tagging(Bucket=name)["TagSet"], [{"Key": "a", "Value": "b"}])
        self.assertEqual(victim.attempt("apply", file, "--dry-run"), "Nothing to change.\n")


class Mirrors(SetupCase):
    def mirror(self, source: Machine, target: Machine, *flags: str) -> tuple[int, str]:
        """The exit code and the findings."""
        aliases = {
            "MC_HOST_from": f"http://{ROOT.key_id}:{ROOT.secret}@{source.endpoint('S3')}",
            "MC_HOST_to": f"http://{ROOT.key_id}:{ROOT.secret}@{target.endpoint('S3')}",
        }
        command = [BINARY, "mirror", "from", "to", "--users", "--json", *flags]
        done = subprocess.run(command, env=source.environment | aliases, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        self.assertTrue(done.stdout, done)
        return done.returncode, json.dumps(json.loads(done.stdout)["findings"])

    def test_identities_move_between_two_undercrofts(self) -> None:
        source = self.started("source")
        target = self.started("target")
        role = {"trust": allow("sts:AssumeRole", {"AWS": "arn:aws:iam::${account}:user/app"})}
        users = {name: user(name) for name in ("app", "gone", "leaver")}
        self.apply(source, {"users": users, "roles": {"reader": role}, "buckets": {"photos": {}}})
        service(source, "s3").put_object(Bucket="photos", Key="cat", Body=b"cat")
        code, findings = self.mirror(source, target)
        self.assertEqual((code, works(target, key("app"))), (1, False), findings)
        self.assertIn("Only an operator", findings)

        source.attempt("operator", "add", "--root")
        code, findings = self.mirror(source, target)
        self.assertEqual(code, 0, findings)
        self.assertEqual(service(target, "s3", key("app")).get_object(Bucket="photos", Key="cat")["Body"].read(), b"cat")
        sts = service(target, "sts", key("app"))
        sts.assume_role(RoleArn=f"arn:aws:iam::{sts.get_caller_identity()['Account']}:role/reader", RoleSessionName="test")
        eventually(lambda: expect("export_secrets" in audited(source), "no audit record"))

        self.apply(source, {"users": {"app": user("app", OTHER_SECRET)}})
        source.attempt("key", "delete", "leaver")
        target.attempt("key", "delete", "gone")
        code, findings = self.mirror(source, target)
        self.assertEqual([works(target, it) for it in (key("app"), key("app", OTHER_SECRET), key("gone"))], [False, True, False])
        self.assertEqual(code, 1, findings)
        self.assertIn("key leaver", findings)

    def test_a_deny_by_id_moves_or_withholds_its_users(self) -> None:
        source = self.started("source")
        target = self.started("target")
        source.attempt("operator", "add", "--root")
        groups = {"intern": "exact", "guest": "pattern"}
        users = {name: user(name, groups=[group]) for name, group in groups.items()} | {"app": user("app")}
        self.apply(source, {"groups": {name: {} for name in groups.values()}, "users": users, "buckets": {"pay": {}}})
        service(source, "s3").put_object(Bucket="pay", Key="cat", Body=b"cat")
        iam = service(source, "iam")
        for group, pattern in [("exact", iam.get_user(UserName="intern")["User"]["UserId"]), ("pattern", iam.get_user(UserName="guest")["User"]["UserId"] + "*")]:
            denial = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "*", "Condition": {"StringLike": {"aws:userid": pattern}}}
            iam.put_group_policy(GroupName=group, PolicyName="deny", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
        code, findings = self.mirror(source, target)
        self.assertEqual((code, [name for name in users if works(target, key(name))]), (1, ["intern", "app"]), findings)
        self.assertEqual([name for name in users if reads(target, key(name), "pay")], ["app"])
        self.assertIn("group pattern", findings)

    def test_a_deny_binds_the_copied_users(self) -> None:
        source = self.started("source")
        target = self.started("target")
        source.attempt("operator", "add", "--root")

        def fill(content: Document) -> None:
            self.apply(source, content)
            for name in content["buckets"]:
                service(source, "s3").put_object(Bucket=name, Key="cat", Body=b"cat")

        def readers(bucket: str) -> list[str]:
            return [name for name in ("app", "intern", "late") if reads(target, key(name), bucket)]

        by_condition = deny_reads("tested", "*", Condition={"ArnEquals": {"aws:PrincipalArn": named("intern")["AWS"]}})
        guarded = {"named": {"policy": deny_reads("named", named("intern")), "notification": events_to("jobs")}, "tested": {"policy": by_condition}}
        fill({"users": {name: user(name) for name in ("app", "intern")}, "buckets": guarded, "queues": {"jobs": {}}})
        self.apply(target, {"queues": {"jobs": {}}})
        for flags in ([], ["--dry-run"]):
            code, findings = self.mirror(source, target, *flags)
            self.assertEqual(code, 0, findings)
        self.assertEqual([readers(name) for name in guarded], [["app"], ["app"]])
        self.assertIn("QueueConfigurations", service(target, "s3").get_bucket_notification_configuration(Bucket="named"))

        # The target refuses the first policy, and the second would bind no user there. The keys are in the target already.
        intern = service(source, "iam").get_user(UserName="intern")["User"]["UserId"]
        of_stranger = deny_reads("refused", {"AWS": [named("intern")["AWS"], "123456789012"]})
        by_id = deny_reads("by-id", "*", Condition={"StringEquals": {"aws:userid": intern}})
        fill({"tenants": {"123456789012": {}}, "buckets": {"refused": {"policy": of_stranger}, "by-id": {"policy": by_id}}})
        code, findings = self.mirror(source, target)
        self.assertEqual((code, readers("refused"), readers("by-id")), (1, [], []), findings)
        self.assertIn("admits only root", findings)

        # Without --delete the mirror may not give this bucket its new policy, so the new key and the new role wait.
        role = {"trust": allow("sts:AssumeRole", named("app"))}
        mended = {"refused": {"policy": deny_reads("refused", named("intern"))}, "by-id": {"policy": {}}}
        self.apply(source, {"users": {"late": user("late")}, "roles": {"late": role}, "buckets": mended | {"named": {"policy": deny_reads("named", named("late"))}}})
        sts = service(target, "sts", key("app"))
        session = {"RoleArn": f"arn:aws:iam::{sts.get_caller_identity()['Account']}:role/late", "RoleSessionName": "test"}
        code, findings = self.mirror(source, target)
        self.assertEqual((code, readers("refused"), readers("by-id")), (1, ["app"], ["app", "intern"]), findings)
        self.assertIn("lacks a Deny", findings)
        self.assertRaisesRegex(ClientError, "AccessDenied", sts.assume_role, **session)
        code, findings = self.mirror(source, target, "--delete")
        self.assertEqual((code, readers("named"), readers("tested")), (0, ["app", "intern"], ["app", "late"]), findings)
        sts.assume_role(**session)


if __name__ == "__main__":
    main()
