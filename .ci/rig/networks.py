"""A ready-made network. The cable of each host has the host's name, by which `firewall.border` finds it."""

from collections.abc import Sequence

from .hosts import Host, Site

OVERLAY_SUBNET = "10.9.0.0/24"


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
