"""Runs a Windows agent under Wine, in a cluster with two Linux agents. `.ci/cross.sh wine` builds and starts this.

Arguments: the Linux agent, the Windows agent, and the program built from console.c.
"""

import base64
import fcntl
import json
import os
import pty
import re
import select
import socket
import struct
import subprocess
import sys
import tempfile
import termios
import time
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1]))

import rig.agent
from rig.process import Process
from rig.waiting import PATIENCE, block_until

LINUX, WINDOWS, CONSOLE = sys.argv[1:]
OLD_KEY, NEW_KEY = (base64.b64encode(bytes([n] * 32)).decode() for n in (1, 2))
TOKEN = "token"
CTRL_C, CTRL_BREAK, CLOSE = b"0", b"1", b"2"

HANDLERS = [
    "member-join=echo %SERF_EVENT% %SERF_SELF_NAME%>>joins.txt",
    'user:deploy="my scripts\\deploy.cmd" "first argument"',
    "query:load=echo load of %SERF_SELF_NAME%",
    "query:hang=cmd /C hang.cmd",
]
DEPLOY = """@echo off
setlocal EnableDelayedExpansion
set /P payload=
echo !SERF_USER_EVENT!,%~1,!payload!>deployed.txt
"""
HANG = """@echo off
:again
echo x>>hanging.txt
goto again
"""


def until(what: str, true: Callable[[], object]) -> None:
    """Waits until `true()` returns a true value."""
    block_until(repr(what), true, PATIENCE)


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def run(command: list[str], **variables: str) -> tuple[int, str]:
    """Returns the exit code and the output. Uses a file, because Wine's services would inherit a pipe and keep it open."""
    with tempfile.TemporaryFile("w+") as output:
        streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        done = subprocess.run(command, timeout=PATIENCE, env=os.environ | variables, **streams)
        output.seek(0)
        return done.returncode, output.read()


class Agent(rig.agent.Agent):
    """A Linux agent, which keeps its files in a folder of its own."""

    command = [LINUX]

    def __init__(self, parent: Path, name: str) -> None:
        folder = parent / name
        folder.mkdir(mode=0o700)
        (folder / "keyring").write_text(json.dumps([OLD_KEY]))
        super().__init__(name, free_address(), free_address(), ["-keyring-file=keyring"], folder=folder, log=folder / "log")

    def boot(self, *flags: str) -> None:
        """Starts the agent with an empty log."""
        self.log.unlink(missing_ok=True)
        self.start(self.command[-1], *flags)

    def is_up(self) -> bool:
        return "Log data will now stream in" in self.read("log")

    def members(self) -> dict[str, str]:
        return {member["name"]: member["status"] for member in self.json("members")["members"]}

    def read(self, name: str) -> str:
        path = self.folder / name
        return path.read_text(errors="replace") if path.exists() else ""


class WindowsAgent(Agent):
    """A Windows agent. Its commands use the Windows program too."""

    command = ["wine", WINDOWS]

    def boot(self, *flags: str) -> None:
        # On Windows, the key commands need a token.
        (self.folder / "token.json").write_text(json.dumps({"rpc_auth": TOKEN}))
        super().boot("-config-file=token.json", *flags)

    def spawn(self, line: list[str]) -> Process:
        variables = {"COMMAND": subprocess.list2cmdline(["Z:" + line[0].replace("/", "\\"), *line[1:]])}
        return Process(["wine", CONSOLE], cwd=self.folder, env=os.environ | variables, log=self.log, stdin=subprocess.PIPE)

    def run(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        line = [*self.command, name, f"-rpc-addr={self.rpc_address}", *arguments]
        return subprocess.CompletedProcess(line, *run(line, SERF_RPC_AUTH=TOKEN), "")

    def kill(self) -> None:
        if self.is_running():
            self.process.stdin.close()
            self.process.wait(PATIENCE)

    def end(self, event: bytes) -> int:
        """Sends an event of the console, and returns the exit code."""
        os.write(self.process.stdin.fileno(), event)
        return self.process.wait(PATIENCE)


def top(agent: Agent, expected: str) -> None:
    """Runs `top` on a terminal until it shows `expected`, and ends it with its key."""
    operator, terminal = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 24, 100, 0, 0))
    command = ["setsid", "--ctty", "--wait", *agent.command, "top", f"-rpc-addr={agent.rpc_address}", f"-rpc-auth={TOKEN}"]
    process = subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal)
    screen = bytearray()

    def read() -> bytes:
        if select.select([operator], [], [], 0)[0]:
            screen.extend(os.read(operator, 1 << 16))
        return re.sub(rb"\x1b\[[0-9;?]*[A-Za-z]", b"", screen)

    try:
        until("top shows the members", lambda: expected.encode() in read())
        os.write(operator, b"q")
        until("top ends", lambda: read() and process.poll() is not None)
        assert process.returncode == 0, screen
    finally:
        process.kill()


def story(first: Agent, second: Agent, windows: WindowsAgent) -> None:
    def seen(status: str) -> None:
        expected = {first.name: "alive", second.name: "alive", windows.name: status}
        for agent in [first, second, windows] if status == "alive" else [first, second]:
            until(f"{agent.name} sees {expected}", lambda: agent.members() == expected)

    directory = windows.folder
    (directory / "my scripts").mkdir()
    (directory / "my scripts/deploy.cmd").write_text(DEPLOY, newline="\r\n")
    (directory / "hang.cmd").write_text(HANG, newline="\r\n")
    (directory / "agent.json").write_text(json.dumps({"event_handlers": HANDLERS, "handler_timeout": "5s"}))
    flags = ["-config-file=agent.json", "-snapshot=snapshot", "-tags-file=tags", "-record=recording"]

    print("forms a cluster")
    first.boot()
    second.boot(f"-join={first.bind}")
    windows.boot(*flags, f"-join={first.bind}")
    seen("alive")

    print("runs handlers")
    until("the handler for joins runs", lambda: "member-join windows" in windows.read("joins.txt"))
    first.ask("event", "-coalesce=false", "deploy", "v1 & echo v2")
    until("the handler for events runs", lambda: windows.read("deployed.txt") == "deploy,first argument,v1 & echo v2\n")

    print("answers a query")
    answers = second.json("query", "-timeout=5s", "load")["Responses"]
    assert {name: text.strip() for name, text in answers.items()} == {"windows": "load of windows"}, answers

    print("kills a handler that hangs, and the process that it has started")
    second.ask("query", "-timeout=1s", "hang")
    until("the handler is killed", lambda: "killed after 5s" in windows.read("log"))
    time.sleep(1)
    written = windows.read("hanging.txt")
    time.sleep(1)
    assert written and windows.read("hanging.txt") == written, "the inner script must have run, and ended"

    print("rotates the key, and changes its tags")
    windows.ask("keys", f"-install={NEW_KEY}")
    first.ask("keys", f"-use={NEW_KEY}")
    windows.ask("keys", f"-remove={OLD_KEY}")
    for agent in first, second, windows:
        assert json.loads(agent.read("keyring")) == [NEW_KEY], agent.name
    for role in "db", "web":
        windows.ask("tags", "-set", f"role={role}")
    assert json.loads(windows.read("tags")) == {"role": "web"}
    assert not list(directory.glob("*.new*")), "nothing is left beside the files"
    # Wine translates access control lists to modes. A file without its own list has the mode 0644.
    for name in "tags", "recording", "snapshot":
        assert (directory / name).stat().st_mode & 0o007 == 0, f"others can read the file {name}"

    print("shows the cluster with top")
    top(windows, second.name)

    print("restarts from its snapshot, after a crash")
    # Wine can hang if the thread for an event of the console is created while the agent starts a handler.
    flags.remove("-config-file=agent.json")
    until("the snapshot lists the others", lambda: first.bind in windows.read("snapshot"))
    windows.kill()
    seen("failed")
    # At another address, the others cannot find the agent: it has to find them.
    windows.bind = free_address()
    windows.boot(*flags)
    seen("alive")
    until("the tags are back", lambda: "windows" in first.ask("members", "-tag", "role=web", "-status=alive"))

    for name, event in ("Ctrl-C", CTRL_C), ("Ctrl-Break", CTRL_BREAK):
        print(f"leaves at {name}")
        assert windows.end(event) == 0
        seen("left")
        windows.boot(*flags, f"-join={first.bind}")
        seen("alive")

    print("leaves when its console is closed")
    assert windows.end(CLOSE) == 0
    assert "Caught signal: terminated" in windows.read("log") and "shutdown complete" in windows.read("log")
    seen("left")

    print("leaves when it is told to")
    windows.boot(*flags, f"-join={first.bind}")
    seen("alive")
    windows.ask("leave")
    assert windows.end(b"") == 0
    seen("left")

    print("explains what Windows does not have")
    start = [*windows.command, "agent", "-bind=127.0.0.1:0", "-rpc-addr=127.0.0.1:0"]
    for (code, output), expected in [
        (run([*start, "-syslog"]), "Windows has no syslog"),
        (run([*start, "-rpc-addr=unix:rpc"]), "no Unix sockets on Windows"),
        (run([*windows.command, "members", "-rpc-addr=unix:rpc"]), "no Unix sockets on Windows"),
        (run(start, NOTIFY_SOCKET="/run/notify"), "Windows has no sd_notify"),
    ]:
        assert code == 1 and expected in output, output


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        agents = Agent(Path(name), "linux-1"), Agent(Path(name), "linux-2"), WindowsAgent(Path(name), "windows")
        try:
            story(*agents)
        except BaseException:
            for agent in agents:
                print(f"--- the log of {agent.name}\n{agent.read('log')}")
            raise
        finally:
            for agent in agents:
                agent.kill()
    print("passed")


if __name__ == "__main__":
    main()
