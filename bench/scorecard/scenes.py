"""The scenes, and the load under which they play. Waits are shorter than in the simulator."""

from asyncio import TaskGroup, sleep
from pathlib import Path
from random import Random
from time import time as now

from contention import throttle
from rig.process import Process
from stage import Stage

RATES = {"ev": 10, "val": 5}  # Per second, of all members together.
DEPLOY_BATCHES = 5


async def calm(_: Stage) -> None:
    await sleep(10)


async def kill(stage: Stage) -> None:
    for _ in range(3):
        await stage.crash([await stage.follower()], seconds=1.5)
        await sleep(1.5)


async def power_off(stage: Stage) -> None:
    await stage.power_off([await stage.follower()], seconds=8)
    await sleep(3)


async def deploy(stage: Stage) -> None:
    for batch in range(DEPLOY_BATCHES):
        await stage.redeploy(range(batch, stage.setup.members, DEPLOY_BATCHES))
        await sleep(2.5)


async def kill_leader(stage: Stage) -> None:
    await stage.crash([await stage.leader()], seconds=5)
    await sleep(2)


async def pause(stage: Stage) -> None:
    for _ in range(3):
        await stage.pause(await stage.follower(), seconds=2)
        await sleep(1.5)


async def zone_blip(stage: Stage) -> None:
    await stage.cut(stage.zone(), seconds=2)
    await sleep(6)


async def zone_cut(stage: Stage) -> None:
    await stage.cut(stage.zone(), seconds=15)
    await sleep(8)


async def zone_down(stage: Stage) -> None:
    await stage.power_off(stage.zone(), seconds=10)
    await sleep(3)


SCENES = {
    "Calm": calm,
    "Kill": kill,
    "PowerOff": power_off,
    "Deploy": deploy,
    "KillLeader": kill_leader,
    "Pause": pause,
    "ZoneBlip": zone_blip,
    "ZoneCut": zone_cut,
    "ZoneDown": zone_down,
}


async def send_load(stage: Stage) -> None:
    random = Random(f"load {stage.setup.seed}")
    while True:
        wait = random.expovariate(sum(RATES.values()))
        due = now() + wait
        await sleep(wait)
        stage.oversleeps[-1] = max(stage.oversleeps[-1], now() - due)
        sender = stage.slots[random.randrange(stage.setup.members)]
        (kind,) = random.choices(list(RATES), weights=list(RATES.values()))
        if sender.is_running():
            sender.send(kind)


async def play(stage: Stage, scenes: list[str], warm_up: float) -> None:
    starts: list[float] = []
    try:
        await stage.start(range(stage.setup.members))
        async with TaskGroup() as tasks:
            throttling = tasks.create_task(throttle(stage))
            load = tasks.create_task(send_load(stage))
            await sleep(warm_up)
            for scene in scenes:
                starts.append(now())
                stage.oversleeps.append(0)
                await SCENES[scene](stage)
                stage.check_alive()
            starts.append(now())
            load.cancel()
            # What has not arrived after this time is lost.
            await sleep(3)
            throttling.cancel()
    finally:
        Process.kill_all()
        Path("scenes").write_text("".join(f"{at:.3f} {scene}\n" for at, scene in zip(starts, [*scenes, "end"])))
    for at in starts:
        stage.history.add("Round", at)
    for process in stage.processes:
        process.finish()
