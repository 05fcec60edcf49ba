"""Clients, users and tables for the scripts that use several services."""

import json
import os
import urllib.parse
from typing import Any

import boto3
from botocore.config import Config
from harness.common import ENDPOINT, REGION, ROOT, unique
from harness.sigv4 import Identity

TABLES = os.environ["UC_TABLES"]
TABLES_HOST = urllib.parse.urlsplit(TABLES).netloc
AGENT = "conformance"


def client(service: str, identity: Identity = ROOT, region: str = REGION, token: str | None = None) -> Any:
    """A client that tries once, and leaves all validation to the server."""
    return boto3.client(
        service,
        endpoint_url=TABLES if service == "dynamodb" else ENDPOINT,
        region_name=region,
        aws_access_key_id=identity.key_id,
        aws_secret_access_key=identity.secret,
        aws_session_token=token,
        config=Config(retries={"total_max_attempts": 1}, user_agent=AGENT, parameter_validation=False, max_pool_connections=32),
    )


IAM, DYNAMODB = client("iam"), client("dynamodb")
ACCOUNT = client("sts").get_caller_identity()["Account"]


def rule(effect: str, action: str | list[str], resource: str | list[str] = "*", **more: Any) -> dict[str, Any]:
    return {"Effect": effect, "Action": action, "Resource": resource, **more}


def document(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def new_table(**more: Any) -> dict[str, Any]:
    keys = {"KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}]}
    return DYNAMODB.create_table(TableName=unique("table"), BillingMode="PAY_PER_REQUEST", **keys, **more)["TableDescription"]


class User:
    """A new user of the root account, with a key."""

    def __init__(self) -> None:
        made = IAM.create_user(UserName=unique("user"), Tags=[{"Key": "team", "Value": "red"}])["User"]
        self.name, self.arn, self.id = made["UserName"], made["Arn"], made["UserId"]
        key = IAM.create_access_key(UserName=self.name)["AccessKey"]
        self.key = Identity(key["AccessKeyId"], key["SecretAccessKey"], REGION)

    def set_policy(self, *statements: dict[str, Any]) -> None:
        IAM.put_user_policy(UserName=self.name, PolicyName="own", PolicyDocument=document(*statements))
