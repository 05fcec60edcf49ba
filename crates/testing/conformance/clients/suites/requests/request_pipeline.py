"""What the request pipeline does for the faces: gzip, CORS, refusals of large bodies, ids and timing."""

import gzip
import http.client
import json
import os
import unittest
import urllib.parse

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from harness.cases import main
from harness.common import REGION, ROOT

TABLES = os.environ["UC_TABLES"]
TOKEN, TENANT = os.environ["UC_TOKEN"], os.environ["UC_TENANT"]
GZIP = {"Content-Encoding": "gzip"}
ORIGIN = {"Origin": "https://app.example"}

Reply = tuple[int, http.client.HTTPMessage, bytes]


def send(method: str, path: str, body: bytes, headers: dict[str, str]) -> Reply:
    """Sends the whole body without Expect, and reads the reply afterwards."""
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(TABLES).netloc, timeout=60)
    try:
        connection.request(method, path, body, headers)
        reply = connection.getresponse()
        return reply.status, reply.headers, reply.read()
    finally:
        connection.close()


def list_tables(body: bytes, headers: dict[str, str], signed: bytes | None = None) -> Reply:
    headers = {"X-Amz-Target": "DynamoDB_20120810.ListTables", **headers}
    request = AWSRequest("POST", f"{TABLES}/", headers, signed or body)
    SigV4Auth(Credentials(ROOT.key_id, ROOT.secret), "dynamodb", REGION).add_auth(request)
    return send("POST", "/", body, dict(request.headers))


def documents(method: str, path: str, body: bytes, headers: dict[str, str]) -> Reply:
    return send(method, f"/v1/tenant/{TENANT}/table{path}", body, {"Authorization": f"Bearer {TOKEN}", **headers})


class Pipeline(unittest.TestCase):
    def test_the_signature_covers_the_gzip_bytes(self) -> None:
        status, _, body = list_tables(gzip.compress(b"{}"), GZIP)
        self.assertEqual((status, json.loads(body)), (200, {"TableNames": []}))
        self.assertIn(b"InvalidSignatureException", list_tables(gzip.compress(b"{}"), GZIP, signed=b"{}")[2])
        self.assertIn(b"SerializationException", list_tables(b"{}", GZIP)[2])

    def test_documents_may_come_in_gzip(self) -> None:
        self.assertEqual(documents("PUT", "/notes", b"", {})[0], 201)
        self.assertEqual(documents("PUT", "/notes/id/a", gzip.compress(b'{"n": 1}'), GZIP)[0], 201)
        self.assertEqual(json.loads(documents("GET", "/notes/id/a", b"", {})[2]), {"n": 1})

    def test_a_client_sees_that_its_body_is_too_long(self) -> None:
        too_long = b"{}" + b" " * (16 << 20)
        for body, headers in [(too_long, {}), (gzip.compress(too_long), GZIP)]:
            self.assertEqual(list_tables(body, headers)[0], 413)
            self.assertEqual(documents("PUT", "/notes/id/b", body, headers)[0], 413)

    def test_a_browser_may_call_both_faces(self) -> None:
        asks = {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "x-amz-target"}
        status, headers, _ = send("OPTIONS", "/", b"", ORIGIN | asks)
        self.assertEqual((status, headers["Access-Control-Allow-Headers"]), (200, "x-amz-target"))
        replies = {"x-amzn-RequestId": list_tables(b"{}", ORIGIN), "x-request-id": documents("GET", "", b"", ORIGIN)}
        for name, (status, headers, _) in replies.items():
            self.assertEqual((status, headers["Access-Control-Allow-Origin"]), (200, "*"))
            self.assertIn(name, headers["Access-Control-Expose-Headers"].split(","))
            self.assertEqual(len(headers[name]), 16)
            self.assertIn("total;dur=", headers["Server-Timing"])


if __name__ == "__main__":
    main()
