"""Requests that real clients send: those that AWS takes, those that it refuses, and those meant for other stores."""

import base64
import hashlib
import json

from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import REGION, ROOT, ask, request, signed, unique
from harness.services import ACCOUNT, DYNAMODB, new_table
from harness.sigv4 import Response, utc_now


def send(method: str, path: str, subresource: str, text: str) -> Response:
    digest = base64.b64encode(hashlib.md5(text.encode()).digest()).decode()
    return signed(method, path, [(subresource, "")], {"content-md5": digest}, text.encode())


class Dialects(Case):
    def test_no_lenient_reading_widens_a_deletion(self) -> None:
        for conditions in [{}, {"Tags": []}, {"Prefix": ""}, {"Prefix": "logs/"}]:
            rules = [{"Status": "Enabled", "Filter": {"And": conditions}, "Expiration": {"Days": 1}}]
            with self.subTest(conditions), self.refused(400, "MalformedXML"):
                self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration={"Rules": rules})
        misspelled = "<Delete><Object><Key>k</Key><VersionID>1</VersionID></Object></Delete>"
        self.assert_refused_raw(send("POST", f"/{self.bucket}", "delete", misspelled), 400, "MalformedXML")

    def test_a_form_dated_ahead_holds_until_its_policy_expires(self) -> None:
        date = utc_now(3600)
        fields = {"key": "form", "x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": f"{ROOT.key_id}/{ROOT.scope(date)}", "x-amz-date": f"{date:%Y%m%dT%H%M%SZ}"}
        conditions = [{name: value} for name, value in {"bucket": self.bucket, **fields}.items()]
        for end, status in [(date, 204), (utc_now(-60), 403)]:
            policy = base64.b64encode(json.dumps({"expiration": f"{end:%Y-%m-%dT%H:%M:%SZ}", "conditions": conditions}).encode()).decode()
            form = {**fields, "policy": policy, "x-amz-signature": ROOT.signature(date, policy), "file": "content"}
            body = "".join(f'--cut\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in form.items()) + "--cut--\r\n"
            answer = ask(request("POST", f"/{self.bucket}", headers={"content-type": "multipart/form-data; boundary=cut"}, body=body.encode()))
            self.assertEqual(answer.status, status, answer)

    def test_a_root_element_may_have_the_name_of_its_shape(self) -> None:
        bucket = unique()
        self.s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
        self.s3.put_object(Bucket=bucket, Key="k")
        for subresource, root, content, status in [
            ("legal-hold", "ObjectLockLegalHold", "<Status>ON</Status>", 200),
            ("legal-hold", "ObjectLockRetention", "<Status>OFF</Status>", 400),
            ("retention", "ObjectLockRetention", f"<Mode>GOVERNANCE</Mode><RetainUntilDate>{utc_now(3600):%Y-%m-%dT%H:%M:%SZ}</RetainUntilDate>", 200),
        ]:
            self.assertEqual(send("PUT", f"/{bucket}/k", subresource, f"<{root}>{content}</{root}>").status, status)
        head = self.s3.head_object(Bucket=bucket, Key="k")
        self.assertEqual((head["ObjectLockLegalHoldStatus"], head["ObjectLockMode"]), ("ON", "GOVERNANCE"))

    def test_extensions_of_other_stores_are_not_taken_for_plain_requests(self) -> None:
        self.s3.create_bucket(Bucket="minio")
        self.put("k")
        for answer in [
            signed("PUT", "/minio/k", headers={"x-tigris-snapshot-version": "1"}),
            signed("DELETE", "/minio", headers={"x-tigris-force-delete": "true"}),
            signed("PUT", "/minio/k", headers={"x-goog-if-generation-match": "0"}),
            signed("PUT", "/minio/k", headers={"x-oss-forbid-overwrite": "true"}),
        ]:
            self.assert_refused_raw(answer, 501, "NotImplemented")
        for route, status in (("import-iam", 400), ("import-bucket-metadata", 501)):
            self.assertEqual(signed("PUT", f"/minio/admin/v3/{route}", body=b"secrets").status, status)
        self.assertEqual(signed("PUT", "/minio/admin/videos/a", headers={"x-tigris-consistent": "true"}).status, 200)
        self.assertEqual(self.keys(Bucket="minio"), ["admin/videos/a"])

    def test_the_upload_that_completes_last_is_current(self) -> None:
        at = {"Bucket": unique(), "Key": "k"}
        self.s3.create_bucket(Bucket=at["Bucket"], ObjectLockEnabledForBucket=True)
        uploads = {body: self.s3.create_multipart_upload(**at)["UploadId"] for body in [b"older", b"newer"]}
        for body, upload in reversed(uploads.items()):
            etag = self.s3.upload_part(**at, UploadId=upload, PartNumber=1, Body=body)["ETag"]
            self.s3.complete_multipart_upload(**at, UploadId=upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        self.assertEqual(self.s3.get_object(**at)["Body"].read(), b"older")

    def test_replies_name_the_key_behind_an_alias(self) -> None:
        start = f"arn:aws:kms:{REGION}:{ACCOUNT}:"
        for given, name in [("alias/one", "one"), (start + "alias/one", "one"), ("alias/aws/s3", "aws/s3"), (start + "key/aws/s3", "aws/s3")]:
            sealing = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": given}
            replies = [self.put("sealed", **sealing), self.get("sealed"), self.s3.create_multipart_upload(Bucket=self.bucket, Key="sealed", **sealing)]
            self.assertEqual([reply["SSEKMSKeyId"] for reply in replies], [f"{start}key/{name}"] * 3)

    def test_a_table_reports_a_key_that_it_accepts(self) -> None:
        key = f"arn:aws:kms:{REGION}:{ACCOUNT}:key/aws/dynamodb"
        for more in [{}, {"KMSMasterKeyId": key}]:
            table = new_table(SSESpecification={"Enabled": True, **more})
            self.assertEqual(table["SSEDescription"], {"Status": "ENABLED", "SSEType": "KMS", "KMSMasterKeyArn": key})

    def test_the_name_of_an_attribute_is_shorter_than_64_kib(self) -> None:
        table, key, value, name = new_table()["TableName"], {"k": {"S": "k"}}, {"N": "1"}, "n" * 65_536
        DYNAMODB.put_item(TableName=table, Item={**key, name[1:]: value})
        for call, arguments in [
            (DYNAMODB.put_item, {"Item": {**key, name: value}}),
            (DYNAMODB.put_item, {"Item": {**key, "map": {"M": {name: value}}}}),
            (DYNAMODB.update_item, {"Key": key, "AttributeUpdates": {name: {"Value": value}}}),
        ]:
            with self.assertRaisesRegex(ClientError, "ValidationException.*name is too large"):
                call(TableName=table, **arguments)


if __name__ == "__main__":
    main()
