"""The scenes: each act on each kind of host, and some that need hosts of their own.

A scene expects nothing. It acts, and then waits for as long as a reaction could take to begin. If the act
lasts, the scene also says how to undo it.
"""

import json
from asyncio import sleep
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from signal import SIGHUP, SIGINT, SIGKILL, SIGTERM

from differences import Amount, Output
from member import Member
from rig import firewall
from rig.hosts import Host
from rig.process import Process
from stage import Stage

Scene = Callable[[Stage], Awaitable[None]]
Setup = Callable[[Stage], Awaitable[list[Member]]]
Act = Callable[[Stage, Member], Awaitable[None]]


async def hosts(stage: Stage, subnet: str, count: int = 3) -> list[Host]:
    return [await stage.site.host(f"{subnet}.{number}") for number in range(1, count + 1)]


async def plain(stage: Stage) -> list[Member]:
    return await stage.cluster(await hosts(stage, "10.0.0"), "10.0.0.1")


async def serfs_wire(stage: Stage) -> list[Member]:
    return await stage.cluster(await hosts(stage, "10.0.0"), "10.0.0.1", wire="serf")


async def docker(stage: Stage) -> list[Member]:
    return await stage.cluster([await host.install_docker() for host in await hosts(stage, "10.0.0")], "10.0.0.1")


async def two_networks(stage: Stage) -> list[Member]:
    both = [await host.plug("eth1", f"10.0.1.{n}") for n, host in enumerate(await hosts(stage, "10.0.0"), 1)]
    return await stage.cluster(both, "10.0.1.1")


async def public(stage: Stage) -> list[Member]:
    return await stage.cluster(await hosts(stage, "198.51.100"), "198.51.100.1")


async def named(stage: Stage) -> list[Member]:
    stage.site.name(m1="10.0.0.1", m2="10.0.0.2", m3="10.0.0.3")
    members = await start_by_name(stage, "m1", count=3)
    await stage.until_joined(members)
    return members


async def start_by_name(stage: Stage, seed: str, count: int) -> list[Member]:
    numbered = enumerate(await hosts(stage, "10.0.0", count), 1)
    return [await stage.start(host, retry_join=[seed], advertise=f"m{n}") for n, host in numbered]


async def nothing(stage: Stage, member: Member) -> None:
    await sleep(10)


async def address_comes(stage: Stage, member: Member) -> None:
    await member.host.plug("wg0", "10.8.0.3", metric=50)
    stage.undo_by(lambda: member.host.ip("link del wg0"))
    await sleep(10)


async def address_goes(stage: Stage, member: Member) -> None:
    await member.host.ip("link del eth0")
    stage.undo_by(lambda: address_returns(member.host))
    await sleep(30)


async def address_returns(host: Host) -> None:
    """Packets pass only when the agent has had the time to notice. Otherwise, chance would decide whether the others
    hear of the address that it has had meanwhile. In `vpn_restart`, they pass at once."""
    await firewall.set_on_host(host, "output", "oifname eth0 drop")
    await host.plug_again("eth0", f"{host.subnets['eth0']}.3", metric=100)
    await sleep(12)
    await firewall.set_on_host(host, "output")


async def new_lease(stage: Stage, member: Member) -> None:
    await change_lease(stage, member.host, old=3, new=13)
    stage.undo_by(lambda: change_lease(stage, member.host, old=13, new=3))
    await sleep(10)


async def change_lease(stage: Stage, host: Host, old: int, new: int) -> None:
    """The host and its name get another address. The old one goes when the agent has had the time to notice."""
    subnet = host.subnets["eth0"]
    await host.ip(f"address add {subnet}.{new}/24 dev eth0 metric 100")
    stage.site.name(m3=f"{subnet}.{new}")
    await sleep(15)
    await host.ip(f"address del {subnet}.{old}/24 dev eth0")


async def reload(stage: Stage, member: Member) -> None:
    handlers = member.settings["event_handlers"]
    await reconfigure(member, event_handlers=[*handlers, "user=touch reloaded-$SERF_USER_EVENT"])
    stage.undo_by(lambda: reconfigure(member, event_handlers=handlers))
    await sleep(10)


async def reconfigure(member: Member, **settings: list[str]) -> None:
    member.configure(**settings)
    member.signal(SIGHUP)


async def second_start(stage: Stage, member: Member) -> None:
    second = stage.install(member.host)
    second.launch()
    await stage.note_exit(second, "with its port taken")


async def kill(stage: Stage, member: Member) -> None:
    # An event comes again unless the snapshot has it, which would be a matter of chance.
    await sleep(3)
    await stage.stop(member, SIGKILL)
    await stage.until_listed(stage.members[:2], member, "failed")
    await member.start()
    await stage.until_joined(stage.members)


async def restart(stage: Stage, member: Member) -> None:
    await stage.stop(member, SIGINT)
    await stage.until_listed(stage.members[:2], member, "left")
    await send_in_absence(stage, member)
    await member.start()
    await stage.until_joined(stage.members)


async def send_in_absence(stage: Stage, member: Member) -> None:
    """On Serf's wire, the member would get the event only if its snapshot's join won the race with that of
    `retry_join`, which skips old events."""
    if member.settings.get("wire") != "serf":
        await stage.members[0].send_event("meanwhile")


async def quick_kill(stage: Stage, member: Member) -> None:
    await sleep(3)  # As in `kill`.
    await stage.stop(member, SIGKILL)
    await return_at_once(stage, member)


async def quick_restart(stage: Stage, member: Member) -> None:
    await stage.stop(member, SIGINT)
    await send_in_absence(stage, member)
    await return_at_once(stage, member)


async def return_at_once(stage: Stage, member: Member) -> None:
    """Chance decides whether a handler hears that the member was gone, so only the end state counts."""
    stage.without_history.add(member.name)
    await member.start()
    await stage.until_joined(stage.members)


async def late_stream(stage: Stage, member: Member) -> None:
    await sleep(5)
    await member.subscribe("user")


async def act_on(setup: Setup, act: Act, stage: Stage) -> None:
    """The act hits the last of three members. The first sends an event before it, and one after it."""
    first, _, last = await setup(stage)
    await first.send_event("before")
    await last.until_written("events", "before")
    await act(stage, last)
    await first.send_event("after")


async def reload_with_other_seeds(stage: Stage) -> None:
    """A member of one cluster gets the seeds of another, for its next restart."""
    six = await hosts(stage, "10.0.0", 6)
    *_, member = await stage.cluster(six[:3], "10.0.0.1")
    await stage.cluster(six[3:], "10.0.0.4")
    await reconfigure(member, retry_join=["10.0.0.4"])
    stage.undo_by(lambda: reconfigure(member, retry_join=["10.0.0.1"]))
    await sleep(80)


async def undocked_laptop(stage: Stage) -> None:
    """A host has a cable and Wi-Fi in one network, and the cable is pulled."""
    *others, laptop = await hosts(stage, "10.0.0")
    await stage.cluster([*others, await laptop.plug("wlan0", "10.0.0.6", metric=600)], "10.0.0.1")
    await laptop.ip("link del eth0")
    stage.undo_by(lambda: laptop.plug_again("eth0", "10.0.0.3", metric=100))
    await sleep(20)


async def public_lease(stage: Stage) -> None:
    """A host changes from a private network to one with public addresses."""
    await stage.site.router("10.0.0", "198.51.100")
    *_, laptop = await plain(stage)
    await laptop.host.plug("wlan0", "198.51.100.3", metric=600)
    await laptop.host.ip("link del eth0")
    stage.undo_by(lambda: laptop.host.plug_again("eth0", "10.0.0.3", metric=100))
    await sleep(20)


async def public_lease_after_gap(stage: Stage) -> None:
    """The same, but the host has no address in between."""
    await stage.site.router("10.0.0", "198.51.100")
    *_, laptop = await plain(stage)
    await laptop.host.ip("link del eth0")
    await sleep(20)
    await laptop.host.plug("wlan0", "198.51.100.3", metric=600)
    await stage.recover()


async def vpn_restart(stage: Stage, has_lan: bool = False, **settings: str) -> None:
    """Servers reach each other only through a VPN. That of one is gone for a while, and returns with its address."""
    servers = [await stage.site.host(f"{subnet}.1") for subnet in ("192.0.2", "198.51.100", "203.0.113")]
    for number, server in enumerate(servers, 1):
        await server.plug("wg0", f"10.8.0.{number}")
    if has_lan:
        await servers[2].plug("eth1", "192.168.5.3")
    await stage.cluster(servers, "10.8.0.1", **settings)
    await servers[2].ip("address flush dev wg0")
    await sleep(22)
    await servers[2].ip("address add 10.8.0.3/24 dev wg0")
    await stage.recover()


async def walled_pod(stage: Stage) -> None:
    """Two pods have one name. A firewall drops all that comes to the second."""
    first, second = await hosts(stage, "10.0.0", 2)
    stage.site.name(pods="10.0.0.1")
    await stage.start(first, retry_join=["10.0.0.1"])
    stage.site.name(**{"pods second": "10.0.0.2"})
    await firewall.set_on_host(second, "input", "iifname eth0 drop")
    pod = await stage.start(second, retry_join=["pods"])
    stage.undo_by(lambda: stage.until_joined(stage.members))
    stage.undo_by(lambda: firewall.set_on_host(second, "input"))
    probe = await pod.cli.run("ready", "-timeout=30s")
    stage.notes["exit code of ready"] = str(probe.returncode)


async def link_down(stage: Stage) -> None:
    """The interface of a cable is set down, and keeps its address. The host also has Wi-Fi and Docker."""
    await stage.site.router("10.0.0", "10.0.1", "10.0.2")
    laptop = await stage.site.host("10.0.1.3")
    await laptop.plug("wlan0", "10.0.2.3", metric=600)
    await stage.cluster([*await hosts(stage, "10.0.0", 2), await laptop.install_docker()], "10.0.0.1")
    await laptop.ip("link set eth0 down")
    stage.undo_by(lambda: laptop.ip("link set eth0 up", "route add default via 10.0.1.254 metric 100"))
    await sleep(20)


async def name_moves(stage: Stage) -> None:
    """Another member's host takes over a name that a running member advertises."""

    async def point_at(address: str) -> None:
        stage.site.name(m3=address)

    await named(stage)
    await point_at("10.0.0.2")
    stage.undo_by(lambda: point_at("10.0.0.3"))
    await sleep(25)


async def name_is_loopback(stage: Stage) -> None:
    """Each member advertises the name of its host, which Debian resolves to 127.0.1.1."""
    stage.site.name(m1="127.0.1.1", m2="127.0.1.1")
    # m2 dials its seed after random pauses. If a dial comes after the seed's failure, the seed returns for a while.
    stage.without_history.add("m1")
    await start_by_name(stage, "10.0.0.1", count=2)
    await sleep(25)


async def bridged_servers(stage: Stage) -> None:
    """Servers have a public default route and two private networks, the first on an interface called br-mgmt."""
    servers = await hosts(stage, "198.51.100")
    for number, server in enumerate(servers, 1):
        await server.plug("br-mgmt", f"10.0.0.{number}")
        await server.plug("eth2", f"10.0.1.{number}")
    await stage.cluster(servers, "10.0.1.1")
    await sleep(10)


async def named_bridge(stage: Stage) -> None:
    """Servers have a VPN. One also has a network of Docker, whose bridge has a name of the operator's choice."""
    servers = await hosts(stage, "198.51.100")
    await servers[2].plug("br-mail", "172.22.1.1")
    rule = "ip saddr 172.22.1.0/24 oifname != br-mail masquerade"
    await servers[2].shell(f'nft "table nat {{ chain out {{ type nat hook postrouting priority 100; {rule}; }}; }}"')
    for number, server in enumerate(servers, 1):
        await stage.start(await server.plug("wg0", f"10.8.0.{number}"), retry_join=["10.8.0.1"])
    await sleep(20)


async def wire_change(stage: Stage) -> None:
    """The last member that needs Serf's wire leaves, and the others change to the native one."""
    first, *others = await hosts(stage, "10.0.0", 4)
    old = await stage.start(first, wire="serf")
    members = await stage.cluster(others, "10.0.0.1")
    await stage.stop(old, SIGINT)
    await stage.until_listed(members, old, "left")
    await members[0].cli.ask("wire", "native")
    await sleep(5)


async def without_netlink(stage: Stage) -> None:
    """An agent that cannot list its interfaces has a seed in a VPN."""
    seed, sandboxed = [await it.plug("wg0", f"10.8.0.{n}") for n, it in enumerate(await hosts(stage, "10.0.0", 2), 1)]
    # A VPN drops packets from other networks.
    await firewall.set_on_host(seed, "input", "iifname wg0 ip saddr != 10.8.0.0/24 drop")
    sandboxed.wrapper = [str(stage.folder / "sandbox")]
    await sandboxed.shell(f'cc -o "{sandboxed.wrapper[0]}" "{Path(__file__).with_name("sandbox.c")}"')
    for host in seed, sandboxed:
        await stage.start(host, retry_join=["10.8.0.1"])
    await sleep(15)


async def monitor_after_restart(stage: Stage) -> None:
    """An operator runs `swim monitor` on a restarted agent, before the application has subscribed again."""
    *_, member = await plain(stage)
    await restart(stage, member)
    await member.until_written("events", "meanwhile")
    monitor = Process(member.cli.line("monitor"), log=member.file("monitor"))
    await sleep(5)
    monitor.signal(SIGKILL)
    await monitor.ended()
    await member.subscribe("user")


async def kill_after_event(stage: Stage) -> None:
    """Many times, an agent is killed a moment after it has accepted an event."""
    member = stage.install(await stage.site.host("10.0.0.1"))
    member.configure(event_handlers=[])
    for _ in range(40):
        await member.start()
        await sleep(0.3)
        await member.send_event("deploy")
        await sleep(0.03)
        member.signal(SIGKILL)
        await member.wait()
    logged = sum("user-event: deploy" in line for line in member.lines("log"))
    stage.notes["events in the log"] = Amount(logged, tolerance=16)


async def second_start_is_stopped(stage: Stage) -> None:
    """An agent whose port is taken gets SIGTERM."""
    first = await stage.start(await stage.site.host("10.0.0.1"))
    second = stage.install(first.host)
    second.launch()
    await second.until_written("log", "Starting")
    await sleep(0.5)
    await stage.stop(second, SIGTERM)


async def mounted_values_file(stage: Stage) -> None:
    """Two containers mount the same file as their values file."""
    shared = stage.folder / "values"
    shared.touch()
    for host in await hosts(stage, "10.0.0", 2):
        member = stage.install(host, values_file="values")
        (member.folder / "values").touch()
        host.mounts[member.folder / "values"] = shared
        await member.start()
    for member in stage.members:
        if member.is_running():
            await member.cli.ask("set", f"of-{member.name}", "1")
    stage.notes["stored values"] = " ".join(sorted(json.loads(shared.read_text())["values"]))


async def recordings(stage: Stage) -> None:
    """Agents record. One is killed, and the others are stopped."""
    *others, last = await stage.cluster(await hosts(stage, "10.0.0"), "10.0.0.1", record_path="trace")
    await stage.stop(last, SIGKILL)
    await stage.until_listed(others, last, "failed")
    for member in others:
        await stage.stop(member, SIGTERM)
        await sleep(5)


async def outputs(stage: Stage) -> None:
    """Scripts read the output of commands, on a host with Docker."""
    first, second = await hosts(stage, "10.0.0", 2)
    member = await stage.start(await first.install_docker())
    await stage.until_joined([member, await stage.start(second, retry_join=["10.0.0.1"])])
    info = [line.strip() for line in (await member.cli.ask("info")).splitlines()]
    stage.notes |= {f"info has {line.partition(' =')[0]}": Output("yes") for line in info}
    stage.notes["info | grep members"] = ", ".join(line for line in info if "members" in line)
    members = (await member.cli.ask("members")).splitlines()
    stage.notes |= {f"members lists {it.split()[0]}": Output(" ".join(it.split())) for it in members}


async def rollout(stage: Stage) -> None:
    """A script asks one member after the other, and checks the exit codes. The deploy kills the second."""
    for host, script in zip(await hosts(stage, "10.0.0", 2), ["echo done", "sleep 1; kill -9 $PPID"], strict=True):
        member = stage.install(host, retry_join=["10.0.0.1"])
        member.configure(event_handlers=[*member.settings["event_handlers"], f"query:deploy={script}"])
        await member.start()
    await stage.until_joined(stage.members)
    for name in "m1", "m2":
        query = await stage.members[0].cli.run("query", "-timeout=20s", f"-node={name}", "-until-answered", "deploy")
        stage.notes[f"exit code of query -until-answered for {name}"] = str(query.returncode)


SETUPS: list[Setup] = [plain, docker, two_networks, public, named]
ACTS: list[Act] = [address_goes, new_lease, address_comes, nothing, reload, kill, restart, second_start, late_stream]
ACTS += [quick_kill, quick_restart]
ACTS_ON_SERFS_WIRE: list[Act] = [address_comes, reload, kill, restart, quick_kill, quick_restart]
SINGLE: list[Scene] = [
    reload_with_other_seeds,
    undocked_laptop,
    vpn_restart,
    walled_pod,
    public_lease,
    public_lease_after_gap,
    link_down,
    name_moves,
    name_is_loopback,
    bridged_servers,
    named_bridge,
    wire_change,
    without_netlink,
    monitor_after_restart,
    kill_after_event,
    second_start_is_stopped,
    mounted_values_file,
    recordings,
    outputs,
    rollout,
]
# The slow ones come first.
SCENES: dict[str, Scene] = {scene.__name__: scene for scene in SINGLE}
SCENES["with_lan.vpn_restart"] = partial(vpn_restart, has_lan=True)
SCENES["serfs_wire.vpn_restart"] = partial(vpn_restart, wire="serf")
SCENES |= {f"serfs_wire.{act.__name__}": partial(act_on, serfs_wire, act) for act in ACTS_ON_SERFS_WIRE}
SCENES |= {f"{setup.__name__}.{act.__name__}": partial(act_on, setup, act) for act in ACTS for setup in SETUPS}
