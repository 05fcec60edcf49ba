"""Two sites, and the lines between them."""

import contextlib
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from suites.operate.operator_model.machine import eventually, expect

from .line import SiteLine
from .site import Shape, Site
from .tls import Certificate


class Pair:
    """`primary` and `standby` are the roles that the test expects."""

    def __init__(self, folder: Path, shape: Shape, standby_shape: Shape) -> None:
        self.folder = folder
        self.certificate = Certificate(folder) if shape.has_tls else None
        self.sites: list[Site] = []
        # By the receiving site.
        self.lines: dict[Site, SiteLine] = {}
        self.primary = self.new_site("A", shape)
        self.standby = self.new_site("B", standby_shape)

    def new_site(self, name: str, shape: Shape = Shape()) -> Site:
        site = Site(self.folder / name, shape, self.certificate)
        self.sites.append(site)
        self.lines[site] = SiteLine(site)
        return site

    def found(self) -> None:
        self.primary.found()
        self.standby.found()

    def key_file(self, site: Site) -> Path:
        """A file with a new key of the root of `site`, who becomes an operator."""
        site.ask("operator", "add", "--root")
        key = site.new_key()
        path = site.home / "site.key"
        path.touch(0o600)
        path.write_text(f"{key.key_id}:{key.secret}")
        return path

    def url(self, site: Site) -> str:
        """The address at which the other site reaches `site`."""
        return f"https://{site.host}" if self.certificate else self.lines[site].url

    def add_command(self, source: Site, target: Site, key_file: Path) -> list[object]:
        return ["site", "add", "--to", self.url(target), "--own-url", self.url(source), "--key-file", key_file]

    def add(self, *flags: str) -> None:
        self.primary.ask(*self.add_command(self.primary, self.standby, self.key_file(self.standby)), *flags)

    def exchange_roles(self) -> None:
        self.primary, self.standby = self.standby, self.primary

    def switch_over(self) -> None:
        done = self.primary.run("site", "switchover", "--yes", "--timeout=150s")
        assert done.returncode == 0, done
        self.exchange_roles()

    def catch_up(self, witness: Site | None = None) -> None:
        """Waits until `witness`, by default the primary, states that the standby has all writes up to now."""
        site = witness or self.primary
        now = time.monotonic()
        eventually(lambda: expect(site.promised_moment() > now, f"the standby is behind: {site.pair()}"))

    def cut(self) -> None:
        for line in self.lines.values():
            line.is_cut = True

    def heal(self) -> None:
        for line in self.lines.values():
            line.heal()

    @contextlib.contextmanager
    def hanging(self) -> Iterator[None]:
        """The standby gets no further call, and the primary no answer."""
        flowing = self.lines[self.standby].flowing
        flowing.clear()
        yield
        flowing.set()


@contextlib.contextmanager
def two_sites(shape: Shape = Shape(), standby_shape: Shape | None = None) -> Iterator[Pair]:
    """The sites are not started yet. Afterwards their records are verified; a failure prints their logs."""
    with tempfile.TemporaryDirectory(prefix="pair_") as folder:
        pair = Pair(Path(folder), shape, standby_shape or shape)
        try:
            yield pair
            for site in pair.sites:
                site.examine()
        except Exception:
            print(*(site.logs() for site in pair.sites), file=sys.stderr)
            raise
        finally:
            pair.heal()
            for site in pair.sites:
                site.kill()
                pair.lines[site].close()
