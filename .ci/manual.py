#!/usr/bin/env python3
"""Builds the set-ups of the README and of the guides as a user does: in crates beside a clone.

The workspace's own checks cannot miss a crate or a feature that the manual forgets, because the workspace has them all.
"""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "manual"
PACKAGE = '[package]\nname = "{}"\nedition = "2024"\n\n'
# What `cargo fuzz init` writes, without libFuzzer itself, which needs a C++ compiler.
FUZZ_TARGET = '[workspace]\n\n[[bin]]\nname = "faults"\npath = "fuzz_targets/faults.rs"\n\n'
FUZZ_ENGINE = 'libfuzzer-sys = { version = "0.4", default-features = false }\n'


def blocks(page: str) -> list[str]:
    return re.findall(r"^```(?:rust|toml).*\n((?:.*\n)+?)```", (ROOT / page).read_text(), re.MULTILINE)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def cargo(crate: Path, *arguments: str) -> None:
    """Begins with the versions of the workspace, so that a new release of a dependency does not fail this check."""
    shutil.copy(ROOT / "Cargo.lock", crate)
    environment = os.environ | {"CARGO_TARGET_DIR": str(TARGET), "PROPTEST_CASES": "2"}
    environment.pop("RUSTFLAGS", None)
    subprocess.run(["cargo", *arguments], cwd=crate, env=environment, check=True)


def embedding(crate: Path) -> None:
    manifest, program, *_ = blocks("README.md")
    write(crate / "Cargo.toml", PACKAGE.format("embedding") + manifest)
    write(crate / "src/main.rs", program)
    cargo(crate, "check")


def write_files(page: str, crate: Path) -> None:
    """The blocks that are files begin with their path, in a comment."""
    for block in blocks(page):
        if path := re.match(r"(?:#|//) ([\w./]+\.(?:rs|toml))\n", block):
            write(crate / path[1], block)


def own_port(crate: Path) -> None:
    """Lints and builds a copy of the example, and then runs it with the controls that the scene needs."""
    manifest, program = ((ROOT / "docs/own-port" / name).read_text() for name in ("Cargo.toml", "src/main.rs"))
    write(crate / "Cargo.toml", manifest.replace('"../../', '"../swim/'))
    write(crate / "src/main.rs", program)
    cargo(crate, "clippy", "--", "-D", "warnings")
    cargo(crate, "build")
    shutil.copy(ROOT / ".ci/own-port/controls.rs", crate / "src")
    controlled = program.replace("app.with_state", "controls::add(app, &cluster).with_state")
    write(crate / "src/main.rs", controlled + "mod controls;\n")
    cargo(crate, "build")
    subprocess.run([ROOT / ".ci/own-port/scene.py", TARGET / "debug/own-port"], check=True)


def testing(crate: Path) -> None:
    write_files("docs/testing-programs.md", crate)
    manifest, fuzz = crate / "Cargo.toml", crate / "fuzz/Cargo.toml"
    write(manifest, PACKAGE.format("service") + manifest.read_text())
    write(fuzz, PACKAGE.format("service-fuzz") + FUZZ_TARGET + fuzz.read_text() + FUZZ_ENGINE)
    write(crate / "src/lib.rs", "")
    # Only here is tokio seeded, so that these tests can demand that a failure repeats.
    shutil.copy(ROOT / "swim-sim/tests/it/tokio_code.rs", crate / "tests")
    write(crate / "tests/seeded.rs", '#[cfg(not(tokio_unstable))]\ncompile_error!("the set-up lacks the flag");\n')
    cargo(crate, "test")
    cargo(crate, "test", "--test=tokio_code", "--", "--ignored")
    cargo(crate / "fuzz", "check")


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "swim").symlink_to(ROOT)
        testing(Path(folder, "service"))
        embedding(Path(folder, "embedding"))
        own_port(Path(folder, "own-port"))


if __name__ == "__main__":
    main()
