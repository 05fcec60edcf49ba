"""MinIO's dialect, `mc admin` with the real mc, and the mc of our image."""

import json
import subprocess
import time
import unittest
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from harness.cases import main
from harness.feeds import Webhook, client, wait_for
from harness.moves import BINARY, MINIO_ROOT, Store, allow, code_of, key, policy_file, undercroft


def fetch(url: str, method: str = "GET", body: bytes | None = None, **headers: str) -> Any:
    try:
        return urllib.request.urlopen(
            urllib.request.Request(url, body, {k.replace("_", "-"): v for k, v in headers.items()}, method=method)
        )
    except urllib.error.HTTPError as refusal:
        return refusal


def preflight(store: Store, origin: str) -> Any:
    return fetch(
        f"{store.url}/web/x",
        "OPTIONS",
        origin=origin,
        access_control_request_method="PUT",
        access_control_request_headers="x-a",
    )


def message_of(call: Any, **arguments: Any) -> str:
    try:
        call(**arguments)
    except Exception as error:  # noqa: BLE001
        return str(error)
    return "ok"


def differences(store: Store) -> dict[str, str]:
    """The answer to each request that only the dialect takes."""
    s3 = store.s3
    s3.create_bucket(Bucket="web")
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    s3.put_object_lock_configuration(
        Bucket="locked", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule}
    )
    public = allow("GetObject", "web/public/*", Principal="*")
    rules = [{"ID": "a", "Status": "Enabled", "Expiration": {"Days": 9}}]
    presigned = s3.generate_presigned_url("put_object", {"Bucket": "locked", "Key": "k", "ContentType": "a/b"})
    return {
        "public": message_of(s3.put_bucket_policy, Bucket="web", Policy=json.dumps({"Statement": [public]})),
        "grammar": message_of(
            s3.put_bucket_policy, Bucket="web", Policy=json.dumps({"ID": "x", "Statement": [public]})
        ),
        "acl": message_of(s3.put_object, Bucket="web", Key="private", Body=b"x", ACL="public-read"),
        "lifecycle": message_of(
            s3.put_bucket_lifecycle_configuration, Bucket="web", LifecycleConfiguration={"Rules": rules}
        ),
        "digest": fetch(presigned, "PUT", b"x", content_type="a/b").read().decode() or "ok",
        "cors": preflight(store, "https://app.example").read().decode() or "ok",
    }


class Dialect(unittest.TestCase):
    def test_without_it_each_refusal_names_it(self) -> None:
        with undercroft() as store:
            for name, answer in differences(store).items():
                self.assertIn("--dialect minio", answer, name)
            self.assertIn("--dialect minio", store.try_mc("quota", "set", "s/web", "--size", "1GiB").stderr)
        Path("taken/photos").mkdir(parents=True)
        for folder, user in (("taken", "plain"), ("fresh", "minio.admin")):
            settings = {"MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": "not-a-secret"}
            command = [BINARY, "server", folder, "--address=127.0.0.1:0", "--admin-listen=127.0.0.1:0"]
            done = subprocess.run(command, env=settings, capture_output=True, text=True, timeout=60, check=False)
            self.assertIn("--dialect minio", done.stderr)

    def test_with_it_minios_users_get_what_they_expect(self) -> None:
        hook = Webhook()
        Path("volume/early").mkdir(parents=True)
        Path("volume/.gitkeep").touch()
        settings = {"MINIO_API_CORS_ALLOW_ORIGIN": "https://*.example", "MINIO_DEFAULT_BUCKETS": "shown:download"}
        settings |= {
            f"MINIO_NOTIFY_WEBHOOK_{name}_APP": it
            for name, it in {"ENABLE": "on", "ENDPOINT": hook.url, "AUTH_TOKEN": "Bearer t"}.items()
        }
        with undercroft("--dialect=minio", root=MINIO_ROOT, volume="volume", **settings) as store:
            s3 = store.s3
            self.assertEqual([it["Name"] for it in s3.list_buckets()["Buckets"]], ["early", "shown"])
            Path("volume/late").mkdir()
            wait_for(lambda: code_of(s3.head_bucket, Bucket="late") == "ok", "the folder's bucket")
            self.assertEqual(set(differences(store).values()), {"ok"})
            self.assertEqual([fetch(f"{store.url}/{path}").status for path in ("web/private", "shown")], [403, 200])
            self.assertEqual(preflight(store, "https://app.example").headers["access-control-allow-headers"], "x-a")
            self.assertEqual(preflight(store, "https://app.invalid").status, 403)
            store.mc("event add s/web arn:minio:sqs::APP:webhook")
            s3.put_object(Bucket="web", Key="public/a", Body=b"x")
            self.assertEqual(wait_for(lambda: hook.requests, "the event")[0][0]["authorization"], "Bearer t")
            self.assertIn(
                "etag",
                fetch(f"{store.url}/web/public/a", origin="https://a.example").headers["access-control-expose-headers"],
            )
            store.mc("admin user add s app not-a-secret")
            store.mc("admin policy create s web", policy_file(allow("*", "web/*")))
            store.mc("admin policy attach s web --user app")
            self.assertEqual(
                [it["Name"] for it in store.as_key(key("app")).s3.list_buckets()["Buckets"]], ["shown", "web"]
            )
            sts = client("sts", store.url, key("app"))
            self.assertEqual(
                code_of(sts.assume_role, RoleArn="arn:aws:iam::123456789012:role/any", RoleSessionName="xx"), "ok"
            )


class Admin(unittest.TestCase):
    store: Store

    @classmethod
    def setUpClass(cls) -> None:
        cls.store = cls.enterClassContext(undercroft("--dialect=minio"))
        cls.store.s3.create_bucket(Bucket="data")
        cls.store.s3.put_object(Bucket="data", Key="k", Body=b"x", Metadata={"my-key": "v"}, Tagging="a=b")

    def reads(self, name: str, secret: str = "not-a-secret") -> str:
        return code_of(client("s3", self.store.url, key(name, secret)).get_object, Bucket="data", Key="k")

    def admin(self, line: str) -> Any:
        return json.loads(self.store.mc(f"admin {line} --json").splitlines()[0])

    def test_users_groups_and_policies(self) -> None:
        mc = self.store.mc
        for line, reads in [
            ("user add s a.b@c not-a-secret", "AccessDenied"),
            ("group add s staff a.b@c", "AccessDenied"),
            ("policy attach s readonly --group staff", "ok"),
            ("policy attach s readonly --group staff", "ok"),
            ("group disable s staff", "AccessDenied"),
            ("group enable s staff", "ok"),
            ("user disable s a.b@c", "AccessDenied"),
            ("user enable s a.b@c", "ok"),
        ]:
            mc(f"admin {line}")
            self.assertEqual(self.reads("a.b@c"), reads, line)
        user = self.store.as_key(key("a.b@c"))
        self.assertEqual(
            code_of(user.s3.list_objects_v2, Bucket="data"), "AccessDenied", "MinIO's readonly lists nothing"
        )
        for line in (
            "user add s other not-a-secret",
            "policy attach s consoleAdmin --user a.b@c",
            "user ls s",
            "service restart s --json",
        ):
            self.assertNotEqual(user.try_mc("admin", *line.split()).returncode, 0, line)
        self.assertEqual(self.admin("user info s a.b@c")["memberOf"], [{"name": "staff", "policies": ["readonly"]}])
        self.assertEqual(
            self.admin("policy entities s --policy readonly")["result"]["policyMappings"][0]["groups"], ["staff"]
        )
        self.assertIn("a.b@c", mc("admin user ls s"))
        for actions in ("PutObject", "GetObject"):
            mc("admin policy create s own", policy_file(allow(actions, "data/*")))
        self.assertIn("s3:GetObject", mc("admin policy info s own"))
        self.assertLessEqual({"own", "readwrite", "consoleAdmin"}, set(mc("admin policy ls s").split()))
        for line in (
            "policy detach s readonly --group staff",
            "policy rm s own",
            "user rm s a.b@c",
            "group rm s staff",
        ):
            mc(f"admin {line}")
        self.assertEqual(
            (self.reads("a.b@c"), self.store.try_mc("admin", "user", "info", "s", "a.b@c").returncode),
            ("InvalidAccessKeyId", 1),
        )

    def test_only_a_policy_from_minio_lets_writers_tag_and_readers_see_missing_keys(self) -> None:
        store = self.store
        store.s3.create_bucket(Bucket="wider")
        store.s3.put_object(Bucket="wider", Key="in/source", Tagging="a=b")
        document = policy_file(allow("GetObject PutObject", "wider/in/*"))
        for name in ("moved", "native"):
            store.mc(f"admin user add s {name} not-a-secret")
        store.mc("admin policy create s wider", document)
        store.mc("admin policy attach s wider --user moved")
        iam = client("iam", store.url)
        iam.put_user_policy(UserName="native", PolicyName="own", PolicyDocument=Path(document).read_text())

        def answers(name: str) -> list[str]:
            s3 = store.as_key(key(name)).s3
            return [
                code_of(s3.put_object, Bucket="wider", Key="in/new", Tagging="a=b"),
                code_of(s3.copy_object, Bucket="wider", Key="in/copy", CopySource="wider/in/source"),
                code_of(s3.get_object, Bucket="wider", Key="in/absent"),
                code_of(s3.get_object, Bucket="wider", Key="absent"),
                code_of(s3.put_object_tagging, Bucket="wider", Key="in/source", Tagging={"TagSet": []}),
                code_of(s3.get_object_tagging, Bucket="wider", Key="in/source"),
                code_of(s3.list_objects_v2, Bucket="wider", Prefix="in/"),
            ]

        # These are MinIO's answers.
        self.assertEqual(answers("moved"), ["ok", "ok", "NoSuchKey", *["AccessDenied"] * 4])
        self.assertEqual(store.s3.get_object_tagging(Bucket="wider", Key="in/copy")["TagSet"][0]["Value"], "b")
        self.assertEqual(answers("native"), ["AccessDenied"] * 7)

    def test_metadata_returns_in_utf_8_and_reaches_a_webhook_through_wildcards(self) -> None:
        store = self.store
        hook = Webhook()
        store.mc("mb s/hooked")
        store.mc(f"admin config set s notify_webhook:meta endpoint={hook.url}")
        store.mc("event add s/hooked arn:minio:sqs::meta:webhook --event put --prefix u/*/in/ --suffix *.json")
        store.s3.put_object(Bucket="hooked", Key="u/1/out/a.json")
        attributes = "my-key=Grüße;Content-Disposition=inline ü"
        store.mc("pipe s/hooked/u/1/in/a.json --attr", attributes, stdin="{}")
        store.s3.put_object(Bucket="hooked", Key="u/2/in/a.json")
        wait_for(lambda: len(hook.requests) >= 2, "the events")
        sent = {it["s3"]["object"]["key"]: it["s3"]["object"]["userMetadata"] for it in hook.records()}
        headers = {"X-Amz-Meta-My-Key": "Grüße", "content-disposition": "inline ü", "content-type": "application/json"}
        plain = {"content-type": "binary/octet-stream"}
        self.assertEqual(sent, {"u%2F1%2Fin%2Fa.json": headers, "u%2F2%2Fin%2Fa.json": plain})
        shown = json.loads(store.mc("stat s/hooked/u/1/in/a.json --json"))
        self.assertEqual(shown["metadata"]["X-Amz-Meta-My-Key"], "Grüße")

    def test_stat_counts_a_bucket_for_callers_who_may_list_it(self) -> None:
        store = self.store
        store.mc("mb --with-versioning s/counted")
        for name, body in (("a", b"123"), ("a", b"45"), ("b", b"6")):
            store.s3.put_object(Bucket="counted", Key=name, Body=body)
        store.mc("admin user add s counter not-a-secret")
        store.mc("admin policy create s count", policy_file(allow("ListBucket", "counted")))
        store.mc("admin policy attach s count --user counter")
        user = store.as_key(key("counter"))

        def figures(caller: Store) -> list[int]:
            usage = json.loads(caller.mc("stat s/counted --json"))["Usage"]
            return [usage["size"], usage["objectsCount"], usage["versionsCount"]]

        self.assertEqual([figures(store), figures(user)], [[6, 2, 3]] * 2)
        deny = {"Statement": [allow("ListBucketVersions", "counted", effect="Deny")]}
        client("iam", store.url).put_user_policy(UserName="counter", PolicyName="no", PolicyDocument=json.dumps(deny))
        self.assertEqual(figures(user), [0, 0, 0])

    def test_a_key_never_sheds_its_policy_or_its_expiry(self) -> None:
        mc, narrow = self.store.mc, policy_file(allow("ListBucket", "data"), {"Effect": "Allow", "Action": ["admin:*"]})
        mc("admin user add s boss not-a-secret")
        mc("admin policy attach s consoleAdmin --user boss")
        self.store.as_key(key("boss")).mc(
            f"admin user svcacct add s boss --access-key small --secret-key not-a-secret --policy {narrow}"
        )
        mc("admin user svcacct edit s small --name renamed")
        self.assertEqual((self.reads("boss"), self.reads("small")), ("ok", "AccessDenied"))
        self.assertEqual(self.admin("user svcacct info s small")["parentUser"], "boss")
        self.assertIn("small", mc("admin user svcacct ls s boss") and mc("admin accesskey ls s"))
        small, sts = self.store.as_key(key("small")), client("sts", self.store.url, key("small"))
        self.assertEqual(code_of(client("iam", self.store.url, key("small")).create_access_key), "AccessDenied")
        everything = json.dumps({"Statement": [allow("*", "*")]})
        for issued in (
            sts.get_session_token(),
            sts.assume_role(RoleArn="arn:xxx:xxx:xxx:xxxx", RoleSessionName="xx", Policy=everything),
        ):
            it = issued["Credentials"]
            session = client("s3", self.store.url, key(it["AccessKeyId"], it["SecretAccessKey"]))
            session._request_signer._credentials.token = it["SessionToken"]
            self.assertEqual(
                [code_of(session.list_objects_v2, Bucket="data"), code_of(session.get_object, Bucket="data", Key="k")],
                ["ok", "AccessDenied"],
            )
        self.assertNotIn("My-Key", self.listing(small), "the permission to list shows no metadata")
        # mc refuses a time that has passed.
        soon = lambda: time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3))  # noqa: E731
        wait_for(
            lambda: (
                self.store.try_mc("admin", "user", "svcacct", "edit", "s", "small", "--expiry", soon()).returncode == 0
            ),
            "mc",
        )
        wait_for(lambda: code_of(small.s3.list_objects_v2, Bucket="data") == "AccessDenied", "the expiry")
        mc("admin user svcacct rm s small")
        self.assertEqual(self.reads("small"), "InvalidAccessKeyId")

    def listing(self, store: Store) -> str:
        s3, bodies = client("s3", store.url, store.root), []
        s3.meta.events.register(
            "before-sign.s3.*", lambda request, **_: setattr(request, "url", request.url + "&metadata=true")
        )
        s3.meta.events.register("after-call.s3.*", lambda http_response, **_: bodies.append(http_response.text))
        s3.list_objects_v2(Bucket="data")
        return str(bodies[0])

    def test_listings_have_metadata_and_a_forced_deletion_stops_at_a_lock(self) -> None:
        self.assertRegex(self.listing(self.store), "<X-Amz-Meta-My-Key>v<.*<UserTags>a=b<")
        s3 = client("s3", self.store.url)
        s3.meta.events.register(
            "before-sign.s3.*",
            lambda request, **_: (
                request.headers.add_header("x-minio-force-delete", "true") if request.method == "DELETE" else None
            ),
        )
        for bucket in ("forced", "guarded"):
            s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "guarded")
            s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
            for name in ("p", "p/a", "p/a", "pq"):
                s3.put_object(Bucket=bucket, Key=name, Body=b"x")
        s3.delete_object(Bucket="forced", Key="p/")
        self.assertEqual([it["Key"] for it in s3.list_object_versions(Bucket="forced")["Versions"]], ["pq"])
        self.assertEqual(
            [code_of(s3.delete_bucket, Bucket=it) for it in ("forced", "guarded")], ["ok", "InvalidBucketState"]
        )
        self.assertEqual(len(s3.list_object_versions(Bucket="guarded")["Versions"]), 4)

    def test_info_quotas_webhooks_and_what_is_not_built(self) -> None:
        mc, hook = self.store.mc, Webhook()
        self.assertIn("1 drive online", mc("admin info s"))
        mc("mb s/small")
        mc("quota set s/small --size 1KiB")
        self.assertIn("1.0 KiB", mc("quota info s/small"))
        self.assertNotEqual(code_of(self.store.s3.put_object, Bucket="small", Key="k", Body=b"x" * 2000), "ok")
        mc("quota clear s/small")
        mc(f"admin config set s notify_webhook:app endpoint={hook.url} queue_limit=10", "auth_token=Bearer t")
        mc("admin service restart s --json")
        mc("event add s/small arn:minio:sqs::app:webhook --event put")
        self.store.s3.put_object(Bucket="small", Key="k", Body=b"x" * 2000)
        self.assertEqual(wait_for(lambda: hook.requests, "the event")[0][0]["authorization"], "Bearer t")
        self.assertIn("notify_webhook:app", mc("admin config get s notify_webhook"))
        for line, command in (
            ("admin replicate info s", "replicate"),
            ("admin config set s api requests_max=1", "config"),
            ("admin trace s", "trace"),
            ("admin scanner status s --json", "status"),
            ("admin cluster iam export s --json", "export"),
            ("admin cluster bucket export s --json", "export"),
        ):
            done = self.store.try_mc(*line.split())
            self.assertEqual(done.returncode, 1, line)
            self.assertIn(f"undercroft {command}", done.stdout + done.stderr)

    def test_key_create_takes_a_chosen_key(self) -> None:
        self.store.ask("user create chooser --policy readwrite")
        self.store.ask("key create --user chooser --id app.prod --secret-file -", stdin="my own secret\r\n")
        self.assertEqual(self.reads("app.prod", "my own secret"), "ok")
        self.assertRaisesRegex(
            AssertionError,
            "is taken",
            self.store.ask,
            "key create --root --id app.prod --secret-file -",
            "another secret",
        )

    def test_our_mc_does_what_init_scripts_do(self) -> None:
        store = self.store
        Path("seed/sub").mkdir(parents=True)
        Path("seed/sub/a.html").write_text("<p>")
        for line, code in [
            (f"alias set other {store.url} {store.root.key_id} {store.root.secret}", 0),
            (f"alias set other {store.url} {store.root.key_id} wrong-secret", 1),
            ("ls s/init", 1),
            ("mb s/init", 0),
            ("mb s/init", 1),
            ("mb --ignore-existing s/init", 0),
            ("version enable s/init", 0),
            ("anonymous set download s/init/sub", 0),
            ("cp --recursive seed/ s/init", 0),
            ("stat s/init/sub/a.html", 0),
            ("admin user info s made", 1),
            ("admin user add s made not-a-secret -q", 0),
            ("admin policy attach s readwrite --user=made", 0),
            ("admin policy attach s readwrite --user=made", 0),
            ("admin user svcacct add s made --access-key made2 --secret-key not-a-secret", 0),
            ("mb --unknown s/never", 1),
            ("mirror seed s/init", 1),
        ]:
            done = store.try_mc(*line.split(), program=BINARY)
            self.assertEqual(done.returncode, code, done)
        self.assertEqual(
            (self.reads("made2"), store.s3.get_bucket_versioning(Bucket="init")["Status"]), ("ok", "Enabled")
        )
        self.assertEqual(fetch(f"{store.url}/init/sub/a.html").headers["content-type"], "text/html")
        store.mc("rm -r --force s/init", program=BINARY)
        self.assertEqual(store.mc("ls s/init", program=BINARY), "")
        store.mc("rb --force s/init", program=BINARY)

    def test_our_mc_uploads_its_standard_input(self) -> None:
        store = self.store
        store.mc("mb s/piped", program=BINARY)
        two_parts = "".join(f"{number:015}\n" for number in range(2 << 20))
        for text, parts in [("", ""), ("short", ""), (two_parts, '2"'), (two_parts + "rest", '3"')]:
            store.mc("pipe s/piped/a.html", stdin=text, program=BINARY)
            got = store.s3.get_object(Bucket="piped", Key="a.html")
            self.assertTrue(got["Body"].read().decode() == text, len(text))
            self.assertEqual((got["ContentType"], got["ETag"].partition("-")[2]), ("text/html", parts))
        for line in ("pipe s/piped", "pipe s/absent/key", "pipe --tags=a=b s/piped/key", "pipe"):
            self.assertEqual(store.try_mc(*line.split(), stdin="x", program=BINARY).returncode, 1, line)

    def test_our_mc_does_what_charts_and_old_scripts_do(self) -> None:
        store = self.store
        store.mc("--insecure mb s/chart", program=BINARY)
        store.mc("--insecure admin user add s", stdin="piped\na secret\r\n", program=BINARY)
        store.mc("admin policy set s readonly user=piped", program=BINARY)
        self.assertEqual(self.reads("piped", "a secret"), "ok")
        store.s3.put_object(Bucket="chart", Key="a b+ü", Body=b"shared")
        url = store.mc("share download --expire 1h30m", "s/chart/a b+ü", program=BINARY).split("Share: ")[1].strip()
        self.assertIn("X-Amz-Expires=5400&", url)
        self.assertEqual((fetch(url).read(), fetch(url.split("?")[0]).status), (b"shared", 403))
        store.mc("policy set download s/chart", program=BINARY)
        self.assertEqual(fetch(url.split("?")[0]).status, 200)
        store.mc("mb -p local", program=BINARY)
        for line in ("mb mistyped/bucket", "mb s", "share download s/chart/absent", "admin user add s lone"):
            self.assertEqual(store.try_mc(*line.split(), program=BINARY).returncode, 1, line)
        self.assertEqual([Path(it).is_dir() for it in ("local", "mistyped", "s")], [True, False, False])


class Formats(unittest.TestCase):
    def test_chosen_keys_and_imports_wait_for_format_3(self) -> None:
        with undercroft("--speaks=2") as store:
            self.assertIn("upgrade finalize", store.try_mc("admin", "user", "add", "s", "early", "not-a-secret").stderr)
            self.assertEqual(store.ask("user list"), [])


if __name__ == "__main__":
    main()
