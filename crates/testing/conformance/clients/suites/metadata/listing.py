"""All that S3 lists, as one JSON document: of each bucket its objects (key, size, ETag) and its uploads in progress."""

import json
import xml.etree.ElementTree as xml
from collections.abc import Iterable

from harness.common import HOST, ROOT, request
from harness.sigv4 import Wire

NAMESPACE = "{http://s3.amazonaws.com/doc/2006-03-01/}"


def ask(wire: Wire, path: str, query: Iterable[tuple[str, str]] = ()) -> xml.Element:
    answer = wire.ask(request("GET", path, query).sign(ROOT))
    assert answer.status == 200, answer
    return xml.fromstring(answer.body)


def text(entry: xml.Element, name: str) -> str | None:
    return entry.findtext(NAMESPACE + name)


def objects(wire: Wire, bucket: str) -> list[list[str | int]]:
    found, after = [], ""
    while True:
        page = ask(wire, f"/{bucket}", [("list-type", "2"), ("start-after", after)])
        for entry in page.iter(NAMESPACE + "Contents"):
            after = text(entry, "Key")
            found.append([after, int(text(entry, "Size")), text(entry, "ETag").strip('"')])
        if text(page, "IsTruncated") != "true":
            return found


def uploads(wire: Wire, bucket: str) -> list[str]:
    found, key, upload = [], "", ""
    while True:
        behind = [("key-marker", key), ("upload-id-marker", upload)] if key else []
        page = ask(wire, f"/{bucket}", [("uploads", "")] + behind)
        for entry in page.iter(NAMESPACE + "Upload"):
            key, upload = text(entry, "Key"), text(entry, "UploadId")
            found.append(key)
        if text(page, "IsTruncated") != "true":
            return found


def main() -> None:
    with Wire(HOST, timeout_s=120) as wire:
        names = [text(entry, "Name") for entry in ask(wire, "/").iter(NAMESPACE + "Bucket")]
        found = {name: {"objects": objects(wire, name), "uploads": uploads(wire, name)} for name in names}
    print(json.dumps(found))


if __name__ == "__main__":
    main()
