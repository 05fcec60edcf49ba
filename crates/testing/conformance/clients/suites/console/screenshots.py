"""Starts a server with the sample data, and photographs it for the README: `screenshots.py SERVER DIRECTORY`."""

import contextlib
import os
import re
import secrets
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

PICTURE_MAX_BYTES = 200_000
ADDRESSES = {
    "S3 endpoint": "UC_ENDPOINT",
    "Tables endpoint": "UC_TABLES",
    "Console": "UC_CONSOLE",
    "Admin endpoint": "UC_ADMIN",
}


@contextlib.contextmanager
def server(program: Path) -> Iterator[None]:
    """Runs `dev`, and names it in the environment. Its directories are relative, so no page shows a path of this machine."""
    key, secret, token = "SAMPLEKEY", secrets.token_hex(20), secrets.token_hex(20)
    os.environ.update(AWS_ACCESS_KEY_ID=key, AWS_SECRET_ACCESS_KEY=secret, UC_ADMIN_TOKEN=token)
    settings = {
        "UNDERCROFT_ACCESS_KEY_ID": key,
        "UNDERCROFT_SECRET_ACCESS_KEY": secret,
        "UNDERCROFT_ADMIN_TOKEN": token,
    }
    flags = [f"--{face}-listen=127.0.0.1:0" for face in ("s3", "tables", "admin", "console")]
    command = [
        str(program),
        "dev",
        "--allow-outbound=127.0.0.1",
        "--dir=data",
        "--backup-dir=backups",
        "--access-log=off",
        "--log-level=error",
        *flags,
    ]
    with (
        tempfile.TemporaryDirectory() as home,
        subprocess.Popen(command, cwd=home, env=settings, stdout=subprocess.PIPE, text=True) as process,
    ):
        try:
            assert process.stdout
            for label, name in ADDRESSES.items():
                found = next(filter(None, (re.match(rf"{label}: +(\S+)", line) for line in process.stdout)))
                os.environ[name] = found[1]
            subprocess.run(
                [program, "key", "save", "--dir=data", "keyring-copy.json"], cwd=home, env=settings, check=True
            )
            yield
        finally:
            process.terminate()


def photograph(directory: Path) -> None:
    # These modules read the server's addresses when they are imported.
    from suites.console import samples
    from harness.console.chromium import WHOLE_BROWSER, Tab, launch
    from harness.console.harness import ROOT, link

    samples.fill()
    with launch(WHOLE_BROWSER) as browser:
        tab = Tab(browser)
        tab.sign_in(ROOT)
        for name, path, height in [
            ("table", "/tables/orders", 740),
            ("objects", link("/buckets/photos", prefix=samples.FOLDER), 740),
        ]:
            assert tab.go(path) == 200, path
            tab.page.set_viewport_size({"width": 1280, "height": height})
            file = directory / f"console-{name}.png"
            tab.photograph(file, whole=False)
            assert file.stat().st_size < PICTURE_MAX_BYTES, f"{file} is too large for the repository"
            print(file)


if __name__ == "__main__":
    with server(Path(sys.argv[1]).resolve()):
        photograph(Path(sys.argv[2]))
