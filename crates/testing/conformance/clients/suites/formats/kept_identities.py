"""The kept data directory with identities and sharing.

    kept_identities.py fill      writes it
    kept_identities.py check     every kept policy, key and ACL decides as it did
"""

import json
import os
import sys
from typing import Any

import boto3

from harness.common import ENDPOINT, REGION, ROOT, ask, boto, request
from suites.formats.formats import refusal
from harness.sigv4 import Identity

TABLES = os.environ["UC_TABLES"]
CORS = [{"AllowedMethods": ["GET"], "AllowedOrigins": ["https://example.com"]}]
INDEX = {"Suffix": "index.html"}
PROVIDER = "https://idp.example.com"


def client(service: str, identity: Identity = ROOT, token: str | None = None) -> Any:
    return boto3.client(
        service,
        endpoint_url=TABLES if service == "dynamodb" else ENDPOINT,
        region_name=REGION,
        aws_access_key_id=identity.key_id,
        aws_secret_access_key=identity.secret,
        aws_session_token=token,
    )


def allow(action: str | list[str], **elements: Any) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": action, **elements}]})


def fill() -> None:
    iam, s3, at = client("iam"), boto(), {"Bucket": "shared"}
    limit = allow(["s3:GetObject", "s3:ListBucket", "sts:*"], Resource="*")
    boundary = iam.create_policy(PolicyName="limit", PolicyDocument=limit)["Policy"]["Arn"]
    user = {"AWS": iam.create_user(UserName="ann", PermissionsBoundary=boundary)["User"]["Arn"]}
    iam.create_group(GroupName="staff")
    iam.add_user_to_group(GroupName="staff", UserName="ann")
    iam.attach_group_policy(GroupName="staff", PolicyArn="arn:aws:iam::aws:policy/readwrite")
    role = iam.create_role(RoleName="writer", AssumeRolePolicyDocument=allow("sts:AssumeRole", Principal=user))
    iam.put_role_policy(RoleName="writer", PolicyName="put", PolicyDocument=allow("s3:PutObject", Resource="*"))
    iam.create_open_id_connect_provider(Url=PROVIDER, ClientIDList=["kept"])
    key = iam.create_access_key(UserName="ann")["AccessKey"]
    s3.create_bucket(**at, ObjectOwnership="ObjectWriter")
    s3.delete_public_access_block(**at)
    s3.put_bucket_policy(**at, Policy=allow("s3:GetObject", Principal="*", Resource="arn:aws:s3:::shared/by-policy"))
    s3.put_bucket_cors(**at, CORSConfiguration={"CORSRules": CORS})
    s3.put_bucket_website(**at, WebsiteConfiguration={"IndexDocument": INDEX})
    s3.put_bucket_logging(**at, BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": "shared", "TargetPrefix": "log/"}})
    s3.put_object(**at, Key="by-policy", Body=b"open")
    s3.put_object(**at, Key="by-acl", Body=b"open", ACL="public-read")
    s3.put_object(**at, Key="private", Body=json.dumps([key["AccessKeyId"], key["SecretAccessKey"], role["Role"]["Arn"]]))
    client("dynamodb").create_table(
        TableName="shared",
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        BillingMode="PAY_PER_REQUEST",
        ResourcePolicy=allow("dynamodb:Scan", Principal=user, Resource="*"),
    )


def check() -> None:
    s3, at = boto(), {"Bucket": "shared"}
    key_id, secret, role = json.load(s3.get_object(**at, Key="private")["Body"])
    statuses = [ask(request("GET", f"/shared/{key}")).status for key in ("by-policy", "by-acl", "private")]
    assert statuses == [200, 200, 403], statuses
    ann = Identity(key_id, secret, REGION)
    assert boto(ann).get_object(**at, Key="by-acl")["Body"].read() == b"open"
    assert refusal(boto(ann).put_object, **at, Key="new")["Code"] == "AccessDenied"
    assert client("dynamodb", ann).scan(TableName="shared")["Count"] == 0
    session = client("sts", ann).assume_role(RoleArn=role, RoleSessionName="kept")["Credentials"]
    writer = Identity(session["AccessKeyId"], session["SecretAccessKey"], REGION)
    client("s3", writer, session["SessionToken"]).put_object(**at, Key="new")
    [provider] = client("iam").list_open_id_connect_providers()["OpenIDConnectProviderList"]
    assert provider["Arn"].endswith(PROVIDER.removeprefix("https:/")), provider
    assert s3.get_bucket_cors(**at)["CORSRules"] == CORS
    assert s3.get_bucket_website(**at)["IndexDocument"] == INDEX
    assert s3.get_bucket_logging(**at)["LoggingEnabled"]["TargetPrefix"] == "log/"


if __name__ == "__main__":
    {step.__name__: step for step in (fill, check)}[sys.argv[1]]()
