"""Hosts with any number of interfaces, and the bridges between them. Each host is a network namespace."""

import asyncio
import ctypes
import itertools
import shlex
import socket
import subprocess
from pathlib import Path
from typing import BinaryIO

from .cleanup import LIBC

# The interfaces and namespaces of all sites exist side by side, so their names are numbered.
NUMBERS = itertools.count()


async def shell(script: str) -> None:
    child = await asyncio.create_subprocess_exec("sh", "-ec", script, stdout=subprocess.DEVNULL)
    if await child.wait():
        raise RuntimeError(f"failed: {script}")


class Site:
    """Hosts, the networks between them, and their names. A network is a /24, whose router has the address 254."""

    def __init__(self, hosts_file: Path | None = None) -> None:
        """With a `hosts_file`, the hosts see that file as /etc/hosts."""
        self.hosts_file = hosts_file
        self.hosts: list[Host] = []
        self.bridges: dict[str, str] = {}
        self.names: dict[str, str] = {}
        if hosts_file:
            hosts_file.touch()
            self.name(localhost="127.0.0.1")

    async def host(self, address: str) -> "Host":
        """Adds a host that has this address on eth0, and its default route there."""
        host = await self.unplugged_host(f"host{next(NUMBERS)}")
        return await host.plug("eth0", address, metric=100)

    async def unplugged_host(self, name: str) -> "Host":
        host = Host(self, name)
        await shell(f"ip netns add {name}")
        self.hosts.append(host)
        await host.shell("""
            ip link set lo up
            # Otherwise, Linux answers for each address on all interfaces.
            echo 1 > /proc/sys/net/ipv4/conf/all/arp_ignore
            # Otherwise, it removes the later addresses of a network together with the first.
            echo 1 > /proc/sys/net/ipv4/conf/all/promote_secondaries
        """)
        return host

    async def router(self, *subnets: str) -> None:
        """Connects networks such as `10.0.0`."""
        router = await self.host(f"{subnets[0]}.254")
        await router.ip("route del default")
        for number, subnet in enumerate(subnets[1:], 1):
            await router.plug(f"eth{number}", f"{subnet}.254")
        await router.shell("echo 1 > /proc/sys/net/ipv4/ip_forward")

    def name(self, **addresses: str) -> None:
        """Adds names to /etc/hosts of all hosts, or moves them."""
        assert self.hosts_file
        self.names |= addresses
        # The file is mounted, so it cannot be replaced. Padding spares it a moment without names.
        with self.hosts_file.open("r+") as file:
            file.write("".join(f"{address:15} {name}\n" for name, address in self.names.items()))

    async def bridge(self, subnet: str) -> str:
        if subnet not in self.bridges:
            self.bridges[subnet] = f"bridge{next(NUMBERS)}"
            await shell(f"ip link add name {self.bridges[subnet]} up type bridge")
        return self.bridges[subnet]

    async def remove(self) -> None:
        commands = [f"ip netns del {host.name}" for host in self.hosts]
        commands += [f"ip link del {bridge}" for bridge in self.bridges.values()]
        await shell("\n".join(commands))


class Host:
    def __init__(self, site: Site, name: str) -> None:
        self.site = site
        self.name = name
        self.subnets: dict[str, str] = {}  # by interface
        self.mounts = {Path("/etc/hosts"): site.hosts_file} if site.hosts_file else {}  # by mount point
        self.wrapper: list[str] = []  # a program that starts the others

    async def plug(self, device: str, address: str, metric: int | None = None, cable: str | None = None) -> "Host":
        """Adds an interface. With a metric, it also has a default route. `cable` names its end at the bridge."""
        self.subnets[device], _, _ = address.rpartition(".")
        bridge = await self.site.bridge(self.subnets[device])
        cable = cable or f"cable{next(NUMBERS)}"
        await shell(f"ip link add name {cable} up master {bridge} type veth peer name {device} netns {self.name}")
        commands = [f"link set {device} up", f"address add {address}/24 dev {device} metric {metric or 0}"]
        if metric:
            commands.append(f"route add default via {self.subnets[device]}.254 dev {device} metric {metric}")
        await self.ip(*commands)
        return self

    async def plug_again(self, device: str, address: str, metric: int | None = None) -> None:
        """The new interface has another hardware address, so the other hosts must forget the old one."""
        await self.plug(device, address, metric)
        for host in self.site.hosts:
            await host.ip("neigh flush all")

    async def install_docker(self) -> "Host":
        await self.ip("link add name docker0 up type bridge", "address add 172.17.0.1/16 dev docker0")
        return self

    async def renew_lease(self, address: str, pause: float) -> None:
        """Leaves eth0 without an address for some seconds, and then gives it this one."""
        await self.shell("ip -4 address flush dev eth0")
        await asyncio.sleep(pause)
        await self.ip(f"address add {address}/24 dev eth0")

    async def forget_connections(self) -> None:
        # Not every kernel can do this.
        await self.shell("ss --kill --tcp --all 2>/dev/null || true")

    async def ip(self, *commands: str) -> None:
        await self.shell("\n".join(["ip -batch - <<END", *commands, "END"]))

    async def shell(self, script: str) -> None:
        await shell(shlex.join(["nsenter", f"--net={self.namespace()}", "sh", "-ec", script]))

    def prefix(self) -> list[str]:
        """The words that run a program on this host, with its mounts."""
        words = ["nsenter", f"--net={self.namespace()}"]
        if self.mounts:
            mounts = "".join(f"mount --bind '{source}' '{point}'; " for point, source in self.mounts.items())
            words += ["unshare", "--mount", "sh", "-ec", f'{mounts} exec "$@"', "sh"]
        return [*words, *self.wrapper]

    def socket(self) -> socket.socket:
        """A TCP socket of this host for the script."""
        with open("/proc/thread-self/ns/net", "rb") as here, open(self.namespace(), "rb") as there:
            enter(there)
            try:
                return socket.socket()
            finally:
                enter(here)

    def namespace(self) -> str:
        return f"/run/netns/{self.name}"


def enter(namespace_file: BinaryIO) -> None:
    # os.setns needs Python 3.12.
    if LIBC.setns(namespace_file.fileno(), 0):
        raise OSError(ctypes.get_errno(), f"cannot enter {namespace_file.name}")
