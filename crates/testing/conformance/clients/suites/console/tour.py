"""Every page of the console, with an address at which it shows the data of `samples.py`, and the checks that each must pass."""

import dataclasses
import json
from collections.abc import Callable, Iterator

from harness.console.chromium import Tab, launch
from harness.console.harness import ENDPOINT, ROOT, Identity, admin, client, link
from playwright.sync_api import Browser
from suites.console.samples import FIRST_ORDER, FOLDER, LONG_BUCKET, LONG_KEY, LONG_QUEUE, LONG_USER, PHOTO

# These routes answer with a file or a redirect.
NO_PAGES = {"Home", "StartSignOn", "FinishSignOn", "CostsFile", "Download", "Preview", "DownloadFolder"}
# The id of each closed dialog, by its action. The rows of a list have many that are alike.
DIALOGS = """() => Object.fromEntries([...document.querySelectorAll("dialog:not([open])")]
  .map(dialog => [dialog.querySelector("[name=_action]")?.value ?? dialog.id, dialog.id]))"""


@dataclasses.dataclass
class View:
    """`name` is a route of routes.txt, and may go on with a hyphen and a variant. `then` leads on to the answer of a form."""

    name: str
    path: str
    who: Identity | None = ROOT
    status: int = 200
    then: Callable[[Tab], None] | None = None

    @property
    def route(self) -> str:
        return self.name.partition("-")[0]


def sending(form: str, **fields: str) -> Callable[[Tab], None]:
    def send(tab: Tab) -> None:
        element = tab.page.locator(f"#{form}")
        element.evaluate("element => element.showModal?.()")
        for name, value in fields.items():
            element.locator(f"[name='{name}']").fill(value)
        tab.follow(element.locator("button.primary"))

    return send


def data_views() -> list[View]:
    return [
        View("Buckets", "/buckets"),
        View("Buckets-refused", "/buckets", then=sending("CreateBucket", name="two..dots")),
        View("BucketSettings", "/buckets/photos/settings"),
        View("BucketSettings-public", "/buckets/website/settings"),
        View("BucketSettings-webhook", "/buckets/scratch/settings", then=sending("CreateWebhook", name="resizer", url=ENDPOINT)),
        View("BucketPermissions", "/buckets/photos/permissions"),
        View("Objects", link("/buckets/photos", prefix=FOLDER)),
        View("Objects-deleted", link("/buckets/photos", prefix=FOLDER, deleted="1")),
        View("Objects-long", link(f"/buckets/{LONG_BUCKET}", prefix=LONG_KEY.rpartition("/")[0] + "/")),
        View("Objects-found", link("/buckets/photos", find="cover", sort="size")),
        View("Objects-snapshot", link("/buckets/photos", prefix=FOLDER, snapshot="before-cleanup")),
        View("Object-snapshot", link("/buckets/photos/object", key=PHOTO, snapshot="before-cleanup")),
        View("Objects-empty", "/buckets/scratch"),
        View("Object", link("/buckets/photos/object", key=PHOTO)),
        View("Object-long", link(f"/buckets/{LONG_BUCKET}/object", key=LONG_KEY)),
        View("Tables", "/tables"),
        View("TableItems", "/tables/orders"),
        View("NewTableItem", "/tables/orders/new"),
        View("TableItem", link("/tables/orders/item", key=json.dumps(FIRST_ORDER))),
        View("TablePartiql", "/tables/orders/partiql", then=sending("RunStatement")),
        View("TableSettings", "/tables/orders/settings"),
        View("TableBackups", "/tables/-/backups"),
        View("TableExports", "/tables/-/exports"),
        View("TableImports", "/tables/-/imports"),
        View("NewTableImport", "/tables/-/import"),
        View("Queues", "/queues"),
        View("Queue", "/queues/queue?name=invoices"),
        View("QueueMessages", "/queues/messages?name=invoices"),
        View("Queue-long", link("/queues/queue", name=LONG_QUEUE)),
        View("Usage", "/usage"),
        View("Costs", "/usage/costs"),
        View("Advice", "/usage/advice?days=1"),
    ]


def access_views() -> list[View]:
    account = client("sts").get_caller_identity()["Account"]
    return [
        View("SignIn", "/sign-in", None),
        View("SignIn-password", "/sign-in?with=password", None),
        View("Account", "/account"),
        View("Users", "/access"),
        View("User", "/access/user?name=alice"),
        View("User-key", link("/access/user", name=LONG_USER), then=sending("CreateUserKey")),
        View("Groups", "/access/groups"),
        View("Group", "/access/group?name=designers"),
        View("Policies", "/access/policies"),
        View("Policy", link("/access/policy", arn=f"arn:aws:iam::{account}:policy/edit-photos")),
        View("OwnKeys", "/access/keys"),
        View("Explain", link("/access/explain", who="alice", action="s3:DeleteObject", resource=f"photos/{PHOTO}")),
    ]


def cluster_views() -> list[View]:
    drive = f"/cluster/drives/{admin('GET', '/v1/drives')[0]['id']}"
    return [
        View("Cluster", "/cluster"),
        View("Machines", "/cluster/machines"),
        View("Joining", "/cluster/join"),
        View("Drive", drive),
        View("DriveReplacement", f"{drive}/replace"),
        View("DriveRemoval", f"{drive}/remove"),
        View("Jobs", "/cluster/jobs"),
        View("Tenants", "/cluster/tenants"),
        View("Tenant", "/cluster/tenants/research"),
        View("EventTargets", "/cluster/events"),
        View("EventTargets-added", "/cluster/events", then=sending("AddEventTarget", name="search", url=ENDPOINT)),
        View("Replication", "/cluster/replication"),
        View("Site", "/cluster/site"),
        View("Backups", "/cluster/backups"),
        View("Operators", "/cluster/operators"),
        View("AuditLog", "/cluster/audit?search=replication"),
        View("ServerLog", "/cluster/log"),
    ]


def machine_views() -> list[View]:
    """The pages that are absent or different under `dev`. They need a server that other machines can join."""
    machine = f"/cluster/machines/{admin('GET', '/v1/nodes')[0]['id']}"
    return [
        View("Cluster-machines", "/cluster"),
        View("Machines-joinable", "/cluster/machines"),
        View("Machine", machine),
        View("MachineBan", f"{machine}/ban"),
        View("MachineRemoval", f"{machine}/remove"),
        View("Joining-token", "/cluster/join", then=lambda tab: tab.follow(tab.button("Create a token"))),
        View("Backups-scheduled", "/cluster/backups"),
    ]


def visitor_views(reader: Identity, newcomer: Identity) -> list[View]:
    """Takes the keys that `samples.fill` returns."""
    return [
        View("Buckets-empty", "/buckets", newcomer),
        View("Queues-empty", "/queues", newcomer),
        View("Usage-empty", "/usage", newcomer),
        View("Users-denied", "/access", reader),
        View("Cluster-denied", "/cluster", reader, 403),
    ]


def walk(browser: Browser, views: list[View]) -> Iterator[tuple[View, Tab]]:
    """Opens each view in the light look, in a tab of its visitor."""
    tabs: dict[str, Tab] = {}
    for view in views:
        key = view.who.key_id if view.who else ""
        if key not in tabs:
            tabs[key] = Tab(browser)
            if view.who:
                tabs[key].sign_in(view.who)
        tab = tabs[key]
        tab.wear("light")
        status = tab.go(view.path)
        assert (status, tab.path) == (view.status, view.path.partition("?")[0]), (
            f"{view.name}: {status} {tab.page.inner_text('body')}"
        )
        if view.then:
            view.then(tab)
        yield view, tab


def inspect(tab: Tab, within: str | None = None) -> list[str]:
    """The faults of a page, or of its open dialog, in all looks."""
    tab.wear("light")
    faults = [f"light: {fault}" for fault in tab.axe(within) + tab.overflow()]
    tab.wear("dark")
    faults += [f"dark: {fault}" for fault in tab.axe(within, ["color-contrast"])]
    tab.wear("narrow")
    return faults + [f"narrow: {fault}" for fault in tab.overflow()]


def audit(views: list[View]) -> tuple[list[str], set[str]]:
    """Inspects the views and their dialogs. Returns the faults, and the actions of the dialogs."""
    faults: list[str] = []
    seen: set[str] = set()
    with launch() as browser:
        for view, tab in walk(browser, views):
            tab.page.evaluate("document.querySelectorAll('details').forEach(details => details.open = true)")
            faults += [f"{view.name}, {fault}" for fault in inspect(tab)]
            for action, dialog_id in tab.page.evaluate(DIALOGS).items():
                if action not in seen:
                    seen.add(action)
                    tab.page.evaluate("id => document.getElementById(id).showModal()", dialog_id)
                    faults += [f"{view.name}, {action}, {fault}" for fault in inspect(tab, "dialog[open]")]
                    tab.page.evaluate("id => document.getElementById(id).close()", dialog_id)
            faults += [f"{view.name}: {fault}" for fault in tab.take_faults()]
    return faults, seen
