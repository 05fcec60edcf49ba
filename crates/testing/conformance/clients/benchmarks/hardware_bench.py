"""Measures the costs that two cores, one SSD and loopback hide. Run it with `cargo measure hardware`.

The stores lie in the current directory. docs/internals/benchmarks.md describes the method.
"""

import argparse
import os
import shutil
import signal
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

# No server or client may see the user's settings, keys or proxies. The harness reads the key when it is imported.
for variable in list(os.environ):
    if variable.startswith(("UNDERCROFT_", "MINIO_", "AWS_", "OTEL_")) or variable.lower().endswith("_proxy"):
        del os.environ[variable]
os.environ |= {"AWS_ACCESS_KEY_ID": "BENCHMARK", "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}
os.environ |= {"AWS_EC2_METADATA_DISABLED": "true", "UNDERCROFT_SETTINGS": ""}

from benchmarks.hardware.network import isolate  # noqa: E402
from benchmarks.hardware.rows import ROWS, Row, Simulated, lines_of, measure, title_of  # noqa: E402
from benchmarks.hardware.spindle import missing_for_spindles  # noqa: E402
from benchmarks.hardware.trial import Peer  # noqa: E402
from harness.feeds import installed  # noqa: E402

# The most that one program stores in one round, at the scale 1.
ROUND_BYTES = 1.5e9


def chosen_rows(names: str) -> list[Row]:
    by_name = {row.name: row for row in ROWS}
    try:
        return [by_name[name] for name in names.split(",")]
    except KeyError as unknown:
        raise argparse.ArgumentTypeError(f"{unknown} is none of {', '.join(by_name)}") from None


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", type=os.path.abspath, help="builds of Undercroft; the first also generates the load")
    parser.add_argument("--against", choices=["minio"], help="adds MinIO, with its defaults and with encryption")
    parser.add_argument("--rows", type=chosen_rows, default=ROWS, help=f"some of {','.join(row.name for row in ROWS)}")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the numbers of objects and the lengths of runs")
    arguments = parser.parse_args()
    if arguments.rounds < 1 or not 0 < arguments.scale <= 1000:
        parser.error("--rounds is at least 1, and --scale above 0 and at most 1000")
    return arguments


def needs_network(rows: Sequence[Row], programs: Sequence[Peer | str]) -> bool:
    return Peer.MINIO in programs and any(row.has_cluster_of_peers for row in rows)


def unmet_needs(rows: Sequence[Row], programs: Sequence[Peer | str], rounds: int, scale: float) -> list[str]:
    needs = [f"{it} is no program" for it in programs if isinstance(it, str) and not shutil.which(it)]
    on_spindles = ", ".join(row.name for row in rows if row.simulated is Simulated.SPINDLES)
    if on_spindles:
        needs += [f"the rows on spindles ({on_spindles}) need {it}" for it in missing_for_spindles()]
    tools = ["setpriv", "openssl", *(["minio"] if Peer.MINIO in programs else [])]
    if needs_network(rows, programs):
        tools.append("ip")
        if os.geteuid() != 0:
            needs.append("MinIO on three machines needs root, for a network namespace")
    needs += [f"{tool} is missing (cargo xtask setup)" for tool in tools if not shutil.which(installed(tool))]
    room_bytes = ROUND_BYTES * max(scale, 0.5) * (rounds + 1) * len(programs)
    if shutil.disk_usage(".").free < room_bytes:
        needs.append(f"{Path.cwd()} needs {room_bytes / 1e9:.0f} GB of free space (or fewer --rounds)")
    return needs


def print_line(cells: Iterable[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def main() -> None:
    arguments = parse_arguments()
    programs: list[Peer | str] = [*arguments.binaries, *(Peer if arguments.against else ())]
    if needs := unmet_needs(arguments.rows, programs, arguments.rounds, arguments.scale):
        sys.exit("\n  ".join(["cannot measure:", *needs]))
    if needs_network(arguments.rows, programs):
        isolate()
    # These signals clean up as Ctrl-C does.
    for cause in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(cause, signal.default_int_handler)

    print_line(["row", "figure", *map(title_of, programs)])
    print_line(["---"] * (2 + len(programs)))
    failures = 0
    for row in arguments.rows:
        cells = measure(row, programs, arguments.binaries[0], rounds=arguments.rounds, scale=arguments.scale)
        failures += sum(cell.has_failed for cell in cells)
        for line in lines_of(row, cells):
            print_line(line)
    print(f"\nA cell has the median and the range of its rounds (--rounds {arguments.rounds} --scale {arguments.scale:g}). The object cache is off.")
    if arguments.against:
        print("The encrypting MinIO uses SSE-S3, and on three machines TLS. It has one port, so its clients then use TLS too.")
    if failures:
        sys.exit(f"{failures} cells failed")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("interrupted")
