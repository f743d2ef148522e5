"""Runs agents as child processes on loopback addresses. Needs Linux, where all of 127.0.0.0/8 can be used."""

import base64
import json
import os
import sys
import time
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / ".ci"))

import rig.agent
from rig.waiting import PATIENCE, Stuck

# A promise of compatibility is broken. The text says how. An agent that does not start or answer breaks one, too.
Broken = Stuck
KEYS = [base64.b64encode(bytes([n] * 32)).decode() for n in (1, 2)]


def until(what, true, patience=PATIENCE):
    """Waits until `true()` returns a true value, and returns it. After the time limit, fails with the text `what`."""
    end = time.monotonic() + patience
    while True:
        result = true()
        if result:
            return result
        if time.monotonic() > end:
            raise Broken(what() if callable(what) else what)
        time.sleep(0.05)


def address(cluster, member):
    """The address of a member. It differs between runs and clusters, so that several can run at once."""
    return f"127.{64 + os.getpid() % 128}.{cluster}.{member}"


class Agent(rig.agent.Agent):
    """One member, with its files and its log in a folder of its own."""

    folder: Path
    log: Path

    def __init__(self, folder, name, ip, flags):
        folder, self.ip = Path(folder), ip
        folder.mkdir(parents=True, exist_ok=True)
        super().__init__(name, f"{ip}:7946", f"{ip}:7373", flags, folder=folder, log=folder / "log")

    def query(self, is_complete, *arguments):
        """Repeats a query until its responses are complete, and returns whether they were.

        A query may last until its timeout. So the first one is short, and each waits twice as long as the last.
        """
        timeouts = (1, 2, 4, 8, 16, 32)
        return any(is_complete(self.json("query", f"-timeout={it}s", *arguments)["Responses"]) for it in timeouts)

    def members(self):
        """The status and the tags of each member, by name."""
        return {member["name"]: (member["status"], member["tags"]) for member in self.json("members")["members"]}

    def keys(self):
        """The number of members that have each key. Empty if a member has not answered."""
        done = self.run("keys", "-list", "-format=json")
        return {} if done.returncode else json.loads(done.stdout)["keys"]
