"""Signing in through LDAP and OIDC. `tests/sts.rs` starts the directory, and a server that names the provider's port."""

import base64
import hashlib
import json
import os
import urllib.parse
from typing import Any

from harness.console.harness import CONSOLE, OTHER, ConsoleCase, Page, Visitor, admin, client, main
from suites.access.sts import Provider, base64url, policy


class SignOnProvider(Provider):
    """Redeems each code once, for its verifier and the client's secret."""

    class Handler(Provider.Handler):
        server: Any

        def answer(self, status: int, document: dict[str, Any]) -> None:
            body = json.dumps(document).encode()
            self.wfile.write(b"HTTP/1.1 %d X\r\nconnection: close\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))

        def do_GET(self) -> None:
            url = self.server.url
            discovery = {"issuer": url, "jwks_uri": f"{url}/keys", "authorization_endpoint": f"{url}/auth", "token_endpoint": f"{url}/token"}
            self.answer(200, {"keys": [self.server.key]} if self.path.endswith("/keys") else discovery)

        def do_POST(self) -> None:
            form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
            challenge, token = self.server.codes.pop(form["code"], ("", ""))
            is_client = self.headers["authorization"] == "Basic " + base64.b64encode(b"app:reads").decode()
            if is_client and challenge == base64url(hashlib.sha256(form["code_verifier"].encode()).digest()):
                self.answer(200, {"id_token": token})
            else:
                self.answer(400, {"error": "invalid_grant"})

    def server_bind(self) -> None:
        self.codes: dict[str, tuple[str, str]] = {}
        self.server_address = ("127.0.0.1", int(os.environ["UC_ISSUER_PORT"]))
        super().server_bind()


class Oidc(ConsoleCase):
    provider: SignOnProvider

    @classmethod
    def setUpClass(cls) -> None:
        cls.provider, iam = SignOnProvider(), client("iam", OTHER)
        arn = iam.create_open_id_connect_provider(Url=cls.provider.url, ClientIDList=["app", "another"])["OpenIDConnectProviderArn"]
        for role in ("admins", "staff"):
            condition = {"ForAnyValue:StringEquals": {f"{cls.provider.name}:groups": role}}
            trust = policy({"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": arn}, "Condition": condition})
            iam.create_role(RoleName=role, AssumeRolePolicyDocument=trust)

    def sign_on(self, visitor: Visitor, returning: Visitor | None = None, state: str = "", **claims: Any) -> Page:
        start = visitor.get("/account").links[f"Continue with 127.0.0.1:{self.provider.server_port}"]
        target = urllib.parse.urlsplit(visitor.request("GET", start, follow=False).headers["location"])
        asked = dict(urllib.parse.parse_qsl(target.query))
        self.assertEqual((target.path, asked["redirect_uri"]), ("/realm/auth", f"{CONSOLE}/signed-on"))
        self.provider.codes["c"] = (asked["code_challenge"], self.provider.token(**{"nonce": asked["nonce"], **claims}))
        return (returning or visitor).get("/signed-on", code="c", state=state or asked["state"])

    def test_a_user_gets_the_first_role_that_trusts_it(self) -> None:
        self.assert_shows(self.sign_on(Visitor(), email="ada@example.com"), "assumed-role/staff/ada@example.com")
        visitor = Visitor()
        self.assert_shows(self.sign_on(visitor, groups=["staff", "admins"]), "assumed-role/admins/blue")
        self.assertEqual((visitor.get("/cluster").status, len(visitor.cookies)), (403, 1))
        admin("POST", "/v1/operators", {"tenant": os.environ["UC_TENANT"], "kind": "role", "name": "admins"})
        self.assertEqual(visitor.get("/cluster").status, 200)

    def test_a_foreign_answer_signs_no_one_in(self) -> None:
        cases: list[dict[str, Any]] = [{"state": "x"}, {"returning": Visitor()}, {"nonce": "x"}, {"aud": "another"}, {"exp": 1}, {"groups": []}]
        for case in cases:
            visitor = Visitor()
            self.assertEqual(self.sign_on(visitor, **case).status, 403, case)
            self.assertEqual(visitor.get("/account").path, "/sign-in")


class Ldap(ConsoleCase):
    def test_groups_admit_a_user_and_make_an_operator(self) -> None:
        client("iam", OTHER).create_group(GroupName="readers")
        visitor = Visitor()
        for user, password, says in [("ada", "x", "is wrong"), ("ada", "", "is wrong"), ("absent", "x", "is wrong"), ("bob", "bob's", "No IAM group")]:
            self.assert_refused(visitor.submit("/sign-in", "SignInWithLdap", user=user, password=password), says=says)
        self.assert_shows(visitor.submit("/account", "SignInWithLdap", user="ada", password="ada's"), "federated-user/ldap:ada")
        self.assertEqual(visitor.get("/cluster").status, 403)
        admin("POST", "/v1/operators", {"tenant": os.environ["UC_TENANT"], "kind": "group", "name": "readers"})
        self.assertEqual(visitor.get("/cluster").status, 200)


if __name__ == "__main__":
    main()
