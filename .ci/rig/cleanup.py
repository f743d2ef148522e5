"""Leaves no process, interface or firewall behind, whether a script returns, raises or gets a signal."""

import ctypes
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Literal, NoReturn

from .process import Process

SIGNALS = [signal.SIGINT, signal.SIGTERM]
# Under `nohup`, a run goes on without its terminal.
if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
    SIGNALS.append(signal.SIGHUP)
GRACE = 10  # Seconds that an isolated script has to end after a signal.
# os.unshare needs Python 3.12.
LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWPID, CLONE_NEWNET = 0x20000, 0x10000000, 0x20000000, 0x40000000
PR_SET_PDEATHSIG = 1


def isolate() -> None:
    """Goes on as the first process of new namespaces. When it ends, the kernel removes all that is in them.

    Needs root or user namespaces, and must be called before any thread is started.
    """
    unshare()
    sys.stdout.flush()
    if script := os.fork():
        supervise(script)
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    interrupt_on_signals()
    # With a /run of its own, each script can use the same names for its hosts.
    setup = "mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs none /run; ip link set lo up"
    subprocess.run(["sh", "-ec", setup], check=True)


@contextmanager
def scratch(prefix: str, keep: Literal["never", "after a failure", "always"] = "never") -> Iterator[Path]:
    """A temporary folder. At the end, each `Process` is killed, so that none writes to it any more."""
    interrupt_on_signals()
    folder = Path(tempfile.mkdtemp(prefix=prefix))
    is_kept = keep == "always"
    try:
        yield folder
    except (Exception, SystemExit):
        is_kept = keep != "never"
        raise
    finally:
        Process.kill_all()
        if is_kept:
            print(f"The files are in {folder}.", flush=True)
        else:
            shutil.rmtree(folder, ignore_errors=True)


def unshare() -> None:
    user, group = os.geteuid(), os.getegid()
    if LIBC.unshare(CLONE_NEWNET | CLONE_NEWNS | CLONE_NEWPID | (CLONE_NEWUSER if user else 0)):
        sys.exit(f"this needs root or user namespaces: {os.strerror(ctypes.get_errno())}")
    if user:
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"0 {user} 1")
        Path("/proc/self/gid_map").write_text(f"0 {group} 1")


def supervise(script: int) -> NoReturn:
    """Passes signals on to the script, which `unshare --fork` does not, and ends with its exit code."""

    def pass_on(number: int, _: object) -> None:
        os.kill(script, number)
        signal.alarm(GRACE)

    signal.signal(signal.SIGALRM, lambda *_: os.kill(script, signal.SIGKILL))
    for number in SIGNALS:
        signal.signal(number, pass_on)
    code = os.waitstatus_to_exitcode(os.waitpid(script, 0)[1])
    os._exit(code if code >= 0 else 128 - code)


def interrupt_on_signals() -> None:
    """Lets the first signal raise `KeyboardInterrupt`. Further ones would interrupt the clean-up."""

    def interrupt(*_: object) -> None:
        for number in SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        raise KeyboardInterrupt

    for number in SIGNALS:
        signal.signal(number, interrupt)
