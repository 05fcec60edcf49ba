"""S3 requests to one bucket of one site. They go over a bare socket, at a tenth of boto3's processor time."""

import base64
import dataclasses
import email.header
import hashlib
import json
from collections.abc import Mapping
from typing import NamedTuple
from xml.etree import ElementTree

from harness import sigv4

from .connections import connection
from .site import Site

NOTE = "x-amz-meta-note"


@dataclasses.dataclass(frozen=True)
class Content:
    """The part of an object that never changes."""

    body: bytes = dataclasses.field(repr=False)
    media_type: str
    note: str

    @classmethod
    def of(cls, answer: sigv4.Response) -> "Content":
        note = answer.headers.get(NOTE, "").encode("latin-1").decode()
        if note.startswith("=?"):
            note = str(email.header.make_header(email.header.decode_header(note)))
        return cls(answer.body, answer.headers["content-type"], note)

    def sha256(self) -> str:
        return base64.b64encode(hashlib.sha256(self.body).digest()).decode()

    def headers(self) -> dict[str, str]:
        return {"content-type": self.media_type, NOTE: self.note}


class Listed(NamedTuple):
    key: str
    id: str
    # `None` for a delete marker.
    etag: str | None


def element(answer: sigv4.Response, name: str) -> str | None:
    return ElementTree.fromstring(answer.body).findtext(f".//{{*}}{name}")


@dataclasses.dataclass(frozen=True)
class Bucket:
    site: Site
    name: str
    identity: sigv4.Identity

    def attempt(
        self, method: str, key: str = "", body: bytes = b"", headers: Mapping[str, str] | None = None, **query: str
    ) -> sigv4.Response:
        assert self.site.host
        path = f"/{self.name}/{key}" if key else f"/{self.name}"
        pairs = [(name.replace("_", "-"), value) for name, value in query.items()]
        request = sigv4.Request(method, path, pairs, headers, body, host=self.site.host)
        if method == "PUT":
            request.headers["content-md5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
        with connection(self.site.host) as wire:
            answer = wire.ask(request.sign(self.identity))
            # A server that refuses a body may close the connection.
            if body and answer.status >= 300:
                wire.close()
        return answer

    def send(
        self, method: str, key: str = "", body: bytes = b"", headers: Mapping[str, str] | None = None, **query: str
    ) -> sigv4.Response:
        answer = self.attempt(method, key, body, headers, **query)
        assert answer.status < 300, f"{self.site.name}: {method} {key!r:.50} {query}: {answer.status} {answer.body!r}"
        return answer

    def configure(self, setting: str, document: str) -> None:
        self.send("PUT", "", document.encode(), None, **{setting: ""})

    def set_versioning(self, status: str) -> None:
        self.configure("versioning", f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>")

    def put_in_parts(self, key: str, content: Content) -> sigv4.Response:
        upload = element(self.send("POST", key, headers=content.headers(), uploads=""), "UploadId")
        assert upload
        etag = self.send("PUT", key, content.body, uploadId=upload, partNumber="1").headers["etag"]
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        document = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"
        return self.send("POST", key, document.encode(), uploadId=upload)

    def post_form(self, key: str, content: Content) -> sigv4.Response:
        """A browser's upload, whose metadata may be any text."""
        assert self.site.host
        now = sigv4.utc_now()
        fields = content.headers() | {
            "key": key,
            # A bucket with a default retention demands a checksum.
            "x-amz-checksum-sha256": content.sha256(),
            "x-amz-algorithm": "AWS4-HMAC-SHA256",
            "x-amz-credential": f"{self.identity.key_id}/{self.identity.scope(now)}",
            "x-amz-date": f"{now:%Y%m%dT%H%M%SZ}",
        }
        conditions = [{"bucket": self.name}, *({name: value} for name, value in fields.items())]
        policy = {"expiration": f"{sigv4.utc_now(3600):%Y-%m-%dT%H:%M:%SZ}", "conditions": conditions}
        fields["policy"] = base64.b64encode(json.dumps(policy).encode()).decode()
        fields["x-amz-signature"] = self.identity.signature(now, fields["policy"])
        values = {name: value.encode() for name, value in fields.items()} | {"file": content.body}
        part = b'--boundary\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n'
        body = b"".join(part % (name.encode(), value) for name, value in values.items()) + b"--boundary--\r\n"
        headers = {"content-type": "multipart/form-data; boundary=boundary"}
        answer = sigv4.ask(self.site.host, sigv4.Request("POST", f"/{self.name}", (), headers, body))
        assert answer.status == 204, answer
        return answer

    def read(self, key: str, headers: Mapping[str, str] | None = None) -> Content | None:
        answer = self.attempt("GET", key, headers=headers)
        assert answer.status == 200 or answer.code() == "NoSuchKey", answer
        return Content.of(answer) if answer.status == 200 else None

    def versions(self) -> dict[Listed, str]:
        """Each version and delete marker, with its date."""
        answer = self.send("GET", versions="")
        root = ElementTree.fromstring(answer.body)
        assert root.findtext("{*}IsTruncated") == "false", "a round writes less than a page of versions"
        dates = {}
        for entry in root.findall("{*}Version") + root.findall("{*}DeleteMarker"):
            listed = Listed(entry.findtext("{*}Key", ""), entry.findtext("{*}VersionId", ""), entry.findtext("{*}ETag"))
            dates[listed] = entry.findtext("{*}LastModified", "")
        return dates
