#!/usr/bin/env python3
"""Runs five processes of docs/own-port, a service that gossips on its HTTP port. .ci/manual.py builds it. Needs Linux.

Usage: scene.py PROGRAM
"""

import base64
import contextlib
import http.client
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

KEY = base64.b64encode(os.urandom(32)).decode()
LISTENING = "0A"


class Service:
    def __init__(self, folder: Path, name: str, seed: int | None) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port: int = free.getsockname()[1]
        self.name = name
        self.log = folder / f"{name}-{self.port}.log"
        options = self.log.with_suffix(".toml")
        options.write_text(
            f'name = "{name}"\nbind = "127.0.0.1:{self.port}"\n'
            f'seeds = ["127.0.0.1:{seed or self.port}"]\nkeys = ["{KEY}"]\n'
        )
        with self.log.open("w") as log:
            self.process = subprocess.Popen([sys.argv[1], options], stdout=log, stderr=log)

    def get(self, path: str) -> int:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status

    def socket_states(self, protocol: str) -> list[str]:
        own = set()
        for file in Path(f"/proc/{self.process.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):  # A connection has just ended.
                own.add(file.readlink().name)
        tables = [path for path in Path("/proc/net").iterdir() if path.name in (protocol, f"{protocol}6")]
        rows = [line.split() for table in tables for line in table.read_text().splitlines()[1:]]
        return [row[3] for row in rows if f"socket:[{row[9]}]" in own]


def wait(services: list[Service], text: str) -> float:
    """Returns the seconds until all have printed the text."""
    began = time.monotonic()
    for service in services:
        while text not in service.log.read_text():
            if time.monotonic() - began > 120:
                sys.exit(f"{service.name} has not printed {text!r}:\n{service.log.read_text()}")
            time.sleep(0.005)
    return time.monotonic() - began


def play(folder: Path, services: list[Service]) -> None:
    def start(name: str) -> Service:
        services.append(Service(folder, name, services[0].port if services else None))
        return services[-1]

    a, b, c, d, e = five = [start(name) for name in "abcde"]
    for service in five:
        wait([other for other in five if other is not service], f"member-join {service.name}")
        assert service.get("/hello") == 200
        assert service.socket_states("tcp").count(LISTENING) == 1
        assert not service.socket_states("udp")
    b.get("/event")
    wait(five, "user-event")
    print("five members have joined and got an event, each with one listening port and no UDP socket")

    for service in five:
        service.get("/unready")
    late = start("late")
    wait([late], "HTTP status 503")
    late.process.kill()
    time.sleep(20)
    for service in five:
        service.get("/ready")
    time.sleep(5)
    assert not any("member-failed" in service.log.read_text() for service in five)
    print("20 s of 503 have failed nobody, and a joiner has logged the status")

    e.process.kill()
    print(f"all know of kill -9 after {wait([a, b, c, d], 'member-failed e'):.2f} s")
    for service, stop in (d, signal.SIGINT), (c, signal.SIGTERM):
        service.process.send_signal(stop)
        wait([a, b], f"member-leave {service.name}")
        assert service.process.wait(timeout=120) == 0
    print("SIGINT and SIGTERM have each made a member leave")

    assert start("b").process.wait(timeout=120) == 1
    assert b.get("/hello") == 200
    print("a second process with the name of a member has exited with an error")


def mistype(folder: Path) -> None:
    for typo in f'keys = ["{KEY}"', f'key = ["{KEY}"]', f"keys = [{KEY}]", f'keys = ["{KEY}"]\nbind = 7':
        options = folder / "typo.toml"
        options.write_text(f'name = "a"\n{typo}\n')
        result = subprocess.run([sys.argv[1], options], capture_output=True, text=True, timeout=120, check=False)
        assert result.returncode == 1
        assert result.stderr.startswith("Error: ")
        assert KEY[:16] not in result.stdout + result.stderr
    print("no typo in the options has printed the key")


def main() -> None:
    services: list[Service] = []
    with tempfile.TemporaryDirectory() as folder:
        try:
            mistype(Path(folder))
            play(Path(folder), services)
        finally:
            for service in services:
                service.process.kill()
                service.process.wait()


if __name__ == "__main__":
    main()
