"""Requests of one key to one site. They go over a bare socket, at a tenth of boto3's processor time."""

import base64
import dataclasses
import hashlib
import json
import urllib.parse
from collections.abc import Mapping
from typing import Any
from xml.etree import ElementTree

from harness import sigv4
from suites.feeds.sites_model.connections import connection
from suites.operate.operator_model.machine import NotYet, eventually, expect

from .site import Site

TARGETS = {"dynamodb": "DynamoDB_20120810", "sqs": "AmazonSQS"}
VERSIONS = {"iam": "2010-05-08", "sts": "2011-06-15"}


class Refused(Exception):
    """An answer of 4xx: the request has changed nothing."""


def texts(answer: sigv4.Response, name: str) -> list[str]:
    return [found.text or "" for found in ElementTree.fromstring(answer.body).iterfind(f".//{{*}}{name}")]


@dataclasses.dataclass(frozen=True)
class Client:
    site: Site
    identity: sigv4.Identity
    # An impatient client raises `NotYet` if the site is unavailable. The outcome of its request is then unknown.
    is_patient: bool = True

    def s3(self, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] | None = None, **query: str) -> sigv4.Response:
        pairs = [(name.replace("_", "-"), value) for name, value in query.items()]
        request = sigv4.Request(method, f"/{path}", pairs, headers, body)
        if method == "PUT":
            request.headers["content-md5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
        return self._send("s3", request)

    def tables(self, operation: str, **members: Any) -> Any:
        return self._call("dynamodb", operation, members)

    def queues(self, operation: str, **members: Any) -> Any:
        return self._call("sqs", operation, members)

    def iam(self, action: str, **members: str) -> sigv4.Response:
        return self._post_form("iam", action, members)

    def account(self) -> str | None:
        """`None` if the site refuses this key."""
        try:
            return texts(self._post_form("sts", "GetCallerIdentity", {}), "Account")[0]
        except Refused:
            return None

    def _call(self, service: str, operation: str, members: Mapping[str, Any]) -> Any:
        headers = {"x-amz-target": f"{TARGETS[service]}.{operation}", "content-type": "application/x-amz-json-1.0"}
        answer = self._send(service, sigv4.Request("POST", "/", (), headers, json.dumps(members).encode()))
        return json.loads(answer.body or "{}")

    def _post_form(self, service: str, action: str, members: Mapping[str, str]) -> sigv4.Response:
        form = urllib.parse.urlencode({"Action": action, "Version": VERSIONS[service], **members})
        headers = {"content-type": "application/x-www-form-urlencoded"}
        return self._send(service, sigv4.Request("POST", "/", (), headers, form.encode()))

    def _send(self, service: str, request: sigv4.Request) -> sigv4.Response:
        return eventually(lambda: self._attempt(service, request)) if self.is_patient else self._attempt(service, request)

    def _attempt(self, service: str, request: sigv4.Request) -> sigv4.Response:
        host = request.headers["host"] = self.site.host
        request.sign(sigv4.Identity(self.identity.key_id, self.identity.secret, service=service))
        try:
            with connection(host, self.site.connect) as wire:
                answer = wire.ask(request)
                # A server that refuses a body may close the connection.
                if request.body and answer.status >= 300:
                    wire.close()
        except OSError as error:
            raise NotYet(f"{self.site.name}: {error}") from None
        if answer.status < 300:
            return answer
        said = f"{self.site.name}: {service} {request.method} {request.target():.80}: {answer.status} {answer.body.decode()}"
        expect(answer.status != 503, said)
        assert answer.status < 500, said
        raise Refused(said)
