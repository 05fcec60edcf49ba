"""Temporary keys of a role, a web identity and an LDAP user."""

import urllib.parse
import xml.etree.ElementTree as xml
from pathlib import Path

from harness.sigv4 import Identity, Request
from suites.access.sts import Keys, Provider, allow, policy

from .world import REGION, World, refusal

LIFETIME_S = 43_200
HOMES = "arn:aws:s3:::homes"
TENANT = "campus"


def ldap_settings(folder: Path, url: str, certificate: str) -> dict[str, str]:
    """The server's variables for the directory of `tests/sts.rs`."""
    password = folder / "ldap.password"
    password.touch(0o600)
    password.write_text("reads")
    return {
        "SSL_CERT_FILE": certificate,
        "UNDERCROFT_LDAP_URL": url,
        "UNDERCROFT_LDAP_TENANT": TENANT,
        "UNDERCROFT_LDAP_BIND_DN": "cn=reader,cn=example",
        "UNDERCROFT_LDAP_BIND_PASSWORD_FILE": str(password),
        "UNDERCROFT_LDAP_USER_BASE": "cn=example",
        "UNDERCROFT_LDAP_GROUP_BASE": "cn=example",
    }


def log_in(world: World, user: str, password: str) -> dict[str, str]:
    """The text of each element of the answer, by name. boto3 lacks this action."""
    action = {"Action": "AssumeRoleWithLDAPIdentity", "Version": "2011-06-15", "DurationSeconds": LIFETIME_S}
    form = urllib.parse.urlencode(action | {"LDAPUsername": user, "LDAPPassword": password})
    answer = world.send(Request("POST", "/", (), {"content-type": "application/x-www-form-urlencoded"}, form.encode()))
    return {element.tag.rpartition("}")[2]: element.text or "" for element in xml.fromstring(answer.body).iter()}


class Sessions:
    """Each use opens one session of each kind. Every machine must accept all sessions, whichever release issued them.

    A session may read only its own object. For OIDC and LDAP, the policy takes that object's name from the token.
    """

    def __init__(self, world: World) -> None:
        root = world.new_key("--tenant", TENANT, "--root")
        s3 = world.client("s3", root)
        iam = world.client("iam", root)
        s3.create_bucket(Bucket="homes")
        for owner in ("auditor", "blue", "ada", "stranger"):
            s3.put_object(Bucket="homes", Key=owner, Body=owner.encode())

        iam.create_user(UserName="carl")
        world.ask("role", "create", "auditor", "--tenant", TENANT, "--trust-user", "carl", "--max-session", "12h")
        iam.put_role_policy(RoleName="auditor", PolicyName="own", PolicyDocument=allow("s3:GetObject", f"{HOMES}/auditor"))
        self.key = world.new_key("--tenant", TENANT, "--user", "carl")
        self.role = iam.get_role(RoleName="auditor")["Role"]["Arn"]

        self.provider = Provider()
        issuer = self.provider.name
        arn = iam.create_open_id_connect_provider(Url=self.provider.url, ClientIDList=["app"])["OpenIDConnectProviderArn"]
        staff = {"ForAnyValue:StringEquals": {f"{issuer}:groups": "staff"}}
        trust = policy({"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": arn}, "Condition": staff})
        self.web_role = iam.create_role(RoleName="web", AssumeRolePolicyDocument=trust, MaxSessionDuration=LIFETIME_S)["Role"]["Arn"]
        iam.put_role_policy(RoleName="web", PolicyName="own", PolicyDocument=allow("s3:GetObject", f"{HOMES}/${{{issuer}:sub}}"))

        iam.create_group(GroupName="readers")
        iam.put_group_policy(GroupName="readers", PolicyName="own", PolicyDocument=allow("s3:GetObject", f"{HOMES}/${{ldap:username}}"))
        self.issued: dict[tuple[str, str], Keys] = {}

    def use(self, world: World, name: str) -> None:
        self._issue(world, name)
        for (stage, owner), keys in self.issued.items():
            key = Identity(keys["AccessKeyId"], keys["SecretAccessKey"], REGION)
            for machine in world.machines:
                s3 = world.client("s3", key, keys["SessionToken"], machine)
                codes = [refusal(s3.get_object, Bucket="homes", Key=home) for home in (owner, "stranger")]
                assert codes == ["", "AccessDenied"], f"{machine.name} answers {codes} to the session of {owner} from {stage}"

    def _issue(self, world: World, name: str) -> None:
        sts = world.client("sts", self.key)
        session = {"RoleSessionName": name, "DurationSeconds": LIFETIME_S}
        self.issued[name, "auditor"] = sts.assume_role(RoleArn=self.role, **session)["Credentials"]

        web = session | {"RoleArn": self.web_role}
        self.issued[name, "blue"] = sts.assume_role_with_web_identity(WebIdentityToken=self.provider.token(sub="blue"), **web)["Credentials"]
        assert refusal(sts.assume_role_with_web_identity, WebIdentityToken=self.provider.token(groups=["guests"]), **web) == "AccessDenied"

        login = log_in(world, "ada", "ada's")
        assert "SessionToken" in login, login
        self.issued[name, "ada"] = login
        assert log_in(world, "ada", "wrong").get("Code") == "AccessDenied"
