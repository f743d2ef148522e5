"""Two ready-made networks. The cable of each host has the host's name, by which `firewall.border` finds it."""

from collections.abc import Sequence

from .hosts import Host, Site, shell

OVERLAY_SUBNET = "10.9.0.0/24"
ROUTED_HOSTS_MAX = 256


def overlay_address(number: int) -> str:
    return f"10.9.0.{number + 1}"


async def overlay(names: Sequence[str]) -> list[Host]:
    """Hosts on one bridge. Each also has a network of its own with the default route, as in an overlay of Docker."""
    site = Site()
    for number, name in enumerate(names):
        host = await site.unplugged_host(name)
        await host.plug("eth0", overlay_address(number), cable=name)
        await host.ip(
            "link add name eth1 up type bridge",
            f"address add 172.18.0.{number + 2}/24 dev eth1",
            "route add default via 172.18.0.1",
        )
    return site.hosts


def routed_address(number: int) -> str:
    return f"10.0.{number}.1"


async def routed(count: int) -> list[Host]:
    """Hosts behind a router, which is the namespace of the script.

    On a bridge, each host would need an ARP entry for every other, and Linux limits those for all namespaces together.
    """
    site = Site()
    await shell("echo 1 > /proc/sys/net/ipv4/ip_forward")
    for number in range(count):
        host, gateway = await site.unplugged_host(f"routed{number}"), f"10.0.{number}.254"
        await shell(f"""
            ip link add name {host.name} up type veth peer name eth0 netns {host.name}
            ip address add {gateway}/24 dev {host.name}
        """)
        await host.ip(
            "link set eth0 up", f"address add {routed_address(number)}/24 dev eth0", f"route add default via {gateway}"
        )
    return site.hosts
