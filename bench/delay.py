"""A path with a delay, also for kernels without netem. Use it only in a network namespace of your own."""

import fcntl
import os
import select
import struct
import subprocess
import threading
import time
from collections import deque

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


class DelayedPath:
    """Gives the host 10.9.0.1 and 10.9.0.2. What is sent to 10.9.1.X arrives at 10.9.0.X after `delay` seconds."""

    def __init__(self) -> None:
        self.delay, self.packets = 0.0, 0
        self.device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", b"delayed", IFF_TUN | IFF_NO_PI))
        for command in "address add 10.9.0.1/16", "address add 10.9.0.2/16", "link set up":
            subprocess.run(["ip", *command.split(), "dev", "delayed"], check=True)
        threading.Thread(target=self.forward, daemon=True).start()

    def forward(self) -> None:
        waiting: deque[tuple[float, bytearray]] = deque()
        while True:
            if select.select([self.device], [], [], max(0, waiting[0][0] - time.monotonic()) if waiting else None)[0]:
                packet = bytearray(os.read(self.device, 65536))
                if packet[0] >> 4 == 4:
                    # The third bytes of the two addresses change places, which leaves the checksums right.
                    packet[14], packet[18] = packet[18], packet[14]
                    waiting.append((time.monotonic() + self.delay, packet))
                    self.packets += 1
            while waiting and waiting[0][0] <= time.monotonic():
                os.write(self.device, waiting.popleft()[1])
