#!/usr/bin/env python3
"""Tests a random sample of the mutants that cargo-mutants makes of swim-core, and lists those that no test notices.

A build takes minutes, so the mutants are built together, as mutant schemata: a function has one body for each of its
mutants, and an environment variable selects one. Only the tests that reach the function are run, the quickest first.
A mutant that does not compile in this form, such as that of a constant, gets a build of its own.

Survivors do not fail the script, because some change nothing that can be observed. It fails if the unchanged code fails
a test. Needs Linux, and installs cargo-mutants if it is missing. See docs/testing.md.
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path

VERSION = "27.1.0"
ROOT = Path(__file__).resolve().parent.parent
TARGET = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
WORK = TARGET / "mutants"
TREE = WORK / "tree"
SURVIVORS = WORK / "survivors.txt"

SWITCH = """
/// Returns the number of the selected mutant. On a function's first call, notes that the test has reached it.
fn mutant(function: &str, reached: &core::sync::atomic::AtomicBool) -> usize {
    extern crate std;
    use core::sync::atomic::Ordering::Relaxed;
    use std::{env::var, fs::File, io::Write, sync::LazyLock};
    static SELECTED: LazyLock<usize> = LazyLock::new(|| var("MUTANT").unwrap().parse().unwrap());
    static LOG: LazyLock<File> = LazyLock::new(|| File::options().append(true).open(var("REACHED").unwrap()).unwrap());
    if !reached.load(Relaxed) {
        reached.store(true, Relaxed);
        (&*LOG).write_all(function.as_bytes()).unwrap();
    }
    *SELECTED
}
"""


@dataclass(frozen=True)
class Mutant:
    number: int
    name: str
    file: str
    # Offsets in the text of the file: of what is replaced, and of the function around it.
    span: tuple[int, int]
    function: tuple[int, int] | None
    replacement: str

    def place(self) -> str:
        return f"{self.file}:{self.function}"


@dataclass
class Test:
    program: str
    directory: Path
    name: str
    seconds: float = 600
    reaches: set[str] = field(default_factory=set)

    def run(self, mutant: int) -> tuple[bool, float, set[str]]:
        """Returns whether the test passes, how long it takes, and the places that it reaches."""
        # A limit on CPU time, unlike one on elapsed time, does not take a busy machine for an endless loop.
        limit = int(3 * self.seconds + 10)
        command = ["timeout", str(20 * limit), "prlimit", f"--cpu={limit}", f"--data={4 << 30}", "--core=0"]
        with tempfile.NamedTemporaryFile("r") as log:
            started = time.monotonic()
            settings = {"MUTANT": str(mutant), "REACHED": log.name, "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1"}
            code = subprocess.call(
                [*command, self.program, "--include-ignored", "--exact", self.name],
                cwd=self.directory,
                env=os.environ | settings,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            return code == 0, time.monotonic() - started, set(log.read().splitlines())


def main() -> None:
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--count", type=int, default=20, help="size of the sample (20)")
    arguments.add_argument("--seed", type=int, default=int(time.time()) // 86400, help="by default, another each day")
    arguments.add_argument("--files", type=re.compile, default=".", help="regular expression for the paths (all)")
    arguments.add_argument("--again", action="store_true", help="test only the survivors of the last run")
    options = arguments.parse_args()
    if options.again and not SURVIVORS.exists():
        arguments.error("there has been no run yet")

    mutants = [mutant for mutant in all_mutants() if options.files.search(mutant.file)]
    if options.again:
        sample = [mutant for mutant in mutants if mutant.name in SURVIVORS.read_text().splitlines()]
    else:
        # By hash, so that a larger sample contains the smaller.
        mutants.sort(key=lambda mutant: hashlib.sha256(f"{options.seed}{mutant.name}".encode()).digest())
        sample = mutants[: max(options.count, 0)]
    if not sample:
        arguments.error("no mutant is selected")
    print(f"{len(sample)} of {len(mutants)} mutants, seed {options.seed}", flush=True)

    together = those_that_compile(sample)
    tests = build(schemata(together))
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for test, (passes, test.seconds, test.reaches) in zip(tests, pool.map(lambda test: test.run(0), tests)):
            if not passes:
                pool.shutdown(cancel_futures=True)
                sys.exit(f"{test.name} fails without a mutant")
        tests.sort(key=lambda test: test.seconds)
        print(f"{len(tests)} tests pass in {sum(test.seconds for test in tests):.0f} s", flush=True)
        reaching = ([test for test in tests if mutant.place() in test.reaches] for mutant in together)
        verdicts = dict(zip(together, pool.map(judge, together, reaching)))
    for mutant in sample:
        if mutant not in verdicts:
            verdicts[mutant] = judge_alone(mutant, tests)

    survivors = sorted(mutant.name for mutant in sample if verdicts[mutant] == "survived")
    SURVIVORS.write_text("".join(f"{name}\n" for name in survivors))
    print(", ".join(f"{count} {verdict}" for verdict, count in sorted(Counter(verdicts.values()).items())))
    if survivors:
        print("No test notices these changes. Write one for each that has an effect:", *survivors, sep="\n")


def all_mutants() -> list[Mutant]:
    tool = TARGET / "tools" / "bin" / "cargo-mutants"
    if not tool.exists() or output(tool, "mutants", "--version").split() != ["cargo-mutants", VERSION]:
        output("cargo", "install", "--locked", "--debug", "--root", TARGET / "tools", f"cargo-mutants@{VERSION}")
    mutants = []
    listed = json.loads(output(tool, "mutants", "--package", "swim-core", "--list", "--json"))
    for file, entries in groupby(listed, lambda entry: entry["file"]):
        starts = [0, *(end.end() for end in re.finditer("\n", (ROOT / file).read_text()))]

        def offsets(span: dict[str, dict[str, int]]) -> tuple[int, int]:
            start, end = (starts[at["line"] - 1] + at["column"] - 1 for at in (span["start"], span["end"]))
            return start, end

        for entry in entries:
            span, function = offsets(entry["span"]), entry["function"] and offsets(entry["function"]["span"])
            mutants.append(Mutant(len(mutants) + 1, entry["name"], file, span, function, entry["replacement"]))
    return mutants


def schemata(mutants: list[Mutant]) -> dict[str, str]:
    """Returns the changed files. A comment before each body gives the number of its mutant, or 0."""
    files = {"swim-core/src/lib.rs": (ROOT / "swim-core/src/lib.rs").read_text() + SWITCH}
    # From the end of each file, so that the offsets stay valid.
    for _, group in groupby(sorted(mutants, key=lambda m: (m.file, m.function), reverse=True), Mutant.place):
        variants = list(group)
        first = variants[0]
        text = files.get(first.file) or (ROOT / first.file).read_text()
        start, end = first.function
        # As rustfmt has it, the line that opens a body is indented like the one that closes it.
        indent = text[text.rindex("\n", 0, end) + 1 : end - 1]
        body = start + re.search(rf"(\A|\n{indent})(\S.*)?\{{\n", text[start:end]).end() - 2
        arms = "".join(
            f"\n// mutant {m.number}\n{m.number} => {text[body : m.span[0]]}{m.replacement} {text[m.span[1] : end]},"
            for m in variants
        )
        numbers = "|".join(str(m.number) for m in variants)
        files[first.file] = (
            text[:start]
            + text[start:body].replace("const fn ", "fn ")
            + "{ static REACHED: core::sync::atomic::AtomicBool = core::sync::atomic::AtomicBool::new(false);"
            + f'match crate::mutant("{first.place()}\\n", &REACHED) {{ n if !matches!(n, {numbers}) => {text[body:end]},'
            + f"{arms}\n// mutant 0\n_ => unreachable!() }} }}"
            + text[end:]
        )
    return files


def those_that_compile(sample: list[Mutant]) -> list[Mutant]:
    mutants = [mutant for mutant in sample if mutant.function]
    while errors := check(files := schemata(mutants)):
        numbers = set()
        for error in errors:
            for file, line in re.findall(r"(?:-->|:::) (\S+):(\d+):", error):
                above = "\n".join(files.get(file, "").split("\n")[: int(line)])
                numbers.update(map(int, re.findall(r"^// mutant (\d+)$", above, re.M)[-1:]))
            for function in re.findall(r"cannot call non-const .*?(\w+)`", error):
                numbers.update(m.number for m in mutants if re.search(rf"\b{function}\b", m.name))
        if not any(mutant.number in numbers for mutant in mutants):
            sys.exit("".join(errors))
        mutants = [mutant for mutant in mutants if mutant.number not in numbers]
    return mutants


def judge(mutant: Mutant, tests: list[Test]) -> str:
    catcher = next((test.name for test in tests if not test.run(mutant.number)[0]), None)
    print(f"{mutant.name}: " + (f"caught by {catcher}" if catcher else f"SURVIVED {len(tests)} tests"), flush=True)
    return "caught" if catcher else "survived"


def judge_alone(mutant: Mutant, tests: list[Test]) -> str:
    text = (ROOT / mutant.file).read_text()
    files = {mutant.file: f"{text[: mutant.span[0]]}{mutant.replacement} {text[mutant.span[1] :]}"}
    if check(files):
        print(f"{mutant.name}: does not compile", flush=True)
        return "unviable"
    # The programs keep their names.
    build(files)
    return judge(mutant, tests)


def check(files: dict[str, str]) -> list[str]:
    """Returns the compiler's errors."""
    messages = [line["message"] for line in cargo(files, "check") if line["reason"] == "compiler-message"]
    return [message["rendered"] for message in messages if message["level"] == "error"]


def build(files: dict[str, str]) -> list[Test]:
    # Many rules of the core are tested only in the simulator.
    lines = cargo(files, "test", "--profile=optimised", "--no-run", "--tests", "--package=swim-sim")
    if not lines[-1]["success"]:
        sys.exit("".join(line["message"]["rendered"] for line in lines if line["reason"] == "compiler-message"))
    return [
        Test(line["executable"], Path(line["manifest_path"]).parent, name)
        for line in lines
        if line.get("executable") and line["profile"]["test"]
        # With --bench, all tests are listed as ignored, and those that really are have a reason.
        for name in re.findall(r"^test (\S+) .* ignored(?:, heavy)?$", output(line["executable"], "--bench"), re.M)
    ]


def cargo(files: dict[str, str], *arguments: str) -> list[dict]:
    """Runs cargo in a copy of the checkout in which `files` are changed, and returns its messages."""
    copy(files)
    settings = {
        "CARGO_TARGET_DIR": str(WORK / "target"),
        "CARGO_INCREMENTAL": "1",
        "CARGO_PROFILE_DEV_DEBUG": "none",
        # A mutant often leaves a variable unused, or divides by zero.
        "RUSTFLAGS": "--cap-lints=allow",
    }
    command = ["cargo", *arguments, "--package=swim-core", "--message-format=json"]
    result = subprocess.run(command, cwd=TREE, env=os.environ | settings, capture_output=True, text=True)
    if not result.stdout:
        sys.exit(result.stderr)
    # Some tests read the sources.
    copy({})
    return [json.loads(line) for line in result.stdout.splitlines()]


def copy(files: dict[str, str]) -> None:
    """Writes only what differs, because cargo goes by the time of a change."""
    listed = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    names = {name for name in listed if (ROOT / name).is_file()}
    for path in TREE.rglob("*"):
        if path.is_file() and str(path.relative_to(TREE)) not in names:
            path.unlink()
    for name in names:
        path, content = TREE / name, files[name].encode() if name in files else (ROOT / name).read_bytes()
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


if __name__ == "__main__":
    main()
