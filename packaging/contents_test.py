"""Tests the manual that the packages contain."""

import re
import tempfile
import unittest
from pathlib import Path

import contents


class Manual(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        contents.write_manual(self.folder)

    def test_every_link_leads_to_a_packaged_file(self):
        targets = []
        for page in self.folder.rglob("*.md"):
            prose = "".join(page.read_text(encoding="utf-8").split("```")[::2])
            links = re.findall(r'(?:\]\(|\bsrc(?:set)?=")([^)#"]+)', prose)
            targets += [page.parent / link for link in links if "://" not in link]
        self.assertEqual([target for target in targets if not target.is_file()], [])
        self.assertGreater(len(targets), 300)

    def test_a_source_file_is_named_by_its_path(self):
        page = (self.folder / "docs/install.md").read_text(encoding="utf-8")
        self.assertIn("`swim.service` (`swim-agent/dist/swim.service` in the repository)", page)

    def test_a_package_gets_all_files_of_the_archive(self):
        files = {path for path in self.folder.rglob("*") if path.is_file()}
        self.assertEqual(set(contents.manual(self.folder)), files)


if __name__ == "__main__":
    unittest.main()
