"""A host with the files of the recipes, an agent that is set up as the manual says, and no systemd."""

import json
import os
import signal
from pathlib import Path

import page
from rig import networks
from rig.agent import packaged_settings
from rig.hosts import Host
from rig.process import Process

KEY = "HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8="
# Stands in for the units of HAProxy, as Debian has it, and of an application.
SYSTEMCTL = """#!/bin/sh
cd "$ROOT"
case "$*" in
    "reload-or-restart haproxy")
        cp etc/haproxy/haproxy.cfg "loaded.$(date +%s%N)"
        if [ -s haproxy.pid ]; then kill -USR2 "$(cat haproxy.pid)"; sleep 0.2
        else haproxy -W -D -f "$ROOT/etc/haproxy/haproxy.cfg" -p "$ROOT/haproxy.pid"; fi ;;
    "restart app")
        echo "$SERF_SELF_NAME" >> ../restarted
        kill "$(cat app.pid)"
        if [ -e deadly ]; then kill -9 "$(cat agent.pid)"; fi ;;
    "is-active --quiet app") test ! -e crashes ;;
    "show -p InvocationID app") if [ -e loops ]; then date +InvocationID=%s; else echo InvocationID=1; fi ;;
    *) exit 1 ;;
esac
"""
REPORT = '#!/bin/sh\necho "$1" >> "$ROOT/../reports"\n'
SCHEDULER = '#!/bin/sh\necho "$ROOT" >> "$ROOT/../schedulers"\nexec sleep 600\n'


class Machine:
    def __init__(self, host: Host, number: int, swim: str, member: str, role: str, recipes: list[str]) -> None:
        self.name, self.address, self.member = host.name, networks.overlay_address(number), member
        self.host, self.role = host, role
        self.root = Path(self.name).resolve()
        page.install(self.root)
        for folder in "etc/swim", "var/lib/swim", "var/cache/pages":
            (self.root / folder).mkdir(parents=True)
        programs = self.root / "usr/local/bin"
        (programs / "swim").symlink_to(swim)
        for name, text in ("systemctl", SYSTEMCTL), ("report", REPORT), ("scheduler", SCHEDULER):
            (programs / name).write_text(text)
            (programs / name).chmod(0o755)
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost")  # Some tools write no final line feed.
        settings = packaged_settings(f"{self.root}/var/lib/swim/") | {
            "node_name": member,
            "retry_join": [networks.overlay_address(0)],
            "encrypt_key": KEY,
            "allowed_networks": [networks.OVERLAY_SUBNET],
            "tags": {"role": role},
        }
        (self.root / "etc/swim/swim.json").write_text(json.dumps(settings))
        for word in recipes:
            (self.root / f"etc/swim/{word}.json").write_text(page.settings(word, self.root))
        self.environment = os.environ | {"PATH": f"{programs}:{os.environ['PATH']}", "ROOT": str(self.root)}

    def spawn(self, *command: str) -> Process:
        return Process([*self.host.prefix(), *command], env=self.environment, log=self.root / "log")

    async def run(self, script: str) -> int:
        return await self.spawn("sh", "-c", script).ended()

    async def start(self) -> None:
        (purge,) = page.unit_command("swim.service.d/purge.conf", "ExecStartPre", self.root)
        if await self.spawn(purge.removeprefix("-")).ended():
            raise RuntimeError("ExecStartPre has failed")
        self.agent = self.spawn("swim", "agent", f"-config-dir={self.root}/etc/swim")
        (self.root / "agent.pid").write_text(str(self.agent.pid))

    async def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.agent.signal(how)
        await self.agent.ended()
