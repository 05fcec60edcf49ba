"""Object ACLs and ownership, POST forms, and Signature Version 2 in headers, which the server must accept."""

import json
from typing import Any

import boto3
from botocore.config import Config
from harness.cases import Case, main
from harness.common import ENDPOINT, MIB, OTHER, OTHER_ACCOUNT, ROOT, ask, boto, data, md5, request, unique
from harness.sigv4 import Identity, Response

TAGGING = "<Tagging><TagSet><Tag><Key>a</Key><Value>b c</Value></Tag></TagSet></Tagging>"


def part(name: str, value: bytes, more: str = "") -> bytes:
    return f'--cut\r\nContent-Disposition: form-data; name="{name}"{more}\r\n\r\n'.encode() + value + b"\r\n"


class Shared(Case):
    """Each test has a bucket that allows ACLs."""

    def setUp(self) -> None:
        self.enforced, self.bucket, self.other = type(self).bucket, unique("shared"), boto(OTHER)
        self.s3.create_bucket(Bucket=self.bucket, ObjectOwnership="ObjectWriter")
        self.s3.delete_public_access_block(Bucket=self.bucket)

    def anonymous(self, key: str) -> int:
        return ask(request("GET", f"/{self.bucket}/{key}")).status

    def allow(self, effect: str, action: str, **more: Any) -> None:
        statement = {"Effect": effect, "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{self.bucket}/*", **more}
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


class Acls(Shared):
    def test_grants_belong_to_one_version(self) -> None:
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        old = {"Bucket": self.bucket, "Key": "k", "VersionId": self.put("k", ACL="public-read")["VersionId"]}
        self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=old)
        self.assertEqual([self.anonymous(key) for key in ("k", "copy", "missing")], [200, 403, 403])
        self.put("k")
        self.assertEqual(self.anonymous("k"), 403)
        self.s3.put_object_acl(**old, GrantReadACP=f'id="{OTHER_ACCOUNT}"')
        acl = self.other.get_object_acl(**old)
        self.assertEqual([(it["Grantee"]["ID"], it["Permission"]) for it in acl["Grants"]], [(OTHER_ACCOUNT, "READ_ACP")])
        with self.refused(403, "AccessDenied"):
            self.other.get_object(**old, IfMatch="other")
        with self.refused(403, "AccessDenied"):
            self.other.put_object_acl(**old, GrantRead="id=000000000404")
        acl["Grants"][0]["Permission"] = "READ"
        self.s3.put_object_acl(**old, AccessControlPolicy={"Owner": acl["Owner"], "Grants": acl["Grants"]})
        self.other.get_object(**old)
        with self.refused(403, "AccessDenied"):
            self.s3.put_object_acl(**old, AccessControlPolicy={"Owner": {"ID": OTHER_ACCOUNT}, "Grants": []})

    def test_acls_that_are_refused(self) -> None:
        for code, more in [
            ("InvalidArgument", {"GrantRead": "id=000000000404"}),
            ("InvalidArgument", {"ACL": "Public-Read"}),
            ("UnresolvableGrantByEmailAddress", {"GrantRead": "emailAddress=a@example.com"}),
            ("InvalidRequest", {"ACL": "private", "GrantRead": f"id={OTHER_ACCOUNT}"}),
            ("MalformedACLError", {"GrantRead": ",".join([f"id={OTHER_ACCOUNT}"] * 101)}),
        ]:
            with self.refused(400, code):
                self.put("k", **more)
        self.allow("Deny", "s3:PutObjectAcl")
        with self.refused(403, "AccessDenied"):
            self.put("k", ACL="public-read")
        self.s3.delete_bucket_policy(Bucket=self.bucket)
        self.s3.put_public_access_block(Bucket=self.bucket, PublicAccessBlockConfiguration={"BlockPublicAcls": True})
        with self.refused(403, "AccessDenied"):
            self.put("k", ACL="authenticated-read")
        self.assertEqual(self.keys(), [])
        self.s3.put_object(Bucket=self.enforced, Key="k", ACL="private")
        with self.refused(400, "AccessControlListNotSupported"):
            self.s3.put_object(Bucket=self.enforced, Key="k", ACL="public-read")
        at = {"Bucket": self.enforced, "Key": "k"}
        shown = self.s3.get_object_acl(**at)
        same = {"Owner": shown["Owner"], "Grants": shown["Grants"]}
        self.s3.put_object_acl(**at, AccessControlPolicy=same)
        with self.refused(400, "AccessControlListNotSupported"):
            self.s3.put_object_acl(**at, AccessControlPolicy=same | {"Grants": []})

    def test_the_writer_owns_its_objects_and_uploads(self) -> None:
        self.allow("Allow", "s3:PutObject")
        at = {"Bucket": self.bucket, "Key": "k"}
        self.other.put_object(**at)
        with self.refused(403, "AccessDenied"):
            self.get("k")
        self.assertEqual(self.s3.list_objects(Bucket=self.bucket)["Contents"][0]["Owner"]["ID"], OTHER_ACCOUNT)
        ours, theirs = (client.create_multipart_upload(**at)["UploadId"] for client in (self.s3, self.other))
        for operation in (self.other.list_parts, self.other.abort_multipart_upload):
            with self.refused(403, "AccessDenied"):
                operation(**at, UploadId=ours)
            operation(**at, UploadId=theirs)
        self.s3.put_bucket_ownership_controls(Bucket=self.bucket, OwnershipControls={"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]})
        self.assertEqual(self.read("k"), b"")
        self.assertNotEqual(self.s3.get_object_acl(**at)["Owner"]["ID"], OTHER_ACCOUNT)


class Forms(Shared):
    def form(self, *conditions: Any, client: Any = None, lifetime: int = 600, **fields: str) -> dict[str, str]:
        all_conditions = [*conditions, *({name: value} for name, value in fields.items())]
        signed = (client or self.s3).generate_presigned_post(self.bucket, "in/${filename}", fields, all_conditions, lifetime)
        return dict(signed["fields"])

    def post(self, fields: dict[str, str], content: bytes = b"file", end: bytes = b"--cut--\r\n") -> Response:
        parts = [part(name, value.encode()) for name, value in fields.items()]
        body = b"".join([*parts, part("file", content, '; filename="C:\\a b.txt"'), end])
        headers = {"content-type": "multipart/form-data; boundary=cut", "x-amz-acl": "public-read"}
        return ask(request("POST", f"/{self.bucket}", headers=headers, body=body))

    def test_both_versions_and_every_ending(self) -> None:
        endings = [b"--cut--\r\n", b"--cut--", part("submit", b"Upload") + b"--cut--\r\n"]
        for at, end in enumerate(endings):
            content, client = data(MIB, at), boto(signature_version="s3" if at else "s3v4")
            fields = {"Content-Type": "text/plain", "x-amz-meta-from": "page", "tagging": TAGGING}
            answer = self.post(self.form(["content-length-range", MIB, MIB], client=client, **fields), content, end)
            self.assertEqual((answer.status, answer.headers["etag"]), (204, f'"{md5(content)}"'), answer)
            self.assertEqual(answer.headers["location"], f"{ENDPOINT}/{self.bucket}/in/a%20b.txt")
            found = self.get("in/a b.txt")
            self.same(found["Body"].read(), content)
            self.assertEqual((found["ContentType"], found["Metadata"], found["TagCount"]), ("text/plain", {"from": "page"}, 1))
        self.assertEqual(self.anonymous("in/a%20b.txt"), 403, "a header of the request set the ACL")

    def test_temporary_keys(self) -> None:
        def client(service: str, *keys: str, **config: Any) -> Any:
            return boto3.Session(*keys, region_name=ROOT.region).client(service, endpoint_url=ENDPOINT, config=Config(**config))

        session = client("sts", ROOT.key_id, ROOT.secret).get_session_token()["Credentials"]
        keys = [session[name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
        for version in ("s3", "s3v4"):
            fields = self.form(client=client("s3", *keys, signature_version=version))
            self.assertEqual(self.post(fields).status, 204)
            del fields["x-amz-security-token"]
            self.assert_refused_raw(self.post(fields), 403, "InvalidAccessKeyId")

    def test_answers(self) -> None:
        self.assertIn(b"<Key>in/a b.txt</Key>", self.post(self.form(success_action_status="201")).body)
        answer = self.post(self.form(success_action_redirect="https://app.example/done?a=1#top"))
        query = f"bucket={self.bucket}&key=in/a%20b.txt&etag=%22{md5(b'file')}%22"
        self.assertEqual((answer.status, answer.headers["location"]), (303, f"https://app.example/done?a=1&{query}#top"))
        answer = self.post(self.form(success_action_redirect="https://app.example/über"))
        self.assertEqual(answer.headers["location"].encode("latin-1").decode(), f"https://app.example/über?{query}")

    def test_a_refused_form_stores_nothing(self) -> None:
        guesser = boto(Identity(ROOT.key_id, "a guess", ROOT.region))
        for status, code, fields in [
            (403, "AccessDenied", {**self.form(), "key": "elsewhere"}),
            (403, "AccessDenied", {**self.form(), "acl": "public-read"}),
            (403, "AccessDenied", self.form(lifetime=-5)),
            (403, "AccessDenied", self.form(client=self.other)),
            (403, "AccessDenied", {"key": "k"}),
            (403, "SignatureDoesNotMatch", self.form(client=guesser)),
            (400, "EntityTooLarge", self.form(["content-length-range", 0, 3])),
            (400, "EntityTooSmall", self.form(["content-length-range", 5, 9])),
            (400, "BadDigest", self.form(**{"x-amz-checksum-crc32": "AAAAAA=="})),
        ]:
            self.assert_refused_raw(self.post(fields), status, code)
        self.assert_refused_raw(self.post(self.form(), end=b""), 400, "MalformedPOSTRequest")
        self.assertEqual(self.keys(), [])

    def test_the_bucket_policy_sees_the_fields(self) -> None:
        self.allow("Allow", "s3:PutObject", Condition={"StringEquals": {"s3:x-amz-acl": "public-read"}})
        self.assert_refused_raw(self.post({"key": "k"}), 403, "AccessDenied")
        self.assertEqual(self.post({"key": "k", "acl": "public-read"}).status, 204)
        self.assertEqual(self.anonymous("k"), 200)


class Version2(Case):
    def test_headers(self) -> None:
        old = boto(signature_version="s3")
        old.put_object(Bucket=self.bucket, Key="a b", Body=b"old", Metadata={"a": "1"})
        self.assertEqual(old.get_object(Bucket=self.bucket, Key="a b")["Body"].read(), b"old")
        self.assertEqual(len(old.list_objects(Bucket=self.bucket, Prefix="a")["Contents"]), 1)
        self.assertEqual(len(old.get_bucket_acl(Bucket=self.bucket)["Grants"]), 1)
        with self.refused(403, "SignatureDoesNotMatch"):
            boto(Identity(ROOT.key_id, "a guess", ROOT.region), signature_version="s3").list_buckets()


if __name__ == "__main__":
    main()
