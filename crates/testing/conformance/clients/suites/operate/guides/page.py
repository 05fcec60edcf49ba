"""The commands of a page, by heading and step."""

import re
from pathlib import Path


class Page:
    def __init__(self, path: Path) -> None:
        self._steps: dict[tuple[str, int], list[str]] = {}
        heading, step, is_code = "", 0, False
        for line in map(str.strip, path.read_text(encoding="utf-8").replace("\\\n", "").splitlines()):
            if line.startswith(("```", "~~~")):
                is_code = not is_code
            elif is_code:
                self._steps.setdefault((heading, step), []).append(line)
            elif line.startswith("#"):
                heading, step = line.lstrip("# "), 0
            elif number := re.match(r"(\d+)\. ", line):
                step = int(number[1])
        self.unused = set(self._steps)

    def commands(self, heading: str, *steps: int) -> list[str]:
        """Step 0 is the text before the first numbered step."""
        self.unused -= {(heading, step) for step in steps}
        return [command for step in steps for command in self._steps[heading, step]]
