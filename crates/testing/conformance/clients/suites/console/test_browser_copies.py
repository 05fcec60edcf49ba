"""Chromium copies, moves and renames, and restores from a snapshot."""

from harness.console import chromium
from harness.console.harness import ROOT, ConsoleCase, link, main, unique, wait_for
from playwright.sync_api import Route, expect
from suites.console.object_tools import destroy_versions, keep_versions, put_many


class Copies(ConsoleCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.tab = chromium.Tab(cls.enterClassContext(chromium.launch()))
        cls.tab.sign_in(ROOT)
        cls.page = cls.tab.page
        cls.outcome = cls.page.locator("#outcome-text")

    def setUp(self) -> None:
        self.bucket = unique()
        self.s3.create_bucket(Bucket=self.bucket)
        self.path = f"/buckets/{self.bucket}"

    def tearDown(self) -> None:
        self.page.unroute_all(behavior="ignoreErrors")
        self.assertEqual(self.tab.take_faults(), [])

    def begin(self, task: str, *names: str) -> None:
        for name in names:
            self.page.get_by_label(f"Select {name}", exact=True).check()
        self.tab.button(task).click()

    def answer(self, button: str) -> None:
        self.page.locator("#copying").get_by_role("button", name=button, exact=True).click()

    def contents(self, bucket: str) -> dict[str, bytes]:
        return {key: self.s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in self.keys(Bucket=bucket)}

    def test_a_move_to_a_chosen_folder_asks_and_lists_what_stayed(self) -> None:
        other = unique()
        self.s3.create_bucket(Bucket=other)
        self.s3.put_object(Bucket=other, Key="archive/2026/trip/b", Body=b"theirs")
        for key in ("trip/a", "trip/b", "note"):
            self.put(key, key.encode())
        self.put("trip/sealed", b"x", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)

        def move(answer: str, *names: str) -> None:
            self.begin("Move", *names)
            self.page.locator("#destination-bucket").select_option(other)
            for step in ("archive/", "2026/", "Move"):
                self.tab.button(step).click()
            expect(self.page.locator("#copying-names")).to_have_text("archive/2026/trip/b")
            self.assertEqual(self.tab.axe("dialog[open]"), [])
            self.answer(answer)

        self.tab.go(self.path)
        move("Skip", "trip/", "note")
        expect(self.outcome).to_have_text("Moved 2 objects. Skipped 1 object. 1 object failed.")
        expect(self.page.locator("#outcome-list li")).to_contain_text(["trip/sealed: ", "trip/b: Its name is taken"])
        moved = {"archive/2026/note": b"note", "archive/2026/trip/a": b"trip/a", "archive/2026/trip/b": b"theirs"}
        self.assertEqual((self.keys(), self.contents(other), self.tab.axe()), (["trip/b", "trip/sealed"], moved, []))
        move("Replace", "trip/")
        expect(self.outcome).to_have_text("Moved 1 object. 1 object failed.")
        self.assertEqual((self.keys(), self.contents(other)), (["trip/sealed"], moved | {"archive/2026/trip/b": b"trip/b"}))

    def test_a_folder_is_renamed_and_copied_but_not_into_itself(self) -> None:
        for key in ("old/", "old/in/a"):
            self.put(key)
        self.tab.go(self.path)
        self.begin("Rename", "old/")
        self.page.locator("#destination-name").fill("new")
        self.tab.button("Rename").click()
        expect(self.outcome).to_have_text("Renamed 2 objects.")
        self.begin("Copy", "new/")
        for step in ("new/", "Copy"):
            self.tab.button(step).click()
        expect(self.page.locator("#destination-error")).to_contain_text("cannot go into itself")
        self.page.locator("#destination-folder").fill("typed")
        self.tab.button("Copy").click()
        expect(self.outcome).to_have_text("Copied 2 objects.")
        self.assertEqual(self.keys(), ["new/", "new/in/a", "typed/new/", "typed/new/in/a"])

    def test_an_object_is_renamed_on_its_page_in_parts(self) -> None:
        self.put("d/a.txt", b"text")
        self.tab.go(link(f"{self.path}/object", key="d/a.txt"))
        self.page.route(f"**{self.path}", lambda route: route.continue_(post_data=f"{route.request.post_data}&in_parts=1"))
        self.begin("Rename")
        self.page.keyboard.type("b")
        self.tab.follow(self.tab.button("Rename"))
        expect(self.page.locator("h1")).to_have_text("b.txt")
        self.assertEqual(self.contents(self.bucket), {"d/b.txt": b"text"})
        self.assertTrue(self.get("d/b.txt")["ETag"].endswith('-1"'))

    def test_a_stopped_move_loses_nothing(self) -> None:
        put_many(self.bucket, {f"a/{index}": 1 for index in range(20)})
        held: list[Route] = []
        self.tab.go(self.path)
        self.page.route(f"**{self.path}", lambda route: held.append(route) if "MoveOneObject" in (route.request.post_data or "") else route.fallback())
        self.begin("Rename", "a/")
        self.page.locator("#destination-name").fill("b")
        self.tab.button("Rename").click()
        expect(self.page.locator("#copying-text")).to_contain_text("Renamed 0 of 20 objects so far")
        wait_for(lambda: self.page.title() and len(held) == 4, "a request in each lane")
        self.answer("Stop")
        for route in held:
            route.continue_()
        expect(self.outcome).to_have_text("Renamed 4 objects. You stopped it. The rest is unchanged.")
        self.assertEqual((len(self.keys(Prefix="b/")), sorted(int(key[2:]) for key in self.keys())), (4, list(range(20))))

    def test_a_cancelled_move_stays_cancelled(self) -> None:
        self.put("a")
        held: list[Route] = []
        self.tab.go(self.path)
        self.page.route(f"**{self.path}", lambda route: held.append(route) if "name=moved" in (route.request.post_data or "") else route.fallback())
        self.begin("Move", "a")
        self.page.locator("#destination-name").fill("moved")
        self.tab.button("Move").click()
        wait_for(lambda: self.page.title() and held, "the request for the plan")
        self.tab.button("Cancel").click()
        self.begin("Copy")
        held[0].continue_()
        self.page.locator("#destination-name").fill("copied")
        self.tab.button("Copy").click()
        expect(self.outcome).to_have_text("Copied 1 object.")
        self.assertEqual(self.keys(), ["a", "copied"])

    def test_the_last_typed_destination_counts(self) -> None:
        def intercept(route: Route) -> None:
            fields = route.request.post_data or ""
            if "ListTargetBuckets" in fields:
                return route.fulfill(json={"buckets": None})
            return held.append(route) if "PlanCopies" in fields and not held else route.fallback()

        other = unique()
        self.s3.create_bucket(Bucket=other)
        self.put("a", b"body")
        held: list[Route] = []
        self.tab.go(self.path)
        self.page.route(f"**{self.path}", intercept)
        self.begin("Move", "a")
        self.page.locator("#destination-folder").fill("typed")
        self.tab.button("Move").click()
        wait_for(lambda: self.page.title() and held, "the request for the plan")
        self.page.locator("#destination-typed").fill(other)
        self.page.keyboard.press("Enter")
        expect(self.outcome).to_have_text("Moved 1 object.")
        self.assertEqual((self.keys(), self.contents(other)), ([], {"typed/a": b"body"}))

    def test_a_lost_answer_leaves_the_outcome_unknown(self) -> None:
        def lose_answer(route: Route) -> None:
            fields = route.request.post_data or ""
            if "OneObject" not in fields or fields in sent:
                return route.fallback()
            sent.add(fields)
            route.fetch()
            # The browser logs each 5xx and each broken connection as an error, but no 4xx.
            return route.fulfill(status=408)

        sent: set[str] = set()
        self.put("a", b"body")
        self.tab.go(self.path)
        self.page.route(f"**{self.path}", lose_answer)
        for task, name in (("Copy", "copied"), ("Rename", "renamed")):
            self.begin(task, "a")
            self.page.locator("#destination-name").fill(name)
            self.tab.button(task).click()
            expect(self.page.locator("#outcome-list")).to_have_text(f"a: An answer was lost, so this may have succeeded. Check {self.bucket}/{name}.")
            expect(self.outcome).to_contain_text("The outcome for 1 object is unknown.")
        self.assertEqual(self.contents(self.bucket), {"copied": b"body", "renamed": b"body"})

    def test_a_large_version_goes_in_parts_after_one_timeout(self) -> None:
        keep_versions(self.bucket)
        self.put("a", b"old")
        self.s3.delete_object(Bucket=self.bucket, Key="a")
        self.tab.go(link(f"{self.path}/object", key="a"))
        self.page.locator("#versions tbody tr").last.evaluate("row => row.dataset.size = 2 ** 30")
        self.page.route("**/object?key=a", lambda route: route.fulfill(status=408), times=1)
        self.tab.follow(self.page.get_by_role("button", name="Restore version"))
        self.assertEqual((self.read("a"), self.get("a")["ETag"][-3:]), (b"old", '-1"'))

    def test_a_deleted_folder_is_not_reported_as_renamed(self) -> None:
        keep_versions(self.bucket)
        self.put("d/a")
        self.s3.delete_object(Bucket=self.bucket, Key="d/a")
        self.tab.go(link(self.path, deleted="1"))
        self.begin("Rename", "d/")
        expect(self.page.locator("#destination")).to_contain_text("ACL, retention and legal hold are not carried over")
        self.page.locator("#destination-name").fill("e")
        self.tab.button("Rename").click()
        expect(self.page.locator("#outcome.warn")).to_contain_text("Nothing was renamed")

    def test_files_are_restored_from_a_snapshot(self) -> None:
        keep_versions(self.bucket)
        for key in ("d/changed.txt", "d/gone.txt", "d/same.txt"):
            self.put(key, b"before")
        self.assert_done(self.console.submit(f"{self.path}/settings", "TakeSnapshot", name="spring"))
        destroy_versions(self.bucket, "d/gone.txt")
        for key in ("d/changed.txt", "d/new.txt"):
            self.put(key, b"after")
        self.tab.go(self.path)
        self.tab.button("Snapshots").click()
        self.tab.follow(self.page.get_by_role("link", name="spring"))
        for name in ("d/", "gone.txt"):
            self.tab.follow(self.tab.link(name))
        expect(self.page.locator("#preview")).to_have_text("before")
        for _ in range(2):
            self.tab.button("Restore").click()
        expect(self.outcome).to_have_text("Restored 1 object.")
        self.assertEqual(self.read("d/gone.txt"), b"before")
        self.tab.follow(self.tab.link("d"))
        self.begin("Restore", "changed.txt", "same.txt")
        self.tab.button("Restore").click()
        self.answer("Replace")
        expect(self.outcome).to_have_text("Restored 1 object. 1 object had not changed since the snapshot.")
        self.assertEqual(list(self.contents(self.bucket).values()), [b"before", b"before", b"after", b"before"])


if __name__ == "__main__":
    main()
