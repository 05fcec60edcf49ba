"""Chromium searches, sorts and pages a folder that takes several steps to read.

`UC_KEYS` is the number of keys, from 7,500 on. The script prints the times, and the server's memory.
"""

import contextlib
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path

from harness.console import chromium
from harness.console.harness import ROOT, ConsoleCase, link, main
from playwright.sync_api import Route, expect
from suites.console.object_tools import put_many

KEYS = int(os.environ.get("UC_KEYS", "7600"))
INVOICES = ["in/0/acme-notes.txt", "in/INV-2026-0042-ACME.csv", "in/zz/deep/Acme.pdf"]


def resident_mib() -> int:
    status = Path(f"/proc/{os.environ['UC_SERVER_PID']}/status").read_text()
    return int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) >> 10


@contextlib.contextmanager
def measured(what: str) -> Iterator[None]:
    began, before = time.monotonic(), resident_mib()
    yield
    print(f"{what} in {KEYS:,} keys: {time.monotonic() - began:.1f} s; the server had {before} MiB before and {resident_mib()} MiB after")


class Search(ConsoleCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        # The sizes are scattered over the keys, and many are equal.
        cls.sizes = {f"in/file-{index:07}": index * 7919 % 251 for index in range(KEYS - len(INVOICES))}
        put_many(cls.bucket, cls.sizes | dict.fromkeys([*INVOICES, "outside-acme"], 1))
        cls.sizes[INVOICES[1]] = 1
        cls.tab = chromium.Tab(cls.enterClassContext(chromium.launch()))
        cls.tab.sign_in(ROOT)
        cls.page = cls.tab.page
        cls.status = cls.page.locator("#scan-text")

    def setUp(self) -> None:
        self.tab.go(link(f"/buckets/{self.bucket}", prefix="in/"))

    def tearDown(self) -> None:
        self.page.unroute_all(behavior="ignoreErrors")
        self.assertEqual(self.tab.take_faults(), [])

    def shown(self) -> list[str]:
        """The keys on the page, once it is final."""
        expect(self.page.locator("#scan[data-after]")).to_have_count(0)
        return self.page.locator("#rows tbody tr").evaluate_all("rows => rows.map(row => decodeURIComponent(row.dataset.key))")

    def turn(self, name: str) -> list[str]:
        self.tab.follow(self.tab.link(name))
        return self.shown()

    def search(self, text: str) -> None:
        self.tab.field("search").fill(text)
        self.tab.follow(self.tab.button("Search"))

    def test_a_part_of_a_name_is_found_below_the_folder(self) -> None:
        with measured("a search"):
            self.search("acme")
            self.assertEqual(self.shown(), INVOICES)
        expect(self.status).to_contain_text(f"Searched all {KEYS:,} keys")
        self.assertEqual(self.tab.axe(), [])

    def test_a_stopped_or_failed_search_says_so_and_goes_on(self) -> None:
        held: list[Route] = []
        self.page.route("**/*find=*", lambda route: held.append(route) if route.request.method == "POST" else route.fallback())
        self.tab.go(link(f"/buckets/{self.bucket}", prefix="in/", find="acme.pdf"))
        self.tab.button("Stop").click()
        expect(self.status).to_have_text("Searched 2,000 keys so far and found 0. There may be more.")
        expect(self.page.locator("#listing-end")).to_be_empty()
        self.assertEqual(self.tab.axe(), [])
        self.page.unroute_all(behavior="ignoreErrors")
        self.page.route("**/*find=*", lambda route: route.fulfill(status=429, json={"message": "Busy."}), times=1)
        self.tab.button("Continue").click()
        expect(self.page.locator("#scan-error")).to_have_text("This stopped early. Busy.")
        expect(self.status).to_contain_text("so far")
        self.tab.button("Continue").click()
        self.assertEqual(self.shown(), INVOICES[2:])

    def test_sizes_sort_both_ways_over_pages(self) -> None:
        folders = ["in/0/", "in/zz/"]
        rising = sorted(self.sizes, key=lambda key: (self.sizes[key], key))
        falling = folders[::-1] + rising[::-1]
        with measured("a sort"):
            self.assertEqual(self.turn("Size"), falling[:100])
        self.assertEqual(self.turn("Next"), falling[100:200])
        self.assertEqual(self.turn("Previous"), falling[:100])
        expect(self.tab.link("Previous")).to_have_count(0)
        self.assertEqual(self.turn("Size"), folders + rising[:98])

    def test_names_and_dates_sort_both_ways(self) -> None:
        first, second = self.shown(), self.turn("Next")
        self.assertEqual(first + second, ["in/0/", *sorted(self.sizes)[:199]])
        self.turn("Next")
        self.assertEqual(self.turn("Previous"), second)
        self.assertEqual(self.turn("Name"), ["in/zz/", *sorted(self.sizes)[:-100:-1]])
        touched = f"in/file-{KEYS // 2:07}"
        self.put(touched, bytes(self.sizes[touched]))
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket, Prefix="in/", Delimiter="/")
        rising = [key for _, key in sorted((it["LastModified"], it["Key"]) for page in pages for it in page["Contents"])]
        self.assertEqual(rising[-1], touched)
        self.assertEqual(self.turn("Modified"), ["in/zz/", "in/0/", *rising[:-99:-1]])
        self.assertEqual(self.turn("Next"), rising[-99:-199:-1])
        self.assertEqual(self.turn("Modified"), ["in/0/", "in/zz/", *rising[:98]])


if __name__ == "__main__":
    main()
