"""Reads all records of a running server, with no code of the product."""

import struct
import tempfile
from pathlib import Path

from harness.feeds import Site


def all_records(site: Site) -> dict[bytes, bytes]:
    """From a backup of the metadata, read by docs/internals/formats/backup.md."""
    with tempfile.TemporaryDirectory() as folder:
        site.ask("meta", "backup", f"{folder}/all", "--retain", "0s")
        rest = Path(folder, "all").read_bytes()[8:]
    records = {}
    while rest:
        kind, length, _ = struct.unpack_from(">BIQ", rest)
        frame = rest[13 : 13 + length]
        rest = rest[13 + length :]
        while kind == 2 and frame:
            _, key_length, value_length = struct.unpack_from(">QHI", frame)
            value_at = 14 + key_length
            records[frame[14:value_at]] = frame[value_at : value_at + value_length]
            frame = frame[value_at + value_length :]
    return records
