"""The operators' pages. The cases add drives in a temporary directory, so the server must run on this machine."""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError
from harness.console.harness import (
    ConsoleCase,
    Identity,
    Visitor,
    admin,
    client,
    data,
    main,
    new_tenant,
    new_user,
    unique,
    wait_for,
)

from harness.common import REGION


def drive(drive_id: str) -> dict[str, Any]:
    """The drive as the admin API lists it; empty after its removal."""
    return next((it for it in admin("GET", "/v1/drives") if it["id"] == drive_id), {})


def may_list(identity: Identity) -> bool:
    try:
        client("s3", identity).list_buckets()
    except ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDenied", error
        return False
    return True


class Cluster(ConsoleCase):
    def add_drive(self) -> tuple[str, Path]:
        """Returns the id and the directory of a drive that is up."""
        directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, directory, ignore_errors=True)
        page = self.assert_done(
            self.console.submit("/cluster/machines", "AddDrive", path=str(directory))
        )
        drive_id = page.path.rsplit("/", 1)[1]
        wait_for(lambda: drive(drive_id)["state"] == "up", "the new drive")
        return drive_id, directory

    def test_the_overview_repeats_the_status_and_counts_requests(self) -> None:
        def agrees() -> bool:
            status, page = admin("GET", "/v1/status"), self.console.get("/cluster")
            self.assert_shows(page, status["drives"][0]["path"])
            said = [*status["problems"], *status["warnings"], *status["notes"]]
            has_all = all(
                sentence.replace("`", "").lower() in page.text.lower()
                for sentence in said
            )
            return has_all and bool(
                page.dom.all(id="verdict", data_status=status["status"])
            )

        wait_for(agrees, "the same status")

        def has_latency() -> bool:
            self.s3.list_buckets()
            return bool(
                re.search(
                    r"median ?[\d.]+ ms",
                    self.console.get("/cluster").text_of("traffic"),
                )
            )

        wait_for(has_latency, "a latency")

    def test_a_drive_is_added_disabled_drained_and_removed(self) -> None:
        self.assert_refused(
            self.console.submit("/cluster/machines", "AddDrive", path="disk2"), "path"
        )
        drive_id, _ = self.add_drive()
        path = f"/cluster/drives/{drive_id}"
        self.assert_refused(
            self.console.submit(path, "RemoveDrive"), says="drain it first"
        )
        self.assert_refused(
            self.console.submit(path, "SetDriveTier", tier="tepid"), "tier"
        )
        self.assert_shows(self.console.submit(path, "SetDriveTier", tier="cold"))
        self.assertEqual(drive(drive_id)["tier"], "cold")
        for action, role in [
            ("DisableDrive", "disabled"),
            ("EnableDrive", "active"),
            ("DrainDrive", "draining"),
        ]:
            self.assert_shows(self.console.submit(path, action))
            self.assertEqual(drive(drive_id)["wanted"], role)
        wait_for(
            lambda: "nothing is left" in self.console.get(path).text_of("drive"),
            "the end of the drain",
        )
        self.assert_done(self.console.submit(path, "RemoveDrive"))
        self.assertEqual((drive(drive_id), self.console.get(path).status), ({}, 404))

    def test_a_lost_drive_is_counted_replaced_and_given_up(self) -> None:
        drive_id, directory = self.add_drive()
        path, body = f"/cluster/drives/{drive_id}", data(100_000)
        self.s3.put_object(Bucket=self.bucket, Key="kept", Body=body)
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(exist_ok=True)
        wait_for(lambda: drive(drive_id)["state"] == "away", "the loss")
        self.assert_shows(
            self.console.get("/cluster"),
            "needs attention",
            f"Check the drive {directory}",
        )
        self.assert_shows(
            self.console.get(f"{path}/replace"),
            "No object is lost. 1 object has shards there",
        )
        self.assertEqual(
            self.assert_done(
                self.console.submit(f"{path}/replace", "ReplaceDrive")
            ).path,
            path,
        )
        wait_for(
            lambda: self.console.get(path).dom.all(id="verdict", data_status="healthy"),
            "the repair",
        )
        self.assert_done(self.console.submit(f"{path}/remove", "AbandonDrive"))
        self.assertEqual(drive(drive_id), {})
        self.assertEqual(
            self.s3.get_object(Bucket=self.bucket, Key="kept")["Body"].read(), body
        )

    def test_a_lone_server_says_how_machines_can_join(self) -> None:
        self.assert_shows(self.console.get("/cluster/join"), "--node-url")
        self.assert_refused(
            self.console.post("/cluster/join", "CreateJoinToken"), says="is alone"
        )

    def test_a_job_starts_and_an_unknown_one_is_refused(self) -> None:
        self.assert_done(self.console.submit("/cluster/jobs", "StartJob"))
        wait_for(
            lambda: admin("GET", "/v1/jobs/recount")["state"] == "done", "the recount"
        )
        self.assert_shows(self.console.get("/cluster/jobs"), "Run again")
        self.assert_refused(
            self.console.post("/cluster/jobs", "CancelJob", id="absent")
        )

    def test_a_tenant_gets_a_key_and_limits_and_is_disabled_and_deleted(self) -> None:
        name = unique("team")
        self.assert_refused(
            self.console.submit("/cluster/tenants", "CreateTenant", name="no name"),
            "name",
        )
        page = self.console.submit("/cluster/tenants", "CreateTenant", name=name)
        key, path = (
            Identity(page.text_of("key-id"), page.text_of("key-secret"), REGION),
            f"/cluster/tenants/{name}",
        )
        self.assertTrue(may_list(key))
        self.assertNotIn(key.secret, self.console.get(path).html)
        self.assert_shows(self.console.get("/cluster/tenants", search=name), name)

        self.assert_refused(
            self.console.submit(path, "SetTenantQuota", bandwidth="100Mb"), "bandwidth"
        )
        self.assert_done(self.console.submit(path, "SetTenantQuota", size="1.5GiB"))
        self.assert_done(self.console.submit(path, "SetTenantQuota", objects="7"))
        quota = admin("GET", f"/v1/quotas?tenant={name}")[0]
        self.assertEqual(
            (quota["size"]["limit"], quota["objects"]["limit"]), (3 << 29, 7)
        )

        self.assert_done(self.console.submit(path, "DisableTenant"))
        wait_for(lambda: not may_list(key), "the denial")
        self.assert_done(self.console.submit(path, "EnableTenant"))
        wait_for(lambda: may_list(key), "access")
        self.assertIsNone(admin("GET", f"/v1/tenants/{name}")["limit"])

        self.assert_refused(self.console.submit(path, "DeleteTenant"))
        self.assert_done(self.console.submit(path, "DeleteTenantKey"))
        self.assert_done(self.console.submit(path, "DeleteTenant"))
        admin("GET", f"/v1/tenants/{name}", expect=404)

    def test_an_operator_cannot_disable_its_own_tenant(self) -> None:
        account = client("sts").get_caller_identity()["Account"]
        self.assert_refused(
            self.console.post(f"/cluster/tenants/{account}", "DisableTenant"),
            says="your own",
        )

    def test_without_a_schedule_the_backups_say_how_to_begin(self) -> None:
        self.assert_shows(
            self.console.get("/cluster/backups"),
            "--backup-dir",
            "undercroft meta backup",
            "What a stolen drive opens",
            "one stolen drive opens the tables",
        )
        self.assert_refused(
            self.console.post("/cluster/backups", "StartBackup"), says="no schedule"
        )
        self.assert_refused(
            self.console.post("/cluster/backups", "RemoveHold", id="000000000000000a")
        )

    def test_the_server_log_counts_a_warning_and_shows_it_as_text(self) -> None:
        name = unique("<b>wrong")
        self.assert_shows(self.console.get("/cluster/log", search=name), "No message matches")
        # The server warns of each command that it refuses.
        command = [os.environ["UC_BINARY"], "snapshot", "list", name, "--dir", os.environ["UC_DATA"]]
        for _ in range(2):
            self.assertEqual(subprocess.run(command, capture_output=True, check=False).returncode, 1)
        page = self.assert_shows(self.console.get("/cluster/log", search=name.upper()), "warning", name, "2 times")
        self.assertNotIn(name, page.html)

    def test_a_user_sees_the_cluster_only_while_it_is_an_operator(self) -> None:
        tenant, path = unique("staff"), "/cluster/operators"
        user = Visitor(new_user("ann", root=new_tenant(tenant)))
        self.assertEqual(user.get("/cluster").status, 403)
        for page in (path, "/cluster/events"):
            self.assertIn(tenant, [it.text for it in self.console.get(page).dom.all("option")])
        self.assert_refused(
            self.console.submit(path, "AddOperator", tenant=tenant), "name"
        )
        self.assert_done(
            self.console.submit(path, "AddOperator", tenant=tenant, name="ann")
        )
        wait_for(lambda: user.get("/cluster").status == 200, "the new operator")
        self.assert_done(self.console.submit(path, "RemoveOperator"))
        wait_for(lambda: user.get("/cluster").status == 403, "the removal")


if __name__ == "__main__":
    main()
