"""The hosts of one run of a scene: network namespaces as in the chaos test, with any number of interfaces."""

import itertools
from pathlib import Path
from typing import Self

import network

# Interfaces and namespaces of all runs exist side by side, so their names are numbered.
NUMBERS = itertools.count()


class Site:
    """Hosts, the networks between them, and their names. A network is a /24, whose router has the address 254."""

    def __init__(self, folder: Path) -> None:
        self.hosts_file = folder / "hosts"
        self.hosts: list[Host] = []
        self.bridges: dict[str, str] = {}
        self.names: dict[str, str] = {}
        self.name(localhost="127.0.0.1")

    async def host(self, address: str) -> "Host":
        """Adds a host that has this address on eth0, and its default route there."""
        host = Host(self, f"host{next(NUMBERS)}")
        await network.add_host(host.namespace)
        self.hosts.append(host)
        # Otherwise, Linux answers for each address on all interfaces.
        await host.shell("echo 1 > /proc/sys/net/ipv4/conf/all/arp_ignore")
        # Otherwise, it removes the later addresses of a network together with the first.
        await host.shell("echo 1 > /proc/sys/net/ipv4/conf/all/promote_secondaries")
        return await host.plug("eth0", address, metric=100)

    async def router(self, *subnets: str) -> None:
        """Connects networks such as `10.0.0`."""
        router = await self.host(f"{subnets[0]}.254")
        await router.ip("route del default")
        for number, subnet in enumerate(subnets[1:], 1):
            await router.plug(f"eth{number}", f"{subnet}.254")
        await router.shell("echo 1 > /proc/sys/net/ipv4/ip_forward")

    def name(self, **addresses: str) -> None:
        """Adds names to /etc/hosts of all hosts, or moves them."""
        self.names |= addresses
        self.hosts_file.touch()
        # The file is mounted, so it cannot be replaced. Padding spares it a moment without names.
        with self.hosts_file.open("r+") as file:
            file.write("".join(f"{address:15} {name}\n" for name, address in self.names.items()))

    async def bridge(self, subnet: str) -> str:
        if subnet not in self.bridges:
            self.bridges[subnet] = f"bridge{next(NUMBERS)}"
            await network.add_bridge(self.bridges[subnet])
        return self.bridges[subnet]

    async def remove(self) -> None:
        commands = [f"ip netns del {host.namespace}" for host in self.hosts]
        commands += [f"ip link del {bridge}" for bridge in self.bridges.values()]
        await network.shell("\n".join(commands))


class Host:
    def __init__(self, site: Site, namespace: str) -> None:
        self.site = site
        self.namespace = namespace
        self.subnets: dict[str, str] = {}  # by interface
        self.mounts = {Path("/etc/hosts"): site.hosts_file}  # by mount point
        self.wrapper: list[str] = []  # a program that starts the others

    async def plug(self, device: str, address: str, metric: int | None = None) -> Self:
        """Adds an interface. With a metric, it also has a default route."""
        self.subnets[device], _, _ = address.rpartition(".")
        bridge = await self.site.bridge(self.subnets[device])
        await network.plug(self.namespace, device, bridge, cable=f"cable{next(NUMBERS)}")
        commands = [f"address add {address}/24 dev {device} metric {metric or 0}"]
        if metric:
            commands.append(f"route add default via {self.subnets[device]}.254 dev {device} metric {metric}")
        await self.ip(*commands)
        return self

    async def plug_again(self, device: str, address: str, metric: int | None = None) -> None:
        """The new interface has another hardware address, so the other hosts must forget the old one."""
        await self.plug(device, address, metric)
        for host in self.site.hosts:
            await host.ip("neigh flush all")

    async def install_docker(self) -> Self:
        await self.ip("link add name docker0 up type bridge", "address add 172.17.0.1/16 dev docker0")
        return self

    async def admit_only_neighbours(self, device: str) -> None:
        """Drops packets that come in by this interface from another network, as a VPN does."""
        rule = f"iifname {device} ip saddr != {self.subnets[device]}.0/24 drop"
        await self.shell(f'nft "table vpn {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}"')

    async def ip(self, *commands: str) -> None:
        await network.ip(self.namespace, *commands)

    async def shell(self, script: str) -> None:
        await network.shell(f"{network.inside(self.namespace)} sh -ec '{script}'")

    def prefix(self) -> list[str]:
        """The words that run a program on this host, with its mounts."""
        mounts = "".join(f"mount --bind '{source}' '{point}'; " for point, source in self.mounts.items())
        shell = ["sh", "-ec", f'{mounts} exec "$@"', "sh"]
        return [*network.inside(self.namespace).split(), "unshare", "--mount", *shell, *self.wrapper]
