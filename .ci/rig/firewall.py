"""Faults of the network, made with nftables. Rules and matches are in the language of nft."""

import itertools
import subprocess
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager

from .hosts import Host, shell

TABLES = itertools.count()


def border(hosts: Sequence[str]) -> tuple[str, str]:
    """The matches for packets that leave this group, and for those that enter it, in the network of networks.py."""
    group = "{ " + ", ".join(hosts) + " }"
    return f"iifname {group} oifname != {group}", f"oifname {group} iifname != {group}"


def dropping(*matches: str, also_arp: bool = False) -> AbstractAsyncContextManager[None]:
    """Drops packets that cross a bridge."""
    return forwarding([f"{'' if also_arp else 'ether type ip'} {match} drop" for match in matches])


async def set_on_host(host: Host, hook: str, *rules: str) -> None:
    """Replaces the rules for the packets at a host's `input` or `output`."""
    await host.shell(f"nft '{table(f'ip {hook}_rules', hook, rules)}'")


def set_on_loopback(*rules: str) -> None:
    """Replaces the rules for the packets that arrive in the script's own network."""
    subprocess.run(["nft", table("ip input_rules", "input", rules)], check=True)


@contextmanager
def on_loopback(*rules: str) -> Iterator[None]:
    set_on_loopback(*rules)
    yield
    set_on_loopback()


@asynccontextmanager
async def forwarding(rules: Sequence[str]) -> AsyncIterator[None]:
    """Each fault has a table of its own, so that faults can overlap."""
    name = f"bridge t{next(TABLES)}"
    await shell(f"nft '{table(name, 'forward', rules)}'")
    yield
    await shell(f"nft delete table {name}")


def table(name: str, hook: str, rules: Sequence[str]) -> str:
    """The commands that create or replace a table in one step. Without rules, they remove it."""
    removal = f"add table {name}; delete table {name}"
    chain = f"chain c {{ type filter hook {hook} priority 0; {'; '.join(rules)}; }}"
    return f"{removal}; table {name} {{ {chain}; }}" if rules else removal
