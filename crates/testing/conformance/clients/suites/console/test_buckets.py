"""The list of buckets, and each form of a bucket's settings."""

import json
from typing import Any

from botocore.exceptions import ClientError
from harness.console.harness import ENDPOINT, ConsoleCase, Page, Visitor, admin, allow, client, exchange, link, main, new_tenant, new_user, unique


def names(page: Page) -> list[str]:
    return [a.text for body in page.dom.all("tbody") for a in body.all("a") if a.text]


def forms(page: Page, action: str) -> list[str]:
    """The ids of the action's forms, in the page's order."""
    return [form.values()["_form"][0] for form in page.dom.all("form") if form.all(name="_action", value=action)]


class BucketList(ConsoleCase):
    def test_a_new_tenant_begins_then_searches_sorts_and_pages(self) -> None:
        root, start = new_tenant(unique("tenant")), unique("many")
        console, s3 = Visitor(root), client("s3", root)
        self.assert_shows(console.get("/buckets"), "No buckets yet", "aws s3 mb")
        buckets = [f"{start}-{number:02}" for number in range(52)]
        for bucket in buckets:
            s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=buckets[51], Key="a", Body=b"x" * 2048)
        first = console.get("/buckets")
        self.assertEqual(names(first) + names(console.get(first.links["Next"])), buckets)
        self.assertEqual(names(console.get("/buckets", search=f"{start[1:].upper()}-5")), buckets[50:])
        self.assertEqual(names(self.assert_shows(console.get("/buckets", sort="size"), "2.0 KiB"))[0], buckets[51])

    def test_create(self) -> None:
        versioned, locked = unique("versioned"), unique("locked")
        self.assert_done(self.console.submit("/buckets", "CreateBucket", name=versioned, versioning="on"))
        self.assertEqual(self.s3.get_bucket_versioning(Bucket=versioned)["Status"], "Enabled")
        self.assert_done(self.console.submit("/buckets", "CreateBucket", name=locked, lock="on"))
        self.assertEqual(self.s3.get_object_lock_configuration(Bucket=locked)["ObjectLockConfiguration"], {"ObjectLockEnabled": "Enabled"})
        refused = self.assert_refused(self.console.submit("/buckets", "CreateBucket", name="No/<b>"), "name", "lowercase")
        self.assertEqual(refused.values("CreateBucket")["name"], ["No/<b>"])
        self.assert_refused(self.console.submit("/buckets", "CreateBucket", name=locked), "name", "already")

    def test_a_user_sees_exactly_the_buckets_of_its_policies(self) -> None:
        user, whole, home, denied = (unique(name) for name in ("user", "whole", "home", "denied"))
        for bucket in (whole, home, denied):
            self.s3.create_bucket(Bucket=bucket)
        own_folder = {"Condition": {"StringLike": {"s3:prefix": "${aws:username}/*"}}}
        statements = [
            allow("s3:ListBucket", *(f"arn:aws:s3:::{name}" for name in (whole, denied, unique("missing")))),
            {**allow("s3:*", f"arn:aws:s3:::{denied}"), "Effect": "Deny"},
            {**allow("s3:ListBucket", f"arn:aws:s3:::{home}"), **own_folder},
            allow("s3:GetObject", f"arn:aws:s3:::{home}/${{aws:username}}/*"),
        ]
        console = Visitor(new_user(user, *statements))
        self.assertEqual(names(console.get("/buckets")), [f"{home}/{user}/", whole])
        self.assertEqual(console.get("/buckets", open=f"s3://{whole}/a/").path, f"/buckets/{whole}")
        page = self.assert_shows(console.get(f"/buckets/{whole}/settings"), "do not let you see whether this bucket is public")
        self.assertEqual(forms(page, "SaveLifecycleRule"), [])
        self.assertEqual(console.post(page.path, "EnableVersioning").status, 403)


class BucketSettings(ConsoleCase):
    def setUp(self) -> None:
        super().setUp()
        self.name = unique("settings")
        self.s3.create_bucket(Bucket=self.name)
        self.path = f"/buckets/{self.name}/settings"

    def done(self, form: str, /, **fields: str | list[str]) -> Page:
        return self.assert_done(self.console.submit(self.path, form, fields))

    def refused(self, form: str, field: str | None, /, **fields: str | list[str]) -> Page:
        return self.assert_refused(self.console.submit(self.path, form, fields), field)

    def read(self, setting: str) -> Any:
        """`None` if the bucket lacks the setting."""
        try:
            return getattr(self.s3, f"get_{setting}")(Bucket=self.name)
        except ClientError as error:
            self.assertEqual(error.response["ResponseMetadata"]["HTTPStatusCode"], 404)
            return None

    def anonymous(self, key: str) -> int:
        self.s3.put_object(Bucket=self.name, Key=key, Body=b"x")
        return exchange("GET", f"{ENDPOINT}/{self.name}/{key}", {}).status

    def test_versioning_and_lock(self) -> None:
        for form, status in (("EnableVersioning", "Enabled"), ("SuspendVersioning", "Suspended"), ("EnableVersioning", "Enabled")):
            self.done(form)
            self.assertEqual(self.read("bucket_versioning")["Status"], status)
        self.refused("SetObjectLock", "period", mode="GOVERNANCE", period="101", unit="Years")
        self.assertIsNone(self.read("object_lock_configuration"))
        self.assert_shows(self.done("SetObjectLock", mode="GOVERNANCE", period="2", unit="Years"), "locked for 2 years")
        self.assertEqual(self.read("object_lock_configuration")["ObjectLockConfiguration"]["Rule"], {"DefaultRetention": {"Mode": "GOVERNANCE", "Years": 2}})
        self.done("SetObjectLock", mode="none")
        self.assertNotIn("Rule", self.read("object_lock_configuration")["ObjectLockConfiguration"])
        self.assert_refused(self.console.submit(self.path, "SuspendVersioning"))

    def test_lifecycle_forms_keep_what_they_do_not_show(self) -> None:
        rich = {
            "ID": "rich",
            "Status": "Enabled",
            "Filter": {"And": {"Prefix": " a&\r\n", "Tags": [{"Key": "k", "Value": "v"}], "ObjectSizeGreaterThan": 5}},
            "Transitions": [{"Days": 30, "StorageClass": "STANDARD_IA"}, {"Days": 90, "StorageClass": "GLACIER"}],
            "NoncurrentVersionTransitions": [{"NoncurrentDays": 40, "StorageClass": "GLACIER"}],
        }
        minimum = {"TransitionDefaultMinimumObjectSize": "varies_by_storage_class"}
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.name, LifecycleConfiguration={"Rules": [rich]}, **minimum)

        def save_reviewed(form: str, **fields: str) -> Page:
            review = self.assert_refused(self.console.submit(self.path, form, **fields), says="It is not saved yet")
            return self.console.post(self.path, "SaveLifecycleRule", review.values(form))

        page = self.assert_done(save_reviewed("SaveLifecycleRule", name="tmp", prefix="tmp/", expire_days="7", abort_days="1"))
        self.assert_shows(page, "Delete 7 days after the upload.", "tagged k=v", "parts that the form lacks")
        added = {"ID": "tmp", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 7}}
        added_rule = {**added, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}}
        edit = forms(page, "SaveLifecycleRule")[0]
        self.assert_refused(save_reviewed(edit, expire_days="60"), "expire_days")
        self.assert_done(save_reviewed(edit, expire_days="365"))
        stored = self.read("bucket_lifecycle_configuration")
        self.assertEqual(stored["Rules"], [{**rich, "Expiration": {"Days": 365}}, added_rule])
        self.assertEqual(stored | minimum, stored)
        self.assert_refused(self.console.post(self.path, "DeleteLifecycleRule", seen=page.values(edit)["seen"]), says="has changed")
        self.refused("SaveLifecycleRule", "name", name="tmp", expire_days="1")
        self.refused("SaveLifecycleRule", "expire_days", expire_days="0")
        self.refused("SaveLifecycleRule", "class", move_days="30")
        self.done("DeleteLifecycleRule")
        self.assertEqual(self.read("bucket_lifecycle_configuration")["Rules"], [added_rule])
        self.done("DeleteLifecycleRule")
        self.assertIsNone(self.read("bucket_lifecycle_configuration"))

    def test_public_reading_comes_and_goes(self) -> None:
        deny = {**allow("s3:DeleteObject", f"arn:aws:s3:::{self.name}/keep/*"), "Effect": "Deny", "Principal": "*"}
        self.assert_shows(self.done("SaveBucketPolicy", policy=json.dumps({"Version": "2012-10-17", "Statement": deny})), "Private")
        self.refused("AllowPublicRead", "prefix", prefix="a/*")
        self.done("AllowPublicRead", prefix="a/")
        self.assert_shows(self.done("AllowPublicRead", prefix="b/"), "This bucket is public")
        self.assertEqual([self.anonymous(key) for key in ("a/1", "b/1", "c/1")], [200, 200, 403])
        self.done("EndPublicRead")
        self.assertEqual([self.anonymous(key) for key in ("a/1", "b/1")], [403, 200])
        self.assert_shows(self.done("SetPublicAccessBlock", RestrictPublicBuckets="on"), "Private", "block restricts it")
        self.assertEqual(self.anonymous("b/1"), 403)
        self.done("MakeBucketPrivate")
        self.assertEqual(json.loads(self.read("bucket_policy")["Policy"])["Statement"], [deny])
        self.assertEqual(list(self.read("public_access_block")["PublicAccessBlockConfiguration"].values()), [True] * 4)

    def test_a_public_acl_is_named(self) -> None:
        self.s3.delete_public_access_block(Bucket=self.name)
        self.s3.delete_bucket_ownership_controls(Bucket=self.name)
        self.assert_shows(self.console.get(self.path), "can make that object public")
        self.s3.put_bucket_acl(Bucket=self.name, ACL="public-read")
        self.assert_shows(self.console.get(self.path), "This bucket is public", "Its ACL")

    def test_a_refused_policy_leaves_the_block_on(self) -> None:
        reads = allow(["s3:Get*", "s3:PutBucketPublicAccessBlock"])
        console = Visitor(new_user(unique("user"), reads))
        self.assertEqual(console.post(self.path, "AllowPublicRead").status, 403)
        self.assertEqual(list(self.read("public_access_block")["PublicAccessBlockConfiguration"].values()), [True] * 4)

    def test_the_policy_editor_replaces_no_unseen_change(self) -> None:
        stale = self.refused("SaveBucketPolicy", "policy", policy="{").values("SaveBucketPolicy")
        deny = {**allow("s3:DeleteObject", f"arn:aws:s3:::{self.name}/*"), "Effect": "Deny", "Principal": "*"}
        self.s3.put_bucket_policy(Bucket=self.name, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        told = self.assert_refused(self.console.post(self.path, "SaveBucketPolicy", stale, policy=""), says="has changed")
        self.assertIsNotNone(self.read("bucket_policy"))
        self.assert_done(self.console.post(self.path, "SaveBucketPolicy", told.values("SaveBucketPolicy")))
        self.assertIsNone(self.read("bucket_policy"))

    def test_cors(self) -> None:
        named = {"ID": "app", "AllowedOrigins": ["https://a.example"], "AllowedMethods": ["PUT"]}
        self.s3.put_bucket_cors(Bucket=self.name, CORSConfiguration={"CORSRules": [named]})
        self.refused("SaveCorsRule", "methods", origins="*", methods=[])
        self.refused("SaveCorsRule", "origins", origins="*.*")
        page = self.done("SaveCorsRule", origins="https://b.example/, https://c.example")
        self.done(forms(page, "SaveCorsRule")[0], methods=["GET", "PUT"])
        first, second = self.read("bucket_cors")["CORSRules"]
        self.assertEqual((first, second["AllowedOrigins"]), ({**named, "AllowedMethods": ["GET", "PUT"]}, ["https://b.example", "https://c.example"]))
        self.done("DeleteCorsRule")
        self.done("DeleteCorsRule")
        self.assertIsNone(self.read("bucket_cors"))

    def test_tags(self) -> None:
        for key, value in (("team", "a"), ("cost", ""), ("team", "Bücher")):
            self.done("SetBucketTag", key=key, value=value)
        self.assertEqual(self.read("bucket_tagging")["TagSet"], [{"Key": "cost", "Value": ""}, {"Key": "team", "Value": "Bücher"}])
        self.refused("SetBucketTag", "key", key="<b>")
        self.refused("SetBucketTag", "value", key="b", value="<b>")
        self.done("DeleteBucketTag")
        self.done("DeleteBucketTag")
        self.assertIsNone(self.read("bucket_tagging"))

    def test_only_an_operator_sets_the_quota_that_all_see(self) -> None:
        self.refused("SetBucketQuota", "size", size="5")
        self.refused("SetBucketQuota", "objects", objects="many")
        self.done("SetBucketQuota", size="1234567 B")
        self.done("SetBucketQuota", objects="4")
        (quota,) = admin("GET", link("/v1/quotas", bucket=self.name))
        self.assertEqual((quota["size"]["limit"], quota["objects"]["limit"]), (1234567, 4))
        self.s3.put_object(Bucket=self.name, Key="a", Body=b"x")
        user = Visitor(new_user(unique("user"), allow(["s3:*", "ce:*"])))
        self.assertEqual(forms(self.assert_shows(user.get(self.path), "25 % of 4 objects"), "SetBucketQuota"), [])
        self.assertEqual(user.post(self.path, "SetBucketQuota").status, 403)
        self.done("SetBucketQuota", size="", objects="")
        self.assertEqual(admin("GET", link("/v1/quotas", bucket=self.name)), [])

    def test_delete(self) -> None:
        self.s3.put_object(Bucket=self.name, Key="a", Body=b"x")
        self.assertIn("not empty", self.refused("DeleteBucket", None).failure)
        self.s3.delete_object(Bucket=self.name, Key="a")
        self.assertNotIn(self.name, names(self.done("DeleteBucket")))
        self.assertEqual(self.console.get(self.path).status, 404)

    def test_the_access_log_is_good_only_with_its_own_grant(self) -> None:
        logs, refusal = unique("logs"), "does not allow the log service"
        self.s3.create_bucket(Bucket=logs)
        self.assert_done(self.console.post(self.path, "EnableAccessLog", target=logs, prefix="a/", grant="on"))
        page = self.console.get(self.path).body.decode()
        self.assertFalse(refusal in page or "cannot tell whether the records" in page)
        blind = Visitor(new_user(unique("user"), allow("s3:*", f"arn:aws:s3:::{self.name}")))
        self.assert_shows(blind.get(self.path), "cannot tell whether the records")
        for bucket, prefix in ((self.bucket, "a/"), (self.name, "b/")):
            self.s3.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": logs, "TargetPrefix": prefix}})
            self.assert_shows(self.console.get(f"/buckets/{bucket}/settings"), refusal)

    def test_a_prefix_that_matches_nothing_is_refused(self) -> None:
        page = f"/buckets/{self.bucket}/settings"
        self.assert_refused(self.console.post(page, "AllowPublicRead", prefix="/public/"), "prefix")
        for prefix in ("/logs/", "logs/*"):
            self.assert_refused(self.console.post(page, "SaveLifecycleRule", prefix=prefix, expire_days="1"), says="a star")


if __name__ == "__main__":
    main()
