#!/usr/bin/env bash
# Makes small changes to swim-core, one at a time, and reports those that no test notices. Installs cargo-mutants if
# it is missing. The settings are in .cargo/mutants.toml.
#
#     .ci/mutants.sh [COUNT [SEED [FILES]]]
#
# Tests a random sample of COUNT mutants (8), from the files whose paths match the regular expression FILES (all). Each
# takes a build and up to a full run of the tests. SEED is any number; by default it changes each day. The results are
# in target/mutants.out.
#
# Survivors do not fail the script, because some mutants change nothing that can be observed. It fails if the tests of
# the unchanged code fail, or if the tool does.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

version=27.1.0
count=${1:-8}
seed=${2:-$(($(date +%s) / 86400))}
files=${3:-.}
if [[ $# -gt 3 || ! $count =~ ^[1-9][0-9]{0,8}$ || ! $seed =~ ^[0-9]+$ ]]; then
    echo "usage: $0 [COUNT [SEED [FILES]]]" >&2
    exit 2
fi

mkdir -p "${CARGO_TARGET_DIR:-target}"
target=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)
# The mutants are built in a copy of the tree, and must not replace what has been built from the real one.
unset CARGO_TARGET_DIR
export PATH=$target/tools/bin:$PATH
if [[ $(cargo-mutants mutants --version 2>/dev/null) != "cargo-mutants $version" ]]; then
    cargo install --locked --debug --root "$target/tools" --version "$version" cargo-mutants
fi

# The sample is the mutants whose names have the lowest hashes, so a larger one contains the smaller. The tool's filter
# by name lets deleted fields pass, so all others go into the list of mutants that `--iterate` skips.
rm -rf "$target/mutants.out"
mkdir "$target/mutants.out"
cargo-mutants mutants --package swim-core --list | python3 -c '
import hashlib, re, sys
count, seed, files = sys.argv[1:]
names = sys.stdin.read().splitlines()
eligible = [name for name in names if re.search(files, name.split(":")[0])]
if not eligible:
    sys.exit(f"there are no mutants in {files}: check that, and the paths in .cargo/mutants.toml")
sample = set(sorted(eligible, key=lambda name: hashlib.sha256((seed + name).encode()).digest())[: int(count)])
print(f"{len(sample)} of {len(eligible)} mutants, seed {seed}", file=sys.stderr)
print("\n".join(name for name in names if name not in sample))
' "$count" "$seed" "$files" >"$target/mutants.out/previously_caught.txt"
options=(--iterate)
# Unlike `cargo test`, this runner stops at the first test that fails.
if cargo nextest --version &>/dev/null; then
    options+=(--test-tool=nextest)
fi

code=0
CARGO_PROFILE_DEV_DEBUG=0 cargo-mutants mutants --package swim-core "${options[@]}" --output "$target" || code=$?
case $code in
# 2: a mutant has survived. 3: a mutant has kept the tests from ending, and so has been noticed.
0 | 2 | 3) ;;
*) exit "$code" ;;
esac
if [[ -s $target/mutants.out/missed.txt ]]; then
    echo 'No test notices these changes. Write one for each that has an effect:'
    cat "$target/mutants.out/missed.txt"
fi
