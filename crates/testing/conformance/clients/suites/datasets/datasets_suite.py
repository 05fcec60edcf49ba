"""Batches, snapshots, forks, inventories and functions, with the clients that speak their protocols."""

import contextlib
import http.server
import io
import json
import os
import re
import tarfile
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import duckdb
import tigris_boto3_ext as tigris
from harness.cases import Case, main
from harness.common import ENDPOINT, MIB, OTHER, OTHER_ACCOUNT, PART_MIN, boto, data, md5, signed, unique
from harness.feeds import Site, client, put_in_parts, wait_for
from harness.sigv4 import Identity

SITE = Site(ENDPOINT, os.environ["UC_META"])
MANUAL = Path(__file__).resolve().parents[6] / "docs/s3/datasets.md"


def untar(stream: Any) -> list[tuple[str, bytes]]:
    with tarfile.open(fileobj=stream, mode="r|*") as archive:
        return [(entry.name, archive.extractfile(entry).read()) for entry in archive]


def tar(files: list[tuple[str, bytes]], mode: str = "w") -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode=mode) as archive:
        for name, content in files:
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return packed.getvalue()


def allow(s3: Any, bucket: str, action: str, keys: str, principal: Any = None, **more: Any) -> None:
    rule = {"Effect": "Allow", "Principal": principal or {"AWS": OTHER_ACCOUNT}, "Action": action, **more}
    policy = {"Version": "2012-10-17", "Statement": [rule | {"Resource": f"arn:aws:s3:::{bucket}/{keys}"}]}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps(policy))


class Batches(Case):
    def unpack(self, archive: bytes, prefix: str, **more: str) -> Any:
        asked = {"snowball-auto-extract": "true", "minio-snowball-prefix": prefix}
        return self.put(f"{prefix}.tar", archive, Metadata=asked | more)

    def test_a_bundle_has_the_objects_in_the_order_of_the_request(self) -> None:
        files = [(f"order/{'ü ' * n}{n}", data(size, n)) for n, size in enumerate([0, 511, 3 * MIB, 512, 20_000] * 12)]
        for key, content in files:
            self.put(key, content)
        files.reverse()
        for compression in ("none", "gzip"):
            bundle = tigris.bundle_objects(self.s3, self.bucket, [key for key, _ in files], compression=compression)
            self.assertTrue(untar(bundle) == files, compression)

    def test_each_key_is_authorised(self) -> None:
        for key in ("open/a", "closed/b"):
            self.put(key, b"x")
        allow(self.s3, self.bucket, "s3:GetObject", "open/*")
        keys = ["closed/b", "open/a", "open/missing"]
        got = dict(untar(tigris.bundle_objects(boto(OTHER), self.bucket, keys)))
        skipped = got.pop("__bundle_errors.json").decode()
        self.assertEqual(got, {"open/a": b"x"})
        self.assertEqual(skipped.count("AccessDenied"), 2, skipped)
        for s3, status in ((boto(OTHER), 403), (self.s3, 404)):
            with self.assertRaises(tigris.BundleError) as refusal:
                tigris.bundle_objects(s3, self.bucket, keys, on_error="fail")
            self.assertEqual(refusal.exception.status_code, status)

    def test_each_key_is_counted(self) -> None:
        bucket = unique("counted")
        self.s3.create_bucket(Bucket=bucket)
        keys = [str(number) for number in range(50)]
        self.s3.put_object(Bucket=bucket, Key="x", Body=tar([(key, b"x") for key in keys]), Metadata={"snowball-auto-extract": "true"})
        untar(tigris.bundle_objects(self.s3, bucket, keys))

        def requests() -> list[int]:
            (row,) = SITE.ask("usage", "--bucket", bucket)["rows"]
            return [row["traffic"][kind] for kind in ("reads", "writes")]

        wait_for(lambda: min(requests()) >= len(keys), requests)
        self.assertLess(max(requests()), len(keys) + 3)

    def test_a_tar_is_unpacked(self) -> None:
        files = [("a.json", b"old"), ("./d/b", data(2 * MIB)), ("a.json", b"{}"), ("empty", b"")]
        for prefix, mode in (("plain", "w"), ("gzip", "w:gz"), ("bzip2", "w:bz2")):
            self.unpack(tar(files, mode), prefix)
            self.assertEqual(self.keys(Prefix=prefix), [f"{prefix}/{name}" for name in ("a.json", "d/b", "empty")])
            self.assertEqual(self.get(f"{prefix}/a.json")["ContentType"], "application/json")
            self.assertEqual(self.read(f"{prefix}/a.json"), b"{}")
            self.same(self.read(f"{prefix}/d/b"), files[1][1])

    def test_a_bad_tar_stores_nothing(self) -> None:
        good = [("fine", data(5000))]
        before = self.keys()
        for archive in (tar([*good, ("../out", b"x")]), tar([*good, ("a/../../out", b"x")]), tar(good)[:3000], b"text" * 300):
            with self.refused(400, "InvalidRequest"):
                self.unpack(archive, "bad")
        self.assertEqual(self.keys(), before)


class Snapshots(Case):
    def setUp(self) -> None:
        self.bucket = unique("set")
        tigris.create_snapshot_bucket(self.s3, self.bucket)

    def take(self, name: str | None = None) -> str:
        return tigris.get_snapshot_version(tigris.create_snapshot(self.s3, self.bucket, name))

    def seen(self, snapshot: str) -> dict[str, bytes]:
        listed = tigris.list_objects_from_snapshot(self.s3, self.bucket, snapshot).get("Contents", [])
        read = tigris.get_object_from_snapshot
        return {it["Key"]: read(self.s3, self.bucket, it["Key"], snapshot)["Body"].read() for it in listed}

    def empty(self) -> None:
        listed = self.s3.list_object_versions(Bucket=self.bucket)
        for it in listed.get("Versions", []) + listed.get("DeleteMarkers", []):
            self.s3.delete_object(Bucket=self.bucket, Key=it["Key"], VersionId=it["VersionId"])

    def stored_bytes(self) -> int:
        return sum(row["bytes"] for row in SITE.ask("usage", "--bucket", self.bucket)["rows"])

    def test_a_snapshot_outlasts_deletes_and_a_fork_its_source(self) -> None:
        first = {"small": b"1", "large": data(MIB), "d/gone": data(20_000)}
        for key, content in first.items():
            self.put(key, content)
        put_in_parts(self.s3, self.bucket, "parts", [data(PART_MIN), b"end"])
        first["parts"] = data(PART_MIN) + b"end"
        old = self.take("first")
        self.put("small", b"2")
        self.put("new", b"3")
        self.s3.delete_object(Bucket=self.bucket, Key="d/gone")
        second = {key: self.read(key) for key in self.keys()}
        new = self.take()
        self.empty()
        self.assertEqual(self.keys(), [])
        self.assertTrue([self.seen("first"), self.seen(old), self.seen(new)] == [first, first, second])
        names = [it["Name"] for it in tigris.list_snapshots(self.s3, self.bucket)["Buckets"]]
        self.assertEqual(names, [f"{old}; name=first", new])
        with self.refused(409, "InvalidBucketState"):
            self.s3.delete_bucket(Bucket=self.bucket)

        fork = unique("fork")
        tigris.create_fork(self.s3, fork, self.bucket, old)
        tigris.delete_snapshot(self.s3, self.bucket, old)
        self.assertTrue(self.seen(new) == second)
        with self.refused(404, "NoSuchSnapshot"):
            self.seen(old)
        tigris.delete_snapshot(self.s3, self.bucket, new)
        self.s3.delete_bucket(Bucket=self.bucket)
        self.bucket = fork
        self.put("small", b"own")
        self.assertTrue({key: self.read(key) for key in self.keys()} == first | {"small": b"own"})

    def test_lifecycle_leaves_what_a_snapshot_sees_and_usage_shows_it(self) -> None:
        self.put("a", data(100_000))
        self.take("kept")
        rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration={"Rules": [rule]})
        wait_for(lambda: "Versions" not in self.s3.list_object_versions(Bucket=self.bucket), "the expiry")
        self.assertTrue(self.seen("kept") == {"a": data(100_000)})
        self.assertEqual(self.stored_bytes(), 100_000)
        self.assertEqual(SITE.ask("snapshot", "list", self.bucket)["kept_bytes"], 100_000)
        SITE.ask("snapshot", "remove", self.bucket, "kept")
        wait_for(lambda: self.stored_bytes() == 0, self.stored_bytes)

    def test_an_archived_and_deleted_version_is_restored_through_its_snapshot(self) -> None:
        self.bucket = unique("archived")
        self.s3.create_bucket(Bucket=self.bucket)
        self.put("null", data(50_000), StorageClass="GLACIER")
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.put("named", data(50_000), StorageClass="GLACIER")
        self.take("cold")
        self.empty()
        through = boto()
        through.meta.events.register(
            "before-sign.s3", lambda request, **_: request.headers.add_header("X-Tigris-Snapshot-Version", "cold")
        )
        for key in ("null", "named"):
            with self.refused(403, "InvalidObjectState"):
                through.get_object(Bucket=self.bucket, Key=key)
            through.restore_object(Bucket=self.bucket, Key=key, RestoreRequest={"Days": 1000})
        wait_for(
            lambda: all("false" in through.head_object(Bucket=self.bucket, Key=key)["Restore"] for key in ("null", "named")),
            "the restores",
        )
        self.assertTrue(self.seen("cold") == {"null": data(50_000), "named": data(50_000)})
        self.assertNotIn("Versions", self.s3.list_object_versions(Bucket=self.bucket))

    def test_a_deny_of_put_object_refuses_a_fork(self) -> None:
        self.put("a", b"1")
        iam = client("iam", ENDPOINT)
        user = unique("forker")
        iam.create_user(UserName=user)
        rules = [
            {"Effect": "Allow", "Action": ["s3:CreateBucket", "s3:Get*", "s3:List*"], "Resource": "*"},
            {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::closed*/a"},
        ]
        iam.put_user_policy(UserName=user, PolicyName="p", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": rules}))
        key = iam.create_access_key(UserName=user)["AccessKey"]
        s3 = boto(Identity(key["AccessKeyId"], key["SecretAccessKey"]))
        tigris.create_fork(s3, unique("open"), self.bucket)
        closed = unique("closed")
        with self.refused(403, "AccessDenied"):
            tigris.create_fork(s3, closed, self.bucket)
        with self.refused(404, "NoSuchBucket"):
            self.s3.list_objects_v2(Bucket=closed)

    def test_a_disabled_key_refuses_a_fork_and_leaves_nothing(self) -> None:
        key = unique("retired")
        SITE.ask("kms", "create", key)
        self.put("a", b"1", ServerSideEncryption="aws:kms", SSEKMSKeyId=key)
        SITE.ask("kms", "disable", key)
        self.addCleanup(SITE.ask, "kms", "enable", key)
        wait_for(lambda: signed("GET", f"/{self.bucket}/a").status != 200, "the disabled key")
        fork = unique("fork")
        with self.refused(400, "KMS.DisabledException"):
            tigris.create_fork(self.s3, fork, self.bucket)
        with self.refused(404, "NoSuchBucket"):
            self.s3.list_objects_v2(Bucket=fork)
        self.assertEqual(SITE.ask("snapshot", "list", self.bucket)["snapshots"], [])

    def test_the_commands(self) -> None:
        self.put("a", b"1")
        taken = SITE.ask("snapshot", "create", self.bucket, "v1")
        self.assertEqual(SITE.ask("snapshot", "list", self.bucket)["snapshots"], [taken])
        self.put("a", b"2")
        for flags, content in ((["--from", "v1"], b"1"), ([], b"2")):
            fork = SITE.ask("snapshot", "fork", self.bucket, unique("fork"), *flags)["fork"]
            self.assertEqual(self.s3.get_object(Bucket=fork, Key="a")["Body"].read(), content)
        self.assertEqual(SITE.ask("snapshot", "list", self.bucket)["snapshots"], [taken])
        self.assertIn("versioning", SITE.run("snapshot", "create", type(self).bucket).stderr)
        self.assertIn("exists", SITE.run("snapshot", "fork", self.bucket, fork).stderr)

    def test_the_right_to_current_objects_opens_no_snapshot(self) -> None:
        self.put("a", b"1")
        snapshot, other = self.take(), boto(OTHER)
        allow(self.s3, self.bucket, "s3:GetObject", "*")
        for attempt in (
            lambda: tigris.get_object_from_snapshot(other, self.bucket, "a", snapshot),
            lambda: tigris.create_fork(other, unique("stolen"), self.bucket, snapshot),
            lambda: tigris.create_snapshot(other, self.bucket),
            lambda: tigris.delete_snapshot(other, self.bucket, snapshot),
        ):
            with self.refused(403, "AccessDenied"):
                attempt()

    def test_the_example_of_the_manual(self) -> None:
        tigris.create_snapshot_bucket(self.s3, "samples")
        files = {f"train/{number}": data(100, number) for number in range(600)}
        self.s3.put_object(Bucket="samples", Key="x", Body=tar(list(files.items())), Metadata={"snowball-auto-extract": "true"})
        seen = []

        def train(name: str, sample: bytes) -> None:
            if not seen:
                self.s3.delete_objects(Bucket="samples", Delete={"Objects": [{"Key": key} for key in files]})
            seen.append((name, sample))

        exec(re.search(r"```python\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1], {"train": train})
        self.assertTrue(sorted(seen) == sorted([*files.items()] * 3), len(seen))


class Inventory(Case):
    def test_duckdb_reads_both_formats(self) -> None:
        target, files = unique("lists"), {f'in/a "{n}",\n%ü': data(n * 100) for n in range(20)}
        self.s3.create_bucket(Bucket=target)
        for key, content in (files | {"out": b""}).items():
            self.put(key, content)

        def configure(form: str) -> None:
            to = {"Bucket": f"arn:aws:s3:::{target}", "Format": form, "Prefix": "p"}
            config = {"Id": form, "IsEnabled": True, "IncludedObjectVersions": "Current", "Schedule": {"Frequency": "Daily"}}
            config |= {"Destination": {"S3BucketDestination": to}, "Filter": {"Prefix": "in/"}, "OptionalFields": ["Size", "ETag"]}
            self.s3.put_bucket_inventory_configuration(Bucket=self.bucket, Id=form, InventoryConfiguration=config)
            self.assertEqual(self.s3.get_bucket_inventory_configuration(Bucket=self.bucket, Id=form)["InventoryConfiguration"], config)

        def fetch(key: str) -> bytes:
            return self.s3.get_object(Bucket=target, Key=key)["Body"].read()

        with self.refused(400, "InvalidArgument", "InvalidRequest"):
            configure("CSV")
        allow(self.s3, target, "s3:PutObject", "p/*", {"Service": "s3.amazonaws.com"})
        for form, query in (
            ("CSV", "SELECT url_decode(#2), #3::BIGINT, #4 FROM read_csv('rows', header = false, compression = gzip)"),
            ("Parquet", "SELECT key, size, e_tag FROM read_parquet('rows')"),
        ):
            configure(form)
            folder = f"p/{self.bucket}/{form}/"
            (checksum,) = wait_for(
                lambda folder=folder: [key for key in self.keys(Bucket=target, Prefix=folder) if key.endswith(".checksum")][:1], form
            )
            manifest = fetch(checksum.replace(".checksum", ".json"))
            self.assertEqual(fetch(checksum).decode().strip(), md5(manifest))
            (file,) = json.loads(manifest)["files"]
            Path("rows").write_bytes(fetch(file["key"]))
            self.assertEqual(md5(Path("rows").read_bytes()), file["MD5checksum"])
            expected = sorted((key, len(content), md5(content)) for key, content in files.items())
            self.assertEqual(duckdb.sql(query).fetchall(), expected)
            self.s3.delete_bucket_inventory_configuration(Bucket=self.bucket, Id=form)
        self.assertNotIn("InventoryConfigurationList", self.s3.list_bucket_inventory_configurations(Bucket=self.bucket))


class Upper(http.server.BaseHTTPRequestHandler):
    """Answers with the original in capitals, unless the original names a fault."""

    url = ""

    def do_POST(self) -> None:
        context = json.loads(self.rfile.read(int(self.headers["content-length"])))["getObjectContext"]
        Upper.url = context["inputS3Url"]
        with urllib.request.urlopen(Upper.url) as source:
            original = source.read()
        if original == b"secret: hang up" or self.headers["authorization"] != "Bearer word":
            return
        self.send_response(500 if original == b"secret: fail" else 200)
        self.send_header("x-amz-request-route", context["outputRoute"])
        self.send_header("x-amz-request-token", "other" if original == b"secret: forget" else context["outputToken"])
        self.send_header("content-length", str(len(original)))
        self.end_headers()
        self.wfile.write(original if original.startswith(b"secret") else original.upper())

    def log_message(self, *_: Any) -> None:
        pass


class Functions(Case):
    @contextlib.contextmanager
    def function(self, name: str) -> Iterator[list[tuple[str, str]]]:
        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Upper) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            flags = ["--to", f"http://127.0.0.1:{server.server_port}/f", "--s3-url", ENDPOINT, "--token-file", "-"]
            yield [("lambdaArn", SITE.ask("function", "add", name, *flags, stdin="word")["arn"])]
            SITE.ask("function", "remove", name)
            server.shutdown()

    def test_a_policy_allows_the_result_without_the_original(self) -> None:
        self.put("text", b"abc" * MIB)
        self.put("second", b"x")
        path, only = f"/{self.bucket}/text", {"StringEquals": {"s3:FunctionName": "upper"}}
        allow(self.s3, self.bucket, "s3:GetObjectThroughFunction", "*", Condition=only)
        with self.function("upper") as upper, self.function("other") as other:
            self.same(signed("GET", path, upper, identity=OTHER).body, b"ABC" * MIB)
            for query in ([], other):
                self.assert_refused_raw(signed("GET", path, query, identity=OTHER), 403, "AccessDenied")
            with self.assertRaises(urllib.error.HTTPError):
                urllib.request.urlopen(Upper.url.replace("/text?", "/second?"))
        with self.assertRaises(urllib.error.HTTPError):
            urllib.request.urlopen(Upper.url)

    def test_a_function_reads_as_its_caller(self) -> None:
        bucket = unique("function")
        self.s3.create_bucket(Bucket=bucket)
        self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        version = self.s3.put_object(Bucket=bucket, Key="text", Body=b"abc", Tagging="t=1")["VersionId"]
        path = f"/{bucket}/text"
        allow(self.s3, bucket, "s3:GetObjectThroughFunction", "*")
        with self.function("caller") as query:
            named = [*query, ("versionId", version)]
            self.assertEqual(signed("GET", path, named).body, b"ABC")
            self.assertEqual(signed("GET", path, query, identity=OTHER).body, b"ABC")
            self.s3.put_object(Bucket=bucket, Key="text", Body=b"newer")
            with urllib.request.urlopen(Upper.url) as source:
                self.assertEqual(source.read(), b"abc")
            for action, count in [("s3:GetObjectT*", "1"), ("s3:GetObject*ion*", None)]:
                # Both allow the function; the first also the current tags, the second those of versions.
                allow(self.s3, bucket, action, "*")
                with urllib.request.urlopen(Upper.url) as source:
                    self.assertEqual(source.headers["x-amz-tagging-count"], count)
            self.s3.delete_bucket_policy(Bucket=bucket)
            with self.assertRaisesRegex(urllib.error.HTTPError, "403"):
                urllib.request.urlopen(Upper.url)
            allow(self.s3, bucket, "s3:GetObjectThroughFunction", "*", "*", Effect="Deny")
            for denied in (query, named):
                self.assert_refused_raw(signed("GET", path, denied), 403, "AccessDenied")

    def test_a_function_that_fails_never_yields_the_original(self) -> None:
        with self.function("faulty") as query:
            for fault in (b"fail", b"forget", b"hang up"):
                self.put("bad", b"secret: " + fault)
                answer = signed("GET", f"/{self.bucket}/bad", query)
                self.assertGreaterEqual(answer.status, 500, answer)
                self.assertNotIn(b"secret", answer.body)
            self.assertIn("function faulty", SITE.run("status").stdout)


if __name__ == "__main__":
    main()
