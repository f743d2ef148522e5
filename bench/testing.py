#!/usr/bin/env python3
"""Times what a user builds from the manual: the simulated test, its fuzz target, and the README's program.

Each is built outside the checkout, with the set-up that each version's own manual prints. The fuzz target needs
cargo-fuzz and a C++ compiler. bench/README.md explains the rows.
"""

import argparse
import json
import os
import random
import re
import resource
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PAGE = "docs/testing-programs.md"
GUIDE = "swim-driver/GUIDE.md"
PACKAGE = '[package]\nname = "{}"\nedition = "2024"\n\n'
# What `cargo fuzz init` writes.
FUZZ_PACKAGE = PACKAGE.format("service-fuzz") + "[package.metadata]\ncargo-fuzz = true\n\n[workspace]\n\n"
FUZZ_TARGET = '[[bin]]\nname = "faults"\npath = "fuzz_targets/faults.rs"\n\n'
FUZZ_ENGINE = 'libfuzzer-sys = "0.4"\n'
TURMOIL = 'swim-tokio = { path = "../swim/swim-tokio", features = ["turmoil"] }\nturmoil = "0.7"\n'
SLEEP = "cluster.runtime().sleep(secs(2))"
SEEDS = "options.seeds = MACHINES.map(String::from).into();"
KEY = "options.config.wire.keyring.add(swim_driver::Key::new(&[7; 32]).unwrap()).unwrap();"
CASES = 100
FUZZ_RUNS = 200

Rows = Iterator[tuple[str, float]]


@dataclass
class Version:
    """A folder in which a user's crates lie beside the clone `swim`."""

    folder: Path

    def blocks(self, page: str) -> list[str]:
        return re.findall(r"^```\w+.*\n((?:.*\n)+?)```", (self.folder / "swim" / page).read_text(), re.MULTILINE)

    def block(self, text: str, page: str = PAGE) -> str:
        return next(block for block in self.blocks(page) if text in block)

    def crate(self, name: str, files: dict[str, str]) -> Path:
        """Leaves unchanged files alone, so that cargo keeps the builds of an earlier run."""
        crate = self.folder / name
        for relative, text in files.items():
            path = crate / relative
            path.parent.mkdir(parents=True, exist_ok=True)
            if not path.exists() or path.read_text() != text:
                path.write_text(text)
        shutil.copy(ROOT / "Cargo.lock", crate)
        return crate

    def service(self, files: dict[str, str], dev_dependencies: str = "") -> Path:
        manifest = replaced(
            self.block("# Cargo.toml"), "[dev-dependencies]\n", "[dev-dependencies]\n" + dev_dependencies
        )
        set_up = {"Cargo.toml": PACKAGE.format("service") + manifest, ".cargo/config.toml": self.block("# .cargo/")}
        return self.crate("service", set_up | {"src/lib.rs": ""} | files)


def replaced(text: str, old: str, new: str) -> str:
    if text.count(old) != 1:
        raise SystemExit(f"the manual has changed: it must contain {old!r} once")
    return text.replace(old, new)


def run(folder: Path, *command: str | Path, **variables: str) -> tuple[float, str]:
    """Returns the processor time in seconds, and the output."""
    environment = {name: value for name, value in os.environ.items() if name not in ("CARGO_TARGET_DIR", "RUSTFLAGS")}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, cwd=folder, env=environment | variables, capture_output=True, text=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode != 0:
        raise SystemExit(f"{command} has failed in {folder}:\n{done.stdout[-2000:]}{done.stderr[-4000:]}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime, done.stdout


def build_tests(crate: Path, *arguments: str) -> dict[str, str]:
    _, output = run(crate, "cargo", "test", "--no-run", "--message-format=json-render-diagnostics", *arguments)
    messages = map(json.loads, output.splitlines())
    return {it["target"]["name"]: it["executable"] for it in messages if it.get("executable")}


def tests(version: Version, today: Version) -> Rows:
    """Both versions get today's test, so that only the library and the set-up differ."""
    printed = today.block("// tests/faults.rs")
    plain = replaced(printed, SLEEP, "cluster.runtime().sleep_until(cluster.runtime().now() + secs(2))")
    wrapped = replaced(printed, SLEEP, "tokio::time::sleep(secs(2))")
    wrapped = replaced(wrapped, "async move {", "swim_sim::with_tokio(async move {")
    wrapped = replaced(wrapped, "}\n        });", "})\n        });")
    texts = {"without_tokio": printed if version == today else plain, "with_tokio": wrapped}
    texts |= {f"{name}_and_a_key": replaced(text, SEEDS, SEEDS + KEY) for name, text in texts.items()}

    crate = version.service({f"tests/{name}.rs": text for name, text in texts.items()})
    programs = build_tests(crate, *(f"--test={name}" for name in texts))
    is_wrapped = "with_tokio" in version.block("// tests/faults.rs")
    for name in texts:
        seconds, _ = run(crate, programs[name], PROPTEST_CASES=str(CASES), PROPTEST_RNG_SEED="1")
        yield f"schedules a second, {name.replace('_', ' ')}", CASES / seconds
        if name == ("with_tokio" if is_wrapped else "without_tokio"):
            yield "schedules a second, with the timers that its manual prints", CASES / seconds


def idle(version: Version, today: Version) -> Rows:
    if version == today:
        crate = version.service({"tests/idle.rs": (ROOT / "bench/testing/idle.rs").read_text()}, TURMOIL)
        program = build_tests(crate, "--test=idle")["idle"]
        for name in "without_tokio", "with_tokio", "turmoil":
            seconds, _ = run(crate, program, "--exact", name)
            yield f"ten idle minutes, {name.replace('_', ' ')} (ms)", seconds * 1e3


def fuzzing(version: Version, _today: Version) -> Rows:
    target = version.block("// fuzz/fuzz_targets/faults.rs")
    crate = version.service({"tests/faults.rs": version.block("// tests/faults.rs")})
    manifest = FUZZ_PACKAGE + FUZZ_TARGET + version.block("# fuzz/Cargo.toml") + FUZZ_ENGINE
    fuzz = version.crate("service/fuzz", {"Cargo.toml": manifest, "fuzz_targets/faults.rs": target})
    command = version.block("cargo fuzz run").splitlines()[-1]
    run(crate, "sh", "-c", f"{command} -runs=0")

    (program,) = fuzz.glob("target/*/release/faults")
    with tempfile.TemporaryDirectory() as corpus:
        for number in range(40):
            Path(corpus, str(number)).write_bytes(random.Random(number).randbytes(128))
        options = command.partition(" -- ")[2].split()
        seconds, _ = run(crate, program, *options, "-seed=1", f"-runs={FUZZ_RUNS}", corpus)
    yield "fuzzing, as printed: runs a second", FUZZ_RUNS / seconds


def first_build(version: Version, _today: Version) -> Rows:
    manifest = PACKAGE.format("embedding") + version.block("[dependencies]", "README.md")
    manifest += "".join(block for block in version.blocks(GUIDE) if "[profile.dev" in block)
    crate = version.crate("embedding", {"Cargo.toml": manifest, "src/main.rs": version.block("fn main", "README.md")})
    shutil.rmtree(crate / "target", ignore_errors=True)
    run(crate, "cargo", "fetch")
    yield "the README's program: first build (s)", run(crate, "cargo", "build")[0]
    yield "the README's program: its target folder (MB)", int(run(crate, "du", "-sb", "target")[1].split()[0]) / 1e6


PARTS = {"tests": tests, "idle": idle, "fuzzing": fuzzing, "build": first_build}


def compare(folder: Path, commit: str, parts: list[str]) -> None:
    old, today = Version(folder / commit), Version(folder / "today")
    if not (old.folder / "swim").exists():
        (old.folder / "swim").mkdir(parents=True)
        run(ROOT, "git", "archive", f"--output={folder / 'old.tar'}", commit)
        run(old.folder / "swim", "tar", "xf", folder / "old.tar")
    if not today.folder.exists():
        today.folder.mkdir()
        (today.folder / "swim").symlink_to(ROOT)

    print(f"| In processor time | {commit} | today | ratio |\n|---|--:|--:|--:|")
    for part in parts:
        before = dict(PARTS[part](old, today))
        for row, value in PARTS[part](today, today):
            earlier, ratio = (f"{before[row]:.4g}", f"{value / before[row]:.2f}") if row in before else ("", "")
            print(f"| {row} | {earlier} | {value:.4g} | {ratio} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", metavar="COMMIT", help="the version to compare with (the last release)")
    parser.add_argument("--only", choices=PARTS, nargs="+", default=list(PARTS))
    parser.add_argument("--folder", type=Path, help="keeps the builds for a later run; not inside the checkout")
    options = parser.parse_args()
    commit = options.old or run(ROOT, "compat/run", "releases")[1].split()[-1]
    with tempfile.TemporaryDirectory(prefix="swim-testing-") as temporary:
        compare((options.folder or Path(temporary)).resolve(), commit, options.only)


if __name__ == "__main__":
    main()
