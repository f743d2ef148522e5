"""The files that users get, and where a package installs them."""

import gzip
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

import licences

ROOT = Path(__file__).resolve().parents[1]
NAME = "swim-agent"
MANIFEST = tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["workspace"]["package"]
VERSION: str = MANIFEST["version"]
# For dpkg and rpm, a tilde sorts a version such as 1.0.0-rc.1 before its release.
PACKAGE_VERSION = VERSION.replace("-", "~")
SUMMARY = "Cluster membership, failure detection and cluster-wide messages"
DESCRIPTION = "The agent swim has the commands, settings and RPC protocol of Serf."
GENERATED = {
    "swim.1": ["man"],
    "completions/swim.bash": ["completion", "bash"],
    "completions/swim.fish": ["completion", "fish"],
    "completions/_swim": ["completion", "zsh"],
}
# These keep their paths, so that the links between them work, and so do the paths in alerts.yaml.
MANUAL = (
    "docs/**/*.md",
    "docs/**/*.svg",
    "docs/*.png",
    "docs/*.txt",
    "swim-*/*.md",
    "bench/README.md",
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
)
# The text and the file of a link in Markdown. Addresses with a scheme, and links within a page, do not match.
LINK = re.compile(r"\[([^\[\]]+)\]\(([\w./-]+)(?:#[^)]*)?\)")


def manual(root: Path) -> list[Path]:
    return [path for pattern in MANUAL for path in root.glob(pattern)]


def write_manual(folder: Path) -> None:
    """Copies the manual. A link to a file that is not part of it becomes text that gives the path in the repository."""
    shipped = set(manual(ROOT))
    for path in shipped:
        destination = folder / path.relative_to(ROOT)
        copy(path, destination)
        if path.suffix == ".md":
            destination.write_bytes(without_links_outside(shipped, path).encode())


def without_links_outside(shipped: set[Path], page: Path) -> str:
    def replace(link: re.Match[str]) -> str:
        text, name = link.groups()
        target = (page.parent / name).resolve()
        return link[0] if target in shipped else f"{text} (`{target.relative_to(ROOT).as_posix()}` in the repository)"

    parts = page.read_text(encoding="utf-8").split("```")
    parts[::2] = [LINK.sub(replace, prose) for prose in parts[::2]]
    return "```".join(parts)


def gather(folder: Path, program: Path, target: str, native: Path) -> None:
    """Fills the folder of an archive. `native` is the same program for this host, which prints the generated files."""
    (folder / "completions").mkdir(parents=True)
    copy(program, folder / ("swim.exe" if "windows" in target else "swim"), 0o755)
    for name, arguments in GENERATED.items():
        (folder / name).write_bytes(subprocess.check_output([native, *arguments]))
    shipped = ["alerts.yaml", "swim.service", "swim.json"] if "linux" in target else ["alerts.yaml"]
    for name in shipped:
        copy(ROOT / "swim-agent/dist" / name, folder / name)
    write_manual(folder)
    licences.write(folder / "licences", target)


def install(folder: Path, root: Path, zsh_functions: str) -> None:
    """Copies the files of an archive to their places below `root`."""
    share = root / "usr/share"
    copy(folder / "swim", root / "usr/bin/swim", 0o755)
    copy(folder / "swim.service", root / "usr/lib/systemd/system/swim.service")
    copy(ROOT / "packaging/swim.preset", root / "usr/lib/systemd/system-preset/90-swim.preset")
    copy(folder / "completions/swim.bash", share / "bash-completion/completions/swim")
    copy(folder / "completions/swim.fish", share / "fish/vendor_completions.d/swim.fish")
    copy(folder / "completions/_swim", share / "zsh" / zsh_functions / "_swim")
    # Small images leave out /usr/share/doc, so these files are not there.
    for path in folder / "swim.json", folder / "alerts.yaml", *folder.glob("licences/*"), *manual(folder):
        copy(path, share / "swim" / path.relative_to(folder))
    (share / "man/man1").mkdir(parents=True)
    (share / "man/man1/swim.1.gz").write_bytes(gzip.compress((folder / "swim.1").read_bytes(), mtime=0))


def hook(name: str) -> str:
    return (ROOT / f"packaging/hooks/{name}.sh").read_text(encoding="utf-8")


def glibc_needed(program: Path) -> int:
    """The minor version of the oldest glibc 2 that has all symbols of the program."""
    versions = subprocess.check_output(["readelf", "--version-info", "--wide", program], text=True)
    return max(map(int, re.findall(r"GLIBC_2\.(\d+)", versions)), default=0)


def copy(source: Path, destination: Path, mode: int = 0o644) -> None:
    destination.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, destination)
    destination.chmod(mode)
