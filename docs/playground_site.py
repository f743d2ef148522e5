"""Adds the playground to the sources of the manual's site. `docs/playground/build` compiles its module."""

import base64
import gzip
import hashlib
import json
import re
import shutil
import tomllib
from pathlib import Path

DOCS = Path(__file__).resolve().parent
# For some actions of the playground, the first cell of the row in performance.md that has the times of real agents.
REAL_ROWS = {"event": "user event to the last of 30 members", "unplug": "the host falls silent", "kill": "`kill -9`"}
# In playground.md, this text says how to build the playground. The file that it names takes its place.
PLACEHOLDER = re.compile(r"<!-- (\w+\.html) -->\n.*?<!-- end -->\n", re.DOTALL)


def real_times() -> dict[str, dict[str, str]]:
    """The times of real agents, by action and protocol."""
    manual = (DOCS / "performance.md").read_text(encoding="utf-8")
    times = {}
    for action, title in REAL_ROWS.items():
        rows = re.findall(rf"^\| {re.escape(title)} \|(.*)\|$", manual, re.MULTILINE)
        cells = [re.search(r"[\d.]+ m?s", cell) for row in rows for cell in row.split("|")]
        match cells:
            case [re.Match() as serf, _, re.Match() as native]:
                times[action] = {"serf": serf[0], "native": native[0]}
            case _:
                raise SystemExit(f"performance.md must have one row '{title}' with three times, for the playground")
    return times


def version(module: bytes) -> str:
    """Names the module too, because the site is published between releases."""
    manifest = tomllib.loads((DOCS.parent / "Cargo.toml").read_text(encoding="utf-8"))
    return f"{manifest['workspace']['package']['version']}-{hashlib.sha256(module).hexdigest()[:8]}"


def import_map() -> str:
    """A page that was opened as a file cannot import other files, so this puts their texts into the page."""
    imports = {}
    for path in sorted((DOCS / "playground/js").glob("*.js")):
        text = path.read_bytes().replace(b' from "./', b' from "playground/')
        imports[f"playground/{path.name}"] = f"data:text/javascript;base64,{base64.b64encode(text).decode()}"
    return f'<script type="importmap">{json.dumps({"imports": imports})}</script>\n\n'


def add(compiled: Path | None, staged_docs: Path) -> None:
    """Without the `compiled` module, only checks that the manual still has the figures that the playground quotes."""
    real = real_times()
    if compiled is None:
        return

    folder = staged_docs / "playground"
    folder.mkdir(exist_ok=True)
    shutil.copy(DOCS / "playground/style.css", folder)
    module = compiled.read_bytes()
    packed = base64.b64encode(gzip.compress(module, mtime=0)).decode()
    build = json.dumps({"version": version(module), "real": real, "module": packed})
    (folder / "module.js").write_text(f"globalThis.SWIM_BUILD = {build};\n", encoding="utf-8")

    page = staged_docs / "playground.md"
    text = PLACEHOLDER.sub(lambda it: (DOCS / "playground" / it[1]).read_text("utf-8"), page.read_text("utf-8"))
    page.write_text(text.replace("<link ", import_map() + "<link ", 1), encoding="utf-8")
