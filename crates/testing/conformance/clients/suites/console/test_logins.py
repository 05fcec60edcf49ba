"""Signing in with a key or a password, the end of a login, and operators."""

import json
import os
import shlex
import subprocess

from harness.console.harness import ROOT, ConsoleCase, Identity, Page, Visitor, admin, allow, client, main, new_tenant, new_user, unique

FIRST, SECOND = "first password", "zweites Paßwort "


def with_password(visitor: Visitor, user: str, password: str, **more: str) -> Page:
    return visitor.post("/sign-in?with=password", "SignInWithPassword", user=user, password=password, **more)


def is_in(visitor: Visitor) -> bool:
    return visitor.get("/account").path == "/account"


def user_with_password(root: Identity = ROOT, is_temporary: bool = False) -> str:
    name = unique("user")
    client("iam", root).create_user(UserName=name)
    client("iam", root).create_login_profile(UserName=name, Password=FIRST, PasswordResetRequired=is_temporary)
    return name


class Keys(ConsoleCase):
    def test_signing_in_leads_to_the_page_that_was_asked_for(self) -> None:
        visitor = Visitor()
        self.assertEqual(visitor.get("/").path, "/sign-in")
        page = visitor.submit("/account", "SignInWithKey", access_key=ROOT.key_id, secret_key=ROOT.secret)
        self.assert_shows(page, "Your account", ROOT.key_id)
        self.assertEqual(visitor.get("/").path, "/buckets")
        self.assertNotIn(ROOT.secret, str(visitor.cookies))

    def test_wrong_keys_get_one_answer(self) -> None:
        for key in (ROOT.key_id, "UCUNKNOWN"):
            page = Visitor().submit("/sign-in", "SignInWithKey", access_key=key, secret_key="not the secret")
            self.assert_refused(page, says="The access key or the secret key is wrong.")
            self.assertEqual(page.values("SignInWithKey")["access_key"], [key])
            self.assertNotIn("not the secret", page.html)

    def test_a_login_ends_with_its_key(self) -> None:
        name = unique("user")
        key, iam = new_user(name), client("iam")
        visitor = Visitor(key)
        for status in ("Inactive", "Active"):
            iam.update_access_key(UserName=name, AccessKeyId=key.key_id, Status=status)
            self.assertFalse(is_in(visitor))
        visitor = Visitor(key)
        iam.delete_access_key(UserName=name, AccessKeyId=key.key_id)
        self.assertFalse(is_in(visitor))

    def test_a_cookie_must_be_whole_single_and_not_signed_out(self) -> None:
        visitor, copy = Visitor(ROOT), Visitor()
        [(name, value)] = visitor.cookies.items()
        for cookie, status in [(value, 200), (value.rsplit(".", 1)[0] + ".", 303), (f"{value}; {name}={value}", 303)]:
            self.assertEqual(copy.request("GET", "/account", headers={"Cookie": f"{name}={cookie}"}, follow=False).status, status)
        copy.cookies[name] = value
        self.assert_done(visitor.post("/account", "SignOut"))
        self.assertEqual((visitor.cookies, is_in(copy), is_in(self.console)), ({}, False, True))


class Passwords(ConsoleCase):
    def test_login_profiles_as_on_aws(self) -> None:
        name, iam = user_with_password(), client("iam")
        with self.assertRaises(iam.exceptions.EntityAlreadyExistsException):
            iam.create_login_profile(UserName=name, Password=FIRST)
        with self.assertRaises(iam.exceptions.PasswordPolicyViolationException):
            iam.update_login_profile(UserName=name, Password="short")
        with self.assertRaises(iam.exceptions.DeleteConflictException):
            iam.delete_user(UserName=name)
        visitor = Visitor()
        with_password(visitor, name, FIRST)
        iam.update_login_profile(UserName=name, PasswordResetRequired=True)
        self.assertTrue(iam.get_login_profile(UserName=name)["LoginProfile"]["PasswordResetRequired"])
        self.assertTrue(is_in(visitor))
        iam.delete_login_profile(UserName=name)
        self.assertFalse(is_in(visitor))
        with self.assertRaises(iam.exceptions.NoSuchEntityException):
            iam.get_login_profile(UserName=name)
        iam.delete_user(UserName=name)

    def test_a_user_signs_in_to_its_own_tenant(self) -> None:
        tenant = unique("tenant")
        name, visitor = user_with_password(new_tenant(tenant)), Visitor()
        for user, password, where in [(name, FIRST, ""), (name, SECOND, tenant), ("absent", FIRST, tenant), (name, FIRST, "absent")]:
            self.assert_refused(with_password(visitor, user, password, tenant=where), says="The tenant, user name or password is wrong.")
        with_password(visitor, name, FIRST, tenant=tenant)
        self.assert_shows(visitor.get("/account"), name, tenant)

    def test_a_change_ends_the_other_logins(self) -> None:
        name, visitor, other = user_with_password(), Visitor(), Visitor()
        with_password(visitor, name, FIRST)
        with_password(other, name, FIRST)
        fields = {"password": FIRST, "new_password": SECOND, "repeated": SECOND}
        for field in fields:
            self.assert_refused(visitor.submit("/account", "ChangePassword", fields | {field: "wrong"}), field)
        self.assert_done(visitor.submit("/account", "ChangePassword", fields))
        self.assertEqual((is_in(visitor), is_in(other)), (True, False))
        self.assertEqual(with_password(other, name, SECOND).path, "/buckets")

    def test_only_a_deny_forbids_a_change(self) -> None:
        name, iam = unique("user"), client("iam")
        own = client("iam", new_user(name))
        iam.create_login_profile(UserName=name, Password=FIRST)
        own.change_password(OldPassword=FIRST, NewPassword=SECOND)
        deny = {"Version": "2012-10-17", "Statement": [allow("iam:ChangePassword") | {"Effect": "Deny"}]}
        iam.put_user_policy(UserName=name, PolicyName="deny", PolicyDocument=json.dumps(deny))
        with self.assertRaisesRegex(own.exceptions.ClientError, "not authorized"):
            own.change_password(OldPassword=SECOND, NewPassword=FIRST)
        iam.delete_user_policy(UserName=name, PolicyName="deny")
        boundary = iam.create_policy(PolicyName=name, PolicyDocument=json.dumps(deny))["Policy"]["Arn"]
        iam.put_user_permissions_boundary(UserName=name, PermissionsBoundary=boundary)
        visitor = Visitor()
        with_password(visitor, name, SECOND)
        self.assertEqual(visitor.post("/account", "ChangePassword", password=SECOND, new_password=FIRST, repeated=FIRST).status, 403)

    def test_a_temporary_password_must_be_replaced(self) -> None:
        name, visitor = user_with_password(is_temporary=True), Visitor()
        self.assertIn("new_password", with_password(visitor, name, FIRST).values("SignInWithPassword"))
        self.assert_refused(with_password(visitor, name, FIRST, new_password=FIRST, repeated=FIRST), "new_password")
        self.assertFalse(is_in(visitor))
        self.assertEqual(with_password(visitor, name, FIRST, new_password=SECOND, repeated=SECOND).path, "/buckets")
        self.assert_refused(with_password(Visitor(), name, FIRST), says="is wrong")


class Operators(ConsoleCase):
    def test_an_operator_is_checked_at_each_request_and_ends_with_its_user(self) -> None:
        name = unique("user")
        visitor, operator = Visitor(new_user(name, allow("*"))), {"kind": "user", "name": name}
        self.assert_shows(visitor.get("/account"), "undercroft operator add")
        for path, status in [("/v1/operators", 200), ("/v1/operators/remove", 403), ("/v1/operators", 200)]:
            admin("POST", path, operator)
            self.assertEqual(visitor.get("/cluster").status, status)
        admin("DELETE", f"/v1/users/{name}", {"forced": True})
        self.assertEqual(visitor.get("/cluster").path, "/sign-in")
        self.assertEqual(Visitor(new_user(name, allow("*"))).get("/cluster").status, 403)
        self.assertNotIn(name, json.dumps(admin("GET", "/v1/operators")))

    def test_the_command_on_the_refused_page_works_when_pasted(self) -> None:
        visitor = Visitor(new_user(unique("user")))
        [command] = visitor.get("/cluster").dom.all("pre")
        program, *arguments = shlex.split(command.text)
        self.assertEqual(program, "undercroft")
        subprocess.run([os.environ["UC_BINARY"], *arguments, "--dir", os.environ["UC_DATA"]], check=True, capture_output=True)
        self.assertEqual(visitor.get("/cluster").status, 200)

    def test_the_root_of_another_tenant_is_none(self) -> None:
        self.assertEqual(Visitor(new_tenant(unique("tenant"))).get("/cluster").status, 403)


if __name__ == "__main__":
    main()
