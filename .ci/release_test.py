"""Tests the scripts of a release with stand-ins. Nothing is built or uploaded, and no time is waited."""

import tomllib
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
VERSION = WORKSPACE["package"]["version"]
FOLDERS = ["swim-core", "swim-driver", "swim-tokio", "swim-smol", "swim-sim", "swim-asyncstd", "swim-agent"]


class Manifests(unittest.TestCase):
    def test_our_crates_require_each_others_exact_version(self):
        for folder in FOLDERS:
            for name, dependency in tomllib.loads((ROOT / folder / "Cargo.toml").read_text())["dependencies"].items():
                if name in FOLDERS:
                    self.assertTrue(dependency["workspace"])
                    self.assertEqual(WORKSPACE["dependencies"][name]["version"], f"={VERSION}")


if __name__ == "__main__":
    unittest.main()
