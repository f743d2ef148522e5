"""Keeps and opens what a restart restores: failed members, changed tags, and the tries of a reader."""

import re
import shutil
import tempfile
import time
from pathlib import Path

from agents import Broken, address, until
from embedded import Member
from files import KEPT
from formats import pair

TAGS = {"state": "draining"}
SENDER_TAGS = {"role": "db, main"}


def require_lines(text: str, *kinds: str) -> None:
    for kind in kinds:
        if f"\n# {kind}: " not in text:
            raise Broken(f"the snapshot has no line '# {kind}:'")


def keep_members(program: Path, kept: Path) -> None:
    """Keeps a folder with the snapshot and the values file of an agent with changed tags, whose peer has failed."""
    with tempfile.TemporaryDirectory() as scratch:
        reader, sender = pair(scratch)
        try:
            sender.start(program, *(f"-tag={key}={value}" for key, value in SENDER_TAGS.items()))
            reader.start(program, f"-join={sender.ip}")
            reader.ask("tags", *(f"-set={key}={value}" for key, value in TAGS.items()))
            reader.ask("set", "shards", "1-9")
            sender.ask("event", "-coalesce=false", "deploy")
            until(f"{reader} does not run its handler", (reader.folder / "handled").exists)
            sender.kill()
            until(f"{reader} does not report the failure", lambda: "member-failed" in reader.log.read_text())
            reader.stop()
        finally:
            reader.kill()
            sender.kill()
        text = (reader.folder / "snapshot").read_text()
        require_lines(text, "member", "sent", "lines")
        kept.mkdir(exist_ok=True)
        (kept / "snapshot").write_text(text.replace(address(11, ""), KEPT))
        shutil.copy(reader.folder / "snapshot.values", kept)


def open_members(program: Path, kept: Path) -> str:
    """Moves the failure to the present, because an agent forgets it after a day."""
    text = (kept / "snapshot").read_text().replace(KEPT, address(11, ""))
    with tempfile.TemporaryDirectory() as scratch:
        reader, _ = pair(scratch)
        shutil.copytree(kept, reader.folder, dirs_exist_ok=True)
        (reader.folder / "snapshot").write_text(re.sub(r"(?m)(?<=^# member: )[1-9]\d*", str(int(time.time())), text))
        try:
            reader.start(program)
            expected = {"a": ("alive", TAGS), "b": ("failed", SENDER_TAGS)}
            until(lambda: f"members: {reader} lists {reader.members()}", lambda: reader.members() == expected)
            if reader.json("get") != {"shards": "1-9"}:
                raise Broken(f"values file with tags: {reader} has {reader.json('get')}")
        finally:
            reader.kill()
    return f"the failed members and the stored tags of {kept.parent.name} open today"


def keep_tries(program: Path, kept: Path) -> None:
    """Keeps a snapshot as a kill leaves it while the program applies its first event."""
    with tempfile.TemporaryDirectory() as scratch:
        member = Member(Path(scratch, "a"), "a", address(11, 1))
        try:
            member.start(program, member.ip)
            member.publish("first")
            until("tries: the program does not get its event", lambda: member.reports["event"])
        finally:
            member.stop()
        text = (member.directory / "snapshot").read_text()
    require_lines(text, "tries")
    # The line is the last of its write.
    before, line, after = text.partition("\n# tries: ")
    kept.write_text((before + line + after.partition("\n")[0] + "\n").replace(address(11, ""), KEPT))


def open_tries(program: Path, kept: Path) -> str:
    """The event has ended with its sender, so the reader must get a report in its place."""
    with tempfile.TemporaryDirectory() as scratch:
        member = Member(Path(scratch, "a"), "a", address(11, 1))
        (member.directory / "snapshot").write_text(kept.read_text().replace(KEPT, address(11, "")))
        try:
            member.start(program, member.ip)
            until(lambda: f"tries: the program reports {member.reports}", lambda: member.reports["missed"] == ["1"])
        finally:
            member.stop()
    return f"the tries of a reader of {kept.parent.name} open today"
