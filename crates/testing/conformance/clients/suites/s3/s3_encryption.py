"""boto3 on server-side encryption, and a search of the server's files for plaintext.

The server has the named key `one`, and its files lie below the working directory."""

import base64
import hashlib
import pathlib
from typing import Any

from harness.cases import Case, main
from harness.common import KIB, PART_MIN, data, signed, unique

SSE = "x-amz-server-side-encryption"
KEY, OTHER_KEY = data(32, 1), data(32, 2)
NAMED = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "one"}


def b64(content: bytes) -> str:
    return base64.b64encode(content).decode()


def customer(key: bytes) -> dict[str, str]:
    return {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b64(key), "SSECustomerKeyMD5": b64(hashlib.md5(key).digest())}


def customer_headers(key: bytes = KEY) -> dict[str, str]:
    values = {"algorithm": "AES256", "key": b64(key), "key-md5": b64(hashlib.md5(key).digest())}
    return {f"{SSE}-customer-{name}": value for name, value in values.items()}


def described(answer: dict[str, Any]) -> dict[str, str]:
    """The encryption headers of an answer, without their common prefix."""
    headers = answer["ResponseMetadata"]["HTTPHeaders"]
    return {name.removeprefix(SSE): value for name, value in headers.items() if name.startswith(SSE)}


CUSTOMER = customer(KEY)
# The arguments of a write, those of a read, and the headers of both answers.
KINDS: list[tuple[dict[str, Any], dict[str, Any], dict[str, str]]] = [
    ({}, {}, {"": "AES256"}),
    (NAMED, {}, {"": "aws:kms", "-aws-kms-key-id": "one"}),
    (CUSTOMER, CUSTOMER, {"-customer-algorithm": "AES256", "-customer-key-md5": b64(hashlib.md5(KEY).digest())}),
]


class Objects(Case):
    def test_no_file_holds_plaintext_or_a_customer_key(self) -> None:
        bodies, name = [], unique("metadata-is-not-encrypted")
        for kind, (write, read, expected) in enumerate(KINDS):
            for size in (64, 4 * KIB, 100 * KIB):
                bodies.append(data(size, kind))
                self.assertEqual(described(self.put(name, bodies[-1], **write)), expected)
                found = self.get(name, **read)
                self.assertEqual(described(found), expected)
                self.same(found["Body"].read(), bodies[-1])
            where = {"Bucket": self.bucket, "Key": "parts"}
            created = self.s3.create_multipart_upload(**where, **write)
            where["UploadId"] = created["UploadId"]
            pieces = [data(PART_MIN), data(65)] if write is CUSTOMER else [data(66, kind)]
            parts = [self.s3.upload_part(**where, **read, PartNumber=n, Body=p) for n, p in enumerate(pieces, 1)]
            listed = [{"PartNumber": n, "ETag": part["ETag"]} for n, part in enumerate(parts, 1)]
            done = self.s3.complete_multipart_upload(**where, MultipartUpload={"Parts": listed})
            for answer in (created, *parts) if write is CUSTOMER else (created, *parts, done):
                self.assertEqual(described(answer), expected)
            self.same(self.read("parts", **read), b"".join(pieces))
            bodies += pieces
        secrets = [KEY, b64(KEY).encode(), hashlib.md5(KEY).digest()]
        secrets += [piece for body in bodies for piece in (body[:24], body[-24:])]
        stored_bytes, has_name = 0, False
        for path in pathlib.Path.cwd().rglob("*"):
            content = written_bytes(path)
            stored_bytes += len(content)
            has_name |= name.encode() in content
            self.assertFalse(any(secret in content for secret in secrets), path)
        self.assertTrue(has_name and stored_bytes > PART_MIN, "the search has seen the metadata and the shards")

    def test_a_customer_key_guards_every_read(self) -> None:
        self.put("own", b"secret", **CUSTOMER)
        self.put("managed", b"x")
        where = {"Bucket": self.bucket, "Key": "own"}
        copy = {"Bucket": self.bucket, "Key": "copy", "CopySource": where}
        for wrong in ({}, customer(OTHER_KEY)):
            with self.refused(400, "InvalidRequest"):
                self.get("own", **wrong)
            with self.refused(400):
                self.s3.head_object(**where, **wrong)
            with self.refused(400, "InvalidRequest"):
                self.s3.get_object_attributes(**where, **wrong, ObjectAttributes=["ETag"])
            with self.refused(400, "InvalidRequest"):
                self.s3.copy_object(**copy, **{f"CopySource{name}": value for name, value in wrong.items()})
        with self.refused(400, "InvalidRequest"):
            self.get("managed", **CUSTOMER)
        copied = self.s3.copy_object(**copy, **NAMED, **{f"CopySource{name}": value for name, value in CUSTOMER.items()})
        self.assertEqual((copied["SSEKMSKeyId"], self.read("copy")), ("one", b"secret"))

    def test_bad_headers(self) -> None:
        own, path = customer_headers(), f"/{self.bucket}/refused"
        cases = [({n: v for n, v in own.items() if n != missing}, 400, "InvalidArgument") for missing in own]
        cases += [
            ({**own, f"{SSE}-customer-algorithm": "AES128"}, 400, "InvalidEncryptionAlgorithmError"),
            ({**own, f"{SSE}-customer-key": b64(OTHER_KEY)}, 400, "InvalidArgument"),
            (customer_headers(KEY[:16]), 400, "InvalidArgument"),
            ({**own, SSE: "AES256"}, 400, "InvalidArgument"),
            ({SSE: "aes:kms"}, 400, "InvalidArgument"),
            ({SSE: "AES256", f"{SSE}-aws-kms-key-id": "one"}, 400, "InvalidArgument"),
            ({SSE: "aws:kms", f"{SSE}-aws-kms-key-id": "absent"}, 400, "KMS.NotFoundException"),
            ({SSE: "aws:kms", f"{SSE}-context": b64(b"[1]")}, 400, "InvalidArgument"),
            ({SSE: "aws:kms:dsse"}, 501, "NotImplemented"),
        ]
        for headers, status, code in cases:
            with self.subTest(headers):
                answer = signed("PUT", path, headers=headers, body=b"x")
                self.assert_refused_raw(answer, status, code)
                self.assertNotIn(b64(KEY).encode(), answer.body)
        self.assert_refused_raw(signed("GET", path, headers={SSE: "AES256"}), 400, "InvalidArgument")
        self.assert_refused_raw(signed("GET", path), 404, "NoSuchKey")

    def test_kms_without_a_key_id_and_with_a_context(self) -> None:
        context = b64(b'{"team":"a"}')
        written = self.put("kms", b"x", ServerSideEncryption="aws:kms", SSEKMSEncryptionContext=context)
        self.assertEqual((written["SSEKMSKeyId"].split(":")[5], written["SSEKMSEncryptionContext"]), ("key/aws/s3", context))
        self.assertEqual(self.read("kms"), b"x")


class Defaults(Case):
    def rules(self) -> list[dict[str, Any]]:
        return self.s3.get_bucket_encryption(Bucket=self.bucket)["ServerSideEncryptionConfiguration"]["Rules"]

    def configure(self, *rules: dict[str, Any]) -> None:
        self.s3.put_bucket_encryption(Bucket=self.bucket, ServerSideEncryptionConfiguration={"Rules": list(rules)})

    @staticmethod
    def rule(algorithm: str, **more: str) -> dict[str, Any]:
        return {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm, **more}}

    def test_a_default_applies_until_it_is_deleted(self) -> None:
        usual = [{**self.rule("AES256"), "BucketKeyEnabled": False}]
        self.assertEqual(self.rules(), usual)
        rule = {**self.rule("aws:kms", KMSMasterKeyID="one"), "BucketKeyEnabled": True}
        rule["BlockedEncryptionTypes"] = {"EncryptionType": ["SSE-C"]}
        self.configure(rule)
        self.assertEqual(self.rules(), [rule])
        expected = {"": "aws:kms", "-aws-kms-key-id": "one", "-bucket-key-enabled": "true"}
        self.assertEqual(described(self.put("k", b"x")), expected)
        self.assertEqual(described(self.put("explicit", ServerSideEncryption="AES256")), {"": "AES256"})
        with self.refused(403, "AccessDenied"):
            self.put("own", **CUSTOMER)
        self.s3.delete_bucket_encryption(Bucket=self.bucket)
        self.assertEqual(self.rules(), usual)
        self.assertEqual(described(self.get("k")), expected)

    def test_bad_configurations(self) -> None:
        for rules, status, code in [
            ([], 400, "MalformedXML"),
            ([self.rule("AES256")] * 2, 400, "MalformedXML"),
            ([self.rule("AES128")], 400, "MalformedXML"),
            ([self.rule("AES256", KMSMasterKeyID="one")], 400, "InvalidArgument"),
            ([self.rule("aws:kms", KMSMasterKeyID="absent")], 400, "KMS.NotFoundException"),
            ([self.rule("aws:kms:dsse")], 501, "NotImplemented"),
        ]:
            with self.subTest(rules), self.refused(status, code):
                self.configure(*rules)


def written_bytes(path: pathlib.Path) -> bytes:
    """The content of a file without its blocks of zeroes. The server may delete a file at any time."""
    zeroes = bytes(64 * KIB)
    if not path.is_file():
        return b""
    try:
        with path.open("rb") as file:
            return b"".join(block for block in iter(lambda: file.read(len(zeroes)), b"") if block != zeroes)
    except FileNotFoundError:
        return b""


if __name__ == "__main__":
    main()
