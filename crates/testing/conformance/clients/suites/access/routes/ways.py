"""The ways in which a client sends a route's request."""

import abc
import base64
import html
import http.client
import io
import json
import re
import urllib.parse
import zipfile
from collections.abc import Callable, Mapping
from typing import Any

from harness import sigv4
from harness.common import HOST
from harness.console.harness import CONSOLE, Page, allow, encode_form, exchange
from harness.sigv4 import Request, Response
from suites.access.routes.scene import TABLES_HOST, Scene, User, call_json, policy, s3_request, send

Attempt = Callable[[], Response]
# Takes the headers that the link's holder adds.
LinkAttempt = Callable[[Mapping[str, str]], Response]
FORM = {"Origin": CONSOLE, "Content-Type": "application/x-www-form-urlencoded"}


class Way(abc.ABC):
    # The crate that serves it.
    face: str
    # Why the column of links, or that of the disabled user, does not apply.
    no_link: str | None = "only S3 has vendors' headers, which the holder of a link could add"
    no_user: str | None = None
    headers: Mapping[str, str] = {}

    @abc.abstractmethod
    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        """Does all that precedes the request, while no guard is in place."""

    def prepare_link(self, scene: Scene, user: User) -> LinkAttempt:
        raise AssertionError(self.no_link)

    def deny(self, scene: Scene, user: User, action: str) -> None:
        scene.operate("POST", "/v1/inline-policies/deny", user=user.name, document=policy(allow(action.split("+")) | {"Effect": "Deny"}))


class S3(Way):
    face = "api-s3"
    no_link = None

    def __init__(self, line: str, headers: Mapping[str, str] | None = None, body: str = "") -> None:
        self.line = line
        self.headers = headers or {}
        self.body = body

    def request(self, scene: Scene) -> Request:
        headers = {name: scene.fill(value) for name, value in self.headers.items()}
        return s3_request(scene.fill(self.line), headers, scene.fill(self.body).encode())

    def send(self, scene: Scene, request: Request) -> Response:
        return send(request)

    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        request = self.request(scene).sign(user.key)
        return lambda: self.send(scene, request)

    def prepare_link(self, scene: Scene, user: User) -> LinkAttempt:
        def attempt(added: Mapping[str, str]) -> Response:
            request = self.request(scene)
            request.headers = dict(added) | request.headers
            return self.send(scene, request.presign(user.key, unsigned=added))

        self.request(scene)
        return attempt


class S3WithToken(Way):
    """The request of an `S3` way, with a bearer token instead of a signature."""

    face = "api-s3"
    no_link = "a token makes no link"

    def __init__(self, signed: S3) -> None:
        self.signed = signed

    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        request = self.signed.request(scene)
        request.headers["authorization"] = f"Bearer {user.token}"
        return lambda: self.signed.send(scene, request)


class Listening(S3):
    def send(self, scene: Scene, request: Request) -> Response:
        """Causes an event once the stream is open, and reads up to it."""
        connection = http.client.HTTPConnection(HOST, timeout=120)
        connection.request("GET", request.target(), headers=request.headers)
        reply = connection.getresponse()
        if reply.status == 200:
            scene.s3("DELETE /$bucket/dir/canarykey")
        body = next(line for line in reply if b"eventName" in line) if reply.status == 200 else reply.read()
        connection.close()
        return Response(reply.status, {}, body)


class AlwaysPresigned(Way):
    no_link = None

    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        attempt = self.prepare_link(scene, user)
        return lambda: attempt({})


class BrowserForm(AlwaysPresigned):
    face = "api-s3"

    def prepare_link(self, scene: Scene, user: User) -> LinkAttempt:
        now = sigv4.utc_now()
        fields = {
            "bucket": scene["bucket"],
            "key": "posted",
            "x-amz-algorithm": "AWS4-HMAC-SHA256",
            "x-amz-credential": f"{user.key.key_id}/{user.key.scope(now)}",
            "x-amz-date": f"{now:%Y%m%dT%H%M%SZ}",
        }
        terms = {"expiration": "2090-01-01T00:00:00Z", "conditions": [{name: value} for name, value in fields.items()]}
        fields["policy"] = base64.b64encode(json.dumps(terms).encode()).decode()
        fields |= {"x-amz-signature": user.key.signature(now, fields["policy"]), "file": "posted"}
        parts = [f'--edge\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in fields.items()]
        body = "".join([*parts, "--edge--\r\n"]).encode()
        kind = {"content-type": "multipart/form-data; boundary=edge"}
        return lambda added: send(Request("POST", f"/{scene['bucket']}", (), kind | dict(added), body, host=HOST))


class Website(Way):
    face = "api-s3"
    no_link = no_user = "a website's visitors are anonymous"
    PUBLIC = allow("s3:GetObject", "arn:aws:s3:::$bucket/*") | {"Principal": "*"}

    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        scene.s3("DELETE /$bucket?publicAccessBlock")
        scene.s3("PUT /$bucket?policy", body=policy(self.PUBLIC))
        scene.s3("PUT /$bucket?website", body="<WebsiteConfiguration><IndexDocument><Suffix>doc</Suffix></IndexDocument></WebsiteConfiguration>")
        return lambda: send(Request("GET", "/", (), {"host": scene.fill("$bucket.sites.test")}, host=HOST))

    def deny(self, scene: Scene, user: User, action: str) -> None:
        others = {"ArnNotEquals": {"aws:PrincipalArn": "arn:aws:iam::$account:root"}}
        scene.s3("PUT /$bucket?policy", body=policy(self.PUBLIC, self.PUBLIC | {"Effect": "Deny", "Action": action, "Condition": others}))


class JsonCall(Way):
    service: str

    def __init__(self, **members: Any) -> None:
        self.members = members

    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        body = scene.fill(json.dumps(self.members))
        return lambda: call_json(user.key, self.service, operation, body)


class DynamoDb(JsonCall):
    face = "api-dynamodb"
    service = "dynamodb"


class Streams(DynamoDb):
    service = "streams"


class Sqs(JsonCall):
    face = "api-events"
    service = "sqs"


class PresignedSqs(Sqs):
    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        query = [("Action", operation), *((name, scene.fill(value)) for name, value in self.members.items())]
        request = Request("GET", "/", query, host=HOST).presign(sigv4.Identity(user.key.key_id, user.key.secret, service="sqs"))
        return lambda: send(request)


class Documents(Way):
    """With a bearer token."""

    face = "api-documents"

    def __init__(self, method: str, path: str, body: str = "") -> None:
        self.method = method
        self.path = f"/v1/tenant/$account/table/$table{path}"
        self.body = body.encode()

    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        headers = {"authorization": f"Bearer {user.token}"}
        request = Request(self.method, "", (), headers, self.body, raw_path=scene.fill(self.path), host=TABLES_HOST)
        return lambda: send(request)


def sign_in(user: User) -> dict[str, str]:
    form = encode_form({"_action": "SignInWithKey", "access_key": user.key.key_id, "secret_key": user.key.secret})
    page = exchange("POST", f"{CONSOLE}/sign-in", FORM, form)
    assert page.status == 303, page
    return FORM | {"Cookie": page.headers["set-cookie"].split(";")[0]}


def as_response(page: Page) -> Response:
    if urllib.parse.urljoin(page.url, page.headers.get("location", "")).startswith(f"{CONSOLE}/sign-in"):
        return Response(401, {}, page.body)
    if page.body.startswith(b"PK"):
        archive = zipfile.ZipFile(io.BytesIO(page.body))
        return Response(page.status, {}, b"".join(map(archive.read, archive.namelist())))
    # The frame of each page would satisfy a search for words such as "quota".
    return Response(page.status, {}, page.body.split(b"<main")[-1])


class Console(Way):
    """The user signs in before the guard is in place."""

    face = "console"

    def __init__(self, line: str, /, **fields: str) -> None:
        self.method, self.path = line.split(" ")
        self.fields = fields

    def hidden_fields(self, operation: str, url: str, headers: Mapping[str, str]) -> dict[str, list[str]]:
        return {}

    def prepare(self, operation: str, scene: Scene, user: User) -> Attempt:
        url = CONSOLE + urllib.parse.quote(scene.fill(self.path), safe="/?=&%")
        headers = sign_in(user)
        fields = {name: scene.fill(value) for name, value in self.fields.items()}
        form = encode_form(self.hidden_fields(operation, url, headers) | {"_action": operation} | fields)
        body = {"GET": None, "POST": form, "PUT": b"sent"}[self.method]
        return lambda: as_response(exchange(self.method, url, headers, body))


class ItemEditor(Console):
    def hidden_fields(self, operation: str, url: str, headers: Mapping[str, str]) -> dict[str, list[str]]:
        return exchange("GET", url, headers).values(operation)


class SharedLink(AlwaysPresigned):
    """The link that the console makes, in the hands of its holder."""

    face = "console"

    def prepare_link(self, scene: Scene, user: User) -> LinkAttempt:
        form = encode_form({"_action": "ShareObject", "seconds": "900"})
        page = exchange("POST", scene.fill(f"{CONSOLE}/buckets/$bucket/object?key=doc"), sign_in(user), form)
        url = html.unescape(re.findall(r'http[^"<>\s]*X-Amz-Signature[^"<>\s]*', page.html)[0])
        return lambda added: as_response(exchange("GET", url, added))
