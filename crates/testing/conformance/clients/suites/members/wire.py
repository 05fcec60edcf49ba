"""Sends any operation of a model. A boto3 client would repair or refuse the wrong values, and cost twice as much."""

import base64
import functools
import hashlib
import http.client
import os
import select
import urllib.parse
from dataclasses import dataclass
from typing import Any

import botocore.session
from botocore import auth, awsrequest, parsers, serialize
from botocore.credentials import Credentials
from botocore.model import OperationModel, ServiceModel
from harness.common import ENDPOINT, REGION, ROOT
from harness.feeds import wait_for

SESSION = botocore.session.get_session()
ROOT_KEY = Credentials(ROOT.key_id, ROOT.secret)


@dataclass
class Reply:
    status: int
    headers: awsrequest.HeadersDict
    body: bytes


@functools.cache
def model(service: str) -> ServiceModel:
    return SESSION.get_service_model(service)


@functools.cache
def connection(endpoint: str) -> http.client.HTTPConnection:
    return http.client.HTTPConnection(urllib.parse.urlsplit(endpoint).netloc, timeout=120)


def send(operation: OperationModel, members: dict[str, Any], key: Credentials = ROOT_KEY) -> Reply:
    """Waits while the tenant runs its most backups, restores, exports and imports."""

    def attempt() -> Reply | None:
        reply = send_once(operation, members, key)
        return None if b"Try again later" in reply.body else reply

    return wait_for(attempt, "the end of a transfer")


def send_once(operation: OperationModel, members: dict[str, Any], key: Credentials) -> Reply:
    service = operation.service_model
    endpoint = os.environ["UC_TABLES"] if service.signing_name == "dynamodb" else ENDPOINT
    # S3 Control would put the account in front of the host.
    operation.endpoint = None
    parts = serialize.create_serializer(service.protocol, include_validation=False).serialize_to_request(members, operation)
    if operation.name == "DeleteObjects":
        parts["headers"]["Content-MD5"] = base64.b64encode(hashlib.md5(parts["body"]).digest()).decode()
    awsrequest.prepare_request_dict(parts, endpoint)
    request = awsrequest.create_request_object(parts)
    signer = auth.S3SigV4Auth if service.signing_name == "s3" else auth.SigV4Auth
    signer(key, service.signing_name, REGION).add_auth(request)
    prepared = request.prepare()
    line = connection(endpoint)
    # The server closes an idle connection.
    if line.sock and select.select([line.sock], [], [], 0)[0]:
        line.close()
    line.request(prepared.method, prepared.url.removeprefix(endpoint), prepared.body, dict(prepared.headers))
    reply = line.getresponse()
    return Reply(reply.status, awsrequest.HeadersDict(reply.getheaders()), reply.read())


def parse(operation: OperationModel, reply: Reply) -> Any:
    assert reply.status < 300, (operation.name, reply.body)
    parts = {"status_code": reply.status, "headers": reply.headers, "body": reply.body}
    return parsers.create_parser(operation.service_model.protocol).parse(parts, operation.output_shape)


def call(service: str, name: str, **members: Any) -> Any:
    """The output of a request that must succeed."""
    operation = model(service).operation_model(name)
    return parse(operation, send(operation, members))
