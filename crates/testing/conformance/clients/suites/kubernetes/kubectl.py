"""`kubectl exec [-i|-it] POD -- COMMAND…` for the pods of the stand-in, which has no kubelet's streaming server.

It runs as a script, with the real `kubectl` and the folder of the pods as its first arguments.
"""

import json
import os
import subprocess
import sys
from pathlib import Path


def main() -> int:
    kubectl, pods, *words = sys.argv[1:]
    *flags, name = words[: words.index("--")]
    command = words[words.index("--") + 1 :]
    assert flags in ([], ["-i"], ["-it"]), flags
    found = subprocess.run([kubectl, "get", "pod", name, "--output=json"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False)
    if found.returncode:
        return found.returncode
    pod = json.loads(found.stdout)
    if pod["status"]["phase"] != "Running":
        sys.exit(f"pod {name} does not run")
    entrance = json.loads((Path(pods) / pod["metadata"]["uid"] / "exec.json").read_text())
    inside = [*entrance["launcher"], *command]
    if flags == ["-it"]:
        os.execve(inside[0], inside, entrance["variables"])
    # A command in a pod has pipes, and never the caller's files.
    done = subprocess.run(inside, env=entrance["variables"], input=sys.stdin.buffer.read() if flags else b"", stdout=subprocess.PIPE, check=False)
    sys.stdout.buffer.write(done.stdout)
    return done.returncode


if __name__ == "__main__":
    sys.exit(main())
