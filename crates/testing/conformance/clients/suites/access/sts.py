"""STS and session tokens. The script runs its own OIDC provider; its caller runs the LDAP server."""

import base64
import hashlib
import http.client
import json
import os
import ssl
import subprocess
import threading
import time
import urllib.parse
import xml.etree.ElementTree as xml
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import boto3
from harness import sigv4
from botocore.config import Config
from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import ENDPOINT, HOST, OTHER, OTHER_ACCOUNT, REGION, ROOT, ask, boto, request, signed, unique

Keys = dict[str, Any]
ROOT_KEYS = {"AccessKeyId": ROOT.key_id, "SecretAccessKey": ROOT.secret}
OTHER_KEYS = {"AccessKeyId": OTHER.key_id, "SecretAccessKey": OTHER.secret}


def client(service: str, keys: Keys, **config: Any) -> Any:
    return boto3.client(
        service,
        endpoint_url=os.environ["UC_TABLES"] if service == "dynamodb" else ENDPOINT,
        region_name=REGION,
        aws_access_key_id=keys["AccessKeyId"],
        aws_secret_access_key=keys["SecretAccessKey"],
        aws_session_token=keys.get("SessionToken"),
        config=Config(retries={"total_max_attempts": 1}, parameter_validation=False, s3={"addressing_style": "path"}, **config),
    )


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **one} for one in statements]})


def allow(action: str | list[str], resource: str = "*") -> str:
    return policy({"Action": action, "Resource": resource})


def fetch(url: str) -> sigv4.Response:
    parts = urllib.parse.urlsplit(url)
    return ask(request("GET", parts.path, urllib.parse.parse_qsl(parts.query)))


def unsigned(**form: str) -> tuple[int, dict[str, str]]:
    """Posts a form to STS. Returns the status, and the text of each element by name."""
    connection = http.client.HTTPConnection(HOST, timeout=60)
    body = urllib.parse.urlencode({"Version": "2011-06-15", **form})
    connection.request("POST", "/", body, {"Content-Type": "application/x-www-form-urlencoded"})
    reply = connection.getresponse()
    fields = {element.tag.rpartition("}")[2]: element.text or "" for element in xml.fromstring(reply.read()).iter()}
    connection.close()
    return reply.status, fields


class StsCase(Case):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.iam, cls.sts = client("iam", ROOT_KEYS), client("sts", ROOT_KEYS)
        cls.account = cls.sts.get_caller_identity()["Account"]
        for key in ["blue/k", "red/k"]:
            cls.s3.put_object(Bucket=cls.bucket, Key=key, Body=b"text")

    def objects(self, pattern: str = "*") -> str:
        return f"arn:aws:s3:::{self.bucket}/{pattern}"

    def user(self, document: str) -> Keys:
        name = unique("user")
        arn = self.iam.create_user(UserName=name)["User"]["Arn"]
        self.iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=document)
        return {**self.iam.create_access_key(UserName=name)["AccessKey"], "Arn": arn}

    def role(self, trust: str, document: str, **more: Any) -> dict[str, Any]:
        role = self.iam.create_role(RoleName=unique("role"), Path="/teams/", AssumeRolePolicyDocument=trust, **more)["Role"]
        self.iam.put_role_policy(RoleName=role["RoleName"], PolicyName="p", PolicyDocument=document)
        return role

    def readable(self, keys: Keys) -> list[str]:
        s3, found = client("s3", keys), []
        for team in ["blue", "red"]:
            try:
                s3.get_object(Bucket=self.bucket, Key=f"{team}/k")["Body"].read()
                found.append(team)
            except ClientError as error:
                self.assertEqual(error.response["Error"]["Code"], "AccessDenied")
        return found

    def assert_lives(self, keys: Keys, seconds: int) -> None:
        self.assertAlmostEqual(keys["Expiration"].timestamp(), time.time() + seconds, delta=120)

    def fails(self, status: int, code: str, call: Any, **arguments: Any) -> None:
        with self.assertRaises(ClientError) as caught:
            call(**arguments)
        answer = caught.exception.response
        self.assertEqual((answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"]), (status, code), answer["Error"])


class OwnRights(StsCase):
    def test_a_token_serves_every_service_and_url_with_its_own_key_only(self) -> None:
        keys, other = (self.sts.get_session_token(DurationSeconds=7200)["Credentials"] for _ in range(2))
        self.assert_lives(keys, 3600)
        self.assertEqual(client("sts", keys).get_caller_identity()["Arn"], f"arn:aws:iam::{self.account}:root")
        client("dynamodb", keys).list_tables()
        client("s3", keys).put_object(Bucket=self.bucket, Key="written", Body=b"x")
        for version in ["s3v4", "s3"]:
            s3 = client("s3", keys, signature_version=version)
            url = s3.generate_presigned_url("get_object", {"Bucket": self.bucket, "Key": "red/k"})
            self.assertEqual(fetch(url).body, b"text", url)
            self.assert_refused_raw(fetch(url.replace(keys["SessionToken"], other["SessionToken"])), 400, "InvalidToken")
            form = s3.generate_presigned_post(self.bucket, f"form-{version}")
            fields = [word for field in form["fields"].items() for word in ["--form-string", "=".join(field)]]
            subprocess.run(["curl", "-sSf", *fields, "-F", "file=posted", form["url"]], check=True)
            self.assertEqual(self.read(f"form-{version}"), b"posted")
        swapped = {**keys, "SessionToken": other["SessionToken"]}
        self.fails(400, "InvalidToken", client("s3", swapped).list_buckets)
        self.fails(400, "UnrecognizedClientException", client("dynamodb", swapped).list_tables)
        self.fails(403, "InvalidClientTokenId", client("sts", swapped).get_caller_identity)
        self.fails(403, "InvalidAccessKeyId", client("s3", {**keys, "SessionToken": None}).list_buckets)
        self.fails(403, "SignatureDoesNotMatch", client("s3", {**keys, "SecretAccessKey": "wrong"}).list_buckets)

    def test_a_session_narrows_never_widens_and_ends_with_its_key(self) -> None:
        user = self.user(allow("s3:GetObject", self.objects("blue/*")))
        sts = client("sts", user)
        wide = sts.assume_role(Policy=allow(["s3:*", "kms:*", "sts:*"]), DurationSeconds=86400)["Credentials"]
        self.assertEqual(self.readable(wide), ["blue"])
        self.assert_lives(wide, 86400)
        red = allow("s3:GetObject", self.objects("red/*"))
        narrow = self.sts.assume_role(RoleArn="arn:xxx:xxx:xxx:xxxx", RoleSessionName="any", Policy=red)["Credentials"]
        self.assertEqual(self.readable(narrow), ["red"])
        again = client("sts", wide)
        self.fails(403, "AccessDenied", again.assume_role)
        self.fails(403, "AccessDenied", again.get_session_token)
        self.fails(403, "AccessDenied", again.get_federation_token, Name="guest")
        self.fails(400, "ValidationError", sts.assume_role, Tags=[{"Key": "team", "Value": "red"}])
        self.iam.update_access_key(UserName=user["UserName"], AccessKeyId=user["AccessKeyId"], Status="Inactive")
        self.assertEqual(self.readable(wide), [])
        self.fails(403, "InvalidClientTokenId", again.get_caller_identity)

    def test_a_guest_has_only_what_both_policies_allow(self) -> None:
        self.fails(403, "AccessDenied", client("sts", self.user(allow("s3:*"))).get_federation_token, Name="guest")
        sts = client("sts", self.user(allow(["s3:GetObject", "sts:GetFederationToken"])))
        self.assertEqual(self.readable(sts.get_federation_token(Name="guest")["Credentials"]), [])
        guest = sts.get_federation_token(Name="guest", Policy=allow("s3:*", self.objects("red/*")))
        self.assertEqual(guest["FederatedUser"]["Arn"], f"arn:aws:sts::{self.account}:federated-user/guest")
        self.assertEqual(self.readable(guest["Credentials"]), ["red"])
        self.assert_lives(guest["Credentials"], 43200)
        self.fails(400, "ValidationError", sts.get_federation_token, Name="ldap:ada")

    def test_bad_parameters(self) -> None:
        noise = base64.b32encode(hashlib.shake_128().digest(150)).decode()
        tags = [{"Key": f"k{n}", "Value": noise[n:] + hashlib.sha512(bytes([n])).hexdigest()[:n]} for n in range(16)]
        tags += [{"Key": f"h{n}", "Value": hashlib.sha512(bytes([n, n])).hexdigest()} for n in range(30)]
        self.fails(400, "PackedPolicyTooLarge", self.sts.get_federation_token, Name="guest", Tags=tags)
        self.fails(400, "MalformedPolicyDocument", self.sts.assume_role, Policy="{")
        for arguments in [
            {"DurationSeconds": 899},
            {"DurationSeconds": 129601},
            {"Policy": allow("s3:*") + " " * 2048},
            {"PolicyArns": [{"arn": f"arn:aws:iam::{self.account}:policy/missing"}]},
            {"RoleArn": "arn:aws:iam:mistyped", "RoleSessionName": "me"},
            {"RoleArn": f"arn:aws:iam::{self.account}:role/any", "RoleSessionName": "a/b"},
        ]:
            self.fails(400, "ValidationError", self.sts.assume_role, **arguments)
        self.assertEqual(unsigned(Action="AssumeRole")[0], 403)


class Roles(StsCase):
    def test_trust_external_id_duration_and_revocation(self) -> None:
        user, stranger = self.user(allow("s3:ListAllMyBuckets")), self.user(allow("*"))
        condition = {"StringEquals": {"sts:ExternalId": "open"}}
        trust = policy({"Action": "sts:AssumeRole", "Principal": {"AWS": user["Arn"]}, "Condition": condition})
        role = self.role(trust, allow("s3:GetObject"), MaxSessionDuration=7200)
        sts, asked = client("sts", user), {"RoleArn": role["Arn"], "RoleSessionName": "job", "ExternalId": "open"}
        for caller in [client("sts", stranger), self.sts]:
            self.fails(403, "AccessDenied", caller.assume_role, **asked)
        for wrong in [{"ExternalId": "shut"}, {"RoleArn": role["Arn"] + "x"}, {"SourceIdentity": "me"}, {"Tags": [{"Key": "a", "Value": "b"}]}]:
            self.fails(403, "AccessDenied", sts.assume_role, **{**asked, **wrong})
        self.fails(400, "ValidationError", sts.assume_role, **asked, DurationSeconds=7201)
        session = sts.assume_role(**asked, DurationSeconds=7200)
        arn = f"arn:aws:sts::{self.account}:assumed-role/{role['RoleName']}/job"
        self.assertEqual(session["AssumedRoleUser"], {"Arn": arn, "AssumedRoleId": role["RoleId"] + ":job"})
        keys = session["Credentials"]
        self.assertEqual((self.readable(keys), client("sts", keys).get_caller_identity()["Arn"]), (["blue", "red"], arn))
        red = self.iam.create_policy(PolicyName=unique("red"), PolicyDocument=allow("s3:*", self.objects("red/*")))["Policy"]
        self.assertEqual(self.readable(sts.assume_role(**asked, PolicyArns=[{"arn": red["Arn"]}])["Credentials"]), ["red"])
        older = {"Effect": "Deny", "Action": "*", "Resource": "*", "Condition": {"DateLessThan": {"aws:TokenIssueTime": "2200-01-01T00:00:00Z"}}}
        self.iam.put_role_policy(RoleName=role["RoleName"], PolicyName="p", PolicyDocument=policy({"Action": "*", "Resource": "*"}, older))
        self.assertEqual(self.readable(keys), [])
        self.iam.delete_role_policy(RoleName=role["RoleName"], PolicyName="p")
        self.iam.delete_role(RoleName=role["RoleName"])
        self.iam.create_role(RoleName=role["RoleName"], Path="/teams/", AssumeRolePolicyDocument=trust)
        self.fails(403, "InvalidClientTokenId", client("sts", keys).get_caller_identity)

    def test_a_chain_from_another_tenant_keeps_tags_and_source_and_lasts_an_hour(self) -> None:
        first = self.role(policy({"Action": "sts:*", "Principal": {"AWS": OTHER_ACCOUNT}}), allow("sts:*"))
        by_team = allow("s3:GetObject", self.objects("${aws:PrincipalTag/team}/*"))
        second = self.role(policy({"Action": "sts:*", "Principal": {"AWS": first["Arn"]}}), by_team, MaxSessionDuration=7200)
        tags = {"Tags": [{"Key": "team", "Value": "blue"}], "TransitiveTagKeys": ["team"], "SourceIdentity": "ada"}
        sts = client("sts", client("sts", OTHER_KEYS).assume_role(RoleArn=first["Arn"], RoleSessionName="one", **tags)["Credentials"])
        asked = {"RoleArn": second["Arn"], "RoleSessionName": "two"}
        session = sts.assume_role(**asked)
        self.assertEqual((session["SourceIdentity"], self.readable(session["Credentials"])), ("ada", ["blue"]))
        for wrong in [{"DurationSeconds": 3601}, {"SourceIdentity": "eve"}, {"Tags": [{"Key": "Team", "Value": "red"}]}]:
            self.fails(400, "ValidationError", sts.assume_role, **asked, **wrong)


def base64url(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).decode().rstrip("=")


def openssl(*arguments: str, content: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=content, capture_output=True, check=True).stdout


class Provider(ThreadingHTTPServer):
    """An OIDC provider on loopback, with TLS."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            provider = self.server
            provider.requests += 1
            discovery = {"issuer": provider.url, "jwks_uri": f"{provider.url}/keys"}
            documents = {"/realm/.well-known/openid-configuration": discovery, "/realm/keys": {"keys": [provider.key]}}
            body = json.dumps(documents[self.path]).encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nconnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        tls, certificate = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), os.environ["UC_CERTIFICATE"]
        tls.load_cert_chain(certificate, certificate.removesuffix("pem") + "key")
        self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.name = f"127.0.0.1:{self.server_port}/realm"
        self.url, self.requests = f"https://{self.name}", 0
        self.rotate()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def rotate(self) -> None:
        name = unique("key")
        openssl("genrsa", "-out", name, "2048")
        modulus = bytes.fromhex(openssl("rsa", "-in", name, "-noout", "-modulus").decode().split("=")[1])
        self.key = {"kty": "RSA", "kid": name, "use": "sig", "n": base64url(modulus), "e": "AQAB"}

    def token(self, alg: str = "RS256", **claims: Any) -> str:
        claims = {"iss": self.url, "sub": "blue", "aud": "app", "groups": ["a", "staff"], "exp": time.time() + 600, **claims}
        text = ".".join(base64url(json.dumps(part).encode()) for part in [{"alg": alg, "kid": self.key["kid"]}, claims])
        return f"{text}.{base64url(openssl('dgst', '-sha256', '-sign', self.key['kid'], content=text.encode()))}"


class WebIdentities(StsCase):
    def setUp(self) -> None:
        self.provider = Provider()
        arn = self.iam.create_open_id_connect_provider(Url=self.provider.url, ClientIDList=["app"])["OpenIDConnectProviderArn"]
        name, self.provider_arn = self.provider.name, arn
        condition = {"StringEquals": {f"{name}:aud": "app"}, "ForAnyValue:StringEquals": {f"{name}:groups": "staff"}}
        trust = policy({"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": arn}, "Condition": condition})
        self.role_arn = self.role(trust, allow("s3:GetObject", self.objects(f"${{{name}:sub}}/*")))["Arn"]

    def assume(self, token: str) -> dict[str, Any]:
        return self.sts.assume_role_with_web_identity(RoleArn=self.role_arn, RoleSessionName="web", WebIdentityToken=token)

    def test_keys_are_cached_and_rotate(self) -> None:
        old = self.provider.token()
        session = self.assume(old)
        self.assertEqual((session["SubjectFromWebIdentityToken"], session["Audience"]), ("blue", "app"))
        self.assertEqual(self.readable(session["Credentials"]), ["blue"])
        self.assume(old + "\n")
        self.assertEqual(self.provider.requests, 2)
        self.provider.rotate()
        self.assertEqual(self.readable(self.assume(self.provider.token(sub="red"))["Credentials"]), ["red"])
        self.fails(400, "InvalidIdentityToken", self.assume, token=old)

    def test_a_final_slash_of_the_url_is_optional_in_keys(self) -> None:
        provider = Provider()
        url, name = provider.url + "/", provider.name
        arn = self.iam.create_open_id_connect_provider(Url=url, ClientIDList=["app"])["OpenIDConnectProviderArn"]
        for key in [f"{name}/:sub", f"{name}:sub"]:
            trust = policy({"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": arn}, "Condition": {"StringLike": {key: ["b*"]}}})
            self.role_arn = self.role(trust, allow("s3:GetObject", self.objects(f"${{{key}}}/*")))["Arn"]
            self.assertEqual(self.readable(self.assume(provider.token(iss=url))["Credentials"]), ["blue"])
            self.fails(403, "AccessDenied", self.assume, token=provider.token(iss=url, sub="red"))

    def test_a_deny_sees_session_tags_of_every_form(self) -> None:
        trust = policy({"Action": ["sts:AssumeRoleWithWebIdentity", "sts:TagSession"], "Principal": {"Federated": self.provider_arn}})
        reads = {"Action": "s3:GetObject", "Resource": self.objects("blue/*")}
        no_guests = reads | {"Effect": "Deny", "Condition": {"StringEquals": {"aws:PrincipalTag/kind": "guest"}}}
        self.role_arn = self.role(trust, policy(reads, no_guests))["Arn"]
        claim, nested = "https://aws.amazon.com/tags", {"principal_tags": {"kind": ["guest"]}}
        flat = {f"{claim}/principal_tags/kind": "guest", f"{claim}/transitive_tag_keys": ["kind"]}
        self.assertEqual(self.readable(self.assume(self.provider.token())["Credentials"]), ["blue"])
        for claims in [flat, {claim: nested}, {claim: [nested]}, flat | {claim: nested}]:
            self.assertEqual(self.readable(self.assume(self.provider.token(**claims))["Credentials"]), [], claims)
        for claims in [{claim: json.dumps(nested)}, {f"{claim}/principal_tags/kind": {"is": "guest"}}]:
            self.fails(400, "InvalidIdentityToken", self.assume, token=self.provider.token(**claims))
        for claims in [flat | {f"{claim}/transitive_tag_keys": ["absent"]}, {claim: nested, f"{claim}/principal_tags/kind": "staff"}]:
            self.fails(400, "ValidationError", self.assume, token=self.provider.token(**claims))

    def test_a_condition_sees_nested_claims(self) -> None:
        condition = {"ForAnyValue:StringEquals": {f"{self.provider.name}:realm_access.roles": "storage"}}
        trust = policy({"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": self.provider_arn}, "Condition": condition})
        self.role_arn = self.role(trust, allow("s3:GetObject"))["Arn"]
        self.assume(self.provider.token(realm_access={"roles": ["mail", "storage"]}))
        self.fails(403, "AccessDenied", self.assume, token=self.provider.token(realm_access={"roles": ["mail"]}))

    def test_a_role_cannot_trust_all_customers_of_a_shared_issuer(self) -> None:
        def trust(operator: str, claim: str, value: str | list[str], issuer: str = "token.actions.githubusercontent.com") -> str:
            principal = {"Federated": self.provider_arn.replace(self.provider.name, issuer)}
            return policy({"Action": "sts:AssumeRoleWithWebIdentity", "Principal": principal, "Condition": {operator: {f"{issuer}:{claim}": value}}})

        name = self.role_arn.rpartition("/")[2]
        for narrow in [
            trust("StringLike", "sub", "repo:acme/*"),
            trust("ForAllValues:StringEquals", "sub", "repo:acme/app:ref:refs/heads/main"),
            trust("StringLike", "job_workflow_ref", "acme/workflows/*"),
        ]:
            self.iam.update_assume_role_policy(RoleName=name, PolicyDocument=narrow)
        for wide in [
            trust("StringEquals", "aud", "sts.amazonaws.com"),
            trust("StringEquals", "aud", "app", "gitlab.com/"),
            trust("StringLike", "aud", "https://vercel.com/*", "oidc.vercel.com"),
            trust("StringLike", "sub", ["repo:acme/*", "*"]),
            trust("StringLike", "sub", "repo:*:ref:refs/heads/main"),
            trust("StringNotEquals", "sub", "repo:acme/app"),
            trust("StringLikeIfExists", "job_workflow_ref", "acme/*"),
            trust("Null", "sub", "false"),
        ]:
            self.fails(400, "MalformedPolicyDocument", self.iam.create_role, RoleName=unique(), AssumeRolePolicyDocument=wide)
            self.fails(400, "MalformedPolicyDocument", self.iam.update_assume_role_policy, RoleName=name, PolicyDocument=wide)

    def test_bad_tokens(self) -> None:
        token = self.provider.token
        forged = token(sub="red").rpartition(".")[0] + "." + token().rpartition(".")[2]
        for bad in ["text", forged, token("none"), token("HS256"), token(aud="other"), token(iss=self.provider.url + "x"), token(nbf=2**33)]:
            self.fails(400, "InvalidIdentityToken", self.assume, token=bad)
        self.fails(400, "ExpiredTokenException", self.assume, token=token(exp=1))
        self.fails(403, "AccessDenied", self.assume, token=token(groups=["guests"]))
        tagged = token(**{"https://aws.amazon.com/tags": {"principal_tags": {"team": ["red"]}}})
        self.fails(403, "AccessDenied", self.assume, token=tagged)

    def test_an_unlisted_name_of_loopback_is_not_called(self) -> None:
        url = self.provider.url.replace("127.0.0.1", "localhost")
        with self.assertRaisesRegex(ClientError, "--allow-outbound"):
            self.iam.create_open_id_connect_provider(Url=url, ClientIDList=["app"])
            self.assume(self.provider.token(iss=url))
        self.assertEqual(self.provider.requests, 0)


class Directory(Case):
    def log_in(self, name: str, password: str, **more: str) -> tuple[int, dict[str, str]]:
        return unsigned(Action="AssumeRoleWithLDAPIdentity", LDAPUsername=name, LDAPPassword=password, **more)

    def test_groups_give_rights(self) -> None:
        iam, bucket = client("iam", OTHER_KEYS), unique()
        boto(OTHER).create_bucket(Bucket=bucket)
        iam.create_group(GroupName="Readers")
        iam.put_group_policy(GroupName="Readers", PolicyName="p", PolicyDocument=allow("s3:*", f"arn:aws:s3:::{bucket}/${{ldap:username}}/*"))
        status, keys = self.log_in("ADA", "ada's", DurationSeconds="900")
        self.assertEqual(status, 200, keys)
        self.assertEqual(client("sts", keys).get_caller_identity()["Arn"], f"arn:aws:sts::{OTHER_ACCOUNT}:federated-user/ldap:ada")
        s3 = client("s3", keys)
        s3.put_object(Bucket=bucket, Key="ada/k")
        narrow = client("s3", self.log_in("ada", "ada's", Policy=allow("s3:GetObject"))[1])
        narrow.get_object(Bucket=bucket, Key="ada/k")
        for caller, key in [(s3, "bob/k"), (narrow, "ada/k")]:
            with self.refused(403, "AccessDenied"):
                caller.put_object(Bucket=bucket, Key=key)
        iam.delete_group_policy(GroupName="Readers", PolicyName="p")
        with self.refused(403, "AccessDenied"):
            s3.get_object(Bucket=bucket, Key="ada/k")

    def test_a_group_with_a_space_is_mapped_and_any_name_is_lowered(self) -> None:
        client("iam", OTHER_KEYS).create_group(GroupName="storage")
        status, keys = self.log_in("Ömer", "omer's")
        self.assertEqual(status, 200, keys)
        self.assertEqual(client("sts", keys).get_caller_identity()["Arn"], f"arn:aws:sts::{OTHER_ACCOUNT}:federated-user/ldap:ömer")

    def test_bad_logins(self) -> None:
        for name, password in [("ada", "wrong"), ("ada", ""), ("a*", "ada's"), ("ada)(uid=*", "ada's"), ("eve", "ada's")]:
            status, fields = self.log_in(name, password)
            self.assertEqual((status, fields["Message"]), (403, "The LDAP user name or password is wrong"), name)
        self.assertIn("No IAM group", self.log_in("bob", "bob's")[1]["Message"])


class Guessing(Case):
    def test_many_failures_get_no_verdict_and_other_keys_are_served(self) -> None:
        guess = sigv4.Identity("GUESSED", "wrong", REGION)
        pool = ThreadPoolExecutor(40)
        attempts = [pool.submit(signed, "GET", "/", identity=guess) for _ in range(200)]
        while not any(attempt.done() and attempt.result().code() == "SlowDown" for attempt in attempts):
            self.assertFalse(all(attempt.done() for attempt in attempts), "no guess was refused")
            self.assertEqual(signed("GET", "/").status, 200)
        self.assertEqual(signed("GET", "/").status, 200)
        self.assertGreaterEqual([attempt.result().code() for attempt in attempts].count("InvalidAccessKeyId"), 64)


if __name__ == "__main__":
    main()
