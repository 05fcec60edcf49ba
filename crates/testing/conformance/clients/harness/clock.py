"""Shifts the wall clock of the processes that a test starts."""

import subprocess
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2] / "tests/clocks/wrong_clock.c"
DAY_S = 24 * 3600


def shifted_clock(folder: Path, days: float) -> dict[str, str]:
    """The variables for a process whose clock is `days` ahead, or behind if negative, and that no time server corrects.

    The library is built once in `folder`. A client that signs its requests needs the same variables.
    """
    library = folder.resolve() / "wrong_clock.so"
    if not library.exists():
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, SOURCE], env={"PATH": "/usr/local/bin:/usr/bin:/bin"}, check=True)
    return {"LD_PRELOAD": str(library), "UC_CLOCK_AHEAD_S": str(round(days * DAY_S))}
