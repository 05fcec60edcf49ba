"""Runs `packaging/publish.sh` against a real registry, with a mock of the forge's `gh`.

The argument is the output of `cargo xtask package`. The files of the other processor are relabelled copies of it.
"""

import hashlib
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import tomllib
import unittest
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[6]
PACKAGED = Path(sys.argv.pop(1))
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
NOTES = f"docs/releases/{'.'.join(VERSION.split('.')[:2])}.md"
PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}

# Keeps the state of one release in the folder $FORGE. While the file `fails` names a command, that command fails.
GH = """#!/bin/sh -e
cd "$FORGE"
[ "$2" != "$(cat fails 2> /dev/null)" ]
case $2 in
list) if [ -e draft ]; then echo "[{\\"tagName\\": \\"v$VERSION\\", \\"isDraft\\": $(cat draft)}]"; else echo '[]'; fi ;;
create) [ ! -e draft ]; echo true > draft; mkdir files; cp "$9" text.md ;;
upload) shift 4; cp "$@" files ;;
edit) echo false > draft ;;
esac
"""


def run(*command: str | Path, cwd: Path | None = None) -> str:
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout


def relabel(folder: Path, own: str, other: str) -> None:
    """Fills `folder` with the packaged files, as if they were built for the processor `other`."""
    folder.mkdir()
    for path in PACKAGED.glob("undercroft*"):
        name = path.name.replace(own, other).replace(PROCESSORS[own], PROCESSORS[other])
        if path.name.endswith(".oci.tar"):
            layout = folder / "layout"
            run("skopeo", "copy", "--quiet", f"oci-archive:{path}", f"oci:{layout}:image")
            run("umoci", "config", "--image", f"{layout}:image", "--architecture", other)
            run("tar", "--create", "--file", folder / name, "--directory", layout, ".")
            shutil.rmtree(layout)
        else:
            (folder / name).symlink_to(path)
    sums = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in folder.iterdir()]
    (folder / "SHA256SUMS").write_text("".join(sums))


class Publishing(unittest.TestCase):
    def setUp(self) -> None:
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory(dir=Path.cwd())))
        self.own = "amd64" if any(PACKAGED.glob("*amd64*")) else "arm64"
        (self.other,) = PROCESSORS.keys() - {self.own}
        (self.dir / self.own).symlink_to(PACKAGED)
        relabel(self.dir / self.other, self.own, self.other)
        self.forge = self.dir / "forge"
        self.forge.mkdir()
        (self.forge / "gh").write_text(GH)
        (self.forge / "gh").chmod(0o755)
        folders = [self.forge, ROOT / ".servers/helm/bin", ROOT / ".servers/usr/bin", os.environ["PATH"]]
        os.environ.update(PATH=":".join(map(str, folders)), FORGE=str(self.forge), VERSION=VERSION, TMPDIR=str(self.dir))
        self.registry = self.start_registry()
        self.image = f"{self.registry}/owner/undercroft"
        # A checkout of the tagged commit.
        for name in ("Cargo.toml", "packaging/publish.sh", NOTES):
            (self.dir / "checkout" / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, self.dir / "checkout" / name)

    def start_registry(self) -> str:
        certificate = self.dir / "certificate.pem"
        key = self.dir / "key.pem"
        request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -addext subjectAltName=IP:127.0.0.1"
        subprocess.run(["openssl", *request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
        os.environ["SSL_CERT_FILE"] = str(certificate)
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        settings = {
            "version": "0.1",
            "log": {"level": "error", "accesslog": {"disabled": True}},
            "storage": {"filesystem": {"rootdirectory": str(self.dir / "registry")}},
            "http": {"addr": f"127.0.0.1:{port}", "secret": os.urandom(8).hex(), "tls": {"certificate": str(certificate), "key": str(key)}},
        }
        (self.dir / "registry.yaml").write_text(yaml.safe_dump(settings))
        server = self.enterContext(subprocess.Popen(["docker-registry", "serve", self.dir / "registry.yaml"]))
        self.addCleanup(server.kill)
        while True:
            self.assertIsNone(server.poll(), "the registry has ended")
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    return f"127.0.0.1:{port}"
            time.sleep(0.05)

    def publish(self, tag: str = f"v{VERSION}") -> subprocess.CompletedProcess[str]:
        script = self.dir / "checkout/packaging/publish.sh"
        command = [script, "publish", tag, self.dir, f"{self.registry}/Owner/Undercroft", "https://forge.example/Owner/Undercroft"]
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)

    def assert_fails(self, says: str = "", tag: str = f"v{VERSION}") -> None:
        ended = self.publish(tag)
        self.assertNotEqual(ended.returncode, 0, ended.stdout)
        self.assertIn(says, ended.stdout)

    def inspect(self, tag: str, *flags: str) -> Any:
        return json.loads(run("skopeo", "inspect", "--raw", *flags, f"docker://{self.image}:{tag}"))

    def check_refusals(self) -> None:
        self.assert_fails("does not name the version", tag="v0.0.1")
        notes = self.dir / "checkout" / NOTES
        notes.write_text("This release is unreleased.")
        self.assert_fails("still says")
        notes.write_text("The notes.")
        stray = self.dir / self.other / "SHA256SUMS"
        sums = stray.read_text()
        stray.write_text(f"{sums}{'0' * 64}  missing.deb\n")
        self.assert_fails("missing or damaged")
        stray.write_text(sums)
        (self.forge / "fails").write_text("list")
        self.assert_fails()
        self.assertFalse((self.forge / "draft").exists() or (self.dir / "registry").exists())

    def check_images(self) -> None:
        for tag, extension in ((VERSION, "64.oci.tar"), (f"{VERSION}-compat", ".compat.oci.tar")):
            listed = self.inspect(tag)["manifests"]
            self.assertEqual([it["platform"]["architecture"] for it in listed], list(PROCESSORS))
            self.assertEqual({it["mediaType"] for it in listed}, {"application/vnd.docker.distribution.manifest.v2+json"})
            (archive,) = PACKAGED.glob(f"*{extension}")
            packaged = json.loads(run("skopeo", "inspect", "--raw", "--config", f"oci-archive:{archive}"))
            self.assertEqual(self.inspect(tag, "--config", "--override-arch", self.own), packaged)
            self.assertEqual(self.inspect(tag, "--config", "--override-arch", self.other)["architecture"], self.other)
        self.assertIn("Healthcheck", self.inspect(VERSION, "--config")["config"])

    def check_chart(self) -> None:
        chart = f"oci://{self.image}/charts/undercroft"
        rendered = run("helm", "template", "store", chart, "--version", VERSION, "--set", "existingSecret=secret", "--kube-version", "1.34.0")
        self.assertRegex(rendered, f'image: "?{self.image}:{VERSION}"?\n')
        self.assertIn(f"`{chart} --version {VERSION}`", (self.forge / "text.md").read_text())

    def check_files(self) -> None:
        checked = run("sha256sum", "--check", "SHA256SUMS", cwd=self.forge / "files")
        endings = [".tar.gz", ".deb", ".rpm", "64.docker.tar", ".compat.docker.tar", ".tgz"]
        self.assertEqual([checked.count(f"{ending}: OK") for ending in endings], [2, 2, 2, 2, 2, 1])
        self.assertIn(f"(https://forge.example/Owner/Undercroft/blob/v{VERSION}/{NOTES})", (self.forge / "text.md").read_text())

    def test_a_failed_run_is_repeated_and_a_published_release_stays(self) -> None:
        self.check_refusals()
        (self.forge / "fails").write_text("upload")
        self.assert_fails()
        self.assertEqual((self.forge / "draft").read_text(), "true\n")
        (self.forge / "fails").unlink()
        ended = self.publish()
        self.assertEqual(ended.returncode, 0, ended.stdout)
        self.assertEqual((self.forge / "draft").read_text(), "false\n")
        self.check_images()
        self.check_chart()
        self.check_files()
        self.assert_fails("published already")


if __name__ == "__main__":
    unittest.main()
