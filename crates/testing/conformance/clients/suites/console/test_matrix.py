"""Every route of the console against every identity.

For each case of `matrix.txt`, all other identities and all other origins send the request first. They must be refused, learn no
secret and change nothing. Then the rightful identity must succeed with the same request, which shows that only the sender was wrong.

The server is the first machine of a cluster and has a schedule of backups; two more have joined and are not running.
"""

import dataclasses
import re
import shlex
import unittest
import urllib.parse
from pathlib import Path

from harness.console.harness import (
    CONSOLE,
    ENDPOINT,
    Page,
    encode_form,
    exchange,
    link,
    main,
    origin,
    wait_for,
)
from suites.console.matrix_world import TENANT, World

HERE = Path(__file__).resolve().parent
SIGNED_OUT = ["nobody", "ended"]
USERS = ["powerless", "stranger", "operator", "reader", "owner"]
# The last identity of a group goes last. A stranger who succeeds acts in its own tenant.
GROUPS = {
    "anyone": ["ended", *USERS, "nobody"],
    "users": USERS,
    "readers": ["reader", "owner"],
    "roots": ["stranger", "owner"],
}
GROUPS |= {who: [who] for who in USERS}
# Cookies ignore ports, so a stored page on the S3 port is the most likely forger.
FORGERS = [
    {},
    {"Origin": "null"},
    {"Origin": ENDPOINT},
    {"Origin": origin(CONSOLE), "Sec-Fetch-Site": "same-site"},
]
CANARY, DRIVE = "canary[a-z]+", r"added-drive|/uc-\w+/drive"
FLAGS = {"plain", "reads", "waits", "fails"}


@dataclasses.dataclass
class Row:
    """A line of `matrix.txt` with its line of `routes.txt`."""

    method: str
    route: str
    name: str
    audience: str
    group: str
    words: list[str]

    @property
    def rightful(self) -> list[str]:
        return GROUPS[self.group]


def lines(file: Path) -> list[list[str]]:
    return [
        words
        for line in file.read_text().splitlines()
        if (words := shlex.split(line, comments=True))
    ]


ROUTES = {words[2]: words for words in lines(HERE.parents[4] / "api/console/routes.txt")}
CASES = lines(HERE / "matrix.txt")


class Attempt:
    """The request of one row."""

    def __init__(self, world: World, row: Row) -> None:
        self.world, self.row = world, row
        pairs = dict(word.split("=", 1) for word in row.words if word not in FLAGS)
        pairs = {
            name: re.sub(r"\$(?!who)(\w+)", lambda it: world.value(it[1]), value)
            for name, value in pairs.items()
        }
        segments = {"bucket": "files", "table": "records", "tenant": TENANT}
        if "{id}" in row.route:
            segments["id"] = world.value(
                "drive" if "/drives/" in row.route else "machine"
            )
        segments |= {name[1:]: value for name, value in pairs.items() if name[0] == "/"}
        self.url = CONSOLE + link(
            row.route.format(**segments),
            **{name[1:]: value for name, value in pairs.items() if name[0] == "?"},
        )
        self.body = ""
        if row.method == "POST":
            page = exchange("GET", self.url, self.cookie(row.rightful[-1]))
            shown = next(
                (
                    form.values()
                    for form in page.dom.all("form")
                    if form.all(name="_action", value=row.name)
                ),
                {},
            )
            typed = {
                name: value for name, value in pairs.items() if name[0] not in "/?"
            }
            self.body = encode_form({**shown, "_action": row.name, **typed}).decode()

    def cookie(self, who: str) -> dict[str, str]:
        return {
            "Cookie": f"{name}={value}"
            for name, value in self.world.cookies[who].items()
        }

    def send(self, who: str, source: dict[str, str] | None = None) -> Page:
        headers = self.cookie(who) | (
            {"Origin": origin(CONSOLE)} if source is None else source
        )
        page = exchange(
            self.row.method,
            self.url,
            headers,
            self.body.replace("%24who", who).encode(),
        )
        policy = page.headers["content-security-policy"] or ""
        assert "default-src 'none'" in policy and "script-src 'unsafe" not in policy, (
            f"{who} gets the policy {policy!r}"
        )
        assert (
            page.headers["x-content-type-options"] == "nosniff" and page.status < 500
        ), (who, page)
        assert not (leaked := self.news(page, self.secrets(who))), (who, leaked, page)
        return page

    def news(self, page: Page, patterns: list[str]) -> set[str]:
        """The matches in an answer that the request does not have."""
        said, asked = (
            f"{page.headers} {page.html}".replace("&#x2f;", "/"),
            urllib.parse.unquote(self.url + self.body),
        )
        return {
            word
            for pattern in patterns
            for word in re.findall(pattern, said)
            if word not in asked
        }

    def secrets(self, who: str) -> list[str]:
        """The patterns of all that `who` must not learn."""
        if who == "operator":
            return [] if self.row.group == "operator" else [CANARY]
        of_cluster, of_tenant = ["operatorscorp", DRIVE], [TENANT, self.world.account]
        return of_cluster + {"reader": [], "owner": [], "powerless": [CANARY]}.get(
            who, [CANARY, *of_tenant]
        )


def is_sent_to_sign_in(page: Page) -> bool:
    return page.status == 303 and "sign-in?next=" in page.headers["location"]


def is_success(page: Page) -> bool:
    return page.status in (200, 303) and not is_sent_to_sign_in(page)


class Matrix(unittest.TestCase):
    maxDiff = None

    def test_every_route_has_a_case(self) -> None:
        self.assertEqual({name for name, *_ in CASES}, set(ROUTES))

    def test_every_case(self) -> None:
        world = World()
        for name, group, *words in CASES:
            row = Row(*ROUTES[name], group=group, words=words)
            with self.subTest(" ".join([name, *words])):
                self.check(Attempt(world, row))

    def check(self, attempt: Attempt) -> None:
        row, world = attempt.row, attempt.world
        self.assertTrue(
            (row.audience == "Anyone") == (row.group == "anyone")
            and (row.audience != "Operators" or row.group == "operator")
        )
        before = row.method != "GET" and world.state(row.route)
        for forger in FORGERS if row.method != "GET" else []:
            page = attempt.send(row.rightful[-1], forger)
            self.assertTrue(
                page.status == 403
                and "did not come from a page" in page.html
                and "set-cookie" not in page.headers,
                (forger, page),
            )
        for who in SIGNED_OUT + USERS:
            if who not in row.rightful:
                self.assert_is_refused(attempt, who)
        for who in row.rightful[:-1]:
            self.assert_succeeds(attempt, who)
        if row.method != "GET":
            self.assertEqual(world.state(row.route), before)
        self.assert_succeeds(attempt, row.rightful[-1])
        if row.method != "GET" and not {"reads", "fails"} & set(row.words):
            self.assertNotEqual(
                world.state(row.route), before, "the state does not show this change"
            )

    def assert_is_refused(self, attempt: Attempt, who: str) -> None:
        row, page = attempt.row, attempt.send(who)
        if who in SIGNED_OUT:
            is_refused = is_sent_to_sign_in(page)
        elif row.group == "operator":
            is_refused = page.status == 403 and "Only an operator" in page.html
        elif row.method == "GET" and page.status == 200:
            # A page may leave out what is denied, and a list shows the visitor's own tenant.
            is_refused = True
        else:
            is_refused = (
                page.status in (403, 404)
                or "Only IAM users have passwords" in page.html
            )
        self.assertTrue(is_refused, (who, page))

    def assert_succeeds(self, attempt: Attempt, who: str) -> None:
        row = attempt.row
        must_show = row.method == "GET" and not {"plain", "fails"} & set(row.words)
        shown = [CANARY, DRIVE, TENANT] if who == "operator" else [CANARY]

        # On a busy machine, the status can miss its deadline and lack the drives.
        may_wait = "waits" in row.words or (row.method, row.audience) == (
            "GET",
            "Operators",
        )

        def succeeds() -> bool:
            page = attempt.send(who)
            is_right = is_success(page) != ("fails" in row.words) and (
                not must_show or bool(attempt.news(page, shown))
            )
            self.assertTrue(is_right or may_wait, (who, page))
            return is_right

        wait_for(succeeds, f"the success of {who}")


if __name__ == "__main__":
    main()
