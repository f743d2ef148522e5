"""Packages from PyPI. The first script that needs one installs it under `target`, as `.ci/steps.sh` does with tools."""

import fcntl
import importlib
import os
import subprocess
import sys
import tempfile
import venv
from pathlib import Path
from types import ModuleType

BUILT = Path(__file__).resolve().parents[2] / os.environ.get("CARGO_TARGET_DIR", "target")


def require(name: str, version: str) -> ModuleType:
    """Imports a package. The first call needs the network, so it must precede `cleanup.isolate`."""
    folder = BUILT / f"{name}-{version}-{sys.implementation.cache_tag}"
    BUILT.mkdir(parents=True, exist_ok=True)
    # Several scripts may start at once.
    lock = os.open(BUILT, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        # The workflow's cache may have kept the folder without its files.
        if not (folder / name / "__init__.py").exists():
            install(f"{name}=={version}", folder)
    finally:
        os.close(lock)
    sys.path.insert(0, str(folder))
    return importlib.import_module(name)


def install(requirement: str, folder: Path) -> None:
    # Not the shared `target/venv`: a script that runs as root would leave files there that the user cannot replace.
    with tempfile.TemporaryDirectory() as tools:
        venv.create(tools, symlinks=True, with_pip=True)
        pip = [f"{tools}/bin/python", "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, "--upgrade", f"--target={folder}", requirement], check=True, timeout=300)
