"""The pages on tables: their list, items, queries, PartiQL and settings."""

import json
from typing import Any

from harness.console.harness import ConsoleCase, Page, Visitor, allow, client, link, main, new_tenant, new_user, unique, wait_for

KEY = {"user": {"S": "a/?&\r\n<b>"}, "at": {"N": "1"}}
DIGITS = "1234567890123456789012345678.9012345678"


def column(page: Page, index: int) -> list[str]:
    return [row.all("td")[index].text for body in page.dom.all("tbody") for row in body.all("tr")]


class Tables(ConsoleCase):
    def setUp(self) -> None:
        super().setUp()
        self.db, self.table = client("dynamodb"), unique("table")
        keys = {"partition": "user", "sort": "at", "sort_type": "N", "index": "by-city", "index_partition": "city", "index_sort": "user"}
        self.path = self.assert_done(self.console.submit("/tables", "CreateTable", keys, name=self.table)).path
        self.item = link(f"{self.path}/item", key=json.dumps(KEY))
        self.settings = f"{self.path}/settings"

    def put(self, **attributes: Any) -> None:
        self.db.put_item(TableName=self.table, Item={**KEY, **attributes})

    def stored(self) -> Any:
        return self.db.get_item(TableName=self.table, Key=KEY).get("Item")

    def describe(self) -> Any:
        return self.db.describe_table(TableName=self.table)["Table"]

    def fill(self) -> None:
        for start in range(0, 75, 25):
            items = [{"user": {"S": "ann"}, "at": {"N": str(at)}, "city": {"S": f"c{at % 25}"}} for at in range(start, start + 25)]
            self.db.batch_write_item(RequestItems={self.table: [{"PutRequest": {"Item": item}} for item in items]})

    def test_create_and_list(self) -> None:
        self.assertEqual([key["AttributeName"] for key in self.describe()["GlobalSecondaryIndexes"][0]["KeySchema"]], ["city", "user"])
        self.assert_shows(self.console.get("/tables", search=self.table), self.table, "at number")
        for field, fields in (
            ("name", {"name": self.table}),
            ("name", {"name": "a b"}),
            ("sort", {"sort": "id"}),
            ("index", {"index_partition": "city"}),
            ("index_partition", {"index": "other", "index_partition": "id", "index_partition_type": "N"}),
        ):
            self.assert_refused(self.console.submit("/tables", "CreateTable", {"name": unique("new"), "partition": "id", **fields}), field)
        self.assert_shows(Visitor(new_tenant(unique("tenant"))).get("/tables"), "No tables yet")

    def test_scan_and_query(self) -> None:
        self.assert_shows(self.console.get(self.path), "No items yet")
        self.fill()
        first = self.console.get(self.path)
        self.assertEqual(column(first, 1) + column(self.console.get(first.links["Next"]), 1), [str(at) for at in range(75)])
        between = {"p0": "ann", "is": "between", "s0": "9", "and": "11", "descending": "on"}
        self.assertEqual(column(self.console.get(self.path, **between), 1), ["11", "10", "9"])
        by_index = {"index": "by-city", "p0": "c3", "is": "begins", "s0": "an"}
        self.assertEqual(sorted(column(self.console.get(self.path, **by_index), 1)), ["28", "3", "53"])
        self.assertIn("p0", self.console.get(self.path, s0="1").field_errors)
        self.assertIn("num", self.console.get(self.path, p0="ann", s0="x").text_of("refusal"))
        self.assertEqual(self.console.get("/tables/missing").status, 404)

    def test_plain_json_keeps_digits_and_keys(self) -> None:
        text = f'{{"user": {json.dumps(KEY["user"]["S"])}, "at": 1, "big": {DIGITS}, "gone": [null, {{"S": true}}]}}'
        page = self.assert_done(self.console.submit(f"{self.path}/new", "CreateItem", item=text))
        self.assertEqual(self.stored(), {**KEY, "big": {"N": DIGITS}, "gone": {"L": [{"NULL": True}, {"M": {"S": {"BOOL": True}}}]}})
        self.assert_refused(self.console.submit(f"{self.path}/new", "CreateItem", item=text), "item", "exists")
        self.assert_refused(self.console.submit(f"{self.path}/new", "CreateItem", item="{}"), "item", "needs its key")
        (shown,) = page.values("SaveItem")["item"]
        self.assert_refused(self.console.submit(self.item, "SaveItem", item=shown.replace('"at": 1', '"at": 2')), "item", "cannot change")
        self.assert_done(self.console.submit(self.item, "SaveItem", item=shown.replace('"gone"', '"new"')))
        self.assertEqual((self.stored()["big"], sorted(self.stored())), ({"N": DIGITS}, ["at", "big", "new", "user"]))
        self.assertEqual(self.db.scan(TableName=self.table)["Count"], 1)
        self.assertIn(page.url.split("&done")[0], self.console.get(self.path).links.values())

    def test_sets_binaries_and_many_attributes_survive(self) -> None:
        many = {f"attribute {number}": {"N": str(number)} for number in range(500)}
        self.put(raw={"B": b"\0\xff"}, digits={"NS": [DIGITS]}, note={"S": "old"}, **many)
        before = self.stored()
        (shown,) = self.assert_shows(self.console.get(self.item), "typed JSON").values("SaveItem")["item"]
        self.assert_done(self.console.submit(self.item, "SaveItem", item=shown.replace('"old"', '"new"')))
        self.assertEqual(self.stored(), {**before, "note": {"S": "new"}})
        self.assert_done(self.console.submit(self.item, "DeleteItem"))
        self.assertIsNone(self.stored())

    def test_no_form_replaces_an_unseen_change(self) -> None:
        self.put(note={"S": "first"})
        opened = self.console.get(self.item)
        stale = opened.values("SaveItem")
        self.put(note={"S": "theirs"})
        # A refusal for another reason must not count as having seen the change.
        mistyped = self.assert_refused(self.console.post(self.item, "SaveItem", stale, item="{"), "item")
        told = self.assert_refused(self.console.post(self.item, "SaveItem", mistyped.values("SaveItem"), item=stale["item"]), says="has changed")
        self.assertIn("theirs", told.text)
        self.assert_refused(self.console.post(self.item, "DeleteItem", opened.values("DeleteItem")), says="has changed")
        self.assertEqual(self.stored()["note"], {"S": "theirs"})
        self.assert_done(self.console.post(self.item, "SaveItem", told.values("SaveItem")))
        self.assertEqual(self.stored()["note"], {"S": "first"})
        self.db.delete_item(TableName=self.table, Key=KEY)
        self.assertIn("first", self.assert_refused(self.console.post(self.item, "SaveItem", stale), says="deleted").values("SaveItem")["item"][0])
        self.assertIsNone(self.stored())

    def test_partiql(self) -> None:
        self.fill()
        path, source = f"{self.path}/partiql", f'"{self.table}"'
        first = self.console.submit(path, "RunStatement")
        self.assertEqual(len(column(first, 1) + column(self.console.post(path, "RunStatement", first.values("NextPage")), 1)), 75)
        sparse = self.console.submit(path, "RunStatement", statement=f"SELECT * FROM {source} WHERE city = 'c7'")
        self.assertEqual(column(sparse, 1), ["7", "32", "57"])
        delete = f"DELETE FROM {source} WHERE \"user\" = 'ann' AND \"at\" = 7"
        self.console.get(path, statement=delete, _action="RunStatement")
        self.assertEqual(self.describe()["ItemCount"], 75)
        self.assert_done(self.console.submit(path, "RunStatement", statement=delete))
        self.assertEqual(self.describe()["ItemCount"], 74)
        self.assert_refused(self.console.submit(path, "RunStatement", statement="SELEKT"), "statement")

    def test_settings(self) -> None:
        self.assert_done(self.console.submit(self.settings, "DeleteIndex"))
        wait_for(lambda: not self.describe().get("GlobalSecondaryIndexes"), "the end of the index")
        self.assert_refused(self.console.submit(self.settings, "CreateIndex", index="by-at", index_partition="at"), "index_partition")
        self.assert_done(self.console.submit(self.settings, "CreateIndex", index="by-note", index_partition="note"))
        self.assertEqual(self.describe()["GlobalSecondaryIndexes"][0]["IndexName"], "by-note")
        self.assert_refused(self.console.submit(self.settings, "SetTimeToLive"), "attribute")
        for status in ("ENABLED", "DISABLED"):
            self.assert_done(self.console.submit(self.settings, "SetTimeToLive", attribute="until"))
            self.assertEqual(self.db.describe_time_to_live(TableName=self.table)["TimeToLiveDescription"]["TimeToLiveStatus"], status)

    def test_delete(self) -> None:
        self.assert_done(self.console.submit(self.settings, "SetTableProtection"))
        self.assert_refused(self.console.post(self.settings, "DeleteTable", confirm=self.table))
        self.assert_done(self.console.submit(self.settings, "SetTableProtection"))
        self.assert_refused(self.console.submit(self.settings, "DeleteTable", confirm="other"), "confirm")
        self.assert_done(self.console.submit(self.settings, "DeleteTable", confirm=self.table))
        self.assertNotIn(self.table, self.db.list_tables()["TableNames"])

    def test_a_user_with_few_rights(self) -> None:
        self.put(note={"S": "old"})
        console = Visitor(new_user(unique("user"), allow(["dynamodb:GetItem", "dynamodb:PutItem"], f"arn:aws:dynamodb:*:*:table/{self.table}")))
        self.assert_shows(console.get("/tables"), self.table, "1 table")
        self.assert_shows(console.get(self.path), "You may not read these items")
        self.assert_shows(console.get(self.settings), "do not let you see")
        (shown,) = console.get(self.item).values("SaveItem")["item"]
        self.assert_done(console.submit(self.item, "SaveItem", item=shown.replace("old", "new")))
        seen = console.get(self.item).values("SaveItem")["seen"]
        self.assertEqual(console.post(self.item, "DeleteItem", seen=seen).status, 403)
        self.assertEqual(self.stored()["note"], {"S": "new"})


if __name__ == "__main__":
    main()
