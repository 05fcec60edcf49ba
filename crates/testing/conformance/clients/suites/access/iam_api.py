"""The IAM API through boto3: entities, paging, quotas, condition keys and errors."""

import contextlib
import json
import unittest
from collections.abc import Iterator
from typing import Any

import boto3
from harness import sigv4
from botocore.config import Config
from botocore.exceptions import ClientError
from harness.cases import main
from harness.common import ENDPOINT, OTHER, REGION, ROOT, ask, boto, request, unique

READONLY = "arn:aws:iam::aws:policy/readonly"
ADMIN = "arn:aws:iam::aws:policy/admin"


def client(identity: sigv4.Identity, service: str = "iam", token: str | None = None) -> Any:
    return boto3.client(
        service,
        endpoint_url=ENDPOINT,
        region_name=REGION,
        aws_access_key_id=identity.key_id,
        aws_secret_access_key=identity.secret,
        aws_session_token=token,
        config=Config(retries={"total_max_attempts": 1}, parameter_validation=False),
    )


def allow(action: str | list[str], resource: str = "*", **more: Any) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def document(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


IAM = client(ROOT)
ROOT_ARN = IAM.get_user()["User"]["Arn"]
PREFIX = ROOT_ARN.removesuffix("root")
TRUST = document({"Effect": "Allow", "Principal": {"AWS": ROOT_ARN}, "Action": "sts:AssumeRole"})


def user_with(*statements: dict[str, Any]) -> tuple[str, sigv4.Identity]:
    name = unique("user")
    IAM.create_user(UserName=name)
    IAM.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document(*statements))
    key = IAM.create_access_key(UserName=name)["AccessKey"]
    return name, sigv4.Identity(key["AccessKeyId"], key["SecretAccessKey"], REGION)


def one_by_one(operation: str, field: str, **params: Any) -> list[Any]:
    pages = IAM.get_paginator(operation).paginate(**params, PaginationConfig={"PageSize": 1})
    return [item for page in pages for item in page[field]]


class Identities(unittest.TestCase):
    @contextlib.contextmanager
    def refused(self, code: str, message: str = "") -> Iterator[None]:
        with self.assertRaises(ClientError) as caught:
            yield
        error = caught.exception.response["Error"]
        self.assertEqual(error["Code"], code, error)
        self.assertIn(message, error["Message"])

    def test_a_change_holds_on_the_next_request(self) -> None:
        name, key = user_with(allow("kms:*"))
        s3, group = boto(key), unique("group")
        IAM.create_group(GroupName=group)
        IAM.attach_group_policy(GroupName=group, PolicyArn=READONLY)
        self.assertEqual(IAM.get_access_key_last_used(AccessKeyId=key.key_id)["AccessKeyLastUsed"]["ServiceName"], "N/A")
        IAM.add_user_to_group(GroupName=group, UserName=name)
        IAM.update_user(UserName=name, NewUserName=name + "2", NewPath="/moved/")
        s3.list_buckets()
        self.assertEqual(IAM.get_group(GroupName=group)["Users"][0]["Arn"], f"{PREFIX}user/moved/{name}2")
        IAM.remove_user_from_group(GroupName=group, UserName=name + "2")
        with self.refused("AccessDenied"):
            s3.list_buckets()
        IAM.update_access_key(UserName=name + "2", AccessKeyId=key.key_id, Status="Inactive")
        with self.refused("InvalidAccessKeyId"):
            s3.list_buckets()
        with self.refused("DeleteConflict", "delete policies"):
            IAM.delete_user(UserName=name + "2")
        IAM.delete_user_policy(UserName=name + "2", PolicyName="own")
        with self.refused("DeleteConflict", "access keys"):
            IAM.delete_user(UserName=name + "2")

    def test_versions_and_uses_of_a_policy(self) -> None:
        first, role = document(allow("s3:GetObject", "arn:aws:s3:::b/a+b %41&<")), unique("role")
        arn = IAM.create_policy(PolicyName=unique("policy"), Path="/team/", PolicyDocument=first)["Policy"]["Arn"]
        for _ in range(4):
            IAM.create_policy_version(PolicyArn=arn, PolicyDocument=document(allow("s3:*")), SetAsDefault=True)
        with self.refused("LimitExceeded", "VersionsPerPolicy"):
            IAM.create_policy_version(PolicyArn=arn, PolicyDocument=first)
        self.assertEqual(IAM.get_policy_version(PolicyArn=arn, VersionId="v1")["PolicyVersion"]["Document"], json.loads(first))
        IAM.set_default_policy_version(PolicyArn=arn, VersionId="v2")
        versions = one_by_one("list_policy_versions", "Versions", PolicyArn=arn)
        self.assertEqual([(it["VersionId"], it["IsDefaultVersion"]) for it in versions], [(f"v{n}", n == 2) for n in (5, 4, 3, 2, 1)])
        with self.refused("DeleteConflict"):
            IAM.delete_policy_version(PolicyArn=arn, VersionId="v2")
        IAM.create_role(RoleName=role, AssumeRolePolicyDocument=TRUST, PermissionsBoundary=arn)
        policy = IAM.get_policy(PolicyArn=arn)["Policy"]
        self.assertEqual((policy["AttachmentCount"], policy["PermissionsBoundaryUsageCount"]), (0, 1))
        self.assertEqual([it["RoleName"] for it in IAM.list_entities_for_policy(PolicyArn=arn)["PolicyRoles"]], [role])
        listed = [it["Arn"] for it in one_by_one("list_policies", "Policies")]
        self.assertEqual(listed, [it["Arn"] for it in IAM.list_policies()["Policies"]])
        self.assertLessEqual({arn, READONLY}, set(listed))
        with self.refused("DeleteConflict", "boundary"):
            IAM.delete_policy(PolicyArn=arn)
        IAM.delete_role(RoleName=role)
        for number in (1, 3, 4, 5):
            with self.refused("DeleteConflict", "versions"):
                IAM.delete_policy(PolicyArn=arn)
            IAM.delete_policy_version(PolicyArn=arn, VersionId=f"v{number}")
        IAM.delete_policy(PolicyArn=arn)
        with self.refused("InvalidInput", "built in"):
            IAM.delete_policy(PolicyArn=READONLY)

    def test_a_delegate_cannot_shed_the_boundary(self) -> None:
        team, name = f"{PREFIX}user/team/*", unique("member")
        bounded = {"StringEquals": {"iam:PermissionsBoundary": READONLY}}
        _, key = user_with(
            allow(["iam:CreateUser", "iam:PutUserPermissionsBoundary"], team, Condition=bounded),
            allow("iam:AttachUserPolicy", team, Condition={**bounded, "ArnEquals": {"iam:PolicyARN": READONLY}}),
            allow("iam:UpdateUser", team),
        )
        delegate = client(key)
        with self.refused("AccessDenied"):
            delegate.create_user(UserName=name, Path="/team/")
        with self.refused("AccessDenied", "iam:TagUser"):
            delegate.create_user(UserName=name, Path="/team/", PermissionsBoundary=READONLY, Tags=[{"Key": "k", "Value": "v"}])
        delegate.create_user(UserName=name, Path="/team/", PermissionsBoundary=READONLY)
        delegate.attach_user_policy(UserName=name.upper(), PolicyArn=READONLY)
        with self.refused("AccessDenied"):
            delegate.attach_user_policy(UserName=name, PolicyArn=ADMIN)
        with self.refused("AccessDenied"):
            delegate.put_user_permissions_boundary(UserName=name, PermissionsBoundary=ADMIN)
        with self.refused("AccessDenied"):
            delegate.update_user(UserName=name, NewPath="/elsewhere/")

    def test_tags_are_conditions(self) -> None:
        role = unique("role")
        IAM.create_role(RoleName=role, AssumeRolePolicyDocument=TRUST, Tags=[{"Key": "Team", "Value": "blue"}])
        conditions = {
            "StringEquals": {"aws:ResourceTag/team": "blue", "iam:ResourceTag/team": "blue", "aws:RequestTag/stage": "test"},
            "ForAllValues:StringEquals": {"aws:TagKeys": ["stage"]},
        }
        tagger, stage = client(user_with(allow("iam:TagRole", Condition=conditions))[1]), {"Key": "stage", "Value": "test"}
        tagger.tag_role(RoleName=role, Tags=[stage])
        for tags in ([{"Key": "stage", "Value": "live"}], [stage, {"Key": "other", "Value": ""}]):
            with self.refused("AccessDenied"):
                tagger.tag_role(RoleName=role, Tags=tags)
        IAM.tag_role(RoleName=role, Tags=[{"Key": "team", "Value": "grün"}])
        with self.refused("AccessDenied"):
            tagger.tag_role(RoleName=role, Tags=[stage])
        self.assertEqual(one_by_one("list_role_tags", "Tags", RoleName=role), [stage, {"Key": "team", "Value": "grün"}])
        IAM.untag_role(RoleName=role, TagKeys=["TEAM"])
        self.assertEqual(IAM.get_role(RoleName=role)["Role"]["Tags"], [stage])

    def test_a_denial_does_not_reveal_what_exists(self) -> None:
        name, errors = unique("hidden"), []
        stranger = client(user_with(allow("s3:*"))[1])
        for _ in range(2):
            with self.assertRaises(ClientError) as caught:
                stranger.get_user(UserName=name)
            errors.append(caught.exception.response["Error"])
            with contextlib.suppress(IAM.exceptions.EntityAlreadyExistsException):
                IAM.create_user(UserName=name, Path="/secret/")
        self.assertEqual(errors[0], errors[1])
        self.assertEqual(errors[0]["Code"], "AccessDenied")

    def test_a_role_of_another_tenant_needs_both_sides(self) -> None:
        (name, key), other, role = user_with(allow("s3:*")), client(OTHER), unique("role")
        trust = TRUST.replace(":root", f":user/{name}")
        arn = other.create_role(RoleName=role, AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        with self.refused("AccessDenied"):
            client(key, "sts").assume_role(RoleArn=arn, RoleSessionName="guest")
        IAM.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document(allow("sts:AssumeRole", arn)))
        session = client(key, "sts").assume_role(RoleArn=arn, RoleSessionName="guest")["Credentials"]
        guest = client(sigv4.Identity(session["AccessKeyId"], session["SecretAccessKey"], REGION), token=session["SessionToken"])
        with self.refused("AccessDenied"):
            guest.get_role(RoleName=role)
        other.put_role_policy(RoleName=role, PolicyName="read", PolicyDocument=document(allow("iam:GetRole")))
        self.assertEqual(guest.get_role(RoleName=role)["Role"]["Arn"], arn)

    def test_providers(self) -> None:
        url = f"https://idp.example.com/realms/{unique()}"
        provider = {"OpenIDConnectProviderArn": IAM.create_open_id_connect_provider(Url=url, ClientIDList=["a"])["OpenIDConnectProviderArn"]}
        with self.refused("EntityAlreadyExists"):
            IAM.create_open_id_connect_provider(Url=url + "/")
        IAM.add_client_id_to_open_id_connect_provider(**provider, ClientID="b")
        IAM.remove_client_id_from_open_id_connect_provider(**provider, ClientID="a")
        IAM.update_open_id_connect_provider_thumbprint(**provider, ThumbprintList=["f" * 40])
        found = IAM.get_open_id_connect_provider(**provider)
        self.assertEqual(("https://" + found["Url"], found["ClientIDList"], found["ThumbprintList"]), (url, ["b"], ["f" * 40]))
        for bad in ("file:///etc/issuer", "https://user@idp.example.com", "https://idp.example.com/?query"):
            with self.refused("InvalidInput"):
                IAM.create_open_id_connect_provider(Url=bad)

    def test_bad_input(self) -> None:
        name, _ = user_with(allow("s3:*"))
        IAM.create_access_key(UserName=name)
        inline = {"UserName": name, "PolicyName": "more"}
        stranger = TRUST.replace(":root", ":user/missing")
        for code, operation, params in [
            ("ValidationError", IAM.create_user, {"UserName": "a/b"}),
            ("ValidationError", IAM.create_user, {"UserName": "a", "Path": "/a"}),
            ("ValidationError", IAM.list_users, {"MaxItems": 0}),
            ("ValidationError", IAM.delete_user, {}),
            ("EntityAlreadyExists", IAM.create_user, {"UserName": name.upper()}),
            ("LimitExceeded", IAM.create_access_key, {"UserName": name}),
            ("LimitExceeded", IAM.put_user_policy, {**inline, "PolicyDocument": document(allow("s3:*", "arn:aws:s3:::" + "b" * 1900))}),
            ("MalformedPolicyDocument", IAM.put_user_policy, {**inline, "PolicyDocument": "{"}),
            ("MalformedPolicyDocument", IAM.create_role, {"RoleName": name, "AssumeRolePolicyDocument": stranger}),
            ("RequestEntityTooLarge", IAM.put_user_policy, {**inline, "PolicyDocument": " " * 300_000}),
            ("InvalidInput", IAM.attach_user_policy, {"UserName": name, "PolicyArn": "arn:aws:s3:::not-a-policy"}),
            ("NoSuchEntity", IAM.attach_user_policy, {"UserName": name, "PolicyArn": PREFIX + "policy/readonly"}),
            ("NoSuchEntity", IAM.get_login_profile, {"UserName": name}),
            ("NotImplemented", IAM.create_account_alias, {"AccountAlias": "unused"}),
            ("SignatureDoesNotMatch", client(sigv4.Identity(ROOT.key_id, "wrong", REGION)).list_users, {}),
        ]:
            with self.subTest(code=code, operation=operation.__name__), self.refused(code):
                operation(**params)
        unsigned = ask(request("GET", "/", [("Action", "ListUsers")]))
        self.assertEqual(unsigned.status, 403)
        self.assertIn(b"<Code>MissingAuthenticationToken</Code>", unsigned.body)


if __name__ == "__main__":
    main()
