"""The audit log in the folder UC_AUDIT, and the access logs of buckets."""

import json
import os
import re
import time
import urllib.parse
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import sigv4
from harness.cases import Case, main
from harness.common import OTHER, OTHER_ACCOUNT, REGION, ROOT, ask, boto, request, signed, unique

FIELDS = """owner bucket time ip requester id operation key uri status code sent size total turn_around referer agent version
host_id signature cipher authentication host tls access_point acl_required""".split()
LOG_DELIVERY = "http://acs.amazonaws.com/groups/s3/LogDelivery"
STAMP = r"\d{4}(-\d\d){5}-[0-9A-F]{16}"


def eventually(find: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + 60
    while not (found := find()):
        assert time.monotonic() < deadline, "it does not arrive"
        time.sleep(0.05)
    return found


def id_of(reply: dict[str, Any]) -> str:
    return reply["ResponseMetadata"]["RequestId"]


def audit_text() -> str:
    """The whole lines of all files. A rotation meanwhile may hide some."""
    try:
        texts = [path.read_text() for path in Path(os.environ["UC_AUDIT"]).iterdir()]
    except FileNotFoundError:
        return ""
    return "".join(text[: text.rfind("\n") + 1] for text in texts)


def audit_line(request_id: str) -> dict[str, Any]:
    return json.loads(eventually(lambda: [line for line in audit_text().splitlines() if request_id in line])[0])


class Audit(Case):
    def test_decisions_name_the_request_the_principal_and_the_statement(self) -> None:
        line = audit_line(id_of(self.put('a"\nb')))
        expected = {"action": "s3:PutObject", "resource": f'arn:aws:s3:::{self.bucket}/a"\nb', "decision": "allow"}
        expected |= {"principal": f"arn:aws:iam::{line['owner']}:root", "access_key": ROOT.key_id, "source": "127.0.0.1"}
        self.assertEqual(line, line | expected)
        deny = {"Sid": "Keep", "Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject"}
        policy = {"Version": "2012-10-17", "Statement": [deny | {"Resource": f"arn:aws:s3:::{self.bucket}/*"}]}
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps(policy))
        line = audit_line(signed("DELETE", f"/{self.bucket}/k").headers["x-amz-request-id"])
        self.assertEqual((line["decision"], line["statement"]), ("deny", "Statement[0] (Keep) of the bucket policy"))
        line = audit_line(ask(request("GET", f"/{self.bucket}/k")).headers["x-amz-request-id"])
        self.assertEqual((line["decision"], line["principal"]), ("deny", "anonymous"))

    def test_failed_authentications_name_only_keys_that_exist(self) -> None:
        for key_id, code, shown in [(ROOT.key_id, "SignatureDoesNotMatch", ROOT.key_id), ("misplacedsecret", "InvalidAccessKeyId", None)]:
            reply = signed("GET", f"/{self.bucket}", identity=sigv4.Identity(key_id, "wrong", REGION))
            line = audit_line(reply.headers["x-amz-request-id"])
            self.assertEqual((line["event"], line["error"], line.get("access_key")), ("authentication", code, shown))


class LogCase(Case):
    def log_to(self, source: str, target: str, **more: Any) -> None:
        enabled = {"TargetBucket": target, "TargetPrefix": "log/", **more}
        self.s3.put_bucket_logging(Bucket=source, BucketLoggingStatus={"LoggingEnabled": enabled})

    def allow_delivery(self, source: str, target: str) -> None:
        owner = self.s3.list_buckets()["Owner"]["ID"]
        statement = {
            "Effect": "Allow",
            "Principal": {"Service": "logging.s3.amazonaws.com"},
            "Action": "s3:PutObject",
            "Resource": f"arn:aws:s3:::{target}/log/*",
            "Condition": {"ArnLike": {"aws:SourceArn": f"arn:aws:s3:::{source}"}, "StringEquals": {"aws:SourceAccount": owner}},
        }
        self.s3.put_bucket_policy(Bucket=target, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))

    def records(self, target: str) -> list[dict[str, str]]:
        text = "".join(self.s3.get_object(Bucket=target, Key=key)["Body"].read().decode() for key in self.keys(Bucket=target))
        return [dict(zip(FIELDS, re.findall(r'\[[^]]*]|"[^"]*"|\S+', line), strict=True)) for line in text.splitlines()]


class AccessLogs(LogCase):
    def setUp(self) -> None:
        self.bucket, self.target = unique("source"), unique("target")
        self.s3.create_bucket(Bucket=self.bucket)
        self.s3.create_bucket(Bucket=self.target)

    def assert_record(self, request_id: str, **expected: str) -> dict[str, str]:
        [record] = eventually(lambda: [record for record in self.records(self.target) if record["id"] == request_id])
        self.assertEqual(record, record | expected)
        return record

    def test_records_arrive_and_parse(self) -> None:
        self.allow_delivery(self.bucket, self.target)
        self.log_to(self.bucket, self.target)
        key, owner = 'a "b"\né', self.s3.list_buckets()["Owner"]["ID"]
        put, part = self.put(key, b"12345"), self.get(key, Range="bytes=1-2")
        copy = self.s3.copy_object(Bucket=type(self).bucket, Key="copy", CopySource={"Bucket": self.bucket, "Key": key})
        denied = ask(request("GET", f"/{self.bucket}", headers={"user-agent": 'x" 200 "y'}))
        foreign = signed("GET", f"/{self.bucket}", [("acl", "")], identity=OTHER)
        url = self.s3.generate_presigned_url("get_object", {"Bucket": self.bucket, "Key": key})
        with urllib.request.urlopen(urllib.request.Request(url, headers={"Referer": url})) as reply:
            presigned = reply.headers["x-amz-request-id"]

        same = {"owner": owner, "bucket": self.bucket, "ip": "127.0.0.1", "requester": owner, "key": urllib.parse.quote(key)}
        record = self.assert_record(id_of(put), **same, operation="REST.PUT.OBJECT", status="200", size="5", signature="SigV4")
        time.strptime(record["time"], "[%d/%b/%Y:%H:%M:%S +0000]")
        self.assert_record(id_of(part), **same, operation="REST.GET.OBJECT", status="206", sent="2", size="5")
        self.assert_record(id_of(copy), **same, operation="REST.COPY.OBJECT_GET", uri="-")
        self.assert_record(denied.headers["x-amz-request-id"], requester="-", code="AccessDenied", agent='"x%22 200 %22y"')
        self.assert_record(foreign.headers["x-amz-request-id"], requester=OTHER_ACCOUNT, operation="REST.GET.ACL", status="403")
        record = self.assert_record(presigned, authentication="QueryString", sent="5")
        self.assertNotIn(url.rpartition("X-Amz-Signature=")[2][:64], str(record) + audit_text())
        self.assertRegex(self.keys(Bucket=self.target)[0], f"^log/{STAMP}$")

    def test_records_say_whether_an_acl_was_required(self) -> None:
        self.allow_delivery(self.bucket, self.target)
        self.log_to(self.bucket, self.target)
        self.s3.delete_bucket_ownership_controls(Bucket=self.bucket)
        other, where, grant = boto(OTHER), {"Bucket": self.bucket, "Key": "k"}, f"id={OTHER_ACCOUNT}"
        required = [self.put("k", GrantRead=grant), self.s3.put_bucket_acl(Bucket=self.bucket, GrantRead=grant)]
        required += [other.head_object(**where), other.list_objects_v2(Bucket=self.bucket)]
        statement = {"Effect": "Allow", "Principal": {"AWS": OTHER_ACCOUNT}, "Action": "s3:GetObject"}
        policy = {"Version": "2012-10-17", "Statement": [statement | {"Resource": f"arn:aws:s3:::{self.bucket}/*"}]}
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps(policy))
        others = [other.head_object(**where), self.s3.list_objects_v2(Bucket=self.bucket), self.put("j", ACL="bucket-owner-full-control")]
        for expected, replies in [("Yes", required), ("-", others)]:
            for reply in replies:
                self.assert_record(id_of(reply), acl_required=expected, tls="-", cipher="-")

    def test_batches_and_forms_name_their_keys(self) -> None:
        self.allow_delivery(self.bucket, self.target)
        self.log_to(self.bucket, self.target)
        fields = self.s3.generate_presigned_post(self.bucket, "posted")["fields"] | {"file": "text"}
        parts = [f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in fields.items()]
        headers, body = {"content-type": "multipart/form-data; boundary=b"}, "".join([*parts, "--b--\r\n"]).encode()
        posted = ask(request("POST", f"/{self.bucket}", headers=headers, body=body))
        self.assert_record(posted.headers["x-amz-request-id"], operation="REST.POST.OBJECT", key="posted", status="204")
        batch = id_of(self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "posted"}, {"Key": "a b"}]}))
        expected = [("REST.POST.MULTI_OBJECT_DELETE", "-", "200"), *[("BATCH.DELETE.OBJECT", key, "204") for key in ("posted", "a%20b")]]
        records = eventually(lambda: [record for record in self.records(self.target) if record["id"] == batch])
        self.assertEqual([(record["operation"], record["key"], record["status"]) for record in records], expected)

    def test_an_acl_admits_partitioned_logs_with_grants(self) -> None:
        grants = [{"Grantee": {"Type": "CanonicalUser", "ID": OTHER_ACCOUNT, "DisplayName": OTHER_ACCOUNT}, "Permission": "READ"}]
        more = {"TargetGrants": grants, "TargetObjectKeyFormat": {"PartitionedPrefix": {"PartitionDateSource": "EventTime"}}}
        with self.refused(400, "AccessControlListNotSupported"):
            self.log_to(self.bucket, self.target, **more)
        self.s3.delete_bucket_ownership_controls(Bucket=self.target)
        self.s3.put_bucket_acl(Bucket=self.target, GrantWrite=f"uri={LOG_DELIVERY}")
        self.log_to(self.bucket, self.target, **more)
        reply = self.s3.get_bucket_logging(Bucket=self.bucket)
        self.assertEqual(reply["LoggingEnabled"], {"TargetBucket": self.target, "TargetPrefix": "log/", **more})
        owner = self.assert_record(id_of(reply), operation="REST.GET.LOGGING_STATUS")["owner"]
        key = self.keys(Bucket=self.target)[0]
        self.assertRegex(key, rf"^log/{owner}/{REGION}/{self.bucket}/\d{{4}}/\d\d/\d\d/(?=.{{10}}-00-00-00){STAMP}$")
        self.assertIn(self.bucket.encode(), boto(OTHER).get_object(Bucket=self.target, Key=key)["Body"].read())
        self.s3.put_bucket_logging(Bucket=self.bucket, BucketLoggingStatus={})
        self.assertNotIn("LoggingEnabled", self.s3.get_bucket_logging(Bucket=self.bucket))

    def test_a_target_that_allows_another_source_gets_nothing(self) -> None:
        self.allow_delivery("another", self.target)
        self.log_to(self.bucket, self.target)
        self.put("k")
        [line, *_] = eventually(lambda: [line for line in audit_text().splitlines() if f"{self.target}/log/" in line])
        self.assertEqual([json.loads(line)[name] for name in ("principal", "decision")], ["logging.s3.amazonaws.com", "deny"])
        self.assertEqual(self.keys(Bucket=self.target), [])

    def test_bad_settings_are_refused(self) -> None:
        foreign = unique("foreign")
        boto(OTHER).create_bucket(Bucket=foreign)
        for target in ["absent", "Not_A_Name", foreign]:
            with self.refused(400, "InvalidTargetBucketForLogging"):
                self.log_to(self.bucket, target)
        with self.refused(400, "MalformedXML"):
            self.log_to(self.bucket, self.target, TargetObjectKeyFormat={"PartitionedPrefix": {"PartitionDateSource": "Never"}})
        with self.refused(400, "InvalidArgument"):
            self.log_to(self.bucket, self.target, TargetPrefix="p" * 801)
        statement = {"Effect": "Allow", "Principal": {"AWS": OTHER_ACCOUNT}, "Action": "s3:*", "Resource": f"arn:aws:s3:::{self.bucket}"}
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        with self.refused(403, "AccessDenied"):
            boto(OTHER).put_bucket_logging(Bucket=self.bucket, BucketLoggingStatus={})


class Shutdown(LogCase):
    """A bucket that logs to itself, before and after a restart."""

    def test_before(self) -> None:
        self.s3.create_bucket(Bucket="itself")
        self.allow_delivery("itself", "itself")
        self.log_to("itself", "itself")
        self.assertEqual(self.keys(Bucket="itself"), [])

    def test_after(self) -> None:
        self.assertEqual([record["operation"] for record in self.records("itself")], ["REST.GET.BUCKET"])


if __name__ == "__main__":
    main()
