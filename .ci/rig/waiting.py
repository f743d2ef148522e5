"""Waits for a condition, with a deadline that only a hang reaches."""

import asyncio
import time
from collections.abc import Awaitable, Callable

PATIENCE = 90  # seconds; longer than any step takes on a busy machine


class Stuck(Exception):
    """A script cannot go on. The text tells its user why."""


async def until(what: str, is_true: Callable[[], Awaitable[bool]], seconds: float = PATIENCE) -> None:
    deadline = time.monotonic() + seconds
    while not await is_true():
        if time.monotonic() > deadline:
            raise Stuck(f"waited in vain until {what}")
        await asyncio.sleep(0.2)


def block_until(what: str, is_true: Callable[[], bool], seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while not is_true():
        if time.monotonic() > deadline:
            raise Stuck(f"waited in vain for {what}")
        time.sleep(0.1)
