"""A client of the console without a browser, and the base of its test cases.

The suite starts a server for each `test_*.py`. To run one against your own `undercroft dev`:

    export UC_CONSOLE=http://127.0.0.1:9002 UC_ENDPOINT=http://127.0.0.1:9000 UC_TABLES=http://127.0.0.1:8000
    export UC_ADMIN=http://127.0.0.1:9001 UC_ADMIN_TOKEN=... AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=...
    export PYTHONPATH=crates/testing/conformance/clients
    .venv/bin/python -B crates/testing/conformance/clients/suites/console/test_objects.py [-v] [-k NAME]

`dev` prints the addresses and the key. The token is that of `--admin-token`, or in `meta/admin.token`.
"""

import dataclasses
import functools
import http.client
import json
import os
import time
import urllib.parse
from collections.abc import Callable, Mapping, Sequence
from http.cookies import SimpleCookie
from typing import Any, TypeVar

import boto3
from botocore.config import Config
from harness.cases import Case, main
from harness.common import ENDPOINT, OTHER, REGION, ROOT, data, unique
from harness.console.markup import Element, parse
from harness.sigv4 import Identity

__all__ = ["CONSOLE", "ENDPOINT", "OTHER", "ROOT", "ConsoleCase", "Element", "Identity", "Page", "Visitor"]
__all__ += ["admin", "allow", "client", "data", "link", "main", "new_tenant", "new_user", "unique", "wait_for"]

CONSOLE = os.environ.get("UC_CONSOLE", "http://127.0.0.1:9002").rstrip("/")
LIMIT_S = 120
Fields = Mapping[str, str | Sequence[str]]
T = TypeVar("T")


@functools.cache
def _client(service: str, key_id: str, secret: str) -> Any:
    endpoint = os.environ["UC_TABLES"] if service == "dynamodb" else ENDPOINT
    config = Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}, read_timeout=LIMIT_S)
    return boto3.client(service, REGION, endpoint_url=endpoint, aws_access_key_id=key_id, aws_secret_access_key=secret, config=config)


def client(service: str, identity: Identity = ROOT) -> Any:
    """A boto3 client of `s3`, `dynamodb`, `iam` or `sts` that tries once."""
    return _client(service, identity.key_id, identity.secret)


def exchange(method: str, url: str, headers: Mapping[str, str], body: bytes | None = None) -> "Page":
    """Sends one request, and follows no redirect."""
    parts = urllib.parse.urlsplit(url)
    connect = http.client.HTTPSConnection if parts.scheme == "https" else http.client.HTTPConnection
    connection = connect(parts.netloc, timeout=LIMIT_S)
    try:
        connection.request(method, parts.path + (f"?{parts.query}" if parts.query else ""), body, dict(headers))
        reply = connection.getresponse()
        return Page(url, reply.status, reply.headers, reply.read())
    finally:
        connection.close()


def admin(method: str, path: str, body: Any = None, expect: int = 200) -> Any:
    """Calls the admin API with its token, and returns the JSON of the answer."""
    headers = {"Authorization": f"Bearer {os.environ['UC_ADMIN_TOKEN']}"}
    reply = exchange(method, os.environ["UC_ADMIN"] + path, headers, None if body is None else json.dumps(body).encode())
    assert reply.status == expect, f"{method} {path}: {reply.status} {reply.body!r}"
    return reply.json()


def allow(actions: str | list[str], *resources: str) -> dict[str, Any]:
    """A statement of a policy."""
    return {"Effect": "Allow", "Action": actions, "Resource": list(resources or "*")}


def new_user(name: str, *statements: dict[str, Any], root: Identity = ROOT) -> Identity:
    """Creates a user with these statements as its only rights, and returns its key."""
    iam = client("iam", root)
    iam.create_user(UserName=name)
    if statements:
        iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": statements}))
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return Identity(key["AccessKeyId"], key["SecretAccessKey"], REGION)


def new_tenant(name: str) -> Identity:
    """Creates a tenant, and returns the key of its root."""
    admin("POST", f"/v1/tenants/{name}", {})
    key = admin("POST", "/v1/keys", {"tenant": name, "label": "root"})
    return Identity(key["access_key_id"], key["secret_access_key"], REGION)


def wait_for(condition: Callable[[], T], what: str = "the condition") -> T:
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + LIMIT_S
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited {LIMIT_S} s for {what}"
        time.sleep(0.1)
    return result


def origin(url: str) -> str:
    return "://".join(urllib.parse.urlsplit(url)[:2])


def link(path: str, **query: str) -> str:
    return f"{path}?{urllib.parse.urlencode(query, quote_via=urllib.parse.quote)}" if query else path


@dataclasses.dataclass
class Page:
    """An answer. `url` is the address after all redirects."""

    url: str
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def __repr__(self) -> str:
        return f"<{self.status} {self.url}: {self.failure or self.text[:1500]}>"

    def json(self) -> Any:
        return json.loads(self.body)

    @functools.cached_property
    def html(self) -> str:
        return self.body.decode(errors="replace")

    @functools.cached_property
    def dom(self) -> Element:
        return parse(self.html)

    @property
    def path(self) -> str:
        return urllib.parse.urlsplit(self.url).path

    @property
    def text(self) -> str:
        """The words of the page, closed dialogs included, with single spaces."""
        return self.dom.text

    def text_of(self, element_id: str) -> str:
        """The words of an element, or nothing if the page lacks it."""
        return " ".join(element.text for element in self.dom.all(id=element_id))

    @property
    def notice(self) -> str:
        return self.text_of("notice")

    @property
    def failure(self) -> str:
        return self.text_of("failure")

    @property
    def field_errors(self) -> dict[str, str]:
        """The message of each field that is marked as wrong, by the field's name."""
        wrong = self.dom.all(aria_invalid="true")
        return {field["name"]: self.text_of(field["aria-describedby"]) or self.failure for field in wrong}

    @property
    def links(self) -> dict[str, str]:
        """The absolute URL of each link, by its words."""
        return {a.text or a["aria-label"]: urllib.parse.urljoin(self.url, a["href"]) for a in self.dom.all("a")}

    def form(self, name: str) -> Element:
        """The form with this id, or else the first one of this action."""
        for field in ("_form", "_action"):
            for form in self.dom.all("form"):
                if form.all(name=field, value=name):
                    return form
        raise AssertionError(f"no form {name} on {self}")

    def values(self, form: str) -> dict[str, list[str]]:
        """The fields that a browser would send for an untouched form."""
        return self.form(form).values()


class Visitor:
    """Keeps cookies, follows redirects and names its origin, as a browser does."""

    def __init__(self, identity: Identity | None = None, console: str = CONSOLE) -> None:
        """Signs in with `identity`, if there is one."""
        self.console = console
        self.cookies: dict[str, str] = {}
        if identity:
            page = self.post("/sign-in", "SignInWithKey", access_key=identity.key_id, secret_key=identity.secret)
            assert page.status == 200 and not page.path.endswith("/sign-in"), page

    def request(self, method: str, path: str, body: bytes | None = None, headers: Mapping[str, str] | None = None, follow: bool = True) -> Page:
        """`path` may be a whole URL of the console."""
        url = self.console + path if path.startswith("/") else path
        assert url.startswith(self.console), f"{url} leaves the console"
        own = {"Cookie": "; ".join(f"{name}={value}" for name, value in self.cookies.items())} if self.cookies else {}
        if method not in ("GET", "HEAD"):
            own["Origin"] = origin(url)
        page = exchange(method, url, own | dict(headers or {}), body)
        for line in page.headers.get_all("set-cookie", []):
            for name, cookie in SimpleCookie(line).items():
                self.cookies[name] = cookie.coded_value
                if cookie["max-age"] == "0":
                    del self.cookies[name]
        if follow and page.status in (302, 303):
            return self.request("GET", urllib.parse.urljoin(url, page.headers["location"]))
        return page

    def get(self, path: str, /, **query: str) -> Page:
        return self.request("GET", link(path, **query))

    def post(self, path: str, action: str, fields: Fields | None = None, /, **more: str | Sequence[str]) -> Page:
        """Posts exactly these fields. `_form` is the action, unless it is among them."""
        body = encode_form({"_action": action, "_form": action, **(fields or {}), **more})
        return self.request("POST", path, body, {"Content-Type": "application/x-www-form-urlencoded"})

    def submit(self, path: str, form: str, fields: Fields | None = None, /, **more: str | Sequence[str]) -> Page:
        """Gets the page, changes these fields of one of its forms, and sends it. An empty list clears a checkbox."""
        page, changed = self.get(path), {**(fields or {}), **more}
        element = page.form(form)
        unknown = [name for name in changed if not element.all(name=name)]
        assert not unknown, f"the form {form} has no field {unknown}"
        values = {"_form": "", **element.values(), **changed}
        return self.post(urllib.parse.urljoin(page.url, element["action"]), element.all(name="_action")[0]["value"], values)


def encode_form(fields: Fields) -> bytes:
    return urllib.parse.urlencode(fields, doseq=True).encode()


class ConsoleCase(Case):
    """A case with a bucket of its own (`bucket`, `s3`), and with root signed in as `console`."""

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.console = Visitor(ROOT)

    def assert_shows(self, page: Page, *texts: str) -> Page:
        self.assertEqual(page.status, 200, page)
        for text in texts:
            self.assertIn(text, page.text)
        return page

    def assert_done(self, page: Page) -> Page:
        """The form was accepted, and the next page says so."""
        self.assertTrue(page.status == 200 and page.notice, page)
        return page

    def assert_refused(self, page: Page, field: str | None = None, says: str = "") -> Page:
        """The form was refused as the user's mistake, at `field` if one is named."""
        self.assertTrue(400 <= page.status < 500, page)
        self.assertIn(says, page.failure or page.text)
        if field:
            self.assertIn(field, page.field_errors, page)
        return page
