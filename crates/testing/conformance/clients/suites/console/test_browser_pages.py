"""Chromium opens every page: light, dark and narrow. The server must be new, and needs the flags of its test in `console.rs`."""

import unittest

from suites.console import samples
from harness.console.chromium import REPOSITORY, Tab, launch
from harness.console.harness import ROOT, Visitor, main, wait_for
from suites.console.failures import break_deliveries
from suites.console.tour import NO_PAGES, View, access_views, audit, cluster_views, data_views, inspect, machine_views, visitor_views


def assert_faultless(case: unittest.TestCase, views: list[View], dialog: str) -> None:
    samples.make_traffic(1)
    faults, dialogs = audit(views)
    case.assertFalse(faults, "\n" + "\n".join(faults))
    case.assertIn(dialog, dialogs)


class Tour(unittest.TestCase):
    """Runs first: it stores the samples."""

    views: list[View]

    @classmethod
    def setUpClass(cls) -> None:
        cls.views = visitor_views(*samples.fill())
        break_deliveries("outbox", ROOT)

    def test_the_tour_has_every_page(self) -> None:
        routes = [line.split() for line in (REPOSITORY / "crates/api/console/routes.txt").read_text().splitlines()]
        pages = {name for method, _, name, _ in routes if method == "GET"} - NO_PAGES
        views = self.views + data_views() + access_views() + cluster_views() + machine_views()
        self.assertEqual({view.route for view in views}, pages, "give each page a view in tour.py")

    def test_no_page_of_a_newcomer_or_a_reader_has_a_fault(self) -> None:
        assert_faultless(self, self.views, "CreateBucket")

    def test_the_inspection_notices_faults(self) -> None:
        with launch() as browser:
            tab = Tab(browser)
            tab.go("/sign-in")
            markup = f"<button></button><pre style='color: red'>{'wide' * 30}</pre>"
            with tab.page.expect_console_message():
                tab.page.evaluate("markup => document.body.insertAdjacentHTML('beforeend', markup)", markup)
            found = "\n".join(inspect(tab) + tab.take_faults())
        for fault in ("light: button-name", "narrow: the page is", "Content Security Policy"):
            self.assertIn(fault, found)


class DataPages(unittest.TestCase):
    def test_no_page_or_dialog_has_a_fault(self) -> None:
        assert_faultless(self, data_views(), "SaveLifecycleRule")


class AccessPages(unittest.TestCase):
    def test_no_page_or_dialog_has_a_fault(self) -> None:
        assert_faultless(self, access_views(), "CreateUser")


class ClusterPages(unittest.TestCase):
    def test_no_page_or_dialog_has_a_fault(self) -> None:
        assert_faultless(self, [*cluster_views(), View("BucketSettings-failing", "/buckets/outbox/settings")], "DrainDrive")

    def test_the_headline_names_the_failing_deliveries(self) -> None:
        """Health reports a failure after 15 seconds, which the earlier classes have used."""
        console = Visitor(ROOT)
        headline = "Your data is readable, but replication and event delivery need attention."
        wait_for(lambda: console.get("/cluster").text_of("verdict-sentence") == headline, "the headline")
        page = console.get("/cluster")
        self.assertIn("and 1 change waits", page.text_of("verdict"))
        for label, path in (("Show the replication", "/cluster/replication"), ("Show the event targets", "/cluster/events")):
            self.assertEqual(console.get(page.links[label]).path, path)


if __name__ == "__main__":
    main()
