"""Sends every operation and every query parameter of botocore's S3 model, in path style and with the bucket in the host.
The server answers 501 to what is not built, and takes no request for another one. `UC_DOMAIN` holds its `--domain`."""

import base64
import hashlib
import itertools
import os
from collections.abc import Iterable, Mapping

import botocore.session
from harness.cases import Case, main
from harness.common import HOST, ROOT, ask, request, unique
from harness.sigv4 import Response

DOMAIN = "store.example"
KNOWS_DOMAIN = os.environ.get("UC_DOMAIN") == DOMAIN
SERVICE, BUCKET, OBJECT = range(3)
READS, WRITES = ("GET", "HEAD"), ("PUT", "DELETE", "POST")
BUILT = set(
    """AbortMultipartUpload CompleteMultipartUpload CopyObject CreateBucket CreateMultipartUpload DeleteBucket DeleteObject
    DeleteObjects GetBucketAbac GetBucketAccelerateConfiguration GetBucketAcl GetBucketAnalyticsConfiguration GetBucketCors
    GetBucketEncryption GetBucketIntelligentTieringConfiguration GetBucketInventoryConfiguration GetBucketLifecycle
    GetBucketLifecycleConfiguration GetBucketLocation GetBucketLogging GetBucketMetricsConfiguration GetBucketNotification
    GetBucketNotificationConfiguration GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus GetBucketReplication
    GetBucketRequestPayment GetBucketTagging GetBucketVersioning GetBucketWebsite GetObject GetObjectAcl GetObjectAttributes
    GetObjectLegalHold GetObjectLockConfiguration GetObjectRetention GetObjectTagging GetPublicAccessBlock HeadBucket
    HeadObject ListBucketAnalyticsConfigurations ListBucketIntelligentTieringConfigurations
    ListBucketInventoryConfigurations ListBucketMetricsConfigurations ListBuckets ListMultipartUploads ListObjectVersions
    ListObjects ListObjectsV2 ListParts PutObject UploadPart UploadPartCopy
    DeleteBucketAnalyticsConfiguration DeleteBucketEncryption DeleteBucketIntelligentTieringConfiguration
    DeleteBucketLifecycle DeleteBucketMetricsConfiguration DeleteBucketTagging DeleteObjectTagging
    DeleteBucketCors DeleteBucketWebsite PutBucketLogging PutBucketCors PutBucketWebsite
    PutBucketAccelerateConfiguration PutBucketAnalyticsConfiguration PutBucketEncryption
    PutBucketIntelligentTieringConfiguration PutBucketLifecycle PutBucketLifecycleConfiguration
    PutBucketMetricsConfiguration PutBucketRequestPayment PutBucketTagging PutBucketVersioning PutObjectLegalHold
    DeleteBucketOwnershipControls DeleteBucketPolicy DeletePublicAccessBlock
    PutBucketAcl PutBucketOwnershipControls PutBucketPolicy PutPublicAccessBlock
    DeleteBucketReplication PutBucketNotification PutBucketNotificationConfiguration PutBucketReplication
    DeleteBucketInventoryConfiguration PutBucketInventoryConfiguration SelectObjectContent
    PutObjectAcl PutObjectLockConfiguration PutObjectRetention PutObjectTagging RestoreObject""".split()
)
# In the model it differs from ListBuckets by one optional parameter, and by its host.
ALIKE = {"ListDirectoryBuckets": [("max-directory-buckets", "1")]}
# These names select a built operation or a version. With another method or target they are the client's error.
SELECTORS = {"delete", "location", "partNumber", "uploadId", "uploads", "versionId"}
FUTURE = "some-future-config"
MODEL = botocore.session.get_session().get_service_model("s3")


class Operation:
    """A request for an operation, with all that the model requires and nothing else."""

    def __init__(self, name: str) -> None:
        operation = MODEL.operation_model(name)
        self.name, self.method = name, operation.http["method"]
        path, _, query = operation.http["requestUri"].partition("?")
        self.target = OBJECT if "{Key+}" in path else BUCKET if "{Bucket}" in path else SERVICE
        self.path = path
        self.query = [tuple((pair + "=").split("=")[:2]) for pair in query.split("&") if pair] + ALIKE.get(name, [])
        self.headers, self.parameters = {}, []
        shape = operation.input_shape
        for member, described in (shape.members if shape else {}).items():
            place, wire = described.serialization.get("location"), described.serialization.get("name")
            if place == "querystring":
                self.parameters.append(wire)
                if member in shape.required_members:
                    self.query.append((wire, "1"))
            elif place == "header" and member in shape.required_members:
                self.headers[wire.lower()] = "1"


OPERATIONS = [Operation(name) for name in MODEL.operation_names]
SUBRESOURCES = sorted({name for operation in OPERATIONS for name, value in operation.query if not value})
PARAMETERS = sorted({name for operation in OPERATIONS for name in operation.parameters})
BUILT_OPERATIONS = [operation for operation in OPERATIONS if operation.name in BUILT]
BUILT_PARAMETERS = {name for operation in BUILT_OPERATIONS for name in operation.parameters}
# These names are 501 wherever no built operation takes them.
UNBUILT_NAMES = set(SUBRESOURCES + PARAMETERS) - BUILT_PARAMETERS - SELECTORS


def built_operation(method: str, target: int, name: str) -> Operation | None:
    """The built operation that a request with this single parameter asks for."""
    for operation in BUILT_OPERATIONS:
        required = [name for name, _ in operation.query if name not in ("id", "select-type")]
        takes_it = required == [name] if required else name in operation.parameters
        if (operation.method, operation.target) == (method, target) and takes_it:
            return operation
    return None


def statuses_of_foreign_parameter(method: str, target: int, name: str) -> set[int]:
    """The right statuses for a request with a parameter that no built operation takes there."""
    if name in UNBUILT_NAMES:
        return {501}
    if (method, target) == ("POST", BUCKET) and name not in SELECTORS:  # an upload by form has no parameters
        return {501}
    if name in SELECTORS or method == "POST":
        return {400, 405}
    return {501} if method in WRITES or name == FUTURE else {200}


class Unbuilt(Case):
    BODY = b"the object"
    KEY = unique("object")

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.s3.put_object(Bucket=cls.bucket, Key=cls.KEY, Body=cls.BODY)
        # A request for the object would read or delete this bucket if the server ignored the bucket in the host.
        cls.s3.create_bucket(Bucket=cls.KEY)
        endpoint, hosted = (DOMAIN, "host") if KNOWS_DOMAIN else (HOST, "unknown host")
        cls.ways = {"path": (endpoint, f"/{cls.bucket}"), hosted: (f"{cls.bucket}.{DOMAIN}", "")}
        cls.paths = {BUCKET: "", OBJECT: f"/{cls.KEY}"}

    def tearDown(self) -> None:
        self.assertEqual(self.read(self.KEY), self.BODY)
        self.assertEqual(self.keys(), [self.KEY])
        self.assertEqual(self.keys(Bucket=self.KEY), [])
        self.assertEqual(self.s3.list_multipart_uploads(Bucket=self.bucket).get("Uploads", []), [])

    def send(
        self,
        way: str,
        method: str,
        path: str,
        query: Iterable[tuple[str, str]] = (),
        headers: Mapping[str, str] | None = None,
        on_bucket: bool = True,
    ) -> Response:
        host, base = self.ways[way]
        body = b"<x/>" if method in ("PUT", "POST") else b""
        headers = dict(headers or {})
        if body:
            headers["content-md5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
        sent = request(method, (base if on_bucket else "") + path or "/", query, headers, body)
        sent.host = host
        return ask(sent.sign(ROOT))

    def assert_served(self, answer: Response, operation: str) -> None:
        """Checks that this built read gave the answer. It may refuse a made-up value, or find no such setting."""
        self.assertIn(answer.status, (200, 206, 400, 404), answer)
        self.assertNotIn(answer.code(), ("NoSuchBucket", "NoSuchKey"), answer)
        self.assertNotIn(b"--domain", answer.body)
        self.assertNotIn(f"Name>{self.KEY}<".encode(), b"" if operation == "ListBuckets" else answer.body)
        if answer.status < 300:
            self.assertEqual(answer.body == self.BODY, operation == "GetObject", answer)
            self.assertEqual("accept-ranges" in answer.headers, operation in ("GetObject", "HeadObject"), answer)
            self.assertEqual(b"<ListBucketResult" in answer.body, operation in ("ListObjects", "ListObjectsV2"), answer)
            self.assertEqual(b"<ListAllMyBucketsResult" in answer.body, operation == "ListBuckets", answer)

    def test_the_model_is_there(self) -> None:
        self.assertGreater(len(OPERATIONS), 100)
        self.assertLess(BUILT, {operation.name for operation in OPERATIONS})
        self.assertIn("tagging", SUBRESOURCES)
        self.assertIn("versionId", PARAMETERS)

    def test_operations(self) -> None:
        for operation, way in itertools.product(OPERATIONS, self.ways):
            on_bucket, is_built = operation.target != SERVICE, operation.name in BUILT
            if not on_bucket and way != "path":
                continue
            if is_built and operation.method in WRITES and way != "unknown host":
                continue  # the other scripts test these
            with self.subTest(operation.name, way=way):
                path = self.paths.get(operation.target, operation.path)
                answer = self.send(way, operation.method, path, operation.query, operation.headers, on_bucket)
                if way == "unknown host" and operation.name == "UpdateObjectEncryption":
                    self.assertEqual(answer.status, 400, answer)  # in path style it is PutBucketEncryption with a wrong document
                elif not is_built:
                    self.assert_refused_raw(answer, 501, "NotImplemented")
                elif way == "unknown host":
                    self.assertEqual(answer.status, 400, answer)
                    self.assertTrue(operation.method == "HEAD" or b"--domain" in answer.body, answer)
                else:
                    self.assert_served(answer, operation.name)

    def test_parameters_on_every_method(self) -> None:
        pairs = [(name, "") for name in SUBRESOURCES + [FUTURE]] + [(name, "1") for name in PARAMETERS]
        for (name, value), way, target, method in itertools.product(pairs, self.ways, self.paths, READS + WRITES):
            if (method, target, name) == ("POST", OBJECT, "uploads") and way != "unknown host":
                continue  # it would begin an upload
            with self.subTest(f"{method} {self.paths[target] or '/'}?{name}={value}", way=way):
                answer = self.send(way, method, self.paths[target], [(name, value)])
                check = self.check_at_unknown_host if way == "unknown host" else self.check_parameter
                check(answer, method, target, name)

    def check_parameter(self, answer: Response, method: str, target: int, name: str) -> None:
        operation = built_operation(method, target, name)
        if operation is None:
            self.assertIn(answer.status, statuses_of_foreign_parameter(method, target, name), answer)
            if answer.status == 200:
                get, head = ("GetObject", "HeadObject") if target == OBJECT else ("ListObjects", "HeadBucket")
                self.assert_served(answer, get if method == "GET" else head)
        elif method in READS:
            self.assert_served(answer, operation.name)
        elif method == "DELETE" and name in SUBRESOURCES:
            self.assertIn(answer.status, (204, 404), answer)  # `tearDown` proves that at most the setting went
        else:
            self.assertIn(answer.status, (400, 404), answer)  # the document, upload or version is made up

    def check_at_unknown_host(self, answer: Response, method: str, target: int, name: str) -> None:
        """In path style the path of the object names a bucket, and the path of the bucket names the service."""
        if built_operation(method, target, name):
            statuses = {400}
        elif built_operation(method, target - 1, name):
            statuses = {200, 400, 404} | ({204} if method == "DELETE" and name in SUBRESOURCES else set())  # only a client in path style sends this
        elif name in UNBUILT_NAMES:
            statuses = {501}
        elif statuses_of_foreign_parameter(method, target, name) == {200}:
            statuses = {400}
        else:
            statuses = {400, 405, 501}  # S3 has no such request in either style
        self.assertIn(answer.status, statuses, answer)

    def test_an_operation_is_what_it_says(self) -> None:
        """AWS's newer SDKs name the operation in the query."""
        empty = unique()
        self.s3.create_bucket(Bucket=empty)
        for method, path, said in (
            ("DELETE", f"/{empty}", "DeleteObject"),
            ("PUT", f"/{unique()}", "PutObject"),
            ("GET", f"/{self.bucket}", "GetObject"),
            ("GET", "/", "ListDirectoryBuckets"),
        ):
            answer = self.send("path", method, path, [("x-id", said)], on_bucket=False)
            self.assertIn(answer.status, (400, 501), answer)
        self.s3.delete_bucket(Bucket=empty)


if __name__ == "__main__":
    main()
