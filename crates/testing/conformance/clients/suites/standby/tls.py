"""A certificate for the machines' address, and connections that trust only it."""

import ssl
import subprocess
from pathlib import Path

from harness import sigv4
from suites.operate.operator_model.machine import ADDRESS


class Certificate:
    def __init__(self, folder: Path) -> None:
        chain = folder / "site.pem"
        key = folder / "site-key.pem"
        request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=site -addext subjectAltName=IP:{ADDRESS}"
        command = ["openssl", *request.split(), "-addext", "basicConstraints=CA:FALSE", "-keyout", key, "-out", chain]
        subprocess.run(command, capture_output=True, check=True)
        self.chain = chain
        self.flags = (f"--tls-cert={chain}", f"--tls-key={key}", f"--outbound-ca-file={chain}")
        self._context = ssl.create_default_context(cafile=chain)

    def connect(self, host: str) -> sigv4.Wire:
        wire = sigv4.Wire(host)
        wire.reader.close()
        wire.socket = self._context.wrap_socket(wire.socket, server_hostname=ADDRESS)
        wire.reader = wire.socket.makefile("rb")
        return wire
