"""The console's pages on usage, costs and advice. The server needs `--usage-hour=1s --lifecycle-day=1s`."""

import csv
import io
from decimal import Decimal

from harness.console.harness import (
    ConsoleCase,
    Identity,
    Page,
    Visitor,
    admin,
    allow,
    client,
    data,
    main,
    new_tenant,
    new_user,
    unique,
    wait_for,
)

MIB = 1 << 20
FORMULA = "=1+1"
PAGES = ["/usage", "/usage/costs", "/usage/advice"]


def rows(page: Page, label: str) -> list[list[str]]:
    """The cells of the table with this label."""
    lines = [line for table in page.dom.all(aria_label=label) for line in table.all("tr")]
    return [[cell.text for cell in line.all("th") + line.all("td")] for line in lines[1:]]


def stats(page: Page) -> dict[str, str]:
    """The large figures, by their labels."""
    cards = page.dom.all("div", **{"class": "card stat"})
    return {card.all("span")[0].text: card.all("strong")[0].text for card in cards}


class Usage(ConsoleCase):
    root: Identity
    tenant: str
    own: str
    visitor: Visitor

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        admin("POST", "/v1/prices", {"since": "2020-01-01", "prices": {"hot": "1024", "warm": "512", "egress": "1024"}})
        cls.tenant, cls.own = unique("t"), unique("own")
        cls.root = new_tenant(cls.tenant)
        s3 = client("s3", cls.root)
        s3.create_bucket(Bucket=cls.own)
        s3.put_bucket_tagging(Bucket=cls.own, Tagging={"TagSet": [{"Key": "team", "Value": FORMULA}]})
        s3.put_object(Bucket=cls.own, Key="<i>old/a", Body=data(2 * MIB))
        s3.get_object(Bucket=cls.own, Key="<i>old/a")["Body"].read()
        cls.visitor = Visitor(cls.root)

    def test_every_range_charts_the_tenants_own_figures(self) -> None:
        wait_for(
            lambda: stats(self.visitor.get("/usage", range="13m"))["Sent"] == "2.0 MiB", "the download in the history"
        )
        for name in ("24h", "7d", "30d", "13m"):
            page = self.assert_shows(self.visitor.get("/usage", range=name), "2.0 MiB")
            self.assertEqual([row[:2] for row in rows(page, "List of buckets")], [[self.own, "2.0 MiB"]])
            self.assertTrue(page.dom.all("path", **{"class": "line"}), page)
        self.assertIn("2.0 MiB", [row[4] for row in rows(page, "Figures over time")])
        self.assert_shows(self.visitor.get(page.links[self.own]), f"Usage of {self.own}", "2.0 MiB")
        self.assertEqual(self.visitor.get("/usage", bucket=self.bucket).status, 404)

    def test_only_an_operator_chooses_the_scope(self) -> None:
        self.assertNotIn(self.own, self.console.get("/usage").text)
        self.assert_shows(self.console.get("/usage", scope="cluster"), "Largest tenants", self.own, self.bucket)
        self.assertNotIn(self.bucket, self.assert_shows(self.console.get("/usage", scope=self.tenant), self.own).text)
        self.assert_shows(self.console.get("/usage/costs", scope="cluster", by="tenant"), self.tenant)
        for path in [*PAGES, "/usage/export"]:
            self.assertEqual(self.visitor.get(path, scope="cluster").status, 403, path)

    def test_a_user_needs_the_permission(self) -> None:
        user = Visitor(new_user(unique("u"), allow("s3:*"), root=self.root))
        for path in PAGES:
            self.assertNotIn(self.own, self.assert_shows(user.get(path), "ce:GetCostAndUsage").text)
        self.assertEqual(user.get("/usage/export").status, 403)

    def test_costs_and_their_exports_agree(self) -> None:
        def month_of_download() -> str:
            statements = [
                self.visitor.get("/usage/export", format="json", month=name).json() for name in ("this", "last")
            ]
            return next((it["month"] for it in statements if Decimal(it["sum"]["egress"]) >= 2), "")

        month = wait_for(month_of_download, "the cost of the download")
        page = self.visitor.get("/usage/costs", month=month, by="tag", tag="team")
        [line] = [row for row in rows(page, "Costs in USD") if row[0] == FORMULA]
        self.assertEqual(line[3], "2.00")
        export = self.visitor.get(page.links["CSV"])
        self.assertEqual(export.headers["content-disposition"], f'attachment; filename="costs-{month}.csv"')
        self.assertIn(
            (f"'{FORMULA}", "2.00"), [(row["tag"], row["egress"]) for row in csv.DictReader(io.StringIO(export.html))]
        )
        self.assertIn(
            (FORMULA, "2.00"),
            [(it["tag"], it["egress"]) for it in self.visitor.get(page.links["JSON"]).json()["lines"]],
        )
        for visitor, scope in [(self.visitor, ""), (self.console, self.tenant)]:
            focus = visitor.get("/usage/export", format="focus", month=month, scope=scope).html
            self.assertEqual({row["ResourceName"] for row in csv.DictReader(io.StringIO(focus))} - {""}, {self.own})

    def test_advice_names_prefixes_only_to_those_who_may_list_them(self) -> None:
        wait_for(lambda: rows(self.visitor.get("/usage/advice", days="1"), f"Moves in {self.own}"), "advice")
        page = self.assert_shows(self.visitor.get("/usage/advice", days="1"), "An operator must first add drives")
        self.assertEqual([row[0] for row in rows(page, "List of idle prefixes")], [self.own])
        self.assert_shows(
            self.console.get("/usage/advice", days="1", scope="cluster"), self.own, "undercroft drive add"
        )
        for rights, sees_prefixes in [([], False), (["s3:ListBucket"], True)]:
            user = Visitor(new_user(unique("u"), allow(["ce:GetCostAndUsage", *rights]), root=self.root))
            page = self.assert_shows(user.get("/usage/advice", days="1"), "Buckets are left out")
            self.assertEqual(
                (bool(rows(page, "List of idle prefixes")), rows(page, f"Moves in {self.own}")), (sees_prefixes, [])
            )

    def test_wrong_parameters_are_the_users_mistake(self) -> None:
        for path, name, value in [
            ("/usage", "range", "1y"),
            ("/usage/costs", "month", "9999-01"),
            ("/usage/costs", "by", "colour"),
            ("/usage/costs", "skip", "-1"),
            ("/usage/export", "format", "xls"),
            ("/usage/advice", "days", "0"),
        ]:
            self.assertEqual(self.visitor.get(path, **{name: value}).status, 400, (path, name))


if __name__ == "__main__":
    main()
