"""The network of sandboxes: a bridge, on which each has a namespace and an address. Ports need no substitutes there."""

import itertools
import threading
from pathlib import Path

from harness.deploy_harness import output

from .sandbox import BindMount

BRIDGE = "sandboxes"
# The address at which sandboxes reach the test's other servers.
OUTSIDE = "10.244.0.1"
HOSTS_FILE_BYTES = 4096


def take_over_namespace() -> None:
    """Brings loopback up. It refuses a network that the test has not created for itself."""
    assert "state DOWN" in output("ip", "link", "show", "lo"), "each test needs a new network namespace"
    output("ip", "link", "set", "lo", "up")


class NetworkLink:
    """A network namespace with one address on the bridge."""

    def __init__(self, number: int) -> None:
        self.address = f"10.244.0.{number}"
        self._name = f"link{number}"
        self.namespace = f"/run/netns/{self._name}"
        output("ip", "netns", "add", self._name)
        output("ip", "link", "add", "name", self._name, "up", "master", BRIDGE, "type", "veth", "peer", "name", "eth0", "netns", self._name)
        steps = f"link set lo up\nlink set eth0 up\naddress add {self.address}/24 dev eth0\n"
        output("nsenter", f"--net={self.namespace}", "ip", "-batch", "-", input=steps)

    def remove(self) -> None:
        output("ip", "link", "delete", self._name)
        output("ip", "netns", "delete", self._name)


class BridgeNetwork:
    """A file of hosts in `folder` stands in for DNS."""

    def __init__(self, folder: Path) -> None:
        self._hosts_file = folder / "hosts"
        self._numbers = itertools.count(2)
        self._lock = threading.Lock()
        self.mounts = {"/etc/hosts": BindMount(self._hosts_file, is_read_only=True)}
        self._hosts_file.touch()
        # `ip netns` keeps its names there.
        output("mount", "-t", "tmpfs", "tmpfs", "/run")
        output("ip", "link", "add", "name", BRIDGE, "address", "02:00:00:00:00:01", "up", "type", "bridge")
        output("ip", "address", "add", f"{OUTSIDE}/24", "dev", BRIDGE)

    def connect(self) -> NetworkLink:
        """Each link has an address that no earlier one had."""
        with self._lock:
            return NetworkLink(next(self._numbers))

    def publish(self, addresses: dict[str, str]) -> None:
        """Replaces all names."""
        lines = [f"{address} {name}\n" for name, address in ({"localhost": "127.0.0.1"} | addresses).items()]
        # Sandboxes have this very file mounted, so one write of a fixed length replaces its text.
        with open(self._hosts_file, "r+") as file:
            file.write("".join(lines).ljust(HOSTS_FILE_BYTES))
