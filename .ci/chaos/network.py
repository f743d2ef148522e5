"""A network namespace for each host, and a bridge between them that can drop packets.

Each host also has a network of its own with the default route, as a container in an overlay has.
"""

import asyncio
import itertools
import os
import re
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

SUBNET = "10.9.0.0/24"
TABLES = itertools.count()


def address(number: int) -> str:
    return f"10.9.0.{number + 1}"


async def shell(script: str) -> None:
    child = await asyncio.create_subprocess_exec("sh", "-ec", script, stdout=subprocess.DEVNULL)
    if await child.wait():
        raise RuntimeError(f"failed: {script}")


def enter_namespaces() -> None:
    """Starts this program again, as the first process of new namespaces. All others end with it."""
    if os.getpid() != 1 or "CHAOS_INSIDE" not in os.environ:
        line = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        line += ["--map-root-user"] if os.geteuid() else []
        os.execvpe("unshare", [*line, sys.executable, *sys.argv], os.environ | {"CHAOS_INSIDE": "1"})
    # With a /run of its own, each run can use the same names for its namespaces.
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)


async def create(hosts: list[str]) -> None:
    await add_bridge("br0")
    for number, host in enumerate(hosts):
        await add_host(host)
        await plug(host, "eth0", "br0", cable=host)
        await ip(
            host,
            f"address add {address(number)}/24 dev eth0",
            "link add name eth1 up type bridge",
            f"address add 172.18.0.{number + 2}/24 dev eth1",
            "route add default via 172.18.0.1",
        )


async def add_bridge(bridge: str) -> None:
    await shell(f"ip link add name {bridge} up type bridge")


async def add_host(host: str) -> None:
    await shell(f"ip netns add {host}; {inside(host)} ip link set lo up")


async def plug(host: str, device: str, bridge: str, cable: str) -> None:
    """Gives a host an interface. `cable` is the name of its other end, at the bridge."""
    await shell(f"""
        ip link add name {cable} up master {bridge} type veth peer name {device} netns {host}
        {inside(host)} ip link set {device} up
    """)


async def ip(host: str, *commands: str) -> None:
    await shell("\n".join([f"{inside(host)} ip -batch - <<END", *commands, "END"]))


async def renew_lease(host: str, address: str, pause: float) -> None:
    await shell(f"{inside(host)} ip -4 address flush dev eth0")
    await asyncio.sleep(pause)
    await shell(f"{inside(host)} ip address add {address}/24 dev eth0")


def inside(host: str) -> str:
    """The prefix that runs a command on a host."""
    return f"nsenter --net=/run/netns/{host}"


def border(hosts: list[str]) -> tuple[str, str]:
    """The matches for packets that leave this group, and for those that enter it."""
    group = "{ " + ", ".join(hosts) + " }"
    return f"iifname {group} oifname != {group}", f"oifname {group} iifname != {group}"


@asynccontextmanager
async def dropping(*matches: str, also_arp: bool = False) -> AsyncIterator[None]:
    table = f"bridge t{next(TABLES)}"
    rules = "".join(f"{'' if also_arp else 'ether type ip'} {match} drop; " for match in matches)
    await shell(f"nft 'table {table} {{ chain c {{ type filter hook forward priority 0; {rules} }}; }}'")
    yield
    await shell(f"nft delete table {table}")


async def forget_connections(host: str) -> None:
    # Not every kernel can do this.
    await shell(f"{inside(host)} ss --kill --tcp --all 2>/dev/null || true")


async def bytes_per_second() -> float:
    """Measures what all hosts send together."""

    def total() -> int:
        return sum(map(int, re.findall(r" m\d+: *(\d+)", Path("/proc/net/dev").read_text())))

    before, seconds = total(), 15
    await asyncio.sleep(seconds)
    return (total() - before) / seconds
