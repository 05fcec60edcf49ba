"""boto3 and Python's ssl against a server with TLS. AWS_CA_BUNDLE names the file to trust.

`tls_clients.py strict` uses S3, DynamoDB and the admin listener, with OpenSSL's strict checks.
`tls_clients.py exchange LINK TARGET` points the symbolic link LINK at TARGET under load; no request may fail.
"""

import http.client
import json
import os
import ssl
import sys
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import boto3
from harness import common

PATIENCE_S = 120


def connect(variable: str, context: ssl.SSLContext) -> http.client.HTTPSConnection:
    """A connection that fails instead of reconnecting."""
    url = urllib.parse.urlsplit(os.environ[variable])
    assert url.scheme == "https", url
    connection = http.client.HTTPSConnection(url.netloc, context=context, timeout=PATIENCE_S)
    connection.connect()
    connection.auto_open = 0
    return connection


def status(connection: http.client.HTTPSConnection, path: str) -> int:
    connection.request("GET", path)
    response = connection.getresponse()
    response.read()
    return response.status


def certificate(variable: str, context: ssl.SSLContext) -> bytes:
    connection = connect(variable, context)
    try:
        return connection.sock.getpeercert(binary_form=True)
    finally:
        connection.close()


def round_trip(s3: Any, bucket: str, key: str, size: int) -> None:
    content = common.data(size, seed=len(key))
    s3.put_object(Bucket=bucket, Key=key, Body=content)
    assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == content


def handshakes_reach_policies_and_logs(s3: Any) -> None:
    """A policy admits anonymous readers from TLS 1.3 on, and the bucket's access log names each handshake."""
    s3.delete_public_access_block(Bucket="boto")
    allow = {"Effect": "Allow", "Resource": "arn:aws:s3:::boto/*"}
    read = {"Principal": "*", "Action": "s3:GetObject", "Condition": {"NumericGreaterThan": {"s3:TlsVersion": "1.2"}}}
    deliver = {"Principal": {"Service": "logging.s3.amazonaws.com"}, "Action": "s3:PutObject"}
    s3.put_bucket_policy(Bucket="boto", Policy=json.dumps({"Version": "2012-10-17", "Statement": [allow | read, allow | deliver]}))
    s3.put_bucket_logging(Bucket="boto", BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": "boto", "TargetPrefix": "log/"}})
    missing = []
    for version, expected in [(ssl.TLSVersion.TLSv1_2, 403), (ssl.TLSVersion.TLSv1_3, 200)]:
        context = ssl.create_default_context(cafile=os.environ["AWS_CA_BUNDLE"])
        context.maximum_version = version
        connection = connect("UC_ENDPOINT", context)
        missing.append(f" {connection.sock.cipher()[0]} - {connection.host}:{connection.port} {connection.sock.version()} ")
        assert status(connection, "/boto/size-5") == expected, version
    s3.put_bucket_logging(Bucket="boto", BucketLoggingStatus={})
    deadline = time.monotonic() + PATIENCE_S
    while missing:
        assert time.monotonic() < deadline, missing
        time.sleep(0.05)
        for entry in s3.list_objects_v2(Bucket="boto", Prefix="log/").get("Contents", []):
            text = s3.get_object(Bucket="boto", Key=entry["Key"])["Body"].read().decode()
            missing = [fields for fields in missing if fields not in text]


def strict(context: ssl.SSLContext) -> None:
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    assert status(connect("UC_ADMIN", context), "/livez") == 200
    s3 = common.boto()
    s3.create_bucket(Bucket="boto")
    # Over TLS, boto3 sends a body in unsigned aws-chunked framing with a checksum in its trailer.
    for size in (0, 5, common.MIB + 1):
        round_trip(s3, "boto", f"size-{size}", size)
    handshakes_reach_policies_and_logs(s3)
    tables = boto3.client("dynamodb")
    tables.create_table(
        TableName="notes",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    tables.get_waiter("table_exists").wait(TableName="notes", WaiterConfig={"Delay": 1})
    item = {"id": {"S": "one"}, "text": {"S": "over TLS"}}
    tables.put_item(TableName="notes", Item=item)
    assert tables.get_item(TableName="notes", Key={"id": item["id"]}, ConsistentRead=True)["Item"] == item


def exchange(context: ssl.SSLContext, link: str, target: str) -> None:
    clients = [common.boto() for _ in range(4)]
    clients[0].create_bucket(Bucket="load")
    kept, old = connect("UC_ENDPOINT", context), certificate("UC_ENDPOINT", context)
    running, exchanged = threading.Barrier(len(clients) + 1, timeout=PATIENCE_S), threading.Event()

    def load(index: int) -> int:
        """Odd clients make a handshake for each round; even ones keep their connection."""
        rounds, is_last = 0, False
        while not is_last:
            is_last = exchanged.is_set()
            round_trip(clients[index], "load", "k" * (index + 1), 20 * common.KIB)
            if index % 2:
                clients[index].close()
            if rounds == 0:
                running.wait()
            rounds += 1
        return rounds

    with ThreadPoolExecutor(len(clients)) as pool:
        loads = [pool.submit(load, index) for index in range(len(clients))]
        try:
            running.wait()
            os.symlink(target, link + ".new")
            os.rename(link + ".new", link)
            deadline = time.monotonic() + PATIENCE_S
            while certificate("UC_ENDPOINT", context) == old:
                assert time.monotonic() < deadline, "the old certificate is still served"
                assert status(kept, "/") == 403
                time.sleep(0.1)
        finally:
            exchanged.set()
        rounds = [one.result() for one in loads]
    assert certificate("UC_TABLES", context) == certificate("UC_ADMIN", context) != old
    assert status(kept, "/") == 403
    print(json.dumps({"rounds": min(rounds)}))


if __name__ == "__main__":
    trusting = ssl.create_default_context(cafile=os.environ["AWS_CA_BUNDLE"])
    if sys.argv[1] == "strict":
        strict(trusting)
    else:
        exchange(trusting, *sys.argv[2:])
