"""With AWS_ENDPOINT_URL alone, boto3 reaches every API that is built, and reads a 501 from each of the others."""

import json
import os
import subprocess
import time
import unittest
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from botocore.parsers import create_parser

from harness import sigv4
from harness.cases import main
from harness.common import HOST, ROOT, SOAK, ask, boto, request, unique

TABLES = os.environ.pop("AWS_ENDPOINT_URL_DYNAMODB")
TABLES_PORT = str(urllib.parse.urlsplit(TABLES).port)
CONFIG = Config(retries={"total_max_attempts": 1}, parameter_validation=False, inject_host_prefix=False)
ORIGIN = {"origin": "https://app.example"}
LIST_TABLES = {"x-amz-target": "DynamoDB_20120810.ListTables"}


def client(service: str, **more: Any) -> Any:
    made = boto3.client(service, config=CONFIG, **more)
    host = urllib.parse.urlsplit(made.meta.endpoint_url).netloc

    def keep_host(request: Any, **_: Any) -> None:
        """S3 Control puts the account before the endpoint's host, whatever the configuration says."""
        request.url = urllib.parse.urlsplit(request.url)._replace(netloc=host).geturl()

    made.meta.events.register("before-sign", keep_host)
    return made


def signer(service: str) -> sigv4.Identity:
    return sigv4.Identity(ROOT.key_id, ROOT.secret, service=service)


def operate(*words: str) -> Any:
    command = [os.environ["UC_BINARY"], *words, "--json", "--meta", os.environ["UC_META"]]
    return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)


def create_table(**more: Any) -> dict[str, Any]:
    return client("dynamodb").create_table(
        TableName=unique("table"),
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
        **more,
    )["TableDescription"]


class OneAddress(unittest.TestCase):
    def assert_unbuilt(self, service: str, operation: str, words: str = "", **arguments: Any) -> None:
        with self.subTest(service):
            with self.assertRaises(ClientError) as caught:
                getattr(client(service), operation)(**arguments)
            error, facts = caught.exception.response["Error"], caught.exception.response["ResponseMetadata"]
            self.assertEqual(facts["HTTPStatusCode"], 501, (service, error))
            self.assertIn(error["Code"], ("NotImplemented", "NotImplementedException"), service)
            self.assertIn(words or "not implemented", error["Message"], service)
            self.assertTrue(facts["RequestId"], service)

    def test_every_built_api_answers(self) -> None:
        table = create_table(StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"})
        name, item = table["TableName"], {"id": {"S": "a"}}
        client("dynamodb").put_item(TableName=name, Item=item)
        self.assertEqual(client("dynamodb", endpoint_url=TABLES).get_item(TableName=name, Key=item)["Item"], item)
        streams, arn = client("dynamodbstreams"), table["LatestStreamArn"]
        records = []
        for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
            start = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
            records += streams.get_records(ShardIterator=start["ShardIterator"])["Records"]
        self.assertEqual([record["dynamodb"]["NewImage"] for record in records], [item])
        self.assertIn("Buckets", client("s3").list_buckets())
        self.assertIn(client("sqs").create_queue(QueueName="jobs")["QueueUrl"], client("sqs").list_queues()["QueueUrls"])
        self.assertEqual(client("iam").list_users()["Users"], [])
        self.assertTrue(client("sts").get_caller_identity()["Account"])

    def test_tables_keep_their_guards_metrics_and_audit_lines(self) -> None:
        name = create_table()["TableName"]
        with self.assertRaisesRegex(ClientError, "InvalidSignatureException"):
            client("dynamodb", aws_access_key_id=ROOT.key_id, aws_secret_access_key="wrong").scan(TableName=name)
        unsigned = ask(request("POST", "/", headers=LIST_TABLES, body=b"{}"))
        self.assertIn("MissingAuthenticationToken", json.loads(unsigned.body)["__type"])
        request_id = client("dynamodb").scan(TableName=name)["ResponseMetadata"]["RequestId"]
        log, deadline = Path(os.environ["UC_AUDIT_LOG"]), time.monotonic() + 60
        while not (lines := [line for line in log.read_text().splitlines() if request_id in line]):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
        self.assertIn('"action":"dynamodb:Scan"', lines[0])
        metrics = urllib.request.urlopen(os.environ["UC_ADMIN"] + "/metrics").read().decode()
        self.assertRegex(metrics, r'undercroft_api_requests_total\{face="dynamodb",operation="Scan",status="200"')

    def test_a_signature_decides_before_the_host_and_the_target(self) -> None:
        s3, bucket = boto(), unique()
        s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=bucket, Key="k", Body=b"object")
        hosted = {"host": f"{bucket}.localhost", **LIST_TABLES}
        self.assertIn("TableNames", json.loads(ask(request("POST", "/", headers=hosted, body=b"{}").sign(signer("dynamodb"))).body))
        self.assertEqual(ask(request("GET", "/k", headers={"host": hosted["host"]}).presign(ROOT)).body, b"object")
        self.assertIn(b"<Key>k</Key>", ask(request("GET", "/", headers=hosted).sign(ROOT)).body)

    def test_browsers_reach_tables_and_queues_but_buckets_keep_their_own_rules(self) -> None:
        bucket = unique()
        boto().create_bucket(Bucket=bucket)
        asks = {**ORIGIN, "access-control-request-method": "POST", "access-control-request-headers": "authorization,x-amz-target"}
        self.assertEqual(ask(request("OPTIONS", "/", headers=asks)).headers["access-control-allow-origin"], "*")
        for service, target, status in [
            ("dynamodb", "DynamoDB_20120810.ListTables", 200),
            ("sqs", "AmazonSQS.ListQueues", 200),
            ("kms", "TrentService.ListKeys", 501),
        ]:
            reply = ask(request("POST", "/", headers={**ORIGIN, "x-amz-target": target}, body=b"{}").sign(signer(service)))
            self.assertEqual((reply.status, reply.headers["access-control-allow-origin"]), (status, "*"))
        for closed in [
            request("OPTIONS", "/", headers={**asks, "host": f"{bucket}.localhost"}),
            request("OPTIONS", f"/{bucket}", headers=asks),
            request("GET", "/", [("Action", "GetCallerIdentity")], {**ORIGIN, "x-amz-target": "x"}),
        ]:
            self.assertNotIn("access-control-allow-origin", ask(closed).headers)

    def test_the_switch_closes_this_address_and_names_the_other(self) -> None:
        self.assertEqual(operate("one-address", "off"), {"is_on": False})
        try:
            self.assert_unbuilt("dynamodb", "list_tables", f"which is {TABLES_PORT} on the server")
            self.assert_unbuilt("dynamodbstreams", "list_streams", "undercroft one-address on")
            self.assertIn("TableNames", client("dynamodb", endpoint_url=TABLES).list_tables())
            self.assertIn("Account", client("sts").get_caller_identity())
        finally:
            operate("one-address", "on")
        self.assertIn("TableNames", client("dynamodb").list_tables())

    def test_documents_stay_at_the_port_of_tables(self) -> None:
        reply = ask(request("GET", "/v1/tenant/acme/table").sign(signer("dynamodb")))
        self.assertEqual(reply.status, 501)
        self.assertIn(TABLES_PORT, json.loads(reply.body)["message"])

    def test_other_services_get_a_501_in_their_protocol(self) -> None:
        self.assert_unbuilt("kms", "list_keys", "service kms")
        self.assert_unbuilt("resourcegroupstaggingapi", "get_resources", "service tagging")
        self.assert_unbuilt("ce", "get_cost_and_usage")
        self.assert_unbuilt("cognito-idp", "initiate_auth", "without Signature Version 4")
        self.assert_unbuilt("lambda", "list_functions")
        self.assert_unbuilt("cloudwatch", "list_metrics")
        self.assert_unbuilt("elb", "describe_load_balancers")
        self.assert_unbuilt("route53", "list_hosted_zones")
        self.assert_unbuilt("s3control", "list_jobs", "S3 Control", AccountId="123456789012")
        if SOAK:
            # Its model takes seconds to load.
            self.assert_unbuilt("ec2", "describe_instances")

    def test_a_request_in_cbor_gets_its_501_in_cbor(self) -> None:
        """Go's SDK speaks this to CloudWatch. botocore prefers JSON, but has the parser."""
        path = "/service/GraniteServiceVersion20100801/operation/ListMetrics"
        reply = ask(request("POST", path, headers={"smithy-protocol": "rpc-v2-cbor"}, body=b"\xa0").sign(signer("monitoring")))
        parsed = create_parser("smithy-rpc-v2-cbor").parse({"status_code": reply.status, "headers": reply.headers, "body": reply.body}, None)
        self.assertEqual((reply.status, reply.headers["smithy-protocol"], parsed["Error"]["Code"]), (501, "rpc-v2-cbor", "NotImplemented"))
        self.assertIn("service monitoring", parsed["Error"]["Message"])

    def test_presigned_urls_of_other_services_get_a_501(self) -> None:
        for service, words in [("polly", b"service polly"), ("ec2", b"<Response><Errors><Error>")]:
            reply = sigv4.ask(HOST, request("GET", "/", [("Action", "List")]).presign(signer(service)))
            self.assertEqual((reply.status, reply.code()), (501, "NotImplemented"))
            self.assertIn(words, reply.body)


if __name__ == "__main__":
    main()
