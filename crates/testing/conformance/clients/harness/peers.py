"""Garage and SeaweedFS, each as one process that listens on loopback and reports to no other host."""

import contextlib
import json
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError
from harness.common import REGION
from harness.feeds import LIMIT_S, client, installed, listens, reserve_port, running, wait_for
from harness.moves import Store
from harness.sigv4 import Identity

# Garage prescribes the form of its keys. It keeps its usual region, which our clients must learn.
GARAGE_ROOT = Identity("GK" + "0" * 24, "0" * 64, "garage")
SEAWEED_ROOT = Identity("seaweed", "not-a-secret", REGION)


@contextlib.contextmanager
def garage() -> Iterator[Store]:
    """An empty Garage. It has no versions, tags or locks."""
    folder = Path(tempfile.mkdtemp(dir=".")).resolve()
    log = folder / "log"
    settings = folder / "garage.toml"

    def command(line: str) -> str:
        words = [installed("garage"), "--config", str(settings), *line.split()]
        done = subprocess.run(words, text=True, capture_output=True, timeout=LIMIT_S, check=False)
        assert done.returncode == 0, done
        return done.stdout

    with contextlib.ExitStack() as stack:
        s3_port = reserve_port(stack)
        rpc_port = reserve_port(stack)
        lines = [
            f'metadata_dir = "{folder}/metadata"',
            f'data_dir = "{folder}/data"',
            'db_engine = "lmdb"',
            'lmdb_map_size = "1G"',
            'compression_level = "none"',
            "replication_factor = 1",
            f'rpc_bind_addr = "127.0.0.1:{rpc_port}"',
            f'rpc_public_addr = "127.0.0.1:{rpc_port}"',
            f'rpc_secret = "{"0" * 64}"',
            "[s3_api]",
            f's3_region = "{GARAGE_ROOT.region}"',
            f'api_bind_addr = "127.0.0.1:{s3_port}"',
        ]
        settings.write_text("\n".join(lines))
        stack.enter_context(running("garage", "--config", str(settings), "server", log=str(log), RUST_LOG="warn"))
        wait_for(lambda: listens(s3_port) and listens(rpc_port), log.read_text)
        node = command("node id --quiet").partition("@")[0]
        command(f"layout assign --zone here --capacity 10G {node}")
        command("layout apply --version 1")
        command(f"key import --yes {GARAGE_ROOT.key_id} {GARAGE_ROOT.secret}")
        command(f"key allow --create-bucket {GARAGE_ROOT.key_id}")
        yield Store(f"http://127.0.0.1:{s3_port}", GARAGE_ROOT)


def takes_writes(store: Store) -> bool:
    with contextlib.suppress(BotoCoreError, ClientError):
        if not store.s3.list_buckets()["Buckets"]:
            store.s3.create_bucket(Bucket="probe")
        store.s3.put_object(Bucket="probe", Key="probe", Body=b"probe")
        return True
    return False


@contextlib.contextmanager
def seaweedfs() -> Iterator[Store]:
    """An empty SeaweedFS."""
    folder = Path(tempfile.mkdtemp(dir=".")).resolve()
    log = folder / "log"
    credentials = [{"accessKey": SEAWEED_ROOT.key_id, "secretKey": SEAWEED_ROOT.secret}]
    identities = [{"name": "root", "credentials": credentials, "actions": ["Admin"]}]
    (folder / "s3.json").write_text(json.dumps({"identities": identities}))
    with contextlib.ExitStack() as stack:
        parts = ("master", "volume", "filer", "s3")
        ports = {f"{part}.{kind}": reserve_port(stack) for part in parts for kind in ("port", "port.grpc")}
        for part in parts:
            # No flag moves these sockets, and a killed server leaves them behind.
            leftover = Path(f"/tmp/seaweedfs-{part}-grpc-{ports[f'{part}.port.grpc']}.sock")
            stack.callback(leftover.unlink, missing_ok=True)
        settings = ports | {
            "dir": folder,
            "ip": "127.0.0.1",
            "ip.bind": "127.0.0.1",
            "master.telemetry": "false",
            "master.peers": "none",
            "master.volumeSizeLimitMB": 256,
            # Each bucket takes its own volumes.
            "volume.max": 500,
            "volume.minFreeSpace": 0,
            "filer.localSocket": f"{folder.name}/filer.sock",
            "s3": "true",
            "s3.config": folder / "s3.json",
            "s3.localSocket": f"{folder.name}/s3.sock",
            "s3.port.iceberg": 0,
        }
        flags = [f"-{name}={value}" for name, value in settings.items()]
        growth = {"WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"}
        stack.enter_context(running("weed", "-logtostderr", "server", *flags, log=str(log), **growth))
        store = Store(f"http://127.0.0.1:{ports['s3.port']}", SEAWEED_ROOT)
        # It answers before its volume server has registered.
        wait_for(lambda: takes_writes(store), log.read_text)
        # It may answer 500 while it makes the first volume of a bucket.
        store.s3 = client("s3", store.url, SEAWEED_ROOT, attempts=8)
        store.s3.delete_object(Bucket="probe", Key="probe")
        store.s3.delete_bucket(Bucket="probe")
        yield store
