"""The faults, each with the alerts that it has to raise. Without any, none may fire."""

import os
import resource
import signal
import socket
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import rig.agent
from scene import Scene, drop, repeat

Fault = Callable[[Scene], None]
FAULTS: dict[str, tuple[Fault, set[str]]] = {}
TLS = ("-tls-ca=tls/ca.pem", "-tls-cert=tls/m.pem", "-tls-key=tls/m-key.pem")


def raises(*alerts: str) -> Callable[[Fault], Fault]:
    return lambda fault: FAULTS.setdefault(fault.__name__, (fault, {f"Swim{it}" for it in alerts}))[0]


def new_key() -> str:
    return f"-encrypt={rig.agent.new_key()}"


def send_event(scene: Scene, number: int, size: int = 400) -> None:
    scene.command(number, f"event -coalesce=false e {os.urandom(size // 2).hex()}", check=False)


def roll(scene: Scene, *flags: str) -> None:
    def start(number: int) -> None:
        snapshot = f"-snapshot={number}.snapshot"
        scene.start(number, *flags, "-retry-join=10.9.0.2", snapshot)

    for number in range(1, 5):
        start(number)
    for number, agent in list(scene.agents.items()):
        scene.await_members(4)
        agent.terminate()
        agent.wait()
        send_event(scene, number % 4 + 1)
        start(number)
    scene.await_members(4)
    time.sleep(5)


@raises()
def rolling_restart(scene: Scene) -> None:
    roll(scene, new_key())


@raises()
def rolling_restart_with_tls(scene: Scene) -> None:
    scene.certify()
    roll(scene, *TLS)


@raises("MemberFailed")
def lost_machine(scene: Scene) -> None:
    scene.cluster(4)
    scene.agents[4].kill()
    time.sleep(8)
    assert "SwimMemberFailed" not in scene.fired(minutes=40, within=5), "the alert ends"
    assert "SwimMemberFailed" not in scene.fired_after_gap(), "an old failure is no news"


@raises("MemberFailed", "AgentsDown")
def most_lost(scene: Scene) -> None:
    scene.cluster(5)
    for number in (3, 4, 5):
        scene.agents[number].kill()
    time.sleep(8)
    assert "SwimAgentsDown" in scene.fired(minutes=60, within=5), "an alert goes on"


@raises("AgentsDown")
def all_dead(scene: Scene) -> None:
    scene.cluster(2)
    for agent in scene.agents.values():
        agent.kill()


@raises("ClusterSplit")
def each_alone(scene: Scene) -> None:
    for number in range(1, 5):
        scene.start(number, seed=9)


@raises("ClusterSplit")
def equal_halves(scene: Scene) -> None:
    for number in range(1, 5):
        scene.start(number, seed=2 - number % 2)
    scene.await_members(2)


@raises("Degraded")
def lossy_host(scene: Scene) -> None:
    scene.cluster(4)
    # Clearly more than the 68 % from which a member is degraded. Its moving average needs one or two minutes for that.
    drop("ip saddr 10.9.0.4 numgen random mod 100 < 80")


@raises("PathDegraded")
def udp_blocked(scene: Scene) -> None:
    scene.cluster(3)
    drop("ip daddr 10.9.0.3 udp dport 7946")


@raises("PathDegraded")
def black_hole_under_tls(scene: Scene) -> None:
    scene.certify()
    scene.cluster(3, *TLS, user_event_size_limit=2000)
    drop("ip length > 1000")
    repeat(partial(send_event, scene, 1, 1200), 2)


@raises("PathCut")
def two_cannot_talk(scene: Scene) -> None:
    scene.cluster(4)
    drop("ip saddr { 10.9.0.3, 10.9.0.4 } ip daddr { 10.9.0.3, 10.9.0.4 }")


@raises("Congested")
def narrow_link(scene: Scene) -> None:
    scene.cluster(4)
    drop("ip saddr 10.9.0.1 limit rate over 8 kbytes/second")
    repeat(partial(send_event, scene, 1), 0.01)


@raises("PacketsRejected")
def wrong_key(scene: Scene) -> None:
    scene.cluster(4, new_key(), "-stall-tolerance=10s", leave_on_terminate=False)
    scene.agents[4].terminate()
    scene.agents[4].wait()
    scene.start(4, new_key())


@raises("OverLimit")
def too_many_members(scene: Scene) -> None:
    scene.cluster(2, members_max=2)
    scene.start(3)


@raises()
def harmless_limits(scene: Scene) -> None:
    """The growth is made up, because it takes more than a hundred failed agents."""
    scene.cluster(1)
    last = scene.scrapes[-1]
    for what in "intents", "remembered", "snapshot_records":
        (name,) = (name for name in last if f'what="{what}"' in name)
        assert not scene.evaluate([last] * 24 + [last | {name: "12"}] * 24, within=5), what


@raises("SocketOverflow")
def full_socket(scene: Scene) -> None:
    scene.cluster(1)
    scene.agents[1].send_signal(signal.SIGSTOP)
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        for _ in range(10_000):
            udp.sendto(bytes(1000), ("10.9.0.1", 7946))
    scene.agents[1].send_signal(signal.SIGCONT)


@raises("ForeignCluster")
def address_goes_to_another_cluster(scene: Scene) -> None:
    scene.cluster(3, reconnect_interval="2s")
    scene.agents[3].kill()
    scene.start(4, seed=4)
    time.sleep(5)
    scene.start(3, "-node=other", seed=4)
    scene.await_count("swim_foreign_clusters_total")
    assert "SwimForeignCluster" not in scene.lasting(), "the alert ends"


@raises("ForeignCluster")
def seed_goes_to_another_cluster(scene: Scene) -> None:
    scene.cluster(3, reconnect_interval="2s")
    scene.agents[1].kill()
    scene.start(4, seed=4)
    time.sleep(5)
    scene.start(1, "-node=other", seed=4)
    scene.await_count("swim_foreign_clusters_at_seeds_total")
    assert "SwimForeignCluster" in scene.lasting(), "the alert goes on"


@raises("TlsRefused")
def address_goes_to_another_authority(scene: Scene) -> None:
    scene.certify()
    scene.certify("-dir=other")
    other = [flag.replace("=tls/", "=other/") for flag in TLS]
    scene.cluster(3, *TLS, reconnect_interval="2s")
    scene.agents[3].kill()
    scene.start(3, "-node=other", *other, seed=9)
    scene.await_count("swim_tls_refusals_total")
    assert "SwimTlsRefused" not in scene.lasting(), "the alert ends"
    steady, other_agent = [name for name in scene.scrapes[-1] if name.startswith("swim_tls_refusals_total")][:2]
    incident = [{steady: str(step // 6), other_agent: str(max(step - 700, 0))} for step in range(760)]
    assert "SwimTlsRefused" in scene.evaluate(incident, within=2), "it hides no new incident"
    scene.start(4, *other, "-retry-interval=1s")
    scene.await_count("swim_tls_refusals_at_seeds_total")
    assert "SwimTlsRefused" in scene.lasting(), "it goes on for an agent that its seed refuses"
    counts = [value for name, value in scene.scrapes[-1].items() if "tls_refusals_at_seeds" in name and value != "0"]
    assert len(counts) == 2, "the seed counts it too"


@raises("EventsLost")
def outage_beyond_the_retention(scene: Scene) -> None:
    scene.cluster(3, event_retention="1s", event_retention_bytes=1000)
    # A member also dials from the address that the system chooses. On one host, that is the address of its peer.
    detours = [f"ip saddr 10.9.0.{number} ip daddr 10.9.0.{number}" for number in (1, 2)]
    drop("ip saddr 10.9.0.3", "ip daddr 10.9.0.3", *detours)
    for _ in range(600):
        send_event(scene, 1)
    time.sleep(6)
    drop()


@raises("EventsLost")
def loss_before_the_first_scrape(scene: Scene) -> None:
    outage_beyond_the_retention(scene)
    scene.await_count('outcome="missed"')
    del scene.scrapes[:-1]
    assert "SwimEventsLost" not in scene.fired_after_gap(), "an old loss is no news"


@raises("ElectionProblem")
def too_many_participants(scene: Scene) -> None:
    scene.cluster(4, "-election=cron:3")
    scene.await_count("swim_elections_with_problem")
    assert "SwimElectionProblem" not in scene.evaluate(scene.scrapes[-1:] * 10 * 12, within=10), "a surge is quiet"


@raises("SnapshotFailing")
def full_disk(scene: Scene) -> None:
    # A limit on the size of files stands in for it, so the agent has to ignore the signal of that limit.
    wrapper = Path("ignoring")
    wrapper.write_text(f"#!/bin/sh\ntrap '' XFSZ\nexec '{scene.swim}' \"$@\"\n")
    wrapper.chmod(0o755)
    scene.swim = str(wrapper.resolve())
    scene.cluster(1, "-snapshot=snapshot")
    resource.prlimit(scene.agents[1].pid, resource.RLIMIT_FSIZE, (0, 0))
    send_event(scene, 1)


@raises("NoLeader")
def too_few_participants(scene: Scene) -> None:
    scene.cluster(2, "-election=cron:5")


@raises("TlsRefused", "TlsReloadFails", "TlsExpiring")
def bad_certificates(scene: Scene) -> None:
    scene.certify("-days=3")
    scene.certify("-dir=other")
    scene.cluster(2, *TLS)
    scene.start(3, *(flag.replace("=tls/", "=other/") for flag in TLS))
    Path("tls/m.pem").write_text("damaged")
    # Some series exist only with datagrams, or with a snapshot.
    scene.start(4, "-snapshot=snapshot", seed=4)
