"""A small store with something of every kind, to be kept as it was written by an older version.

    golden.py fill      writes it
    golden.py check     everything must read back byte for byte, and what was under way can be finished
"""

import json
import sys
import xml.etree.ElementTree as xml
from collections.abc import Iterable

from harness.common import HOST, KIB, PART_MIN, ROOT, request
from harness.sigv4 import UNSIGNED, Response, Wire

NAMESPACE = "{http://s3.amazonaws.com/doc/2006-03-01/}"
SIZES = [0, 1, 100, 8 * KIB, 8 * KIB + 1, 70_000, 300_001, 1_100_000]
SMALL = 40
PARTS = [PART_MIN, 1000]
UNFINISHED = [100_000]


def body(name: str, size: int) -> bytes:
    """Lines that compress well, so that the store stays small where it is kept."""
    lines = "".join(f"{name} {number:03}\n" for number in range(97)).encode()
    return (lines * (size // len(lines) + 1))[:size]


def objects() -> dict[tuple[str, str], bytes]:
    """Bucket and key to bytes of all objects."""
    whole = {("golden", f"size-{size}"): body(f"size-{size}", size) for size in SIZES}
    whole |= {("golden", f"folder/small-{n:02}"): body(f"small-{n}", 20 + n * 331) for n in range(SMALL)}
    whole |= {("golden", "odd/ümläut 🦀//.."): body("odd", 777)}
    whole |= {("golden", "replaced"): body("second", 30_000), ("golden", "copied"): body("size-70000", 70_000)}
    whole |= {("golden", "parts"): b"".join(body(f"part-{n}", size) for n, size in enumerate(PARTS, 1))}
    return whole | {("golden-other", "only"): body("only", 9000)}


def ask(
    wire: Wire,
    method: str,
    bucket: str,
    key: str = "",
    query: Iterable[tuple[str, str]] = (),
    content: bytes = b"",
    **headers: str,
) -> Response:
    path = f"/{bucket}/{key}" if key else f"/{bucket}"
    return wire.ask(request(method, path, query, headers, content).sign(ROOT, UNSIGNED))


def must(answer: Response, *statuses: int) -> Response:
    assert answer.status in (statuses or (200,)), answer
    return answer


def begin(wire: Wire, key: str) -> str | None:
    started = must(ask(wire, "POST", "golden", key, [("uploads", "")]))
    return xml.fromstring(started.body).findtext(NAMESPACE + "UploadId")


def part(wire: Wire, key: str, upload: str, number: int, content: bytes) -> str:
    query = [("partNumber", str(number)), ("uploadId", upload)]
    return must(ask(wire, "PUT", "golden", key, query, content)).headers["etag"]


def complete(wire: Wire, key: str, upload: str, etags: Iterable[str | None]) -> None:
    listed = "".join(f"<Part><PartNumber>{n}</PartNumber><ETag>{e}</ETag></Part>" for n, e in enumerate(etags, 1))
    content = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
    assert b"<ETag>" in must(ask(wire, "POST", "golden", key, [("uploadId", upload)], content)).body


def fill() -> None:
    with Wire(HOST) as wire:
        for bucket in ("golden", "golden-other", "golden-empty", "golden-gone"):
            must(ask(wire, "PUT", bucket))
        must(ask(wire, "DELETE", "golden-gone"), 204)
        must(ask(wire, "PUT", "golden", "replaced", content=body("first", 50_000)))
        must(ask(wire, "PUT", "golden", "deleted", content=body("deleted", 50_000)))
        for (bucket, key), content in objects().items():
            if key not in ("parts", "copied"):
                must(ask(wire, "PUT", bucket, key, content=content, **{"x-amz-meta-key": key.encode().hex()}))
        must(ask(wire, "PUT", "golden", "copied", **{"x-amz-copy-source": "/golden/size-70000"}))
        must(ask(wire, "DELETE", "golden", "deleted"), 204)
        upload = begin(wire, "parts")
        etags = [part(wire, "parts", upload, n, body(f"part-{n}", size)) for n, size in enumerate(PARTS, 1)]
        complete(wire, "parts", upload, etags)
        upload = begin(wire, "unfinished")
        part(wire, "unfinished", upload, 1, body("unfinished-1", UNFINISHED[0]))
    print(json.dumps({"written": len(objects())}))


def listed(wire: Wire, bucket: str) -> dict[str | None, str | None]:
    page = xml.fromstring(must(ask(wire, "GET", bucket, query=[("list-type", "2")])).body)
    return {e.findtext(NAMESPACE + "Key"): e.findtext(NAMESPACE + "Size") for e in page.iter(NAMESPACE + "Contents")}


def check() -> None:
    expected = objects()
    with Wire(HOST) as wire:
        buckets = xml.fromstring(must(ask(wire, "GET", "")).body)
        names = sorted(e.findtext(NAMESPACE + "Name") for e in buckets.iter(NAMESPACE + "Bucket"))
        assert names == ["golden", "golden-empty", "golden-other"], names
        for bucket in names:
            sizes = {key: str(len(content)) for (there, key), content in expected.items() if there == bucket}
            found = listed(wire, bucket)
            assert found == sizes, f"{bucket}: {found}"
        for (bucket, key), content in expected.items():
            answer = must(ask(wire, "GET", bucket, key))
            assert answer.body == content, f"WRONG BYTES: {key}: {len(answer.body)}"
            if key not in ("parts", "copied"):
                assert answer.headers["x-amz-meta-key"] == key.encode().hex(), answer.headers
        assert ask(wire, "GET", "golden", "deleted").status == 404
        uploads = xml.fromstring(must(ask(wire, "GET", "golden", query=[("uploads", "")])).body)
        under_way = [e.findtext(NAMESPACE + "UploadId") for e in uploads.iter(NAMESPACE + "Upload")]
        assert len(under_way) == 1, under_way
        parts = must(ask(wire, "GET", "golden", "unfinished", [("uploadId", under_way[0])]))
        sizes = [e.findtext(NAMESPACE + "Size") for e in xml.fromstring(parts.body).iter(NAMESPACE + "Part")]
        assert sizes == [str(UNFINISHED[0])], sizes
    print(json.dumps({"whole": len(expected)}))


def finish() -> None:
    """Completes the upload that was under way."""
    with Wire(HOST) as wire:
        uploads = xml.fromstring(must(ask(wire, "GET", "golden", query=[("uploads", "")])).body)
        (upload,) = [e.findtext(NAMESPACE + "UploadId") for e in uploads.iter(NAMESPACE + "Upload")]
        parts = must(ask(wire, "GET", "golden", "unfinished", [("uploadId", upload)]))
        complete(wire, "unfinished", upload, [e.findtext(NAMESPACE + "ETag") for e in xml.fromstring(parts.body).iter(NAMESPACE + "Part")])
        contents = [body(f"unfinished-{n}", size) for n, size in enumerate(UNFINISHED, 1)]
        assert must(ask(wire, "GET", "golden", "unfinished")).body == b"".join(contents)
    print(json.dumps({"finished": 1}))


if __name__ == "__main__":
    {"fill": fill, "check": check, "finish": finish}[sys.argv[1]]()
