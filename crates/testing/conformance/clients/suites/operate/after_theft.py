"""What clients see of `key rotate --all`. It runs in the folder that has the server's `meta`.

    after_theft.py rotate   stores old data, rotates, and stores new data; a session and a function's ticket end at once
    after_theft.py read     all of that data is readable
"""

import json
import os
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from botocore.exceptions import ClientError

from harness.common import ENDPOINT, REGION, data, signed
from harness.services import client
from harness.sigv4 import Identity
from harness.waiting import eventually, expect

BUCKET = "theft"
CONTENTS = {"small": data(100, 1), "large": data(300_000, 2)}


class Echo(BaseHTTPRequestHandler):
    """A function that answers with the original, and keeps the URL of it."""

    url = ""

    def do_POST(self) -> None:
        context = json.loads(self.rfile.read(int(self.headers["content-length"])))["getObjectContext"]
        Echo.url = context["inputS3Url"]
        with urllib.request.urlopen(Echo.url) as source:
            original = source.read()
        self.send_response(200)
        self.send_header("x-amz-request-route", context["outputRoute"])
        self.send_header("x-amz-request-token", context["outputToken"])
        self.send_header("content-length", str(len(original)))
        self.end_headers()
        self.wfile.write(original)

    def log_message(self, *_: Any) -> None:
        pass


def run(line: str) -> Any:
    command = [os.environ["UC_PROGRAM"], *line.split(), "--json", "--meta", "meta"]
    return json.loads(subprocess.run(command, text=True, stdout=subprocess.PIPE, env={"UNDERCROFT_SETTINGS": ""}, check=True).stdout)


def store(age: str) -> None:
    for name, content in CONTENTS.items():
        client("s3").put_object(Bucket=BUCKET, Key=f"{age}-{name}", Body=content)
    sqs = client("sqs")
    sqs.send_message(QueueUrl=sqs.create_queue(QueueName="jobs")["QueueUrl"], MessageBody=age)


def new_session() -> Any:
    keys = client("sts").get_session_token()["Credentials"]
    return client("s3", Identity(keys["AccessKeyId"], keys["SecretAccessKey"], REGION), token=keys["SessionToken"])


def refusal(session: Any) -> str | None:
    try:
        session.list_buckets()
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def new_ticket(arn: str) -> str:
    assert signed("GET", f"/{BUCKET}/old-small", [("lambdaArn", arn)]).body == CONTENTS["small"]
    return Echo.url


def status_of(url: str) -> int:
    try:
        with urllib.request.urlopen(url) as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        return error.code


def rotate() -> None:
    client("s3").create_bucket(Bucket=BUCKET)
    store("old")
    client("s3").create_multipart_upload(Bucket=BUCKET, Key="unfinished")
    with ThreadingHTTPServer(("127.0.0.1", 0), Echo) as function:
        threading.Thread(target=function.serve_forever, daemon=True).start()
        arn = run(f"function add echo --to http://127.0.0.1:{function.server_port}/f --s3-url {ENDPOINT}")["arn"]
        session = new_session()
        ticket = new_ticket(arn)
        assert refusal(session) is None and status_of(ticket) == 200

        run("key rotate --all")
        assert refusal(session) == "ExpiredToken"
        assert status_of(ticket) == 403
        assert refusal(new_session()) is None and status_of(new_ticket(arn)) == 200
        function.shutdown()
    eventually(lambda: expect(run("key exposed")["new_keys_at_ms"], "the new keys are not in use"))
    store("new")
    eventually(lambda: expect(not run("key rotations"), "the rotation goes on"))


def read() -> None:
    for age in ["old", "new"]:
        for name, content in CONTENTS.items():
            assert client("s3").get_object(Bucket=BUCKET, Key=f"{age}-{name}")["Body"].read() == content, (age, name)
    sqs = client("sqs")
    messages = sqs.receive_message(QueueUrl=sqs.get_queue_url(QueueName="jobs")["QueueUrl"], MaxNumberOfMessages=10)["Messages"]
    assert [message["Body"] for message in messages] == ["old", "new"], messages


if __name__ == "__main__":
    {"rotate": rotate, "read": read}[sys.argv[1]]()
