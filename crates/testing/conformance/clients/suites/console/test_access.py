"""The console's pages on users, groups, keys and policies, and its explanation of a request."""

import configparser
import json
import subprocess
import time
from typing import Any

from botocore.exceptions import ClientError
from harness.console.harness import (
    ENDPOINT,
    ROOT,
    ConsoleCase,
    Identity,
    Page,
    Visitor,
    allow,
    client,
    link,
    main,
    new_tenant,
    new_user,
    unique,
    wait_for,
)
from suites.console.test_table_copies import offers

PASSWORD = "correct horse"


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def deny(action: str, resource: str, **more: Any) -> dict[str, Any]:
    return {**allow(action, resource), "Effect": "Deny", **more}


def shown_key(page: Page) -> Identity:
    return Identity(page.text_of("key-id"), page.text_of("key-secret"))


def snippet(page: Page, section: str) -> str:
    return page.dom.all(id=section)[0].all("pre")[0].raw_text


class AccessCase(ConsoleCase):
    def setUp(self) -> None:
        self.iam, self.name = client("iam"), unique("n")
        self.user_page = link("/access/user", name=self.name)

    def assert_gone(self, read: Any, **names: str) -> None:
        with self.assertRaises(self.iam.exceptions.NoSuchEntityException):
            read(**names)


class Users(AccessCase):
    def test_a_refused_form_asks_for_its_password_again(self) -> None:
        page = self.console.submit("/access", "CreateUser", name="n", password="long enough", grant="read", bucket="no-such")
        self.assertIn("Type the password again", page.text)
        self.assertRegex(page.html, r'name="password"[^>]* required')
        self.assertNotIn("long enough", page.html)

    def test_one_form_makes_a_writer_of_one_bucket_whose_settings_work(self) -> None:
        page = self.console.submit(
            "/access", "CreateUser", name=self.name, password=PASSWORD, grant="write", bucket=self.bucket, key="on"
        )
        key = shown_key(self.assert_shows(page, "Copy the secret now"))
        self.assertIn("no-store", page.headers["cache-control"])
        program: dict[str, Any] = {}
        exec(snippet(page, "boto3"), program)
        program["s3"].put_object(Bucket=self.bucket, Key="k", Body=b"by boto3")
        self.assertEqual(self.read("k"), b"by boto3")
        with self.refused(403, "AccessDenied"):
            program["s3"].list_buckets()
        with self.refused(403, "AccessDenied"):
            program["s3"].delete_bucket(Bucket=self.bucket)
        script = snippet(page, "aws-cli") + '\necho "$AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY $AWS_ENDPOINT_URL"'
        exported = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=True).stdout
        self.assertEqual(exported.split(), [key.key_id, key.secret, ENDPOINT])
        self.assertNotIn("AWS_ENDPOINT_URL_DYNAMODB", script)
        self.assertEqual(program["dynamodb"].meta.client.meta.endpoint_url, ENDPOINT)
        rclone = configparser.ConfigParser()
        rclone.read_string(snippet(page, "rclone"))
        self.assertEqual(
            [rclone["undercroft"][name] for name in ("secret_access_key", "endpoint")], [key.secret, ENDPOINT]
        )
        self.assertNotIn(key.secret, self.assert_shows(self.console.get(self.user_page), key.key_id).html)
        self.assert_shows(
            Visitor().post("/sign-in", "SignInWithPassword", user=self.name, password=PASSWORD), self.bucket
        )

    def test_each_choice_gives_its_rights(self) -> None:
        self.put("k", b"x")
        for grant, reads, writes in [
            ("nothing", False, False),
            ("read", True, False),
            ("read-all", True, False),
            ("administrator", True, True),
        ]:
            page = self.console.submit(
                "/access", "CreateUser", name=unique("n"), grant=grant, bucket=self.bucket, key="on"
            )
            s3 = client("s3", shown_key(page))
            for call, is_allowed in [(s3.get_object, reads), (s3.put_object, writes)]:
                if is_allowed:
                    call(Bucket=self.bucket, Key="k")
                    continue
                with self.refused(403, "AccessDenied"):
                    call(Bucket=self.bucket, Key="k")

    def test_a_refused_form_names_the_field_and_creates_nothing(self) -> None:
        for field, wrong in [("name", "a b"), ("password", "short"), ("bucket", "no-such-bucket"), ("bucket", "*")]:
            fields = {"name": self.name, "grant": "read", "bucket": self.bucket, field: wrong}
            page = self.assert_refused(self.console.submit("/access", "CreateUser", fields), field)
            self.assertEqual(page.values("CreateUser")["name"], [fields["name"]])
        self.assert_gone(self.iam.get_user, UserName=self.name)

    def test_a_denied_step_undoes_the_earlier_ones(self) -> None:
        clerk = Visitor(new_user(unique("n"), allow("iam:*"), deny("iam:CreateAccessKey", "*")))
        page = clerk.post("/access", "CreateUser", name=self.name, password=PASSWORD, grant="read-all", key="on")
        self.assert_refused(page, says="The user was not created")
        self.assert_gone(self.iam.get_user, UserName=self.name)

    def test_a_password_is_set_and_removed(self) -> None:
        self.assert_done(self.console.submit("/access", "CreateUser", name=self.name))
        self.assert_refused(self.console.submit(self.user_page, "SetUserPassword", password="short"), "password")
        self.assert_done(self.console.submit(self.user_page, "SetUserPassword", password=PASSWORD))
        self.iam.get_login_profile(UserName=self.name)
        self.assert_done(self.console.submit(self.user_page, "RemoveUserPassword"))
        self.assert_gone(self.iam.get_login_profile, UserName=self.name)

    def test_deletion_takes_everything_or_without_the_right_nothing(self) -> None:
        key = new_user(self.name, allow("s3:*"))
        self.iam.create_group(GroupName=self.name)
        self.iam.add_user_to_group(GroupName=self.name, UserName=self.name)
        self.iam.attach_user_policy(UserName=self.name, PolicyArn="arn:aws:iam::aws:policy/readonly")
        self.iam.create_login_profile(UserName=self.name, Password=PASSWORD)
        clerk = Visitor(new_user(unique("n"), allow("iam:*"), deny("iam:DeleteUser", "*")))
        self.assert_refused(clerk.post(self.user_page, "DeleteUser"), says="iam:DeleteUser")
        self.assertIn(key.key_id, self.console.get(self.user_page).text_of("DeleteUser"))
        client("s3", key).list_buckets()
        self.assert_done(self.console.submit(self.user_page, "DeleteUser"))
        self.assert_gone(self.iam.get_user, UserName=self.name)
        self.assertEqual(self.console.get(self.user_page).status, 404)

    def test_a_failed_deletion_lifts_no_deny(self) -> None:
        held = {"a-deny": deny("s3:DeleteObject", "*"), "minio-disabled": deny("*", "*"), "z-allow": allow("s3:*")}
        self.iam.create_user(UserName=self.name)
        self.iam.create_login_profile(UserName=self.name, Password=PASSWORD)
        self.iam.attach_user_policy(UserName=self.name, PolicyArn="arn:aws:iam::aws:policy/readonly")
        self.iam.create_group(GroupName=self.name)
        self.iam.add_user_to_group(GroupName=self.name, UserName=self.name)
        for name, statement in held.items():
            self.iam.put_user_policy(UserName=self.name, PolicyName=name, PolicyDocument=policy(statement))
        self.iam.put_group_policy(GroupName=self.name, PolicyName="minio-disabled", PolicyDocument=policy(deny("*", "*")))

        def refused(lacking: str, page: str = self.user_page, action: str = "DeleteUser") -> list[str]:
            clerk = Visitor(new_user(unique("n"), allow("iam:*"), deny(lacking, "*")))
            answer = clerk.post(page, action)
            self.assertEqual(answer.status, 403)
            self.assertIn("has begun" if lacking == "iam:RemoveUserFromGroup" else "Nothing was changed", answer.text)
            return list(self.iam.list_user_policies(UserName=self.name)["PolicyNames"])

        refused("iam:GetGroup", link("/access/group", name=self.name), "DeleteGroup")
        self.assertEqual(self.iam.list_group_policies(GroupName=self.name)["PolicyNames"], ["minio-disabled"])
        self.iam.delete_group_policy(GroupName=self.name, PolicyName="minio-disabled")
        for lacking in ("iam:GetLoginProfile", "iam:ListGroupsForUser", "iam:ListAttachedUserPolicies"):
            self.assertEqual(refused(lacking), list(held), lacking)
        self.assertEqual(refused("iam:RemoveUserFromGroup"), ["a-deny", "minio-disabled"])

    def test_the_list_pages_and_searches(self) -> None:
        root = new_tenant(unique("t"))
        names = ["..", *(f"User{number:02}" for number in range(51))]
        for name in names:
            client("iam", root).create_user(UserName=name)
        visitor = Visitor(root)
        first = visitor.get("/access")
        second = visitor.get(first.links["Next page"])
        self.assertEqual([name for page in (first, second) for name in page.links if name in names], names)
        self.assert_shows(visitor.get(first.links[".."]), "user/..")
        found = visitor.get("/access", search="uSER1")
        self.assertEqual([name for name in found.links if name in [*names, "Next page"]], names[11:21])


class Keys(AccessCase):
    def test_a_key_is_created_disabled_enabled_and_deleted(self) -> None:
        own = Visitor(
            new_user(
                self.name, allow("s3:ListAllMyBuckets"), allow("iam:*AccessKey*", "arn:aws:iam::*:user/${aws:username}")
            )
        )
        for visitor, path, owner in [(self.console, self.user_page, "User"), (own, "/access/keys", "Own")]:
            self.assert_refused(visitor.submit(path, f"Create{owner}Key", label="x" * 101), "label")
            key = shown_key(visitor.submit(path, f"Create{owner}Key", label="<b>backup</b>"))
            self.assert_refused(visitor.submit(path, f"Create{owner}Key"), says="Delete a key first")
            self.assert_shows(
                self.assert_done(visitor.submit(path, f"disable-{key.key_id}")), "<b>backup</b>", "disabled"
            )
            with self.refused(403, "InvalidAccessKeyId"):
                client("s3", key).list_buckets()
            self.assert_done(visitor.submit(path, f"Enable{owner}Key"))
            client("s3", key).list_buckets()
            self.assert_done(visitor.submit(path, f"delete-{key.key_id}"))
            self.assertEqual(len(self.iam.list_access_keys(UserName=self.name)["AccessKeyMetadata"]), 1)
            self.assert_refused(visitor.post(path, f"Delete{owner}Key", key=key.key_id))

    def test_root_makes_a_key_of_its_own(self) -> None:
        client("s3", shown_key(self.console.submit("/access/keys", "CreateOwnKey"))).head_bucket(Bucket=self.bucket)

    def test_a_user_without_rights_gets_calm_pages(self) -> None:
        visitor = Visitor(new_user(self.name))
        for path in [
            "/access",
            "/access/groups",
            "/access/policies",
            "/access/keys",
            self.user_page,
            link("/access/group", name="g"),
        ]:
            self.assert_shows(visitor.get(path), "You may not")
        self.assert_refused(visitor.post("/access/keys", "CreateOwnKey"), says="iam:CreateAccessKey")


class LimitedKeys(AccessCase):
    def key_ids(self) -> list[str]:
        return [it["AccessKeyId"] for it in self.iam.list_access_keys(UserName=self.name)["AccessKeyMetadata"]]

    def test_a_written_policy_gives_no_more_than_the_owner_has(self) -> None:
        self.put("k", b"x")
        new_user(self.name, allow(["s3:GetObject", "s3:ListBucket"]))
        written = policy(allow(["s3:GetObject", "s3:PutObject"]))
        key = shown_key(self.console.submit(self.user_page, "CreateUserKey", grant="written", document=written, expiry="7"))
        s3 = client("s3", key)
        s3.get_object(Bucket=self.bucket, Key="k")
        with self.refused(403, "AccessDenied"):
            s3.put_object(Bucket=self.bucket, Key="k")
        with self.refused(403, "AccessDenied"):
            s3.list_objects_v2(Bucket=self.bucket)
        self.assert_shows(self.console.get(self.user_page), "Limited by its own policy · Expires", '"s3:PutObject"', "Never expires")

    def test_a_key_stops_at_its_expiry(self) -> None:
        new_user(self.name, allow("s3:*"))
        end = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() + 2))
        key = shown_key(self.console.post(self.user_page, "CreateUserKey", expiry="time", time=end))
        wait_for(lambda: "Expired" in self.console.get(self.user_page).text, "the expiry")
        with self.assertRaises(ClientError):
            client("s3", key).list_buckets()

    def test_a_refused_form_creates_no_key(self) -> None:
        taken = new_user(self.name).key_id
        for field, fields in [
            ("id", {"id": "two words"}),
            ("id", {"id": taken}),
            ("id", {"id": ROOT.key_id}),
            ("bucket", {"grant": "read"}),
            ("document", {"grant": "written", "document": "{"}),
            ("document", {"grant": "written", "document": ""}),
            ("time", {"expiry": "time"}),
            ("time", {"expiry": "time", "time": "2001-01-01T00:00"}),
            ("expiry", {"expiry": "0"}),
        ]:
            self.assert_refused(self.console.submit(self.user_page, "CreateUserKey", fields), field)
        self.assert_refused(self.console.post(self.user_page, "CreateUserKey", grant="administrator"))
        self.assertEqual(self.key_ids(), [taken])

    def test_the_console_refuses_what_the_service_accounts_of_mc_refuse(self) -> None:
        own = new_user(self.name, allow("iam:*"))
        limited = shown_key(self.console.submit(self.user_page, "CreateUserKey", expiry="1"))
        self.assert_refused(Visitor().post("/sign-in", "SignInWithKey", access_key=limited.key_id, secret_key=limited.secret), says="cannot sign in")
        on_user = f"arn:aws:iam::*:user/{self.name}"
        without_own_keys = Visitor(new_user(unique("n"), allow("iam:*", on_user)))
        without_reading = Visitor(new_user(unique("n"), allow("iam:*AccessKey*")))
        before = self.key_ids()
        for visitor in (without_own_keys, without_reading):
            self.assertEqual(visitor.get(self.user_page).dom.all(name="expiry"), [])
            self.assertEqual(visitor.post(self.user_page, "CreateUserKey", expiry="365").status, 403)
        self.assertEqual(self.key_ids(), before)
        shown_key(Visitor(own).submit("/access/keys", "CreateOwnKey", expiry="365"))

    def test_a_reader_sees_its_keys_and_is_offered_no_change(self) -> None:
        key = new_user(self.name, allow(["iam:Get*", "iam:List*"]))
        self.iam.create_group(GroupName=self.name)
        self.iam.add_user_to_group(GroupName=self.name, UserName=self.name)
        arn = self.iam.create_policy(PolicyName=self.name, PolicyDocument=policy(allow("s3:*")))["Policy"]["Arn"]
        reader = Visitor(key)
        self.assert_shows(reader.get("/access/keys"), key.key_id, "Never expires")
        lists = ["/access", "/access/groups", "/access/policies", "/access/keys"]
        for path in [*lists, self.user_page, link("/access/group", name=self.name), link("/access/policy", arn=arn)]:
            self.assertEqual(offers(self.assert_shows(reader.get(path))), set(), path)


class DisabledUsers(AccessCase):
    def test_a_user_cannot_disable_itself_and_a_group_can_disable_it(self) -> None:
        own = Visitor(new_user(self.name, allow("iam:*")))
        self.assertNotIn("DisableUser", offers(own.get(self.user_page)))
        self.assert_refused(own.post(self.user_page, "DisableUser"), says="signed in as")
        page = self.assert_done(self.console.submit(self.user_page, "DisableUser"))
        self.assertNotIn("minio-disabled", page.text)
        self.assertEqual(own.get("/access").path, "/sign-in")
        self.assertIn("minio-disabled", self.iam.list_user_policies(UserName=self.name)["PolicyNames"])
        self.assert_done(self.console.submit(self.user_page, "EnableUser"))
        self.assert_shows(self.console.get("/access", search=self.name), f"{self.name} Enabled")

        self.iam.create_group(GroupName=self.name)
        self.iam.add_user_to_group(GroupName=self.name, UserName=self.name)
        self.iam.put_group_policy(GroupName=self.name, PolicyName="minio-disabled", PolicyDocument=policy(deny("*", "*")))
        self.assert_shows(self.console.get("/access", search=self.name), f"{self.name} Disabled")
        self.assertIn(f"Its group {self.name}", self.console.get(self.user_page).text_of("disabled"))

    def test_the_hint_at_a_password_is_the_same_for_a_user_and_for_none(self) -> None:
        self.iam.create_user(UserName=self.name)
        self.iam.create_login_profile(UserName=self.name, Password=PASSWORD)
        pages = [Visitor().post("/sign-in", "SignInWithKey", access_key=name, secret_key=PASSWORD) for name in (self.name, "absent")]
        self.assertIn("sign in with your password", pages[0].links)
        self.assertEqual(pages[0].html.replace(self.name, "absent"), pages[1].html)


class Permissions(AccessCase):
    def test_policies_of_users_and_groups(self) -> None:
        self.iam.create_user(UserName=self.name)
        self.iam.create_group(GroupName=self.name)
        readonly = "arn:aws:iam::aws:policy/readonly"
        for kind in ("User", "Group"):
            word, holder = kind.lower(), {f"{kind}Name": self.name}
            path, attached = (
                link(f"/access/{word}", name=self.name),
                getattr(self.iam, f"list_attached_{word}_policies"),
            )
            self.assert_done(self.console.submit(path, f"Attach{kind}Policy", policy=readonly))
            self.assertEqual([it["PolicyArn"] for it in attached(**holder)["AttachedPolicies"]], [readonly])
            self.assert_done(self.console.submit(path, "detach-1"))
            self.assertEqual(attached(**holder)["AttachedPolicies"], [])
            self.assert_refused(self.console.submit(path, f"Attach{kind}Policy", policy=readonly + "x"), "policy")
            self.assert_refused(
                self.console.submit(path, f"Put{kind}Policy", policy="a", document="{"), "document", "line 1"
            )
            self.assert_done(self.console.submit(path, f"Put{kind}Policy", policy="a", document=policy(allow("s3:*"))))
            self.assert_refused(self.console.submit(path, f"Put{kind}Policy", policy="a"), "policy", "already has")
            page = self.console.submit(path, "edit-1", document=policy(allow("s3:GetObjekt")))
            self.assert_shows(self.assert_done(page), "the nearest is s3:GetObject")
            stored = getattr(self.iam, f"get_{word}_policy")(PolicyName="a", **holder)["PolicyDocument"]
            self.assertEqual(stored["Statement"], [allow("s3:GetObjekt")])
            self.assert_done(self.console.submit(path, "drop-1"))
            self.assert_refused(self.console.submit(path, f"Grant{kind}", grant="read"), "bucket")
            self.assert_done(self.console.submit(path, f"Grant{kind}", grant="read", bucket=self.bucket))
            self.assertEqual(
                getattr(self.iam, f"list_{word}_policies")(**holder)["PolicyNames"], [f"read-{self.bucket}"]
            )

    def test_a_group_gives_its_rights_until_it_is_deleted(self) -> None:
        s3, path = (client("s3", new_user(self.name)), link("/access/group", name=self.name))
        self.assert_done(self.console.submit("/access/groups", "CreateGroup", name=self.name))
        self.assert_refused(
            self.console.submit("/access/groups", "CreateGroup", name=self.name), "name", "already exists"
        )
        self.assert_done(self.console.submit(path, "GrantGroup", grant="read-all"))
        self.assert_refused(self.console.submit(path, "AddMember", user="missing"), "user")
        for page, join, leave, field in [
            (path, "AddMember", "RemoveMember", "user"),
            (self.user_page, "JoinGroup", "LeaveGroup", "group"),
        ]:
            self.assert_done(self.console.submit(page, join, {field: self.name}))
            s3.list_buckets()
            self.assert_done(self.console.submit(page, leave))
            self.assertEqual(self.iam.get_group(GroupName=self.name)["Users"], [])
        self.iam.add_user_to_group(GroupName=self.name, UserName=self.name)
        self.assert_done(self.console.submit(path, "DeleteGroup"))
        self.assert_gone(self.iam.get_group, GroupName=self.name)
        with self.refused(403, "AccessDenied"):
            s3.list_buckets()

    def test_a_managed_policy_is_edited_beyond_five_versions_restored_and_deleted(self) -> None:
        wrong = policy({**allow("s3:*"), "Effect": "Permit"})
        page = self.console.submit("/access/policies", "CreatePolicy", name=self.name, document=wrong)
        self.assertEqual(
            self.assert_refused(page, "document", "Statement[0]").values("CreatePolicy")["document"][0].strip(), wrong
        )
        path = self.assert_done(self.console.submit("/access/policies", "CreatePolicy", name=self.name)).url
        [arn] = [it["Arn"] for it in self.iam.list_policies(Scope="Local")["Policies"] if it["PolicyName"] == self.name]

        def versions() -> dict[str, bool]:
            return {
                it["VersionId"]: it["IsDefaultVersion"]
                for it in self.iam.list_policy_versions(PolicyArn=arn)["Versions"]
            }

        for number in range(2, 7):
            self.assert_done(
                self.console.submit(path, "EditPolicy", document=policy({"Sid": f"S{number}", **allow("s3:*")}))
            )
        self.assert_refused(self.console.submit(path, "EditPolicy", document=wrong), "document")
        self.assert_refused(self.console.submit(path, "EditPolicy", version="5"), says="has changed")
        self.assertEqual(versions(), {f"v{number}": number == 6 for number in range(2, 7)})
        self.assert_done(self.console.submit(path, "RestorePolicy"))
        self.assertTrue(versions()["v5"])
        self.iam.create_user(UserName=self.name)
        self.iam.attach_user_policy(UserName=self.name, PolicyArn=arn)
        self.assert_refused(self.console.post(path, "DeletePolicy"), says="in use")
        self.assertEqual(len(versions()), 5)
        self.iam.detach_user_policy(UserName=self.name, PolicyArn=arn)
        self.assert_done(self.console.submit(path, "DeletePolicy"))
        self.assert_gone(self.iam.get_policy, PolicyArn=arn)


class Explanations(AccessCase):
    def explain(self, visitor: Visitor, who: str, action: str, resource: str) -> Page:
        return self.assert_shows(visitor.get("/access/explain", who=who, action=action, resource=resource))

    def test_the_deciding_statement_is_shown_only_to_its_readers(self) -> None:
        arn = f"arn:aws:s3:::{self.bucket}"
        listing = {**allow("s3:ListBucket", arn), "Condition": {"StringLike": {"s3:prefix": "open/*"}}}
        user = Visitor(new_user(self.name, listing, {"Sid": "OwnSid", **allow("s3:GetObject", f"{arn}/*")}))
        self.s3.put_bucket_policy(
            Bucket=self.bucket, Policy=policy(deny("s3:GetObject", f"{arn}/shut/*", Sid="BucketSid", Principal="*"))
        )
        for action, key, verdict, cause in [
            ("s3:GetObject", "open/a", "Allowed", f"Statement 2 of the policy own of the user {self.name}"),
            ("s3:GetObject", "shut/a", "Denied", "BucketSid"),
            ("s3:PutObject", "open/a", "Denied", "none allows it"),
            ("s3:ListBucket", "open/", "Allowed", "Statement 1"),
            ("s3:ListBucket", "shut/", "Denied", "none allows it"),
        ]:
            for_root = self.explain(self.console, self.name, action, f"{self.bucket}/{key}")
            for_user = self.explain(user, "", action, f"{self.bucket}/{key}")
            self.assertEqual([page.text_of("verdict") for page in (for_root, for_user)], [verdict] * 2)
            self.assertIn(cause, for_root.text_of("answer"))
            self.assertNotRegex(for_user.html, "OwnSid|BucketSid|policy own")
        self.assertEqual(
            self.explain(user, "anonymous", "s3:GetObject", f"{self.bucket}/a").text_of("verdict"), "Denied"
        )

    def test_other_users_and_other_tenants_stay_unknown(self) -> None:
        user, stranger = Visitor(new_user(self.name)), Visitor(new_tenant(unique("t")))
        new_user(other := unique("n"))
        errors = [
            self.explain(user, who, "s3:GetObject", f"{self.bucket}/a").field_errors["who"]
            for who in (other, "missing")
        ]
        self.assertEqual(errors[0], errors[1])
        errors = [
            self.explain(stranger, "", "s3:GetObject", f"{name}/a").field_errors["resource"]
            for name in (self.bucket, "missing")
        ]
        self.assertEqual(errors[0], errors[1])
        self.assertIn("s3:GetObject", self.explain(user, "", "GetObjekt", "b/k").field_errors["action"])
        self.assertIn("s3:ListAllMyBuckets", self.explain(user, "", "s3:ListBuckets", "*").field_errors["action"])


if __name__ == "__main__":
    main()
