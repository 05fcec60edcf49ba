"""Compares the table with the server's own lists of routes, which it reads from the source."""

import re
from pathlib import Path

from suites.access.routes.table import ROUTES

FACES = Path(__file__).resolve().parents[6] / "api"
OPERATION = r"^ +(\w+): [a-z_0-9:]+;"


def names(file: str, start: str, end: str, pattern: str) -> list[str]:
    """The matches between two marks of a file."""
    part = (FACES / file).read_text().split(start, 1)[1].split(end, 1)[0]
    found = re.findall(pattern, part, re.MULTILINE)
    assert found, f"the list in {file} has moved"
    return found


def vendor_headers() -> list[str]:
    return names("front/src/signature/vendor_headers.rs", "\nvendor_headers! {", "\n}", r'"(x-[a-z0-9-]+)"')


def server_routes() -> set[str]:
    """Each as `LIST:NAME`."""
    console = map(str.split, (FACES / "console/routes.txt").read_text().splitlines())
    lists = {
        "api-s3": names("api-s3/src/ops/mod.rs", "\noperations! {", "\n}", OPERATION),
        "api-dynamodb": names("api-dynamodb/src/ops/mod.rs", "\noperations! {", "\n}", OPERATION),
        "api-documents": names("api-documents/src/routes.rs", "fn operation_name", "\n}", r'"([A-Z]\w+)"'),
        "api-events": [name for api in ("sqs", "sns") for name in names(f"api-events/src/{api}.rs", "const OPERATIONS", ";", r'"(\w+)"')],
        # The operators' pages run the operations of the admin API.
        "console": [name for _, _, name, audience in console if audience != "Operators"],
        "header": vendor_headers(),
    }
    lists["crate"] = [it.name for it in FACES.iterdir() if it.name not in lists]
    return {f"{kind}:{name}" for kind, listed in lists.items() for name in listed}


def without_data() -> set[str]:
    lines = Path(__file__).with_name("no_data.txt").read_text().splitlines()
    rows = [line.split() for line in lines if line and not line.startswith("#")]
    return {f"{kind}:{name}" for kind, *listed in rows for name in listed}


def gaps() -> list[str]:
    served = server_routes()
    declared = without_data()
    rows = {f"{route.way.face}:{route.operation}" for route in ROUTES}
    rows |= {f"header:{name}" for route in ROUTES for name in route.way.headers if not name.startswith("x-amz-")}
    return [
        *(f"{name} needs a row in table.py, or a reason in no_data.txt" for name in sorted(served - rows - declared)),
        *(f"{name} is not among the server's routes" for name in sorted((rows | declared) - served)),
        *(f"{name} has a row, so no_data.txt must not list it" for name in sorted(rows & declared)),
    ]
