"""Compares the interfaces of two agents: commands, flags, configuration keys, gauges and metrics."""

import json
import re
import subprocess
import tempfile
import urllib.request
from pathlib import Path

from agents import Agent, Broken, address


def run(program, *arguments):
    return subprocess.run([program, *arguments], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)


def flags(program):
    """The commands and their flags, read from the completion script that the program generates for bash."""
    script = run(program, "completion", "bash").stdout
    found = re.findall(r"^    ([a-z-]+)\)\n +flags='(.*)'$", script, re.M)
    return {f"{command} {flag}" for command, its in found for flag in ["", *its.split()]}


def configuration_keys(program, documentation):
    """The keys in the tables and headings of the released documentation that the program accepts."""
    keys = re.findall(r"^(?:\|[^|]*\||###) `(\w+)`", documentation, re.M)
    return {key for key in set(keys) if accepts(program, key)}


def accepts(program, key):
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        # No key accepts this value, so the program reports the key as either unknown or wrong.
        json.dump({key: [[]]}, file)
        file.flush()
        refused = run(program, "validate", f"-config-file={file.name}", "-bind=127.0.0.1")
    return f"'{key}' expected type" in refused.stdout + refused.stderr


def told(program):
    """The keys in the output of `info`, and the names and labels of the metrics."""
    with tempfile.TemporaryDirectory() as scratch:
        ip = address(7, 1)
        agent = Agent(scratch, "a", ip, [f"-metrics-addr={ip}:9100"])
        try:
            agent.start(program)
            with urllib.request.urlopen(f"http://{ip}:9100/metrics", timeout=60) as answer:
                metrics = re.findall(r"^(?!#)(.+) \S+$", answer.read().decode(), re.M)
            metrics = [re.sub(r'version="[^"]*"', "version", metric) for metric in metrics]
            groups = agent.json("info")
            return {f"info {group}.{key}" for group in groups for key in groups[group]} | {f"metric {name}" for name in metrics}
        finally:
            agent.kill()


def compare(released, today, tree):
    documentation = "".join(page.read_text() for name in ("agent.md", "settings.md") for page in (Path(tree) / "docs").rglob(name))
    surfaces = []
    for program in (released, today):
        keys = {f"configuration key {key}" for key in configuration_keys(program, documentation)}
        surfaces.append(flags(program) | keys | told(program))
    then, now = surfaces
    if len(then) < 300:
        raise Broken(f"only {len(then)} names are found in the released agent")
    if then - now:
        raise Broken(f"today's agent lacks: {', '.join(sorted(then - now))}")
    return f"{len(then)} flags, configuration keys, gauges and metrics are still there"
