"""A policy means the same in every service, under every name of a resource, and when it is read back."""

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness import sigv4
from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import REGION, unique
from harness.services import ACCOUNT, AGENT, DYNAMODB, IAM, TABLES_HOST, User, client, document, new_table, rule

EVERYTHING = rule("Allow", "*")


def is_allowed(call: Callable[..., Any], **arguments: Any) -> bool:
    try:
        call(**arguments)
    except ClientError as error:
        if not error.response["Error"]["Code"].startswith("AccessDenied"):
            raise
        return False
    return True


def trusting(principal: str) -> str:
    return document({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}})


class Buckets(Case):
    def setUp(self) -> None:
        self.bucket = unique()
        self.at = {"Bucket": self.bucket, "Key": "k"}
        self.s3.create_bucket(Bucket=self.bucket)
        self.put("k", b"kept", Tagging="class=secret")

    def deny(self, action: str, **more: Any) -> None:
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=document(rule("Deny", action, f"arn:aws:s3:::{self.bucket}/*", Principal="*", **more)))

    def set_versioning(self, status: str) -> None:
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": status})

    def test_a_deny_of_either_delete_protects_an_unversioned_object(self) -> None:
        for next_status in ["Suspended", "Enabled"]:
            for action in ["s3:DeleteObject", "s3:DeleteObjectVersion"]:
                self.deny(action)
                for version in [{}, {"VersionId": "null"}]:
                    self.assertFalse(is_allowed(self.s3.delete_object, **self.at, **version))
                    batch = self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "k", **version}]})
                    self.assertEqual([error["Code"] for error in batch["Errors"]], ["AccessDenied"])
            self.assertEqual(self.read("k"), b"kept")
            self.set_versioning(next_status)
        self.assertTrue(self.s3.delete_object(**self.at)["DeleteMarker"])
        self.deny("s3:DeleteObject")
        self.assertTrue(is_allowed(self.s3.delete_object, **self.at, VersionId="null"))

    def test_the_version_null_evades_no_deny(self) -> None:
        null = {**self.at, "VersionId": "null"}
        for action, call, arguments in [
            ("GetObject", self.s3.get_object, null),
            ("GetObject", self.s3.copy_object, {**self.at, "Key": "copy", "CopySource": null}),
            ("GetObjectTagging", self.s3.copy_object, {**self.at, "Key": "copy", "CopySource": null}),
            ("GetObjectTagging", self.s3.get_object_tagging, null),
            ("GetObjectAcl", self.s3.get_object_acl, null),
            ("DeleteObjectTagging", self.s3.delete_object_tagging, null),
        ]:
            for tag, expected in [("secret", False), ("other", True)]:
                self.deny(f"s3:{action}", Condition={"StringEquals": {"s3:ExistingObjectTag/class": tag}})
                self.assertEqual(is_allowed(call, **arguments), expected, (action, tag))
        self.deny("s3:GetObjectVersion")
        self.assertEqual(self.read("k"), b"kept")
        user = User()
        user.set_policy(EVERYTHING, rule("Deny", "s3:DeleteObject"))
        self.assertFalse(is_allowed(client("s3", user.key).delete_object, **null))
        user.set_policy(EVERYTHING, rule("Deny", "s3:DeleteObjectVersion"))
        self.assertTrue(is_allowed(client("s3", user.key).delete_object, **self.at))

    def test_a_repeated_completion_has_the_keys_of_its_upload(self) -> None:
        self.deny("s3:PutObject", Condition={"StringNotEquals": {"s3:x-amz-server-side-encryption": "AES256"}})
        upload, aborted = ({**self.at, "UploadId": self.s3.create_multipart_upload(**self.at, ServerSideEncryption="AES256")["UploadId"]} for _ in range(2))
        parts = {"Parts": [{"PartNumber": 1, "ETag": self.s3.upload_part(**upload, PartNumber=1, Body=b"new")["ETag"]}]}
        first, second = (self.s3.complete_multipart_upload(**upload, MultipartUpload=parts)["ETag"] for _ in range(2))
        self.assertEqual(first, second)
        self.s3.abort_multipart_upload(**aborted)
        for gone in [upload, aborted]:
            with self.refused(404, "NoSuchUpload"):
                self.s3.upload_part(**gone, PartNumber=1, Body=b"late")

    def test_policies_show_whom_they_mean(self) -> None:
        user, role, table = IAM.create_user(UserName=unique())["User"], unique(), new_table()["TableArn"]
        arn, name = user["Arn"], user["UserName"]

        def texts(principal: str) -> list[str]:
            who = {"Principal": {"AWS": [ACCOUNT, principal]}, "Condition": {"ArnNotEquals": {"aws:SourceArn": arn}}}
            return [document(rule("Allow", "s3:*", f"arn:aws:s3:::{self.bucket}", **who)), document(rule("Allow", "dynamodb:*", **who)), *[trusting(principal)] * 2]

        def shown() -> list[str]:
            roles = [IAM.get_role(RoleName=role)["Role"], *(it for it in IAM.list_roles()["Roles"] if it["RoleName"] == role)]
            policies = [self.s3.get_bucket_policy(Bucket=self.bucket), DYNAMODB.get_resource_policy(ResourceArn=table)]
            return [it["Policy"] for it in policies] + [json.dumps(it["AssumeRolePolicyDocument"]) for it in roles]

        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=texts(arn)[0])
        DYNAMODB.put_resource_policy(ResourceArn=table, Policy=texts(arn)[1])
        IAM.create_role(RoleName=role, AssumeRolePolicyDocument=trusting(arn))
        self.assertEqual(shown(), texts(arn))
        IAM.update_user(UserName=name, NewUserName=name + "2")
        IAM.update_role_description(RoleName=role, Description="rewrites the record")
        self.assertEqual(shown(), texts(arn + "2"))
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=shown()[0])
        IAM.delete_user(UserName=name + "2")
        IAM.create_user(UserName=name + "2")
        self.assertEqual(shown(), texts(user["UserId"]))
        with self.refused(400, "MalformedPolicy"):
            self.s3.put_bucket_policy(Bucket=self.bucket, Policy=shown()[0])


class Identities(Case):
    def test_every_service_has_every_global_key(self) -> None:
        user, table = User(), new_table()["TableName"]
        role = IAM.create_role(RoleName=unique(), AssumeRolePolicyDocument=trusting(ACCOUNT))["Role"]["Arn"]
        s3, dynamodb, iam, sts = (client(service, user.key) for service in ["s3", "dynamodb", "iam", "sts"])

        def reads_documents(path: str) -> bool:
            asked = sigv4.Request("GET", f"/v1/tenant/{ACCOUNT}/table{path}", headers={"user-agent": AGENT}, host=TABLES_HOST)
            answer = sigv4.ask(TABLES_HOST, asked.sign(sigv4.Identity(user.key.key_id, user.key.secret, REGION, "dynamodb")))
            return {200: True, 403: False}[answer.status]

        requests: dict[str, Callable[[], bool]] = {
            "S3, the account": lambda: is_allowed(s3.list_buckets),
            "S3, an object": lambda: is_allowed(s3.delete_object, Bucket=self.bucket, Key="k"),
            "DynamoDB, the account": lambda: is_allowed(dynamodb.list_tables),
            "DynamoDB, a table": lambda: is_allowed(dynamodb.scan, TableName=table),
            "documents, the account": lambda: reads_documents(""),
            "documents, a table": lambda: reads_documents(f"/{table}/id"),
            "IAM": lambda: is_allowed(iam.get_user),
            "STS, a role": lambda: is_allowed(sts.assume_role, RoleArn=role, RoleSessionName="test"),
            "STS, a guest": lambda: is_allowed(sts.get_federation_token, Name="guest"),
        }
        for key, operator, value in [
            ("CurrentTime", "DateGreaterThan", int(time.time()) - 60),
            ("EpochTime", "NumericGreaterThan", int(time.time()) - 60),
            ("PrincipalAccount", "StringEquals", ACCOUNT),
            ("PrincipalArn", "ArnEquals", user.arn),
            ("PrincipalIsAWSService", "Bool", "false"),
            ("PrincipalTag/team", "StringEquals", "red"),
            ("PrincipalType", "StringEquals", "User"),
            ("RequestedRegion", "StringEquals", REGION),
            ("ResourceAccount", "StringEquals", ACCOUNT),
            ("SecureTransport", "Bool", "false"),
            ("SourceIp", "IpAddress", "127.0.0.0/8"),
            ("UserAgent", "StringLike", f"{AGENT}*"),
            ("userid", "StringEquals", user.id),
            ("username", "StringEquals", user.name),
            ("ViaAWSService", "Bool", "false"),
        ]:
            for effect, others in [("Allow", []), ("Deny", [EVERYTHING])]:
                user.set_policy(rule(effect, "*", Condition={operator: {f"aws:{key}": value}}), *others)
                with self.subTest(key=key, effect=effect):
                    self.assertEqual({name: ask() for name, ask in requests.items()}, dict.fromkeys(requests, effect == "Allow"))

    def test_a_deny_on_a_table_holds_in_every_region(self) -> None:
        user, table = User(), new_table()["TableName"]
        arn = f"arn:aws:dynamodb:eu-west-1:{ACCOUNT}:table/{table}"
        clients = [client("dynamodb", user.key, region) for region in [REGION, "eu-west-1"]]
        for statements, expected in [
            ([EVERYTHING, rule("Deny", "*", arn)], False),
            ([EVERYTHING, rule("Deny", "*", arn.replace(":aws:", ":aws-cn:"))], False),
            ([{"Effect": "Allow", "Action": "*", "NotResource": arn}], False),
            ([rule("Allow", "*", arn)], False),
            ([EVERYTHING, rule("Deny", "*", arn + "2")], True),
        ]:
            user.set_policy(*statements)
            self.assertEqual([is_allowed(it.scan, TableName=table) for it in clients], [expected] * 2, statements)

    def test_a_list_of_the_account_has_the_arn_of_all_its_entries(self) -> None:
        user = User()
        for call, start in [
            (client("s3", user.key).list_buckets, "arn:aws:s3:::"),
            (client("dynamodb", user.key).list_tables, f"arn:aws:dynamodb:{REGION}:{ACCOUNT}:table/"),
            (client("iam", user.key).list_instance_profiles, f"arn:aws:iam::{ACCOUNT}:instance-profile/"),
        ]:
            for resource, applies in [("*", True), (start + "*", True), (start + "some*", False)]:
                user.set_policy(rule("Allow", "*", resource))
                self.assertEqual(is_allowed(call), applies, resource)
                user.set_policy(EVERYTHING, rule("Deny", "*", resource))
                self.assertEqual(is_allowed(call), not applies, resource)

    def session(self, user: User) -> Any:
        keys = client("sts", user.key).get_session_token()["Credentials"]
        return client("s3", sigv4.Identity(keys["AccessKeyId"], keys["SecretAccessKey"]), token=keys["SessionToken"])

    def test_a_session_has_no_second_factor(self) -> None:
        user = User()
        user.set_policy(EVERYTHING, rule("Deny", "*", Condition={"Bool": {"aws:MultiFactorAuthPresent": "false"}}))
        self.assertEqual([is_allowed(it.list_buckets) for it in [client("s3", user.key), self.session(user)]], [True, False])

    def test_enabling_a_key_revives_none_of_its_sessions(self) -> None:
        user = User()
        user.set_policy(EVERYTHING)
        for _ in range(2):
            session = self.session(user)
            for status, expected in [("Active", True), ("Inactive", False), ("Active", False)]:
                IAM.update_access_key(UserName=user.name, AccessKeyId=user.key.key_id, Status=status)
                self.assertEqual(is_allowed(session.list_buckets), expected)

    def test_parallel_changes_need_no_retry(self) -> None:
        before = IAM.get_account_summary()["SummaryMap"]["Users"]
        with ThreadPoolExecutor(32) as pool:
            list(pool.map(lambda number: IAM.create_user(UserName=f"parallel{number}"), range(200)))
        self.assertEqual(IAM.get_account_summary()["SummaryMap"]["Users"], before + 200)

    def test_a_simulation_decides_by_the_policies_of_its_source(self) -> None:
        user, group = User(), IAM.create_group(GroupName=unique())["Group"]
        office = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
        user.set_policy(rule("Allow", "s3:Get*", "arn:aws:s3:::absent/*"), rule("Allow", "s3:PutObject", Condition=office))
        IAM.put_group_policy(GroupName=group["GroupName"], PolicyName="keep", PolicyDocument=document(rule("Deny", "s3:Delete*")))
        IAM.add_user_to_group(GroupName=group["GroupName"], UserName=user.name)
        asked = {"PolicySourceArn": user.arn, "ActionNames": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "ResourceArns": ["arn:aws:s3:::absent/k"]}
        for more, expected in [
            ({}, "allowed implicitDeny"),
            ({"ResourceArns": []}, "implicitDeny implicitDeny"),
            ({"PolicySourceArn": group["Arn"]}, "implicitDeny implicitDeny"),
            ({"ContextEntries": [{"ContextKeyName": "aws:SourceIp", "ContextKeyValues": ["10.1.2.3"], "ContextKeyType": "ip"}]}, "allowed allowed"),
            ({"PolicyInputList": [document(EVERYTHING)]}, "allowed allowed"),
            ({"PermissionsBoundaryPolicyInputList": [document(rule("Allow", "iam:*"))]}, "implicitDeny implicitDeny"),
        ]:
            pages = IAM.get_paginator("simulate_principal_policy").paginate(**asked | more, PaginationConfig={"PageSize": 2})
            self.assertEqual([it["EvalDecision"] for page in pages for it in page["EvaluationResults"]], [*expected.split(), "explicitDeny"], more)


if __name__ == "__main__":
    main()
