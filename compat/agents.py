"""Runs agents as child processes on loopback addresses. Needs Linux, where all of 127.0.0.0/8 can be used."""

import base64
import json
import os
import signal
import subprocess
import time
from pathlib import Path

PATIENCE = 60  # seconds; longer than anything here takes on a busy machine
KEYS = [base64.b64encode(bytes([n] * 32)).decode() for n in (1, 2)]


class Broken(Exception):
    """A promise of compatibility is broken. The text says how."""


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


class Agent:
    """One member. After it has been stopped, it can be started again with another program."""

    def __init__(self, directory, name, ip, settings):
        self.directory, self.name, self.ip = Path(directory), name, ip
        self.settings = [f"-node={name}", f"-bind={ip}:7946", f"-rpc-addr={ip}:7373", *settings]
        self.process = self.program = None
        self.directory.mkdir(parents=True, exist_ok=True)
        self.log = self.directory / "log"

    def __str__(self):
        return f"{self.name} ({self.program})"

    def start(self, program, *more):
        """Starts this member with the given program, and waits until it answers."""
        self.program = program
        with self.log.open("ab") as log:
            command = [program, "agent", *self.settings, *more]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory)
        until(f"{self} does not start", lambda: self.process.poll() is not None or self.ask("info").returncode == 0)
        if self.process.poll() is not None:
            last = self.log.read_text(errors="replace").strip().splitlines()[-1:]
            raise Broken(f"{self} does not start: {''.join(last)}")

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.wait(PATIENCE)
        self.process = None

    def end(self):
        """Kills the agent if it is running."""
        if self.process:
            self.process.kill()
            self.process.wait()

    def ask(self, command, *arguments):
        """Runs a command on this agent, with the program that the agent runs."""
        line = [self.program, command, f"-rpc-addr={self.ip}:7373", *arguments]
        return subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE)

    def must(self, *command):
        done = self.ask(*command)
        if done.returncode:
            raise Broken(f"{self}: {' '.join(command)}: {done.stdout}{done.stderr}".strip())
        return done.stdout

    def json(self, command, *arguments):
        return json.loads(self.must(command, "-format=json", *arguments))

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
        done = self.ask("keys", "-list", "-format=json")
        return {} if done.returncode else json.loads(done.stdout)["keys"]
