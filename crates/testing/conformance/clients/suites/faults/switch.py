"""A network between hosts that are network namespaces: what each sends passes here, and can be lost, late or cut off.

    switch.py PREFIX COUNT

Makes the interfaces PREFIX1 to PREFIXcount, whoever runs this moves them to the hosts, and the last number of an address says
which host has it. Lines of JSON on standard input change it: {"host": 1, "up": false, "delay_ms": 20, "loss": 0.01}. It ends
with its input.
"""

import fcntl
import heapq
import itertools
import json
import os
import random
import selectors
import struct
import sys
import time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
MAX_BYTES = 65536


class Host:
    def __init__(self, name: str) -> None:
        self.device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        self.up, self.delay_ms, self.loss = True, 0.0, 0.0


def main(prefix: str, count: int) -> None:
    hosts = {number: Host(f"{prefix}{number}") for number in range(1, count + 1)}
    wakes = selectors.DefaultSelector()
    wakes.register(sys.stdin.fileno(), selectors.EVENT_READ)
    for host in hosts.values():
        wakes.register(host.device, selectors.EVENT_READ, host)
    late, order, said = [], itertools.count(), b""
    print("ready", flush=True)
    while True:
        wait = max(0, late[0][0] - time.monotonic()) if late else None
        for key, _ in wakes.select(wait):
            if key.data is None:
                text = os.read(key.fd, MAX_BYTES)
                if not text:
                    return
                # A line may come in pieces.
                *lines, said = (said + text).split(b"\n")
                for line in lines:
                    change = json.loads(line)
                    vars(hosts[change.pop("host")]).update(change)
                    print("done", flush=True)
                continue
            try:
                packet = os.read(key.fd, MAX_BYTES)
            except OSError:
                # The host has no interface up.
                continue
            target = hosts.get(packet[19]) if packet[0] >> 4 == 4 else None
            if target and key.data.up and target.up and random.random() >= target.loss:
                at = time.monotonic() + target.delay_ms * random.uniform(0.8, 1.2) / 1000
                heapq.heappush(late, (at, next(order), target, packet))
        while late and late[0][0] <= time.monotonic():
            _, _, target, packet = heapq.heappop(late)
            try:
                os.write(target.device, packet)
            except OSError:
                # Full or down: lost, as on any network.
                pass


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
