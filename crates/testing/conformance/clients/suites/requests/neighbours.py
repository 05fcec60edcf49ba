"""The root tenant uses up its share of each budget, and another tenant is still served. The server has `--memory 512MiB`."""

import selectors
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from harness.cases import Case, main
from harness.common import KIB, MIB, OTHER, OTHER_ACCOUNT, REGION, ROOT, boto, data, request, unique
from harness.services import ACCOUNT, TABLES_HOST, client, document, rule
from harness.sigv4 import Identity, Request, Wire, ask


def signer(identity: Identity, service: str) -> Identity:
    return Identity(identity.key_id, identity.secret, REGION, service)


class Neighbours(Case):
    def setUp(self) -> None:
        self.other, self.theirs = boto(OTHER), unique()
        self.other.create_bucket(Bucket=self.theirs)

    def stall(self, head: Request, count: int, length: int) -> Callable[[], None]:
        """Sends heads without their bodies. The result waits until the server refuses one, so their share is used up."""
        head.headers["content-length"] = str(length)
        waiting = self.enterContext(selectors.DefaultSelector())
        for _ in range(count):
            wire = self.enterContext(Wire(head.host))
            wire.send_head(head)
            waiting.register(wire.socket, selectors.EVENT_READ, wire)

        def await_refusal() -> None:
            answered = waiting.select(50)
            self.assertTrue(answered, "no request was refused")
            answer = answered[0][0].data.answer()
            self.assertEqual(answer.status, 503, answer)

        return await_refusal

    def assert_objects_are_served(self) -> None:
        self.other.put_object(Bucket=self.theirs, Key="k", Body=data(2 * MIB))
        self.same(self.other.get_object(Bucket=self.theirs, Key="k")["Body"].read(), data(2 * MIB))

    def assert_own_uploads_complete(self) -> None:
        """A short document and a long one, while other documents of the same tenant are stalled."""
        for length in (0, 4 * MIB):
            upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key="parts")["UploadId"]
            part = self.s3.upload_part(Bucket=self.bucket, Key="parts", UploadId=upload, PartNumber=1, Body=b"x")
            listed = f"<Part><PartNumber>1</PartNumber><ETag>{part['ETag']}</ETag></Part>"
            document = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode().ljust(length)
            complete = request("POST", f"/{self.bucket}/parts", [("uploadId", upload)], body=document).sign(ROOT)
            self.assertEqual(ask(complete.host, complete).status, 200)

    def test_stalled_documents(self) -> None:
        deletes = request("POST", f"/{self.bucket}", [("delete", "")], {"content-md5": "A" * 22 + "=="}).sign(ROOT, "UNSIGNED-PAYLOAD")
        items = Request("POST", "/", headers={"x-amz-target": "DynamoDB_20120810.PutItem"}, host=TABLES_HOST).sign(signer(ROOT, "dynamodb"))
        entries = Request("PUT", f"/v1/tenant/{ACCOUNT}/table/some/id/1", host=TABLES_HOST).sign(signer(ROOT, "dynamodb"))
        forms = request("POST", "/", headers={"content-type": "application/x-www-form-urlencoded"}).sign(signer(ROOT, "iam"))
        refusals = [self.stall(deletes, 8, 8 * MIB), self.stall(forms, 70, 256 * KIB), self.stall(items, 3, 16 * MIB), self.stall(entries, 20, MIB)]
        for await_refusal in refusals:
            await_refusal()
        self.assert_own_uploads_complete()
        keys = [{"Key": f"{number:01000}"} for number in range(1000)]
        self.assertEqual(len(self.other.delete_objects(Bucket=self.theirs, Delete={"Objects": keys})["Deleted"]), 1000)
        self.assertEqual(client("iam", OTHER).list_users()["Users"], [])
        for path, headers in [("/", {"x-amz-target": "DynamoDB_20120810.ListTables"}), (f"/v1/tenant/{OTHER_ACCOUNT}/table", {})]:
            padded = Request("POST" if headers else "GET", path, headers=headers, body=b"{}".ljust(MIB), host=TABLES_HOST)
            self.assertEqual(ask(TABLES_HOST, padded.sign(signer(OTHER, "dynamodb"))).status, 200)

    def test_stalled_uploads(self) -> None:
        self.stall(request("PUT", f"/{self.bucket}/k").sign(ROOT, "UNSIGNED-PAYLOAD"), 300, 64 * MIB)()
        self.assert_objects_are_served()

    def test_a_costly_policy(self) -> None:
        bucket = "costly"
        self.s3.create_bucket(Bucket=bucket)
        resources = [f"arn:aws:s3:::{bucket}/*/keep{number}/*" for number in range(400)]
        self.s3.put_bucket_policy(Bucket=bucket, Policy=document(rule("Deny", "s3:DeleteObject", resources, Principal="*")))
        keys = [{"Key": "k" * 985 + f"/keep{number}/k"} for number in range(390, 490)]
        with ThreadPoolExecutor(4) as pool:
            deletes = [pool.submit(self.s3.delete_objects, Bucket=bucket, Delete={"Objects": keys}) for _ in range(4)]
            self.assert_objects_are_served()
            self.assertEqual({(len(it.result()["Errors"]), len(it.result()["Deleted"])) for it in deletes}, {(10, 90)})


if __name__ == "__main__":
    main()
