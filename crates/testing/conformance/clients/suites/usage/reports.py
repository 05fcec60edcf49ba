"""The steps of the test of reports. Usage: reports.py STEP DIRECTORY POSTGRES_PORT. Every secret contains "sesame"."""

import json
import os
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from harness import common
from harness import sigv4

HOME = Path(sys.argv[2])
DATABASE = f"postgres://uc@127.0.0.1:{sys.argv[3]}/postgres"
TAGS = {"=1+1": "@SUM -- DROP TABLE undercroft_usage", "größe": "日本"}
Row = dict[str, Any]
PAGES: list[Row] = []
HANGS = threading.Event()


class Webhook(BaseHTTPRequestHandler):
    """Keeps the pages that carry the token. On /hang it answers only the test of `report add`."""

    def do_POST(self) -> None:
        page = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path == "/hang" and page["rows"]:
            HANGS.set()
            threading.Event().wait()
        is_known = self.headers["authorization"] == "Bearer sesame@1"
        if is_known:
            PAGES.append(page)
        self.send_response(204 if is_known else 401)
        self.end_headers()


def run(line: str, refusal: str = "") -> Any:
    command = [os.environ["UC_PROGRAM"], *line.split(), "--json", "--meta", str(HOME / "meta")]
    done = subprocess.run(command, input="sesame@1\r\n", text=True, capture_output=True, env={"UNDERCROFT_SETTINGS": ""}, check=False)
    assert "sesame" not in done.stdout + done.stderr and refusal in done.stderr and bool(done.returncode) == bool(refusal), done
    return None if refusal else json.loads(done.stdout)


def admin(path: str) -> str:
    with urllib.request.urlopen(os.environ["UC_ADMIN"] + path) as answer:
        return answer.read().decode()


def wait(condition: Callable[[], Any]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, run("report list")
        time.sleep(0.3)


def position(name: str) -> int:
    return run(f"report show {name}")["next_hour_ms"] or 0


def add() -> None:
    s3 = common.boto()
    for bucket in ["photos", "billing", "reborn"]:
        s3.create_bucket(Bucket=bucket)
    run(f"tenant create {common.OTHER_ACCOUNT}")
    other = run(f"key create --tenant {common.OTHER_ACCOUNT}")
    common.boto(sigv4.Identity(other["access_key_id"], other["secret_access_key"])).create_bucket(Bucket="foreign")
    s3.put_bucket_tagging(Bucket="photos", Tagging={"TagSet": [{"Key": key, "Value": value} for key, value in TAGS.items()]})
    s3.put_object(Bucket="photos", Key="a", Body=common.data(common.MIB))
    run(f"report add sql --to {DATABASE} --secret-file - --since 2020")
    run("key rotate --keyring")
    run("report add lake --to s3://billing/lake --format parquet --since 2020-01")
    run("report add sheets --to s3://billing/sheets/ --since 2020-01-01")
    for sink, cause in [
        ("s3://missing", "does not exist"),
        ("s3://foreign", f"--tenant {common.OTHER_ACCOUNT}"),
        ("s3://billing --since 2999", "future"),
        ("billing", "a sink is s3://"),
        (DATABASE.replace("uc@", "uc:sesame@"), "password authentication failed"),
        (DATABASE.replace("127.0.0.1", "localhost"), "--allow-outbound"),
        (f"{DATABASE}?sslmode=prefer", "sslmode=verify-full"),
    ]:
        run(f"report add wrong --to {sink}", refusal=cause)
    wait(lambda: run("report show sql")["rows"])


def try_to_replace_bucket(s3: Any, bucket: str) -> bool:
    for found in s3.list_objects_v2(Bucket=bucket).get("Contents", []):
        s3.delete_object(Bucket=bucket, Key=found["Key"])
    return common.signed("DELETE", f"/{bucket}").status == 204 and bool(s3.create_bucket(Bucket=bucket))


def outage() -> None:
    """PostgreSQL is down, one webhook hangs and one bucket is deleted. The other reports go on."""
    s3, hooks = common.boto(), ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
    threading.Thread(target=hooks.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{hooks.server_port}"
    run(f"report add hook --to {url}/sesame", refusal="answered 401")
    run(f"report add hook --to {url.replace('127.0.0.1', 'localhost')}/sesame", refusal="--allow-outbound")
    run(f"report add hang --to {url}/hang --secret-file - --since 2020")
    run("report add reborn --to s3://reborn")
    wait(lambda: try_to_replace_bucket(s3, "reborn"))
    s3.get_object(Bucket="photos", Key="a")["Body"].read()
    wait(HANGS.is_set)
    run(f"report add hook --to {url}/sesame --secret-file - --since 2020")
    wait(lambda: any(row.get("item") == "egress" and row["resource"] == "photos" for page in PAGES for row in page["rows"]))
    wait(lambda: "the report sql fails" in (health := admin("/health")) and "the bucket reborn was deleted" in health)
    assert s3.list_objects_v2(Bucket="reborn")["KeyCount"] == 0
    assert run("report remove hang")["rows"] == 0
    run("report remove reborn")
    wait(lambda: "\nundercroft_reports_failing 1\n" in admin("/metrics"))
    wait(lambda: not run("key rotations"))
    reached = position("hook")
    wait(lambda: position("hook") > reached)
    (HOME / "hook.json").write_text(json.dumps([run("report remove hook")["next_hour_ms"], PAGES]))


def catch_up() -> None:
    end = json.loads((HOME / "hook.json").read_text())[0]
    wait(lambda: all(position(name) >= end for name in ["sql", "lake", "sheets"]))
    wait(lambda: "\nundercroft_reports_failing 0\n" in admin("/metrics"))
    assert run(f"report add sql --to {DATABASE} --secret-file - --replace")["rows"] > 0
    # Sends every row a second time.
    assert run(f"report add sql --to {DATABASE} --secret-file - --replace --since 2020")["rows"] == 0
    wait(lambda: position("sql") >= end)


def normal(rows: list[Row], end_ms: int) -> list[Row]:
    """The rows before `end_ms`, sorted, in a form that does not depend on the sink."""

    def value(name: str, cell: Any) -> Any:
        if name == "hour":
            return datetime.fromisoformat(cell).timestamp() * 1000
        return Decimal(cell) if name in ["consumed", "quantity", "price", "cost"] else str(cell)

    rows = [{name: value(name, cell) for name, cell in row.items()} for row in rows]
    return sorted((row for row in rows if row["hour"] < end_ms), key=lambda row: row["key"])


def compare() -> None:
    import duckdb

    s3, (end, pages) = common.boto(), json.loads((HOME / "hook.json").read_text())
    for key in s3.get_paginator("list_objects_v2").paginate(Bucket="billing").search("Contents[].Key"):
        (HOME / key).parent.mkdir(parents=True, exist_ok=True)
        (HOME / key).write_bytes(s3.get_object(Bucket="billing", Key=key)["Body"].read())

    def read(files: str) -> list[Row]:
        found = duckdb.sql(f"SELECT * EXCLUDE (date) REPLACE (hour::text AS hour) FROM {files}")
        return normal([dict(zip(found.columns, row, strict=True)) for row in found.fetchall()], end)

    lake = {name: read(f"read_parquet('{HOME}/lake/{name}/*/*.parquet')") for name in ["usage", "costs", "machines"]}
    for name, rows in lake.items():
        assert rows and len({row["key"] for row in rows}) == len(rows), rows
        assert rows == read(f"read_csv('{HOME}/sheets/{name}/*/*.csv', all_varchar = true)"), name
        assert rows == normal(json.loads((HOME / f"{name}.json").read_bytes(), parse_float=Decimal), end), name
        posted = {row["key"]: row for page in pages if page["dataset"] == name for row in page["rows"]}
        assert rows == normal(list(posted.values()), end), name
    photos = [row for row in lake["usage"] if row["resource"] == "photos" and row["stored_bytes"] == str(common.MIB)]
    assert [row["hour"] for row in photos] == list(range(int(photos[0]["hour"]), end, 3_600_000)), photos
    assert json.loads(photos[-1]["tags"]) == TAGS, photos
    egress = [row["cost"] for row in lake["costs"] if (row["resource"], row["item"]) == ("photos", "egress")]
    assert egress == [Decimal("0.0000878906")], egress


if __name__ == "__main__":
    {step.__name__: step for step in [add, outage, catch_up, compare]}[sys.argv[1]]()
