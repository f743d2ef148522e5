"""Starts the browser that the environment variable TEST_BROWSER names: `chromium`, the default, or a Firefox.

The tests of the web UI and of the playground share this file. If SCREENSHOTS names a folder, they save pictures there.
"""

import os
import shutil
import unittest
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, Locator, Page, Playwright, expect, sync_playwright

BROWSER = os.environ.get("TEST_BROWSER", "chromium")
# Only a hang takes this long.
PATIENCE_MS = 120_000

expect.set_options(timeout=PATIENCE_MS)


def launch(playwright: Playwright, reduces_motion: bool = False) -> Browser:
    """Both browsers would contact their makers in the background, so they may not resolve host names."""
    program = shutil.which(BROWSER)
    if program is None:
        raise SystemExit(f"{BROWSER} is not in the PATH")
    if BROWSER == "chromium":
        flags = ["--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*"]
        flags += ["--force-prefers-reduced-motion"] if reduces_motion else []
        return playwright.chromium.launch(executable_path=program, args=flags)
    # This channel drives an ordinary Firefox, instead of Playwright's own build.
    settings = {"network.dns.disabled": True, "ui.prefersReducedMotion": int(reduces_motion)}
    return playwright.firefox.launch(executable_path=program, channel="moz-firefox", firefox_user_prefs=settings)


class BrowserTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.playwright = cls.enterClassContext(sync_playwright())
        cls.browser = launch(cls.playwright)
        cls.addClassCleanup(cls.browser.close)

    def new_page(self, **options: Any) -> Page:
        """An uncaught exception in this page fails the test."""
        context = self.browser.new_context(**options)
        self.addCleanup(context.close)
        page = context.new_page()
        page.set_default_timeout(PATIENCE_MS)
        self.faults: list[str] = getattr(self, "faults", [])
        self.addCleanup(lambda: self.assertEqual(self.faults, []))
        page.on("pageerror", lambda error: self.faults.append(str(error)))
        return page


def photograph(part: Page | Locator, name: str) -> None:
    """Only in Chromium. In Firefox, Playwright would inject a style that violates the web UI's security policy."""
    if BROWSER == "chromium" and (folder := os.environ.get("SCREENSHOTS")):
        part.screenshot(path=Path(folder, f"{name}.png"))
