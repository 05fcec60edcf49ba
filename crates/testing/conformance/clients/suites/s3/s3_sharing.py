"""Bucket policies and their condition keys, bucket ACLs, ownership and public access blocks. The other account has `--acls on`."""

import contextlib
import json
from datetime import datetime, timedelta, timezone
from typing import Any

import boto3
from harness.cases import Case, main
from harness.common import ENDPOINT, OTHER, OTHER_ACCOUNT, REGION, ROOT, ask, boto, request, signed, unique
from harness.sigv4 import Identity, Response

OPEN = dict.fromkeys(("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"), False)


def document(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def tagging(**tags: str) -> dict[str, Any]:
    return {"TagSet": [{"Key": key, "Value": value} for key, value in tags.items()]}


class Shared(Case):
    """Each test has a bucket of the root account, which it shares with the other one."""

    def setUp(self) -> None:
        self.bucket, self.other = unique("shared"), boto(OTHER)
        self.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)

    def at(self, key: str) -> dict[str, str]:
        return {"Bucket": self.bucket, "Key": key}

    def rule(self, effect: str, actions: str, path: str = "/*", who: str = OTHER_ACCOUNT, **condition: Any) -> dict[str, Any]:
        names, resource = [f"s3:{name}" for name in actions.split()], f"arn:aws:s3:::{self.bucket}{path}"
        statement = {"Effect": effect, "Principal": {"AWS": who}, "Action": names, "Resource": resource}
        return {**statement, "Condition": condition} if condition else statement

    def share(self, *statements: dict[str, Any]) -> None:
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=document(*statements))

    def denied(self) -> contextlib.AbstractContextManager[None]:
        return self.refused(403, "AccessDenied")

    def anonymous(self, path: str, method: str = "GET", **query: str) -> Response:
        return ask(request(method, f"/{self.bucket}{path}", [(name.replace("_", "-"), value) for name, value in query.items()]))


class Settings(Shared):
    def test_a_public_media_bucket(self) -> None:
        """As Mastodon runs it: a user uploads with `public-read`, and everyone reads what they have a link to."""
        self.bucket = unique("media")
        self.other.create_bucket(Bucket=self.bucket)
        keys = {"aws_access_key_id": OTHER.key_id, "aws_secret_access_key": OTHER.secret}
        iam = boto3.client("iam", endpoint_url=ENDPOINT, region_name=REGION, **keys)
        iam.create_user(UserName="mastodon")
        actions = ["s3:PutObject", "s3:PutObjectAcl", "s3:GetObject", "s3:DeleteObject"]
        rights = document({"Effect": "Allow", "Action": actions, "Resource": f"arn:aws:s3:::{self.bucket}/*"})
        iam.put_user_policy(UserName="mastodon", PolicyName="media", PolicyDocument=rights)
        made = iam.create_access_key(UserName="mastodon")["AccessKey"]
        app = boto(Identity(made["AccessKeyId"], made["SecretAccessKey"], REGION))
        app.put_object(**self.at("avatar.png"), Body=b"png", ACL="public-read", ContentType="image/png")
        app.put_object(**self.at("backup.zip"), Body=b"zip", ACL="private")
        video = {**self.at("video.mp4"), "UploadId": app.create_multipart_upload(**self.at("video.mp4"), ACL="public-read")["UploadId"]}
        parts = [{"PartNumber": 1, "ETag": app.upload_part(**video, PartNumber=1, Body=b"mp4")["ETag"]}]
        app.complete_multipart_upload(**video, MultipartUpload={"Parts": parts})

        avatar = self.anonymous("/avatar.png")
        self.assertEqual((avatar.status, avatar.body, avatar.headers["content-type"]), (200, b"png", "image/png"))
        self.assertEqual(self.s3.get_object(**self.at("video.mp4"))["Body"].read(), b"mp4")
        for method, path in [("GET", ""), ("GET", "/backup.zip"), ("GET", "/missing"), ("PUT", "/new"), ("DELETE", "/avatar.png")]:
            self.assert_refused_raw(self.anonymous(path, method), 403, "AccessDenied")
        self.assert_refused_raw(self.anonymous("/avatar.png", response_content_type="text/html"), 400, "InvalidRequest")
        with self.denied():
            app.list_objects_v2(Bucket=self.bucket)

        # The tenant's own block, through S3 Control, overrides every bucket.
        control: dict[str, Any] = {"headers": {"x-amz-account-id": OTHER_ACCOUNT}, "identity": OTHER}
        path = "/v20180820/configuration/publicAccessBlock"
        block = b"<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>"
        self.assertEqual(signed("PUT", path, headers=control["headers"], body=block).status, 403)
        self.assertEqual(signed("PUT", path, body=block, **control).status, 200)
        self.assertIn(b"<IgnorePublicAcls>true<", signed("GET", path, **control).body)
        self.assertEqual(self.anonymous("/avatar.png").status, 403)
        self.assertEqual(signed("DELETE", path, **control).status, 204)
        self.assertEqual((signed("GET", path, **control).status, self.anonymous("/avatar.png").status), (404, 200))

        # A suspended account's files become private, and then go.
        app.put_object_acl(**self.at("avatar.png"), ACL="private")
        self.assertEqual(self.anonymous("/avatar.png").status, 403)
        names = [{"Key": key} for key in ("avatar.png", "backup.zip", "video.mp4")]
        self.assertEqual(len(app.delete_objects(Bucket=self.bucket, Delete={"Objects": names})["Deleted"]), 3)
        self.other.delete_bucket(Bucket=self.bucket)

    def test_a_public_policy_needs_the_block_lifted(self) -> None:
        public, bucket = self.rule("Allow", "GetObject", who="*"), {"Bucket": self.bucket}
        self.put("k", b"open")
        self.put("sealed", ServerSideEncryption="aws:kms")
        with self.denied():
            self.share(public)
        self.s3.put_public_access_block(**bucket, PublicAccessBlockConfiguration=OPEN)
        self.share(public)
        self.assertEqual(self.s3.get_bucket_policy(**bucket)["Policy"], document(public))
        self.assertTrue(self.s3.get_bucket_policy_status(**bucket)["PolicyStatus"]["IsPublic"])
        capacity = "/.system-d26a9498-cb7c-4a87-a44a-8ae204f5ba6c/capacity.xml"
        self.assertEqual([self.anonymous(path).status for path in ("/k", "/sealed", capacity)], [200, 400, 403])
        for method, headers in [("GET", {"range": "bytes=999999-"}), ("HEAD", {"if-none-match": "*"}), ("GET", {"if-match": '"other"'})]:
            self.assertEqual(ask(request(method, f"/{self.bucket}/sealed", headers=headers)).status, 400, headers)
        self.share(self.rule("Allow", "GetObject GetObjectAttributes", who="*"))
        size = {"x-amz-object-attributes": "ObjectSize"}
        asked = [request("GET", f"/{self.bucket}/{key}", [("attributes", "")], headers=size) for key in ("k", "sealed")]
        self.assertEqual([ask(one).status for one in asked], [200, 400])
        self.s3.put_public_access_block(**bucket, PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
        self.assertEqual(self.anonymous("/k").status, 403)

    def test_bad_policies_and_a_locked_out_owner(self) -> None:
        long = self.rule("Allow", "GetObject", "/" + "k" * 20480)
        for bad in (self.rule("Allow", "GetObjekt"), self.rule("Allow", "GetObject", who="000000000404"), long):
            with self.refused(400, "MalformedPolicy"):
                self.share(bad)
        answer = signed("PUT", f"/{self.bucket}", [("policy", "")], body=document(self.rule("Allow", "GetObjekt")).encode())
        self.assertIn(b"Statement[0].Action", answer.body)
        self.share(self.rule("Allow", "*", ""))
        with self.refused(405, "MethodNotAllowed"):
            self.other.delete_bucket_policy(Bucket=self.bucket)
        self.share(self.rule("Deny", "*", "", who="*"))
        with self.denied():
            self.keys()
        self.s3.delete_bucket_policy(Bucket=self.bucket)
        self.assertEqual(self.keys(), [])

    def test_ownership_turns_acls_on_and_off(self) -> None:
        bucket = {"Bucket": self.bucket}
        answer = signed("PUT", f"/{self.bucket}", [("acl", "")], {"x-amz-acl": "public-read"})
        self.assert_refused_raw(answer, 400, "AccessControlListNotSupported")
        self.assertIn(b"--acls on", answer.body)
        with self.refused(400, "InvalidBucketAclWithObjectOwnership"):
            self.s3.create_bucket(Bucket=unique(), ACL="public-read")
        with self.refused(400, "InvalidBucketAclWithBlockPublicAccessError"):
            self.s3.create_bucket(Bucket=unique(), ACL="public-read", ObjectOwnership="ObjectWriter")
        self.s3.delete_bucket_ownership_controls(**bucket)
        self.s3.put_bucket_acl(**bucket, GrantRead=f"id={OTHER_ACCOUNT}")
        self.other.list_objects_v2(**bucket)
        enforced = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
        with self.refused(400, "InvalidBucketAclWithObjectOwnership"):
            self.s3.put_bucket_ownership_controls(**bucket, OwnershipControls=enforced)
        self.s3.put_bucket_acl(**bucket, ACL="private")
        self.s3.put_bucket_ownership_controls(**bucket, OwnershipControls=enforced)
        self.assertEqual(self.s3.get_bucket_ownership_controls(**bucket)["OwnershipControls"], enforced)
        with self.denied():
            self.other.list_objects_v2(**bucket)


class Conditions(Shared):
    def test_a_prefix_decides_listings_and_what_is_known_to_be_missing(self) -> None:
        inside = {"StringLike": {"s3:prefix": "open/*"}}
        self.share(self.rule("Allow", "ListBucket", "", **inside), self.rule("Allow", "GetObject"), self.rule("Allow", "*", **inside))
        self.put("gone")
        self.s3.delete_object(**self.at("gone"))
        for path, query, status in [
            ("", [("prefix", "open/")], 200),
            ("", [("prefix", ""), ("prefix", "open/")], 403),
            ("/open/missing", [], 404),
            ("/missing", [("prefix", "open/")], 403),
            ("/gone", [], 403),
            ("/gone", [("tagging", ""), ("prefix", "open/")], 403),
        ]:
            answer = signed("GET", f"/{self.bucket}{path}", query, identity=OTHER)
            self.assertEqual(answer.status, status, (path, query))
            self.assertTrue(status == 404 or "x-amz-delete-marker" not in answer.headers)

    def test_parts_inherit_the_keys_of_their_upload(self) -> None:
        key = "s3:x-amz-server-side-encryption"
        arn = f"arn:aws:kms:{REGION}:{self.s3.list_buckets()['Owner']['ID']}:key/one"
        plain = self.s3.create_multipart_upload(**self.at("k"))["UploadId"]
        self.share(self.rule("Deny", "PutObject", who="*", StringNotEquals={f"{key}-aws-kms-key-id": arn}))
        with self.denied():
            self.s3.upload_part(**self.at("k"), UploadId=plain, PartNumber=1, Body=b"x")
        begun = self.s3.create_multipart_upload(**self.at("k"), ServerSideEncryption="aws:kms", SSEKMSKeyId="alias/one")
        upload = {**self.at("k"), "UploadId": begun["UploadId"]}
        parts = [{"PartNumber": 1, "ETag": self.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    def test_documents_give_keys(self) -> None:
        self.put("k")
        self.share(
            self.rule("Allow", "PutObjectTagging", StringEquals={"s3:RequestObjectTag/team": "blue"}),
            self.rule("Allow", "PutObjectRetention", NumericLessThanEquals={"s3:object-lock-remaining-retention-days": 2}),
        )
        self.other.put_object_tagging(**self.at("k"), Tagging=tagging(team="blue"))
        with self.denied():
            self.other.put_object_tagging(**self.at("k"), Tagging=tagging(team="red"))
        now = datetime.now(timezone.utc)
        self.other.put_object_retention(**self.at("k"), Retention={"Mode": "GOVERNANCE", "RetainUntilDate": now + timedelta(1)})
        with self.denied():
            self.other.put_object_retention(**self.at("k"), Retention={"Mode": "GOVERNANCE", "RetainUntilDate": now + timedelta(3)})

    def test_a_write_once_policy_allows_no_overwrite(self) -> None:
        once = self.rule("Deny", "PutObject", Null={"s3:if-none-match": "true"}, Bool={"s3:ObjectCreationOperation": "true"})
        self.share(self.rule("Allow", "GetObject PutObject"), once)
        self.other.put_object(**self.at("k"), Body=b"first", IfNoneMatch="*")
        with self.denied():
            self.other.put_object(**self.at("k"), IfNoneMatch='"bogus"')
        claim = {"If-None-Match": "*"}
        fields = self.other.generate_presigned_post(self.bucket, "k", Fields=dict(claim), Conditions=[claim])["fields"]
        parts = [f"--x\r\nContent-Disposition: form-data; name={name}\r\n\r\n{value}\r\n" for name, value in {**fields, "file": "new"}.items()]
        headers = {"content-type": "multipart/form-data; boundary=x", "if-none-match": "*"}
        form = request("POST", f"/{self.bucket}", headers=headers, body="".join([*parts, "--x--\r\n"]).encode())
        self.assert_refused_raw(ask(form), 403, "AccessDenied")
        self.assertEqual(self.s3.get_object(**self.at("k"))["Body"].read(), b"first")
        self.share(self.rule("Allow", "PutObject"))
        self.assertEqual(ask(form).status, 204)

    def test_copies_and_etag_conditions(self) -> None:
        etag = self.put("plain")["ETag"]
        self.put("tagged", Tagging="a=b")
        self.put("top secret")
        secret = self.rule("Deny", "PutObject", StringEquals={"s3:x-amz-copy-source": f"{self.bucket}/top secret"})
        self.share(self.rule("Allow", "GetObject PutObject"), secret)
        self.other.copy_object(**self.at("copy"), CopySource=self.at("plain"))
        self.other.copy_object(**self.at("copy"), CopySource=self.at("tagged"), TaggingDirective="REPLACE")
        for source in ("tagged", "top%20secret", "%74op+secret", "missing"):
            answer = signed("PUT", f"/{self.bucket}/copy", headers={"x-amz-copy-source": f"/{self.bucket}/{source}"}, identity=OTHER)
            self.assert_refused_raw(answer, 403, "AccessDenied")
        self.share(self.rule("Allow", "PutObject DeleteObject"))
        for change in (self.other.put_object, self.other.delete_object):
            with self.denied():
                change(**self.at("plain"), IfMatch=etag)

    def test_a_batch_is_decided_key_by_key(self) -> None:
        first, second = (self.put("k")["VersionId"] for _ in range(2))
        entries = [{"Key": "k", "VersionId": first}, {"Key": "k", "VersionId": second}, {"Key": "k"}]
        with self.denied():
            self.other.delete_objects(Bucket=self.bucket, Delete={"Objects": entries})
        self.share(self.rule("Allow", "DeleteObjectVersion", StringEquals={"s3:VersionId": first}))
        answer = self.other.delete_objects(Bucket=self.bucket, Delete={"Objects": entries})
        self.assertEqual(answer["Deleted"], entries[:1])
        self.assertEqual([error["Code"] for error in answer["Errors"]], ["AccessDenied"] * 2)

    def test_presigned_urls_can_be_limited(self) -> None:
        self.put("k")
        self.share(self.rule("Deny", "GetObject", who="*", NumericGreaterThan={"s3:signatureAge": 600_000}))
        urls = [request("GET", f"/{self.bucket}/k").presign(ROOT, 3600, -age_s) for age_s in (0, 700)]
        self.assertEqual([ask(url).status for url in urls], [200, 403])


if __name__ == "__main__":
    main()
