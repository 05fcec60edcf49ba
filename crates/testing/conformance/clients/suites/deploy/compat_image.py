"""Runs the second image as `containers.py` runs the first: `compat_image.py OCI_ARCHIVE COMPOSE_FILE`."""

import sys
import urllib.request
from pathlib import Path

import yaml
from suites.deploy.containers import BODY, PATIENCE_S, Container, run, unpack


def main() -> None:
    archive, file = sys.argv[1:]
    run("ip", "link", "set", "lo", "up")
    image, services = unpack(archive), yaml.safe_load(Path(file).read_text())["services"]
    assert "\nbash " in Path("bundle/rootfs/usr/share/doc/undercroft/THIRD-PARTY-LICENSES").read_text()
    server = Container("server", image, services["s3"])
    setup = Container(
        "setup", image, services["setup"] | {"environment": {}, "ports": ["0"], "healthcheck": {"test": ["CMD"]}}
    )
    # The script waits for the server.
    script = setup.execute(setup.command)
    server.start()
    assert script.wait(PATIENCE_S) == 0
    server.ask("PUT", "/made/object", BODY)
    server.ask("PUT", "/shown/object", BODY)
    with urllib.request.urlopen("http://127.0.0.1:9000/shown/object") as public:
        assert public.read() == BODY
    server.stop()


if __name__ == "__main__":
    main()
