"""One seed's bucket on both sites. Each request that a site acknowledges goes into the ledger."""

import collections
import random
import time
from typing import Any

from harness import sigv4
from harness.common import noise

from .bucket import Bucket, Content, Listed, element
from .features import KEY_OUTSIDE, KEYS, NOTES, UNICODE_NOTES, Features
from .ledger import OTHER, SHORT_LIVED_BYTES, SITES, Ledger, Version
from .line import Line
from .site import Site

# By weight: empty, inline, in a segment, and so long that the sender asks first and streams.
SIZES = {0: 2, SHORT_LIVED_BYTES: 12, 200: 12, 9_000: 8, 1_100_000: 1}
# Ids order the versions of two sites to the millisecond.
CLOCK_TICK_S = 0.002


class Round:
    def __init__(self, seed: int, sites: dict[str, Site]) -> None:
        self.seed = seed
        self.chance = random.Random(seed)
        self.features = Features.draw(self.chance)
        self.keys = [*self.chance.sample(KEYS, 4), KEY_OUTSIDE]
        self.ledger = Ledger(self.features)
        self.name = f"seed-{seed}"
        self.sites = sites
        self.buckets = {site: Bucket(sites[site], self.name, sites[site].new_key()) for site in SITES}
        # By the sending site.
        self.lines = {site: Line(sites[OTHER[site]]) for site in SITES}
        self.writers = SITES if self.features.keeps_ids else SITES[:1]
        # The objects that each snapshot of A must show.
        self.snapshots: dict[str, dict[str, Content | None]] = {}
        # The key and the ETag of each version that a plain target was seen with.
        self.kept_objects: set[tuple[str, str | None]] = set()
        self.counts: collections.Counter[str] = collections.Counter()
        self.journal: list[str] = []
        self.failure: str | None = None
        self._began = time.monotonic()

    def note(self, text: str) -> None:
        self.journal.append(f"{time.monotonic() - self._began:6.1f} s  {text}")

    def new_key(self, folder: str) -> str:
        return f"in/{folder}/{len(self.ledger.versions)}"

    def content(self, size: int = 200, note: str = "plain") -> Content:
        # The media type names the write in a report.
        return Content(noise(self.chance, size), f"text/write-{len(self.ledger.versions)}", note)

    def awkward_content(self) -> Content:
        (size,) = self.chance.choices(list(SIZES), list(SIZES.values()))
        return self.content(size, self.chance.choice(NOTES + UNICODE_NOTES if self.features.unicode_notes else NOTES))

    def put(self, site: str, key: str, content: Content) -> Version:
        if content.note.isascii():
            answer = self.buckets[site].send("PUT", key, content.body, content.headers())
        else:
            answer = self.buckets[site].post_form(key, content)
        return self._record(site, key, answer, content)

    def put_in_parts(self, site: str, key: str, content: Content) -> Version:
        return self._record(site, key, self.buckets[site].put_in_parts(key, content), content)

    def copy_with_checksum(self, source: Version, key: str) -> None:
        assert source.content
        path = f"{self.name}/{sigv4.quote(source.name.key)}?versionId={source.name.id}"
        headers = {"x-amz-copy-source": path, "x-amz-checksum-algorithm": "SHA256"}
        answer = self.buckets[source.writer].send("PUT", key, headers=headers)
        version = self._record(source.writer, key, answer, source.content)
        version.sha256 = source.content.sha256()

    def mark(self, site: str, key: str) -> Version:
        return self._record(site, key, self.buckets[site].send("DELETE", key), None)

    def remove(self, site: str, version: Version) -> None:
        answer = self.buckets[site].attempt("DELETE", version.name.key, versionId=version.name.id)
        self.note(f"  {site} removes {version}: {answer.status}")
        if answer.status == 403 and self.ledger.may_be_locked(version):
            return
        assert answer.status == 204, answer
        assert site != version.writer or not version.copies[site].is_locked, f"{site} has removed the locked {version}"
        self.ledger.remove(site, version)

    def tag(self, site: str, version: Version, value: str | None) -> None:
        self.note(f"  {site} tags {version}: {value}")
        tag = f"<Tag><Key>t</Key><Value>{value}</Value></Tag>" if value else ""
        document = f"<Tagging><TagSet>{tag}</TagSet></Tagging>"
        self.buckets[site].send("PUT", version.name.key, document.encode(), tagging="", versionId=version.name.id)
        self.ledger.tag(site, version, value)
        time.sleep(CLOCK_TICK_S)

    def try_link(self, site: str, **options: object) -> sigv4.Response:
        self.note(f"  {site} adds its link: {options}")
        line = self.lines[site]
        line.answers_to_lose = 0
        identity = self.buckets[OTHER[site]].identity
        return self.sites[site].try_admin(
            "POST",
            f"/v1/replication/{self.name}",
            url=f"{line.url}/{self.name}",
            access_key_id=identity.key_id,
            secret_access_key=identity.secret,
            kind=None if self.features.keeps_ids else "s3",
            **options,
        )

    def link_options(self) -> dict[str, object]:
        return {name: getattr(self.features, name) for name in ("prefix", "keeps_deleted", "only_new")}

    def add_link(self, site: str, **options: object) -> None:
        answer = self.try_link(site, **options)
        assert answer.status < 300, answer

    def remove_link(self, site: str) -> None:
        self.note(f"  {site} removes its link")
        self.sites[site].admin("DELETE", f"/v1/replication/{self.name}")

    def resync(self, site: str) -> None:
        self.note(f"  {site} resyncs")
        self.sites[site].admin("POST", f"/v1/replication/{self.name}/resync")
        self.ledger.resync(site)

    def link(self, site: str) -> Any:
        return next((it for it in self.sites[site].links() if it["bucket"] == self.name), None)

    def _record(self, site: str, key: str, answer: sigv4.Response, content: Content | None) -> Version:
        etag = element(answer, "ETag") if answer.body else answer.headers.get("etag")
        version = self.ledger.write(site, Listed(key, answer.headers.get("x-amz-version-id", "null"), etag), content)
        self.note(f"  {version}" + (f": {len(content.body)} bytes, {content}" if content else ""))
        time.sleep(CLOCK_TICK_S)
        return version
