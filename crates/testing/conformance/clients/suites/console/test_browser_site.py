"""Chromium opens the page on a pair of sites in each role, and the banner. The script starts its own servers.

With UC_PICTURES, it also saves each view in each look in that folder.
"""

import os
import re
import unittest
from pathlib import Path

from harness.console.chromium import LOOKS, Tab, launch
from harness.console.harness import main, wait_for
from playwright.sync_api import Browser, expect
from suites.console.tour import inspect
from suites.standby.client import Client
from suites.standby.ledger import ROOT
from suites.standby.pair import two_sites
from suites.standby.round import Round
from suites.standby.site import Site

PAGE = "/cluster/site"


class Sites(unittest.TestCase):
    def open(self, browser: Browser, round: Round, site: Site) -> Tab:
        tab = Tab(browser, re.findall(r"Console: +(\S+)", site.machines[0].log.read_text())[-1])
        tab.sign_in(round.ledger.roots[ROOT])
        tab.go(PAGE)
        return tab

    def assert_shows(self, tab: Tab, view: str, *texts: str) -> None:
        """The page updates itself, so this waits for the texts."""
        for text in texts:
            expect(tab.page.locator("main")).to_contain_text(text, use_inner_text=True)
        self.assertEqual(inspect(tab) + tab.take_faults(), [], view)
        for look in LOOKS if "UC_PICTURES" in os.environ else ():
            tab.wear(look)
            tab.photograph(Path(os.environ["UC_PICTURES"], f"{view}-{look}.png"))
        tab.wear("light")

    def test_each_role_has_its_page_and_banner(self) -> None:
        with two_sites() as pair, launch() as browser:
            for site in pair.sites:
                site.machines[0].flags = ("--console-listen=127.0.0.1:0",)
            pair.found()
            round = Round(pair, seed=0)
            pair.primary.ask("operator", "add", "--root")
            first = self.open(browser, round, pair.primary)
            self.assert_shows(first, "unpaired", "This cluster has no standby")
            work = round.work()
            doomed = work.create_table("invoices")
            work.client().s3("POST", "traffic/unfinished", uploads="")
            pair.add()
            pair.catch_up()
            work.delete_table(doomed)
            pair.catch_up(pair.standby)
            urls = {site.name: line.url for site, line in pair.lines.items()}

            self.assert_shows(first, "primary", "takes writes", "of writes, at most", "Only at this site", "traffic", urls["B"])
            expect(first.page.locator("#read-only")).to_be_hidden()
            second = self.open(browser, round, pair.standby)
            self.assert_shows(second, "standby", "serves only reads", "Kept at this site", "invoices", "site promote")
            for path in ("/tables", "/tables/-/backups", "/tables/-/import", "/access", "/access/groups", "/access/keys"):
                self.assertEqual((second.go(path), second.page.locator("main [name=_action]").count()), (200, 0), path)
            second.go("/buckets")
            self.assert_shows(second, "banner", f"takes no writes: send them to the primary at {urls['A']}")
            second.follow(second.link("See both sites"))

            pair.cut()
            self.assert_shows(second, "silent", "No answer")
            pair.standby.ask("site", "promote", "--yes")
            pair.heal()
            self.assert_shows(first, "replaced", "This site was replaced", "site rejoin")
            expect(second.page.locator("#read-only")).to_be_hidden()

    def test_what_a_former_primary_still_has_is_shown(self) -> None:
        with two_sites() as pair, launch() as browser:
            for site in pair.sites:
                site.machines[0].flags = ("--console-listen=127.0.0.1:0",)
            configured = {"UNDERCROFT_ACCESS_KEY_ID": "configured", "UNDERCROFT_SECRET_ACCESS_KEY": "the-secret-of-the-first-primary"}
            pair.primary.machines[0].environment |= configured
            pair.found()
            round = Round(pair, seed=0)
            pair.primary.ask("operator", "add", "--root")
            root = round.work().client()
            root.queues("SendMessage", QueueUrl=root.queues("CreateQueue", QueueName="jobs")["QueueUrl"], MessageBody="waiting")
            pair.primary.ask("tenant", "create", "leaving")
            key = pair.primary.new_key("--tenant", "leaving")
            leaving = Client(pair.primary, key)
            schema = {"KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}]}
            leaving.tables("CreateTable", TableName="staff", BillingMode="PAY_PER_REQUEST", **schema)
            leaving.tables("CreateBackup", TableName="staff", BackupName="monday")
            wait_for(lambda: "AVAILABLE" in str(leaving.tables("ListBackups")), "the backup")
            pair.add()
            pair.catch_up()
            pair.switch_over()
            Client(pair.primary, key).tables("DeleteTable", TableName="staff")
            pair.primary.ask("key", "delete", key.key_id)
            pair.primary.ask("tenant", "delete", "leaving")
            self.assert_shows(self.open(browser, round, pair.standby), "former", "Waiting at the standby", "queue jobs", "monday")

            tab = self.open(browser, round, pair.primary)
            tab.go("/access/keys")
            tab.button("Delete configured").click()
            tab.follow(tab.button("Delete key"))
            self.assert_shows(tab, "configured", "does not revoke the key", "other site's configuration")


if __name__ == "__main__":
    main()
