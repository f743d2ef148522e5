"""Builds the .deb with dpkg-deb."""

import hashlib
import subprocess
from pathlib import Path

import contents

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
# Each maintainer script, the action for which it runs our hook, and that hook (deb-postinst(5) and its siblings).
SCRIPTS = [("postinst", "configure", "installed"), ("prerm", "remove", "removing"), ("postrm", "remove", "removed")]
NEEDRESTART = "etc/needrestart/conf.d/swim-agent.conf"
COPYRIGHT = """\
swim is licensed under MIT or Apache-2.0, at your choice. /usr/share/swim/licences has both texts, and the licences
of the libraries that the program contains.

"""


def build(folder: Path, processor: str, revision: int, root: Path, out: Path) -> None:
    contents.install(folder, root, zsh_functions="vendor-completions")
    documents = root / "usr/share/doc" / contents.NAME
    documents.mkdir(parents=True)
    (documents / "copyright").write_text(COPYRIGHT + (folder / "licences/LICENSE-MIT").read_text())
    contents.copy(contents.ROOT / "packaging/needrestart.conf", root / NEEDRESTART)
    files = sorted(it for it in root.rglob("*") if it.is_file())
    fields = {
        "Package": contents.NAME,
        "Version": f"{contents.PACKAGE_VERSION}-{revision}",
        "Architecture": ARCHITECTURES[processor],
        "Maintainer": "The swim authors",
        "Installed-Size": sum(it.stat().st_size // 1024 + 1 for it in files),
        # passwd has useradd, and procps has the /bin/kill with which the unit reloads.
        "Depends": f"libc6 (>= 2.{contents.glibc_needed(folder / 'swim')}), passwd, procps",
        "Section": "net",
        "Priority": "optional",
        "Description": f"{contents.SUMMARY}\n {contents.DESCRIPTION}",
    }
    control = root / "DEBIAN"
    control.mkdir()
    (control / "control").write_text("".join(f"{name}: {value}\n" for name, value in fields.items()))
    (control / "conffiles").write_text(f"/{NEEDRESTART}\n")
    sums = [f"{hashlib.md5(it.read_bytes()).hexdigest()}  {it.relative_to(root)}\n" for it in files]
    (control / "md5sums").write_text("".join(sums))
    for script, action, hook in SCRIPTS:
        (control / script).write_text(f'#!/bin/sh\nset -e\n[ "$1" = {action} ] || exit 0\n{contents.hook(hook)}')
        (control / script).chmod(0o755)
    package = out / f"{contents.NAME}_{contents.VERSION}-{revision}_{ARCHITECTURES[processor]}.deb"
    # Ubuntu's default is zstd, which Debian reads only since version 12.
    subprocess.run(["dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", root, package], check=True)
