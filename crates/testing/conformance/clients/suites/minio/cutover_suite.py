"""The guide for leaving MinIO, and what later runs do to the identities and settings of the target."""

import json
import re
import shutil
import signal
import unittest
import urllib.parse
from pathlib import Path
from typing import Any

from harness.cases import main
from harness.feeds import client, wait_for
from harness.identity_export import archive
from harness.moves import MINIO_ROOT, Store, allow, code_of, key, minio, mirror, named, report_of, start_mirror, undercroft
from harness.sigv4 import Identity, Request, Response, Wire

GUIDE = Path(__file__).resolve().parents[6] / "docs/start/from-minio.md"
SECRET = "not-a-secret"
USER = {"secretKey": SECRET, "status": "enabled"}


def policy(*statements: Any) -> Any:
    return {"Version": "2012-10-17", "Statement": list(statements)}


def readers(*names: str) -> dict[str, Any]:
    return {"users": dict.fromkeys(names, USER), "user_mappings": {name: {"policy": "readonly"} for name in names}}


def ask(store: Store, signer: Identity, method: str, target: str, body: bytes = b"") -> Response:
    path, _, query = target.partition("?")
    host = store.url.removeprefix("http://")
    request = Request(method, path, urllib.parse.parse_qsl(query), {}, body, host=host)
    with Wire(host) as wire:
        return wire.ask(request.sign(signer))


def admin(store: Store, method: str, target: str, body: bytes = b"") -> Any:
    reply = ask(store, store.root, method, f"/minio/admin/v3/{target}", body)
    assert reply.status < 300, reply
    return json.loads(reply.body or "null")


def reads(store: Store, name: str, secret: str = SECRET, path: str = "/app/k") -> bool:
    status = ask(store, key(name, secret), "GET", path).status
    assert status in (200, 403), status
    return status == 200


def fill(store: Store, *names: str) -> None:
    store.s3.create_bucket(Bucket="app")
    for name in names:
        store.s3.put_object(Bucket="app", Key=name, Body=b"x")


def expire_after(store: Store, days: int) -> None:
    rule = {"ID": "r", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": days}}
    store.s3.put_bucket_lifecycle_configuration(Bucket="app", LifecycleConfiguration={"Rules": [rule]})


def expiry(store: Store) -> int:
    return int(store.s3.get_bucket_lifecycle_configuration(Bucket="app")["Rules"][0]["Expiration"]["Days"])


def guide_command(flag: str) -> list[str]:
    lines = re.findall(r"^undercroft mirror (old new[^#\n]*)", GUIDE.read_text(), re.MULTILINE)
    return next(line.split() for line in lines if flag in line)


class CutOver(unittest.TestCase):
    def follow_the_guide(self, old: Store, new: Store) -> None:
        words = guide_command("--watch")
        self.assertIn("--max-delete", words)
        child = start_mirror(*words, "--interval=200ms", old=old, new=new)
        wait_for(lambda: code_of(new.s3.head_object, Bucket="app", Key="gone") == "ok", "the copy")
        old.s3.delete_object(Bucket="app", Key="gone")
        child.send_signal(signal.SIGINT)
        report = report_of(child)
        self.assertEqual(report["exit_code"], 0, report)
        self.assertIn("description", named(report, "note")["key ofroot"])
        mirror(*guide_command("--verify"), old=old, new=new)
        self.assertEqual([it["Key"] for it in new.s3.list_objects_v2(Bucket="app")["Contents"]], ["k"])
        self.assertEqual(expiry(new), 30)
        self.assertEqual(code_of(new.s3.get_bucket_tagging, Bucket="app"), "NoSuchTagSet")

    def keep_unreadable_settings(self, old: Store, new: Store) -> None:
        mirror("old/app", "new", "--delete", code=3, old=old.as_key(key("lister")), new=new)
        self.assertEqual(code_of(new.s3.get_bucket_policy, Bucket="app"), "ok")
        self.assertEqual(expiry(new), 30)

    def keep_changes(self, old: Store, new: Store) -> None:
        new.mc("admin user add s rotated another-secret")
        admin(new, "PUT", "set-user-status?accessKey=paused&status=disabled")
        admin(new, "DELETE", "remove-user?accessKey=removed")
        admin(old, "PUT", "set-user-status?accessKey=follows&status=disabled")
        expire_after(new, 3650)
        new.s3.delete_bucket_policy(Bucket="app")
        kept = named(mirror("old", "new", code=1, old=old, new=new), "differs")
        self.assertEqual(sorted(kept), ["app", "user paused", "user removed", "user rotated"])
        self.assertEqual([name for name in ("rotated", "paused", "removed", "follows") if reads(new, name)], [])
        self.assertTrue(reads(new, "rotated", "another-secret"))
        self.assertEqual(expiry(new), 3650)
        self.assertEqual(code_of(new.s3.get_bucket_policy, Bucket="app"), "NoSuchBucketPolicy")

    def discard_changes(self, old: Store, new: Store) -> None:
        admin(old, "DELETE", "delete-service-account?accessKey=ofroot")
        admin(old, "DELETE", "remove-user?accessKey=lister")
        report = mirror("old", "new", "--delete", code=1, old=old, new=new)
        self.assertEqual(sorted(named(report, "differs")), ["key ofroot", "user lister"])
        self.assertLessEqual({"app", "user paused", "user removed", "user rotated"}, set(named(report, "note")))
        self.assertTrue(all(reads(new, name) for name in ("rotated", "paused", "removed")))
        self.assertEqual(expiry(new), 30)

    def follow_only_later_drives(self, old: Store, new: Store) -> None:
        kept = named(mirror("./backup", "new", code=1, new=new), "differs")
        self.assertIn("last import is later", kept["user follows"])
        self.assertFalse(reads(new, "follows"))
        admin(old, "PUT", "set-user-status?accessKey=follows&status=enabled")
        mirror("./drive", "new", code=1, new=new)
        self.assertTrue(reads(new, "follows"))

    def continue_after_a_kill(self, old: Store, new: Store) -> None:
        with start_mirror("old/app", "new/second", "--watch", old=old, new=new) as child:
            wait_for(lambda: code_of(new.s3.head_object, Bucket="second", Key="k") == "ok", "the copy")
            child.kill()
        old.s3.delete_bucket_policy(Bucket="app")
        mirror("old/app", "new/second", old=old, new=new)
        self.assertEqual(code_of(new.s3.get_bucket_lifecycle_configuration, Bucket="second"), "ok")
        self.assertEqual(code_of(new.s3.get_bucket_tagging, Bucket="second"), "NoSuchTagSet")

    def test_the_guide_moves_a_store_and_only_delete_undoes_later_changes(self) -> None:
        with minio("drive") as old, undercroft() as new:
            fill(old, "gone", "k")
            expire_after(old, 30)
            old.s3.put_bucket_policy(Bucket="app", Policy=json.dumps(policy(allow("GetObject", "app/public/*", Principal="*"))))
            files = readers("rotated", "paused", "removed", "follows", "lister")
            files["policies"] = {"list": policy(allow("ListBucket ListBucketVersions GetObject", "*"))}
            files["user_mappings"]["lister"] = {"policy": "list"}
            admin(old, "PUT", "import-iam", archive(**files))
            old.mc(f"admin user svcacct add s {MINIO_ROOT.key_id} --access-key ofroot --secret-key {SECRET} --description backups")
            # MinIO's other files come and go while it runs.
            for part in ("app", ".minio.sys/config/iam", ".minio.sys/pool.bin", ".minio.sys/buckets/app/.metadata.bin"):
                shutil.copytree(f"drive/{part}", f"backup/{part}")
            shutil.copy("drive/.minio.sys/format.json", "backup/.minio.sys")
            self.follow_the_guide(old, new)
            self.keep_unreadable_settings(old, new)
            self.keep_changes(old, new)
            self.discard_changes(old, new)
            self.follow_only_later_drives(old, new)
            self.continue_after_a_kill(old, new)


class Imports(unittest.TestCase):
    def continue_an_import_of_0_3(self, new: Store) -> None:
        """That version left users without marks, as `mc admin user add` does. Its mirror sends no mode."""
        new.mc(f"admin user add s stayed {SECRET}")
        admin(new, "PUT", "set-user-or-group-policy?policyName=readonly&userOrGroup=stayed&isGroup=false")
        for later in ([], ["joined"]):
            result = admin(new, "PUT", "import-iam-v2?dry-run=false", archive(**readers("stayed", "removed", *later)))
            self.assertEqual([it["name"] for it in result["failed"]["users"]], ["removed"])
            self.assertFalse(reads(new, "removed"))
        self.assertTrue(reads(new, "joined"))
        restored = admin(new, "PUT", "import-iam-v2", archive(**readers("removed")))
        self.assertEqual(restored["replaced"], {"users": ["removed"]})
        self.assertTrue(reads(new, "removed"), "mc restores an export")

    def spare_a_namesake(self, new: Store) -> None:
        iam = client("iam", new.url)
        iam.create_user(UserName="boss")
        iam.put_user_policy(UserName="boss", PolicyName="all", PolicyDocument=json.dumps(policy(allow("*", "*"))))
        admin(new, "PUT", "import-iam-v2?mode=merge", archive(users={"boss": USER}))
        self.assertEqual(iam.list_access_keys(UserName="boss")["AccessKeyMetadata"], [])

    def refuse_an_older_state(self, new: Store) -> None:
        route = "import-iam-v2?mode=merge&source=first&as-of="
        current = readers("shared", "early")
        for time in (10, 30):
            admin(new, "PUT", f"{route}{time}", archive(**current))
        backup = readers("shared", "dismissed")
        backup["users"]["shared"] = {"secretKey": "revoked-secret"}
        for _ in range(2):
            result = admin(new, "PUT", f"{route}20", archive(**backup))
            self.assertEqual([it["name"] for it in result["kept"]["users"]], ["dismissed", "shared"])
        self.assertEqual([reads(new, "shared"), reads(new, "dismissed")], [True, False])

    def keep_two_sources_apart(self, new: Store) -> None:
        second = readers("shared", "late")
        second["users"]["shared"] = {"secretKey": "second-secret"}
        second["svcaccts"] = {"robot": USER | {"parent": "shared"}}
        for _ in range(2):
            result = admin(new, "PUT", "import-iam-v2?mode=merge&source=second&as-of=5", archive(**second))
            self.assertIn("another MinIO", result["kept"]["users"][0]["message"])
            self.assertNotIn("early", result["withdrawn"]["users"])
        self.assertEqual([reads(new, name) for name in ("shared", "late", "robot")], [True, True, False])
        admin(new, "PUT", "import-iam-v2?mode=overwrite&source=second", archive(**second))
        self.assertTrue(reads(new, "shared", "second-secret"))

    def exceed_the_limits_of_iam(self, new: Store) -> None:
        deny = allow("GetObject", "app/private", effect="Deny")
        small = {f"p{number}": policy(allow("GetObject", f"other-{number}/*")) for number in range(10)}
        small |= {"no secrets": policy(deny), "app": policy(allow("GetObject", "app/*"))}
        large = policy(allow("GetObject", "app/*", *(f"bucket-{number}/*" for number in range(300))), deny)
        export = archive(
            policies=small | {"large": large},
            users=dict.fromkeys(["member", "many", "wide"], USER),
            groups={"Data Team": {"members": ["member"]}},
            group_mappings={"Data Team": {"policy": "app,no secrets"}},
            user_mappings={"many": {"policy": ",".join(small)}, "wide": {"policy": "large"}},
        )
        self.assertEqual(admin(new, "PUT", "import-iam-v2?mode=merge", export)["failed"], {})
        for name in ("member", "many", "wide"):
            self.assertEqual([reads(new, name), reads(new, name, path="/app/private")], [True, False], name)
        again = admin(new, "PUT", "import-iam-v2?mode=compare", export)
        self.assertEqual([again["added"], again["kept"]], [{}, {}])

    def test_an_import_gives_each_key_its_rights_and_no_more(self) -> None:
        with undercroft() as new:
            fill(new, "k", "private")
            self.continue_an_import_of_0_3(new)
            self.spare_a_namesake(new)
            self.refuse_an_older_state(new)
            self.keep_two_sources_apart(new)
            self.exceed_the_limits_of_iam(new)


if __name__ == "__main__":
    main()
