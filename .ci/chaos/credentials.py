"""The shared key and the certificates, and their rotation as in docs/security.md."""

import asyncio
import json
from pathlib import Path

from agent import Agent
from rig.agent import new_key
from rig.hosts import shell
from rig.waiting import Stuck

RELOAD_SECONDS = 7  # After this time, each member has read a changed file.


class Credentials:
    def __init__(self, hosts: list[str]) -> None:
        self.hosts, self.key, self.authorities = hosts, new_key(), 0

    async def install(self, agent: Agent) -> None:
        for host in self.hosts:
            Path(host, "keyring").write_text(json.dumps([self.key]))
            Path(host, "keyring").chmod(0o600)
        await self.rotate_authority(agent)

    async def rotate_key(self, agent: Agent) -> None:
        old, self.key = self.key, new_key()
        for command, key in ("install-key", self.key), ("use-key", self.key), ("remove-key", old):
            for _attempt in range(10):
                if not (error := (await agent.writer.call(command, Key=key))["Error"]):
                    break
                await asyncio.sleep(1)
            else:
                raise Stuck(f"{command} at {agent.process}: {error}")

    async def rotate_authority(self, agent: Agent) -> None:
        self.authorities += 1
        old, new, hosts = f"ca{max(1, self.authorities - 1)}", f"ca{self.authorities}", " ".join(self.hosts)
        await shell(f"'{agent.program()}' tls -dir={new} {hosts}")
        for step in (
            f"cat {old}/ca.pem {new}/ca.pem > $host/next; mv $host/next $host/ca.pem",
            f"cp {new}/$host.pem $host/cert.pem; cp {new}/$host-key.pem $host/key.pem",
            f"cp {new}/ca.pem $host/next; mv $host/next $host/ca.pem",
        ):
            await shell(f"for host in {hosts}; do {step}; done")
            await asyncio.sleep(0 if old == new else RELOAD_SECONDS)
