"""Checks that two versions of `swim tls` print and write the same, and that each can continue the CA of the other.

The files are made anew in each run, because certificates expire.
"""

import re
import subprocess
import tempfile
from pathlib import Path

from agents import PATIENCE, Agent, Broken, address

CLUSTER = 11


def tls(program: Path, directory: Path, *arguments: str) -> str:
    """Runs `swim tls` for the CA in `directory`/tls, and returns its output without dates and serial numbers."""
    done = subprocess.run([program, "tls", *arguments], cwd=directory, capture_output=True, text=True, timeout=PATIENCE)
    if done.returncode:
        raise Broken(f"{program} tls {' '.join(arguments)}: {done.stdout}{done.stderr}".strip())
    return re.sub(r"[0-9a-fA-F]{8,}|\d+", "0", done.stdout)


def flags(directory: str, name: str) -> list[str]:
    files = {"ca": "ca", "crl": "crl", "cert": name, "key": f"{name}-key"}
    return [f"-tls-{flag}={directory}/{file}.pem" for flag, file in files.items()]


def hand_over(first: Path, second: Path) -> list[str]:
    """`first` creates a CA, and `second` issues, renews and revokes. Returns their outputs, and the files' names."""
    with tempfile.TemporaryDirectory() as scratch:
        place = Path(scratch)
        said = [tls(first, place, "a", "b", "c", "d"), tls(first, place, "-format=json", "-revoke", "c")]
        said += [tls(second, place, *step) for step in (["-format=json", "e"], ["-renew", "b"], ["-revoke", "d"])]
        seed, *others = [Agent(place / it, it, address(CLUSTER, n), flags("../tls", it)) for n, it in enumerate("abcde", 1)]
        try:
            seed.start(first)
            for agent in others:
                # Without the list, a revoked member starts, and only the seed can refuse it.
                agent.flags = [flag for flag in agent.flags if not flag.startswith("-tls-crl")]
                agent.start(second)
                joined = agent.run("join", seed.ip)
                if bool(joined.returncode) != (agent.name in "cd"):
                    raise Broken(f"swim tls: c and d are revoked, but {agent} says: {joined.stdout.strip()}")
        finally:
            for agent in (seed, *others):
                agent.kill()
        return said + sorted(path.name for path in (place / "tls").iterdir())


def share(released: Path, today: Path) -> str:
    forth, back = hand_over(released, today), hand_over(today, released)
    if forth != back:
        raise Broken(f"swim tls prints or writes something else: {sorted({*forth} ^ {*back})}")
    return "swim tls prints the same, and each version continues the CA of the other"
