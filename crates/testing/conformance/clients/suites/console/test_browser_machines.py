"""Chromium opens the pages on machines, which `dev` lacks. The server is `serve` with `--node-url` and `--backup-dir`."""

import unittest

from harness.console.harness import ROOT, Visitor, admin, main, wait_for
from suites.console.tour import audit, machine_views


class Machines(unittest.TestCase):
    def test_no_page_or_dialog_has_a_fault(self) -> None:
        admin("POST", "/v1/operators", {"kind": "root"})
        root = Visitor(ROOT)
        wait_for(lambda: root.get("/cluster").status == 200, "the new operator")
        faults, dialogs = audit(machine_views())
        self.assertFalse(faults, "\n" + "\n".join(faults))
        self.assertLessEqual({"DrainMachine", "StartBackup"}, dialogs)


if __name__ == "__main__":
    main()
