"""Test cases and the way they are run. Scripts without test cases start faster without `unittest`, so this is apart from `common.py`."""

import contextlib
import sys
import unittest
from collections.abc import Iterator
from typing import Any, NoReturn

from harness import sigv4
from harness.common import boto, unique


class Case(unittest.TestCase):
    """A test case with a client and a bucket of its own."""

    maxDiff = 2000

    @classmethod
    def setUpClass(cls) -> None:
        cls.s3 = boto()
        cls.bucket = unique(cls.__name__.lower())
        cls.s3.create_bucket(Bucket=cls.bucket)

    @contextlib.contextmanager
    def refused(self, status: int, *codes: str) -> Iterator[None]:
        """Expects an S3 error of this status and one of these codes, with all that a refusal must have."""
        from botocore.exceptions import ClientError

        try:
            yield
        except ClientError as error:
            answer = error.response
            got = (answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"])
            expected = codes or (str(status),)
            self.assertEqual(got[0], status, f"{got} for {status} {codes}: {answer['Error']}")
            self.assertIn(got[1], expected, f"{got}: {answer['Error']}")
            headers = answer["ResponseMetadata"]["HTTPHeaders"]
            self.assertTrue(headers.get("x-amz-request-id"), headers)
        else:
            self.fail(f"no refusal where {status} {codes} was expected")

    def put(self, key: str, body: bytes = b"", **more: Any) -> dict[str, Any]:
        return self.s3.put_object(Bucket=self.bucket, Key=key, Body=body, **more)

    def get(self, key: str, **more: Any) -> dict[str, Any]:
        return self.s3.get_object(Bucket=self.bucket, Key=key, **more)

    def read(self, key: str, **more: Any) -> bytes:
        return self.get(key, **more)["Body"].read()

    def keys(self, **more: Any) -> list[str]:
        """All keys of the bucket (or of `Bucket`), over all pages."""
        more.setdefault("Bucket", self.bucket)
        pages = self.s3.get_paginator("list_objects_v2").paginate(**more)
        return [entry["Key"] for page in pages for entry in page.get("Contents", [])]

    def same(self, got: bytes, expected: bytes, what: str = "") -> None:
        """Compares bytes without printing megabytes."""
        if got != expected:
            same = zip(got, expected)
            first = next((at for at, (a, b) in enumerate(same) if a != b), min(len(got), len(expected)))
            self.fail(f"{what}: {len(got)} bytes for {len(expected)}, first difference at {first}")

    def assert_refused_raw(self, answer: sigv4.Response, status: int, *codes: str) -> None:
        """An S3 error over the bare wire: status, code, XML, request id in header and body."""
        self.assertEqual(answer.status, status, f"{answer} for {status} {codes}")
        if codes:
            self.assertIn(answer.code(), codes, answer)
        self.assertIn("xml", answer.headers.get("content-type", ""), answer)
        request_id = answer.headers.get("x-amz-request-id", "")
        self.assertTrue(request_id, answer)
        self.assertIn(f"<RequestId>{request_id}</RequestId>".encode(), answer.body, answer)


def main() -> NoReturn:
    """Runs the tests of the calling script; prints how many there were."""
    program = unittest.main(exit=False, verbosity=2 if "-v" in sys.argv else 1)
    result = program.result
    print(f"ran {result.testsRun} failed {len(result.failures) + len(result.errors)} skipped {len(result.skipped)}")
    sys.exit(0 if result.wasSuccessful() and not result.skipped else 1)
