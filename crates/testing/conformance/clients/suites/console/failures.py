"""Webhooks that a test owns, and buckets whose deliveries fail. The server needs `--allow-outbound=127.0.0.1`."""

import contextlib
import dataclasses
import http.server
import json
import threading
from collections.abc import Iterator
from typing import Any

from harness.console.harness import ENDPOINT, Identity, admin, client, new_tenant, new_user, allow, unique


@dataclasses.dataclass
class Receiver:
    """Answers each POST with `status`, and keeps its body."""

    url: str = ""
    status: int = 200
    bodies: list[Any] = dataclasses.field(default_factory=list)


@contextlib.contextmanager
def receiver() -> Iterator[Receiver]:
    state = Receiver()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            state.bodies.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response_only(state.status)
            self.send_header("Content-Length", "0")
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        state.url = f"http://127.0.0.1:{server.server_port}/secret-path"
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield state
        finally:
            server.shutdown()


def break_deliveries(bucket: str, owner: Identity) -> None:
    """Creates `bucket` with one waiting change for an operator's webhook `indexer` and one for a target `offsite`.

    Both are this server's own S3 address: it refuses the webhook's POST, and no longer knows the key of the replication.
    """
    s3, account = client("s3", owner), client("sts", owner).get_caller_identity()["Account"]
    s3.create_bucket(Bucket=bucket)
    hook = admin("POST", "/v1/event-targets/indexer", {"to": f"{ENDPOINT}/secret-path/hook", "tenant": account})
    rule = {"TopicArn": hook["arn"], "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"TopicConfigurations": [rule]})
    site = new_tenant(unique("site"))
    sender = new_user("sender", allow("s3:*"), root=site)
    key = {"access_key_id": sender.key_id, "secret_access_key": sender.secret}
    admin("POST", f"/v1/replication/{bucket}", {"url": f"{ENDPOINT}/{bucket}-copy", "name": "offsite", **key})
    client("iam", site).delete_access_key(UserName="sender", AccessKeyId=sender.key_id)
    s3.put_object(Bucket=bucket, Key="private-name", Body=b"x")
