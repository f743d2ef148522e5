"""Tests the scripts of a release with stand-ins. Nothing is built or uploaded, and no time is waited."""

import contextlib
import io
import json
import os
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path
from unittest import mock

ROOT = Path(__file__).resolve().parents[1]
WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
VERSION = WORKSPACE["package"]["version"]
FOLDERS = ["swim-core", "swim-driver", "swim-tokio", "swim-smol", "swim-sim", "swim-asyncstd", "swim-agent"]
CRATES = ["swim-gossip-core", *FOLDERS[1:]]
START = 1_800_000_000


class Manifests(unittest.TestCase):
    def test_our_crates_require_each_others_exact_version(self):
        for folder in FOLDERS:
            for name, dependency in tomllib.loads((ROOT / folder / "Cargo.toml").read_text())["dependencies"].items():
                if name in FOLDERS:
                    self.assertTrue(dependency["workspace"])
                    self.assertEqual(WORKSPACE["dependencies"][name]["version"], f"={VERSION}")

    def test_no_published_crate_needs_the_laboratory(self):
        for folder in FOLDERS:
            self.assertNotIn("swim-lab", (ROOT / folder / "Cargo.toml").read_text())


class Release(unittest.TestCase):
    """Runs .ci/release in a repository with today's manifests and pages, and with cargo_stand_in.py as cargo."""

    def setUp(self):
        self.place = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.repository = self.place / "repository"
        patterns = ".ci/release", "Cargo.toml", "docs/**/Cargo.toml", "swim-*/Cargo.toml", "swim-*/*.md"
        for path in (path for pattern in patterns for path in ROOT.glob(pattern)):
            copy = self.repository / path.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            lines = path.read_text().splitlines(keepends=True)
            copy.write_text("".join(it for it in lines if not it.startswith(("repository =", "repository.work"))))
        cargo = self.place / "cargo"
        cargo.write_text(f"#!{sys.executable} -S\n" + (ROOT / ".ci/cargo_stand_in.py").read_text())
        cargo.chmod(0o755)
        # Without cargo's folder in the path, and without the user's settings of git.
        (self.place / "git").symlink_to(shutil.which("git"))
        self.enterContext(mock.patch.dict(os.environ, {"PATH": str(self.place)}, clear=True))
        self.registry = {"now": START, "refilled": START, "tokens": 5, "uploaded": [], "calls": 0, "order": CRATES}
        self.git("init")
        self.edit("Cargo.toml", "[workspace.package]\n", '[workspace.package]\nrepository = "https://example.org/a"\n')
        for folder in FOLDERS:
            self.edit(f"{folder}/Cargo.toml", "[package]\n", "[package]\nrepository.workspace = true\n")
        self.commit()

    def git(self, *arguments):
        identity = "-c", "user.name=a", "-c", "user.email=a@example.org"
        subprocess.run(["git", *identity, *arguments], cwd=self.repository, check=True, capture_output=True)

    def commit(self):
        self.git("add", ".")
        self.git("commit", "--message=a")

    def edit(self, name, old, new):
        path = self.repository / name
        self.assertIn(old, path.read_text())
        path.write_text(path.read_text().replace(old, new))

    def release(self, *arguments, clock_ahead=0):
        """Returns the exit code or the message of the script."""
        state = self.place / "registry.json"
        state.write_text(json.dumps(self.registry))

        def sleep(seconds):
            registry = json.loads(state.read_text())
            self.assertGreaterEqual(seconds, 0)
            self.assertLess(registry["calls"], 20)
            state.write_text(json.dumps(registry | {"now": registry["now"] + seconds}))

        with (
            mock.patch("time.time", lambda: json.loads(state.read_text())["now"] + clock_ahead),
            # The module subprocess sleeps only if it has a timeout.
            mock.patch("time.sleep", sleep),
            mock.patch("sys.argv", ["release", *arguments]),
            contextlib.redirect_stderr(io.StringIO()) as log,
            self.assertRaises(SystemExit) as ended,
        ):
            runpy.run_path(str(self.repository / ".ci/release"))
        self.registry, self.log = json.loads(state.read_text()), log.getvalue()
        self.waited = self.registry["now"] - START
        return ended.exception.code

    def test_the_first_release_waits_for_the_rate_limit(self):
        self.assertEqual(self.release("publish"), 0)
        self.assertEqual(self.registry["uploaded"], CRATES)
        self.assertTrue(1200 <= self.waited <= 1260, self.waited)
        self.assertEqual(self.registry["calls"], 3)

    def test_a_second_attempt_uploads_the_rest(self):
        self.registry["uploaded"] = CRATES[:3]
        self.assertEqual(self.release("publish"), 0)
        self.assertEqual((self.registry["uploaded"], self.waited), (CRATES, 0))

    def test_nothing_is_left_to_upload(self):
        self.registry["uploaded"] = CRATES
        self.assertEqual(self.release("publish"), 0)
        self.assertEqual(self.registry["uploaded"], CRATES)

    def test_a_clock_that_is_ahead_only_costs_attempts(self):
        self.assertEqual(self.release("publish", clock_ahead=100), 0)
        self.assertEqual(self.registry["uploaded"], CRATES)

    def test_a_limit_that_never_ends_is_a_failure(self):
        self.registry["tokens"] = -100
        self.assertIn("still refuses", self.release("publish"))

    def test_other_refusals_are_not_retried(self):
        refusal = "You have published too many versions of this crate in the last 24 hours"
        self.registry["refusals"] = {"swim-tokio": refusal}
        self.assertEqual(self.release("publish"), 101)
        self.assertEqual((self.registry["calls"], self.waited), (1, 0))
        self.assertIn("last 24 hours", self.log)

    def test_a_crate_without_repository_stops_all(self):
        self.assertEqual(self.release("ready"), 0)
        self.edit("swim-agent/Cargo.toml", "repository.workspace = true\n", "")
        self.commit()
        for command in "ready", "publish":
            self.assertRegex(self.release(command), "`repository` is missing in: swim-agent[.]")
        self.assertEqual(self.registry["calls"], 0)
        self.assertEqual(self.release("pack"), 0)

    def test_the_workspace_must_have_the_repository_that_crates_inherit(self):
        self.edit("Cargo.toml", 'repository = "https://example.org/a"\n', "")
        self.commit()
        self.assertIn("`repository` is missing", self.release("ready"))

    def test_uncommitted_changes_stop_all(self):
        (self.repository / "new").touch()
        self.assertIn("commit your changes", self.release("publish"))
        self.assertEqual(self.registry["calls"], 0)

    def test_the_packed_pages_install_from_the_registry(self):
        self.assertEqual(self.release("pack"), 0)
        pages = self.registry["pages"]
        for folder, crate in zip(FOLDERS, CRATES):
            command = "install --locked" if crate == "swim-agent" else "add"
            self.assertRegex(pages[f"{folder}/README.md"], rf"(?s)^# {crate}\n.*\ncargo {command} {crate}\s")
        self.assertIn("\ncargo install --locked swim-sim", pages["swim-sim/README.md"])
        self.assertIn("\ncargo add swim-tokio", pages["swim-driver/GUIDE.md"])
        for file in "docs/concepts.md", "docs/own-port/src/main.rs":
            self.assertIn(f"](https://example.org/a/blob/v{VERSION}/{file})", pages["swim-driver/GUIDE.md"])
        self.assertNotIn("](../", pages["swim-driver/GUIDE.md"])
        for name, text in pages.items():
            self.assertIn("`swim-gossip-core`", text, name)
            self.assertNotRegex(text, r"--path|path = \"\.\./|\[swim-core\]|\| `swim-core`", name)
            self.assertEqual(text.count("unrelated"), 1, name)

    def test_a_page_that_no_longer_fits_is_not_packed(self):
        self.edit("swim-agent/README.md", "--path swim-agent", "--path ./swim-agent")
        self.commit()
        self.assertIn("README.md must contain", self.release("pack"))


class StartArchive(unittest.TestCase):
    """`.ci/full artefacts` runs .ci/start-archive with the real agent. Here a script plays it."""

    AGENT = """#!/bin/sh
        cd "${0%/*}"
        case $1 in
            agent)
                [ "$FAULT" != start ] || exit 1
                name=${2#-node=}
                mkfifo "$name"
                printf "Bind addr: '%s'\\nRPC addr: '%s'\\n" "$name" "$name"
                read -r _ <"$name"
                [ "$FAULT" != end ] ;;
            leave) echo >"${2#-rpc-addr=}" ;;
            ready) [ "$FAULT" != join ] ;;
        esac
    """

    def start(self, targets, system="Linux", machine="x86_64", fault=""):
        with tempfile.TemporaryDirectory() as folder:
            program = Path(folder, "inside", "swim.exe" if system == "Windows" else "swim")
            program.parent.mkdir()
            program.write_text(self.AGENT)
            program.chmod(0o755)
            for target in targets:
                shutil.make_archive(f"{folder}/swim-agent-{VERSION}-{target}", "gztar", folder, "inside")
            with (
                mock.patch.dict(os.environ, FAULT=fault),
                mock.patch("platform.system", lambda: system),
                mock.patch("platform.machine", lambda: machine),
                mock.patch("sys.argv", ["start-archive", folder]),
                contextlib.redirect_stdout(io.StringIO()) as output,
            ):
                runpy.run_path(str(ROOT / ".ci/start-archive"), run_name="__main__")
            return output.getvalue()

    def test_each_runner_starts_its_own_archive(self):
        hosts = {
            "x86_64-unknown-linux-gnu": ("Linux", "x86_64"),
            "aarch64-unknown-linux-gnu": ("Linux", "aarch64"),
            "x86_64-apple-darwin": ("Darwin", "x86_64"),
            "aarch64-apple-darwin": ("Darwin", "arm64"),
            "x86_64-pc-windows-msvc": ("Windows", "AMD64"),
        }
        for target, host in hosts.items():
            self.assertIn(f"{target}.tar.gz works", self.start(hosts, *host))

    def test_a_missing_archive_is_a_failure(self):
        with self.assertRaisesRegex(SystemExit, "must have one archive"):
            self.start(["aarch64-unknown-linux-gnu"])

    def test_a_faulty_agent_is_a_failure(self):
        for fault, message in ("start", "has not started"), ("join", "'ready'"), ("end", "has ended with 1"):
            with self.subTest(fault), self.assertRaisesRegex((SystemExit, subprocess.CalledProcessError), message):
                self.start(["x86_64-unknown-linux-gnu"], fault=fault)


class Workflow(unittest.TestCase):
    def test_nothing_is_published_before_the_checks(self):
        text = (ROOT / ".github/workflows/release.yml").read_text().partition("\njobs:\n")[2]
        jobs = dict(re.findall(r"^  (\w+):\n((?:    .*\n)+)", text, re.MULTILINE))

        def before(job):
            needs = re.findall(r"\w+", "".join(re.findall(r"needs: (.*)", jobs[job])))
            return "".join(jobs[it] + before(it) for it in needs)

        publishing = [name for name, job in jobs.items() if "_TOKEN" in job]
        self.assertTrue(publishing)
        for job in publishing:
            for check in ".ci/release ready", ".ci/run\n", ".ci/start-archive":
                self.assertIn(check, before(job), job)


if __name__ == "__main__":
    unittest.main()
