#!/usr/bin/env bash
# Builds the workspace with the oldest versions of its direct dependencies that Cargo.toml allows, and runs the tests of
# the core with them. Works in a copy of the last commit, and downloads crates that are missing. Indirect dependencies
# have their newest versions, because other crates are responsible for those requirements.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# The option -Z direct-minimal-versions is still unstable.
export RUSTC_BOOTSTRAP=1
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git archive HEAD | tar -x -C "$copy"
cd "$copy"
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$copy/target}
cargo update --quiet -Z direct-minimal-versions
unset RUSTC_BOOTSTRAP
cargo check --workspace --all-targets --all-features --locked
cargo test --locked --profile optimised --package swim-core --quiet
.ci/ignored-tests heavy --locked --profile optimised --package swim-core --tests
