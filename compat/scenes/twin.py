"""Plays scenes with two versions of the agent, and compares what their users observe. compat/twin starts this."""

import argparse
import asyncio
import json
import subprocess
import sys
import time
from fnmatch import fnmatch
from pathlib import Path

from differences import Corrections, Difference, compare
from rig.cleanup import isolate, scratch
from rig.waiting import Stuck
from scenes import SCENES, Scene
from stage import Stage

SCENES_AT_ONCE = 16
# Seconds between the starts of two scenes. To set one up takes more processor time than to play it.
STAGGER = 0.5
# After a scene, both sides have so many looks to reach the same state, and must keep it for some. A look is a second.
LOOKS_MAX = 45
LOOKS_ALIKE = 4


class Twin:
    def __init__(self, old: Path, new: Path, corrections: Corrections, folder: Path) -> None:
        self.programs = {"old": old, "new": new}
        self.corrections = corrections
        self.folder = folder
        self.places = asyncio.Semaphore(SCENES_AT_ONCE)
        self.differences: list[Difference] = []
        self.stuck: list[str] = []

    async def play_all(self, scenes: list[str]) -> None:
        async with asyncio.TaskGroup() as group:
            for scene in scenes:
                await self.places.acquire()
                group.create_task(self.play(scene)).add_done_callback(lambda _: self.places.release())
                await asyncio.sleep(STAGGER)

    async def play(self, scene: str) -> None:
        """Plays both sides at the same time, so that a busy machine slows them alike."""
        old, new = [Stage(program, self.folder / scene / side) for side, program in self.programs.items()]
        has_played = await self.play_step(scene, SCENES[scene], old, new)
        if has_played and old.undo_steps:
            await self.play_step(f"{scene}.undone", Stage.undo, old, new)
        for stage in old, new:
            await stage.clear()

    async def play_step(self, scene: str, step: Scene, old: Stage, new: Stage) -> bool:
        if not all(await asyncio.gather(self.play_side(scene, step, old), self.play_side(scene, step, new))):
            return False
        found = compare(scene, old.notes, new.notes) + await self.lasting_differences(scene, old, new)
        self.differences += found
        self.show(found)
        return True

    async def play_side(self, scene: str, step: Scene, stage: Stage) -> bool:
        try:
            await step(stage)
        except (Stuck, OSError) as error:
            self.stuck.append(scene)
            print(f"STUCK      {scene}, with the {stage.folder.name} agent: {error}", flush=True)
            return False
        return True

    async def lasting_differences(self, scene: str, old: Stage, new: Stage) -> list[Difference]:
        """Waits for the slower side. A state that one side reaches later than the other is no difference."""
        alike = 0
        for look in range(LOOKS_MAX + LOOKS_ALIKE):
            await asyncio.sleep(1)
            before, after = await asyncio.gather(old.observe(), new.observe())
            found = compare(scene, before, after)
            alike = 0 if self.corrections.breaks(found) else alike + 1
            if alike == LOOKS_ALIKE or (alike == 0 and look >= LOOKS_MAX):
                break
        for stage, seen in (old, before), (new, after):
            (stage.folder / f"{scene}.observed").write_text(json.dumps(stage.notes | seen, indent=1, default=str))
        return found

    def show(self, differences: list[Difference]) -> None:
        for difference in differences:
            if difference.is_addition():
                print(f"added      {difference.name()}", flush=True)
            elif reason := self.corrections.reason(difference):
                print(f"corrected  {difference}: {reason}", flush=True)
            else:
                print(f"DIFFERENT  {difference}", flush=True)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="compat/twin", description=__doc__)
    parser.add_argument("old", type=Path, help="the agent of a release")
    parser.add_argument("new", type=Path, help="a later agent")
    parser.add_argument("scenes", nargs="*", default=["*"], help="names of scenes, or patterns such as 'docker.*'")
    parser.add_argument("--corrections", metavar="COMMIT", default="", help="the release whose corrections apply")
    parser.add_argument("--keep", action="store_true", help="keep the files even if nothing differs")
    options = parser.parse_intermixed_args()
    for pattern in options.scenes:
        if not any(fnmatch(scene, pattern) for scene in SCENES):
            parser.error(f"there is no scene '{pattern}'; the scenes are: {' '.join(SCENES)}")
    return options


def resolve_only_by_files(folder: Path) -> None:
    """Keeps the machine's own resolver out of the scenes."""
    for name, text in ("nsswitch.conf", "hosts: files\n"), ("resolv.conf", "nameserver 127.0.0.1\n"):
        (folder / name).write_text(text)
        # If it is a link into /run, it is gone already.
        if Path("/etc", name).exists():
            subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)


def play(options: argparse.Namespace, folder: Path) -> bool:
    """Returns whether all scenes have passed."""
    began = time.monotonic()
    resolve_only_by_files(folder)
    scenes = [scene for scene in SCENES if any(fnmatch(scene, pattern) for pattern in options.scenes)]
    corrections = Corrections((Path(__file__).parents[1] / "corrections").read_text(), options.corrections)
    twin = Twin(options.old.resolve(strict=True), options.new.resolve(strict=True), corrections, folder)
    asyncio.run(twin.play_all(scenes))

    if len(scenes) == len(SCENES):
        for name in corrections.unused(twin.differences):
            print(f'unused     "{name}" is in compat/corrections, but there is no such difference')
    breaks = corrections.breaks(twin.differences)
    seconds = time.monotonic() - began
    print(
        f"{len(scenes)} scenes, {len(breaks)} differences without a correction, {len(twin.stuck)} stuck, {seconds:.0f} s"
    )
    return not breaks and not twin.stuck


def main() -> None:
    options = parse()
    isolate()
    with scratch("twin-", keep="always" if options.keep else "after a failure") as folder:
        if not play(options, folder):
            sys.exit(1)


if __name__ == "__main__":
    main()
