"""Verifies what `write_sites_5.py` wrote. Both servers and this script run at the date of the archive."""

import json
import os
import unittest
from pathlib import Path

from harness.cases import main
from harness.common import ENDPOINT
from suites.formats.kept_sites import objects
from suites.formats.write_sites import BLOB, RunningSite
from suites.formats.write_sites_5 import ITEMS, scan_orders


class KeptSites(unittest.TestCase):
    def test_both_sites_scan_in_one_order_and_the_last_copy_is_kept(self) -> None:
        first = RunningSite.at(ENDPOINT, "data")
        second = RunningSite.at(os.environ["UC_SECOND"], "second")
        orders = json.loads(Path("manifest.json").read_text())["scan_orders"]
        self.assertEqual([sorted(order) for order in orders], [sorted(ITEMS)] * 2)
        for site in (first, second):
            self.assertEqual(scan_orders(site), orders)
            for item in ITEMS:
                self.assertIn("Item", site.tables.get_item(TableName="paints", Key={"id": {"S": item}}))

        second.site.ask("site", "set", "--to", first.site.endpoint)
        first.site.ask("site", "set", "--to", second.site.endpoint)
        first.put_item("paints", "later")
        first.catch_up()
        self.assertIn("later", scan_orders(second)[0])
        self.assertEqual(scan_orders(second), scan_orders(first))
        last_copies = [it for it in second.site.ask("site", "kept")["kept"] if it["cause"] == "unsent"]
        self.assertEqual([it["name"] for it in last_copies], ["photos"])
        second.site.ask("site", "recover", last_copies[0]["id"], "--as", "rescued")
        self.assertEqual(objects(second, "rescued"), {"last": BLOB})


if __name__ == "__main__":
    main()
