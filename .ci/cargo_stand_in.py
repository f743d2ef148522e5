"""Plays cargo and crates.io for release_test.py, which installs it as `cargo`, beside its state in registry.json.

The messages are those of cargo 1.95 (ops/registry/publish.rs) and of crates.io (util/errors/json.rs). The limit is that
of crates.io for new crates (rate_limiter.rs): a bucket of five, which gets one more every ten minutes.
"""

import json
import sys
import time
import tomllib
from pathlib import Path
from typing import Any

REFILL_SECONDS = 600


def publish(registry: dict[str, Any]) -> str | None:
    """Returns the error, if there is one."""
    version = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["version"]
    crates = [it for it in registry["order"] if f"--exclude={it}" not in sys.argv]
    if not crates:
        return "no packages are selected"
    for crate in crates:
        if crate in registry["uploaded"]:
            return f"crate {crate}@{version} already exists on crates.io index"
    refills = int(registry["now"] - registry["refilled"]) // REFILL_SECONDS
    registry["tokens"] = min(5, registry["tokens"] + refills)
    registry["refilled"] += refills * REFILL_SECONDS
    for crate in crates:
        print(f"   Uploading {crate} v{version} ({Path.cwd()})", file=sys.stderr)
        refusal = registry.get("refusals", {}).get(crate)
        if registry["tokens"] < 1:
            date = time.strftime("%a, %d %b %Y %H:%M:%S GMT", time.gmtime(registry["refilled"] + REFILL_SECONDS))
            refusal = (
                "You have published too many new crates in a short period of time. "
                f"Please try again after {date} and see https://crates.io/docs/rate-limits for more details."
            )
        if refusal:
            return (
                f"failed to publish {crate} v{version} to registry at https://crates.io\n\nCaused by:\n"
                f"  the remote server responded with an error (status 429 Too Many Requests): {refusal}"
            )
        registry["tokens"] -= 1
        registry["uploaded"].append(crate)
        print(f"    Uploaded {crate} v{version} to registry `crates-io`", file=sys.stderr)
    return None


def main() -> None:
    state = Path(__file__).with_name("registry.json")
    registry = json.loads(state.read_text())
    registry["calls"] += 1
    registry["pages"] = {str(it): it.read_text() for it in Path().glob("*/*.md")}
    error = publish(registry) if sys.argv[1] == "publish" else None
    state.write_text(json.dumps(registry))
    if error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(101)


main()
