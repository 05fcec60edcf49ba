"""A bucket's deliveries, access and logs. The server needs `--allow-outbound=127.0.0.1` and an audit file."""

import json
import urllib.parse
from typing import Any

from harness.console.chromium import Tab, launch
from harness.console.harness import ENDPOINT, ROOT, ConsoleCase, Visitor, admin, allow, client, link, main, new_tenant, new_user, unique, wait_for
from playwright.sync_api import Browser, expect
from suites.console.failures import break_deliveries, receiver
from suites.console.tour import inspect


class Guards(ConsoleCase):
    def test_a_tenant_sees_its_failures_and_none_of_the_operators_addresses(self) -> None:
        owner, bucket = new_tenant(unique("tenant")), unique("failing")
        break_deliveries(bucket, owner)
        console, path = Visitor(owner), f"/buckets/{bucket}/settings"
        wait_for(lambda: console.get(path).text.count("Last error") == 2, "both failures")
        page = console.get(path)
        for words in ("target offsite on another Undercroft site", "Failing", "Backlog: 1 change.", "answered 403"):
            self.assertIn(words, page.text_of("replication"))
        for words in ("webhook indexer", "Failing", "Backlog: 1 change.", "The target answered 4"):
            self.assertIn(words, page.text_of("events"))
        for secret in (urllib.parse.urlsplit(ENDPOINT).netloc, "secret-path", "-copy", "private-name", "whsec_"):
            self.assertNotIn(secret, page.html)
        self.assert_shows(console.get("/buckets"), "Replication failing", "Events failing")

        lister = Visitor(new_user("lister", allow("s3:ListAllMyBuckets"), root=owner))
        for seen in (lister.get("/buckets"), lister.get(path)):
            self.assertNotIn("failing", seen.text.replace(bucket, "").lower())
        root = client("sts").get_caller_identity()["Account"]
        shared = allow("s3:Get*", f"arn:aws:s3:::{bucket}") | {"Principal": {"AWS": root}}
        client("s3", owner).put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": shared}))
        self.assertNotIn("Backlog", self.console.get(path).text)

    def test_a_typo_creates_no_target_and_replaces_none(self) -> None:
        owner, bucket = new_tenant(unique("tenant")), unique("typo")
        s3, sns, path = client("s3", owner), client("sns", owner), f"/buckets/{bucket}/settings"
        s3.create_bucket(Bucket=bucket)
        hook = self.enterContext(receiver())
        arn = sns.create_topic(Name="hook", Attributes={"push-endpoint": hook.url})["TopicArn"]
        user = Visitor(new_user("typist", allow(["s3:*", "sqs:CreateQueue"]), root=owner))
        self.assert_refused(user.submit(path, "AddEventRule", kind="queue", target="hook"), "target", "queue hook does not exist")
        self.assertNotIn("QueueUrls", client("sqs", owner).list_queues())
        self.assert_refused(Visitor(owner).submit(path, "CreateWebhook", name="hook", url=ENDPOINT), "name", "exists")
        self.assertTrue(hook.url.startswith(sns.get_topic_attributes(TopicArn=arn)["Attributes"]["push-endpoint"]))

        hook.status = 503
        page = user.submit(path, "AddEventRule", kind="topic", target="hook")
        self.assert_shows(page, "the test event was not delivered", "answered 503")
        self.assertNotIn(urllib.parse.urlsplit(hook.url).netloc, page.html)
        page = self.console.submit("/cluster/events", "AddEventTarget", name=unique("dead"), url=hook.url)
        self.assert_shows(page, "test event was not delivered", "503", "whsec_")

    def test_a_new_webhook_needs_a_free_name_and_gets_no_request(self) -> None:
        owner = new_tenant(unique("tenant"))
        bucket = unique("hooks")
        client("s3", owner).create_bucket(Bucket=bucket)
        path = f"/buckets/{bucket}/settings"
        sns = client("sns", owner)
        hook = self.enterContext(receiver())
        arn = sns.create_topic(Name="taken", Attributes={"push-endpoint": hook.url})["TopicArn"]
        before = sns.get_topic_attributes(TopicArn=arn)["Attributes"]
        rights = ["s3:*", "sns:CreateTopic", "sns:SetTopicAttributes"]
        blind = Visitor(new_user("blind", allow(rights), root=owner))
        self.assertNotIn("New webhook", blind.get(path).text)
        self.assert_refused(blind.post(path, "CreateWebhook", name="taken", url=ENDPOINT), says="sns:ListTopics")
        reader = Visitor(new_user("reader", allow([*rights, "sns:GetTopicAttributes"]), root=owner))
        self.assert_refused(reader.submit(path, "CreateWebhook", name="taken", url=ENDPOINT), "name", "exists")
        self.assertEqual(sns.get_topic_attributes(TopicArn=arn)["Attributes"], before)
        self.assert_shows(reader.submit(path, "CreateWebhook", name="free", url=hook.url), "was created", "whsec_")
        self.assertEqual(hook.bodies, [])

    def test_rules_whose_targets_are_gone_are_deleted_together(self) -> None:
        sqs = client("sqs")
        bucket = unique("orphans")
        self.s3.create_bucket(Bucket=bucket)
        path = f"/buckets/{bucket}/settings"
        urls = [sqs.create_queue(QueueName=f"{bucket}-{name}")["QueueUrl"] for name in ("gone", "lost", "kept")]
        for number, name in enumerate(("gone", "gone", "lost", "kept")):
            self.assert_done(self.console.submit(path, "AddEventRule", target=f"queue:{bucket}-{name}", prefix=f"{number}/"))
        for url in urls[:2]:
            sqs.delete_queue(QueueUrl=url)

        def queues() -> list[str]:
            rules = self.s3.get_bucket_notification_configuration(Bucket=bucket)["QueueConfigurations"]
            return [rule["QueueArn"].rpartition("-")[2] for rule in rules]

        self.assert_refused(self.console.submit(path, "AddEventRule", target=f"queue:{bucket}-kept", prefix="4/"), says="Delete that rule first")
        page = self.assert_refused(self.console.submit(path, "DeleteEventRule"), says="does not exist")
        self.assertTrue(page.form("DeleteEventRule").all(name="with_missing"))
        self.assertEqual(queues(), ["gone", "gone", "lost", "kept"])
        self.assert_done(self.console.post(path, "DeleteEventRule", page.values("DeleteEventRule"), with_missing="on"))
        self.assertEqual(queues(), ["kept"])

    def test_the_form_of_a_target_shows_its_limits_and_keeps_the_rules(self) -> None:
        site = new_tenant(unique("site"))
        bucket = unique("aaa-first")
        self.s3.create_bucket(Bucket=bucket)
        path = "/cluster/replication"
        key = {"access_key_id": site.key_id, "secret_access_key": site.secret}
        added = admin("POST", f"/v1/replication/{bucket}", {"url": f"{ENDPOINT}/{bucket}-copy", "prefix": "p/", **key})
        self.addCleanup(admin, "DELETE", f"/v1/replication/{bucket}")
        stored = self.s3.get_bucket_replication(Bucket=bucket)["ReplicationConfiguration"]

        def set_rules(status: str, *filters: dict[str, Any]) -> dict[str, list[str]]:
            """boto3 cannot ask for deletions, so these rules send none. Returns the form."""
            base = stored["Rules"][0] | {"Status": status, "DeleteMarkerReplication": {"Status": "Disabled"}}
            rules = [base | {"ID": f"rule{number}", "Priority": number, "Filter": it} for number, it in enumerate(filters)]
            self.s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=stored | {"Rules": rules})
            return self.console.get(path).values("ChangeReplication")

        for status in ("Disabled", "Enabled"):
            form = set_rules(status, {"Prefix": "p/a/"})
            self.assertEqual((form["bucket"], form["prefix"], form["region"]), ([bucket], ["p/"], [added["region"]]))
            self.assertFalse(form.get("keeps_deleted"))
        tagged = {"And": {"Prefix": "p/b/", "Tags": [{"Key": "k", "Value": "v"}]}}
        self.assertNotIn("prefix", set_rules("Enabled", {"Prefix": "p/a/"}, tagged))
        self.assert_shows(self.console.get(path), "filters by tag", "the tenant can change that")
        self.assert_refused(self.console.post(path, "ChangeReplication", form, prefix="p"), says="several prefixes")
        self.assert_done(self.console.submit(path, "ChangeReplication", keeps_deleted="on"))
        rules = self.s3.get_bucket_replication(Bucket=bucket)["ReplicationConfiguration"]["Rules"]
        self.assertEqual([rule["Filter"] for rule in rules], [{"Prefix": "p/a/"}, tagged])
        [target] = [it for it in admin("GET", "/v1/replication") if it["bucket"] == bucket]
        self.assertEqual(target["limits"], {"keeps_deleted": True, "prefix": "p/"})

    def test_only_an_operator_gets_a_list_of_kms_keys(self) -> None:
        name = unique("key")
        admin("POST", f"/v1/kms/keys/{name}", {})
        path = f"/buckets/{self.bucket}/settings"
        self.assertTrue(self.console.get(path).form("SetBucketEncryption").all("option", value=name))
        self.assertNotIn(name, Visitor(new_user(unique("user"), allow("s3:*"))).get(path).html)

    def test_who_has_access_pages_through_long_policies(self) -> None:
        owner = new_tenant(unique("tenant"))
        bucket = unique("long")
        s3 = client("s3", owner)
        s3.create_bucket(Bucket=bucket)
        stars = allow("s3:PutObject", f"arn:aws:s3:::{bucket}/{'a*' * 17}")
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": stars | {"Effect": "Deny", "Principal": "*"}}))
        iam = client("iam", owner)
        document = json.dumps({"Version": "2012-10-17", "Statement": [allow("s3:*")] * 100})
        arn = iam.create_policy(PolicyName="long", PolicyDocument=document)["Policy"]["Arn"]
        names = [f"Group{number:02}" for number in range(12)]
        for name in names:
            iam.create_group(GroupName=name)
            iam.attach_group_policy(GroupName=name, PolicyArn=arn)
        new_user("starry", stars, root=owner)
        console = Visitor(owner)
        first = self.assert_shows(console.get(f"/buckets/{bucket}/permissions"), "too many wildcards to summarise", "may be incomplete")
        pages = [first, console.get(first.links["Next groups"].partition("#")[0])]
        self.assertEqual([it.text for page in pages for it in page.dom.all(id="groups")[0].all("strong")], names)

    def test_a_reader_is_offered_no_change(self) -> None:
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.s3.put_bucket_tagging(Bucket=self.bucket, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        path = f"/buckets/{self.bucket}/settings"
        page = self.assert_done(self.console.submit(path, "SaveLifecycleRule", prefix="tmp/", expire_days="9", enabled=[]))
        titles = [it.text for it in page.dom.all(id="lifecycle")[0].all("strong")]
        self.assertEqual(titles, ["Objects whose keys begin with “tmp/”"])
        reader = Visitor(new_user(unique("reader"), allow(["s3:Get*", "s3:List*"])))
        for page in (reader.get("/buckets"), reader.get(path)):
            self.assertEqual({it["value"] for it in page.dom.all(name="_action")}, {"SignOut"})
            self.assertEqual([it.text for it in page.dom.all("button") if it["data-open"]], [])
        self.assertEqual({it["href"][1:] for it in page.dom.all("a") if it["href"][0] == "#"} - {"main"}, {it["id"] for it in page.dom.all("section")})

    def test_who_has_access_needs_the_right_to_read_the_policies(self) -> None:
        owner, bucket = new_tenant(unique("tenant")), unique("shared")
        iam, arn, path = client("iam", owner), f"arn:aws:s3:::{bucket}", f"/buckets/{bucket}/permissions"
        client("s3", owner).create_bucket(Bucket=bucket)
        office = {"Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}}
        new_user("ann", allow("s3:PutObject", f"{arn}/in/*") | office, root=owner)
        new_user("elsewhere", allow("s3:*", f"{arn}-other/*"), root=owner)
        lister = new_user("lister", allow(["iam:List*"]), root=owner)
        iam.create_group(GroupName="auditors")
        iam.add_user_to_group(GroupName="auditors", UserName="elsewhere")
        managed = iam.create_policy(PolicyName="reads", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": allow("s3:GetObject")}))
        iam.attach_group_policy(GroupName="auditors", PolicyArn=managed["Policy"]["Arn"])
        page = Visitor(owner).get(path)
        for words in ("Checked 3 users: 1 has", "ann Allows write; only the keys in/*", "depends on aws:SourceIp"):
            self.assertIn(words, page.text_of("users"))
        self.assertIn("auditors Members: elsewhere. Allows read.", page.text_of("groups"))
        page = self.assert_shows(Visitor(lister).get(path), "may be incomplete", "do not let you see")
        self.assertNotIn("Allows", page.text)

    def test_an_operator_reads_the_audit_log(self) -> None:
        name = unique("intruder")
        with self.assertRaises(self.s3.exceptions.ClientError):
            client("s3", new_user(name)).delete_bucket(Bucket=self.bucket)
        wait_for(lambda: "s3:DeleteBucket denied" in self.console.get("/cluster/audit", search=name).text, "the entry")
        self.assertIn("audit.jsonl", self.console.get("/cluster/audit").text_of("audit-settings"))

    def test_a_malformed_quota_creates_no_bucket(self) -> None:
        name = unique("quota")
        self.assert_refused(self.console.submit("/buckets", "CreateBucket", name=name, quota="5"), "quota")
        self.assertEqual(Visitor(new_user(name, allow("s3:*"))).post("/buckets", "CreateBucket", name=name, quota="5 GB").status, 403)
        self.assertNotIn(name, [it["Name"] for it in self.s3.list_buckets()["Buckets"]])


class Journeys(ConsoleCase):
    browser: Browser

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.browser = cls.enterClassContext(launch())

    def setUp(self) -> None:
        super().setUp()
        self.tab = Tab(self.browser)
        self.addCleanup(self.tab.context.close)
        self.addCleanup(lambda: self.assertEqual(self.tab.faults, []))
        self.tab.sign_in(ROOT)

    def send(self, opener: str, submit: str, **fields: str) -> None:
        self.tab.button(opener).click()
        for name, value in fields.items():
            field = self.tab.page.locator(f"dialog[open] [name='{name}']")
            if field.evaluate("field => field.tagName") == "SELECT":
                field.select_option(label=value)
            else:
                field.fill(value)
        self.tab.follow(self.tab.button(submit))

    def test_a_lifecycle_rule_says_what_it_deletes_before_it_is_active(self) -> None:
        tab = self.tab
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        tab.go(f"/buckets/{self.bucket}/settings")
        self.send("Add rule for the lifecycle", "Add rule", old_kept="2", move_days="30", **{"class": "GLACIER"})
        review = tab.page.get_by_role("dialog").get_by_role("alert")
        expect(review).to_be_in_viewport()
        for words in ("Delete old versions of any age, but keep the newest 2", "no cold drive", "until you restore them"):
            expect(review).to_contain_text(words)
        self.assertEqual(inspect(tab, "dialog[open]"), [])

        # The consent covers only the rule that the page has described.
        tab.field("old_kept").fill("1")
        tab.follow(tab.button("Activate the rule"))
        expect(review).to_contain_text("keep the newest 1")
        with self.assertRaisesRegex(self.s3.exceptions.ClientError, "NoSuchLifecycleConfiguration"):
            self.s3.get_bucket_lifecycle_configuration(Bucket=self.bucket)
        tab.follow(tab.button("Activate the rule"))
        [rule] = self.s3.get_bucket_lifecycle_configuration(Bucket=self.bucket)["Rules"]
        self.assertEqual(rule["NoncurrentVersionExpiration"], {"NewerNoncurrentVersions": 1})

    def test_an_archived_object_says_how_to_restore_it(self) -> None:
        tab = self.tab
        self.s3.put_object(Bucket=self.bucket, Key="old notes.txt", Body=b"text", StorageClass="GLACIER")
        self.assertEqual(tab.go(link(f"/buckets/{self.bucket}/object", key="old notes.txt")), 200)
        expect(tab.page.locator("#preview")).to_contain_text(f"restore-object --bucket {self.bucket} '--key=old notes.txt'")
        expect(tab.link("Download")).to_have_count(0)
        self.assertEqual(inspect(tab), [])
        self.s3.restore_object(Bucket=self.bucket, Key="old notes.txt", RestoreRequest={"Days": 7})
        wait_for(lambda: "false" in self.s3.head_object(Bucket=self.bucket, Key="old notes.txt")["Restore"], "the restore")
        tab.page.reload()
        expect(tab.page.locator("#preview")).to_have_text("text")
        actions = tab.page.locator(".page-head > .actions > *")
        expect(actions.first).to_have_text("Download")
        expect(actions.last).to_have_text("Delete")

    def test_a_restore_asks_before_it_replaces_an_unversioned_object(self) -> None:
        tab = self.tab
        for status in ("Enabled", "Suspended"):
            self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": status})
            self.s3.put_object(Bucket=self.bucket, Key="a", Body=status.encode())
        tab.go(link(f"/buckets/{self.bucket}/object", key="a"))
        tab.page.get_by_role("button", name="Restore version").click()
        expect(tab.page.get_by_role("dialog")).to_contain_text("That version cannot be restored")
        self.assertEqual(self.s3.get_object(Bucket=self.bucket, Key="a")["Body"].read(), b"Suspended")
        tab.follow(tab.button("Restore"))
        self.assertEqual(self.s3.get_object(Bucket=self.bucket, Key="a")["Body"].read(), b"Enabled")

    def test_a_new_bucket_gets_a_quota_events_encryption_and_a_log(self) -> None:
        tab, name, hook = self.tab, unique("new"), self.enterContext(receiver())
        self.send("Create bucket", "Create", name=name, quota="2 GB")
        self.assertEqual(admin("GET", link("/v1/quotas", bucket=name))[0]["size"]["limit"], 2 * 10**9)
        tab.follow(tab.link("Settings"))
        self.send("New webhook", "Create webhook", name=name, url=hook.url)
        self.assertEqual(hook.bodies, [])
        tab.follow(tab.link("Back to the rules"))
        self.send("New queue", "Create queue", name=name)
        self.send("Add rule for events", "Add rule", target=f"Webhook or NATS: {name}", suffix=".jpg")
        self.assertEqual([body["Event"] for body in hook.bodies], ["s3:TestEvent"])
        self.send("Add rule for events", "Add rule", target=f"Queue: {name}", suffix=".png")
        rules = self.s3.get_bucket_notification_configuration(Bucket=name)
        self.assertEqual([len(rules[kind]) for kind in ("TopicConfigurations", "QueueConfigurations")], [1, 1])

        self.send("Turn on the access log", "Save", target=self.bucket)
        self.assertEqual(self.s3.get_bucket_logging(Bucket=name)["LoggingEnabled"], {"TargetBucket": self.bucket, "TargetPrefix": f"{name}/"})
        [grant] = json.loads(self.s3.get_bucket_policy(Bucket=self.bucket)["Policy"])["Statement"]
        self.assertEqual((grant["Principal"], grant["Resource"]), ({"Service": "logging.s3.amazonaws.com"}, f"arn:aws:s3:::{self.bucket}/{name}/*"))
        tab.button("Change the encryption").click()
        tab.page.get_by_label("A named key").check()
        tab.follow(tab.button("Save"))
        self.assertEqual(self.s3.put_object(Bucket=name, Key="a.jpg", Body=b"x")["ServerSideEncryption"], "aws:kms")
        wait_for(lambda: "Records" in hook.bodies[-1], "the event")
        tab.follow(tab.page.locator("#events").get_by_role("link", name=name))
        self.assertEqual(tab.path, "/queues/queue")

    def test_replication_is_set_up_and_edited_without_retyping(self) -> None:
        tab, name, site = self.tab, unique("source"), new_tenant(unique("site"))
        self.s3.create_bucket(Bucket=name)
        tab.go(f"/buckets/{name}/settings")
        tab.follow(tab.link("Set up replication"))
        tab.wear("narrow")
        self.send("Replicate a bucket", "Replicate", url=f"{ENDPOINT}/{name}-copy", key_id=site.key_id, secret="wrong")
        expect(tab.button("Replicate")).to_be_in_viewport()
        tab.field("secret").fill(site.secret)
        tab.follow(tab.button("Replicate"))

        def rule() -> tuple[str, bool, int | None]:
            [stored] = self.s3.get_bucket_replication(Bucket=name)["ReplicationConfiguration"]["Rules"]
            [target] = [it for it in admin("GET", "/v1/replication") if it["bucket"] == name]
            return stored["Filter"]["Prefix"], target["keeps_deleted"], target["bandwidth"]

        self.assertEqual(rule(), ("", True, None))
        edit = f"Edit {name} to {name}-copy"
        self.send(edit, "Save", prefix="docs/", bandwidth="1234567 B")
        self.assertEqual(rule(), ("docs/", True, 1234567))
        tab.button(edit).click()
        tab.field("keeps_deleted").uncheck()
        expect(tab.page.get_by_role("dialog").get_by_text("the copy is not a backup")).to_be_visible()
        tab.follow(tab.button("Save"))
        self.assertEqual(rule(), ("docs/", False, 1234567))


if __name__ == "__main__":
    main()
