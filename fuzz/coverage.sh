#!/usr/bin/env bash
# Prints how many lines of each file of swim-core the committed corpora do not reach, and the share that they do reach.
#
#   fuzz/coverage.sh [FILE ...]      with files of the core, prints their lines with counts instead
#
# Needs llvm-cov and llvm-profdata of the compiler's version of LLVM: `rustup component add llvm-tools`, or on the PATH.
set -euo pipefail
fuzz=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
built=$fuzz/target/coverage host=$(rustc -vV | sed -n 's/^host: //p')
program=$built/$host/debug/loop
PATH=$(rustc --print sysroot)/lib/rustlib/$host/bin:$PATH

RUSTFLAGS='-Cinstrument-coverage -Cdebuginfo=0' cargo build --quiet --manifest-path "$fuzz/Cargo.toml" --bin loop \
    --no-default-features --features sim,tls --target "$host" --target-dir "$built"
LLVM_PROFILE_FILE=$built/raw "$program" --corpora "$fuzz"
llvm-profdata merge --sparse "$built/raw" --output "$built/profile" || {
    echo "this needs the tools of $(rustc -vV | grep LLVM): run \`rustup component add llvm-tools\`" >&2
    exit 1
}
if [[ $# -gt 0 ]]; then
    exec llvm-cov show "$program" --instr-profile "$built/profile" --show-instantiations=false "$@"
fi
llvm-cov report "$program" --instr-profile "$built/profile" --ignore-filename-regex /fuzzing/ "${fuzz%/*}/swim-core/src" |
    awk '$10 ~ /%/ && $9 > 0 { printf "%5d of %5d lines missed, %7s reached  %s\n", $9, $8, $10, $1 }' | sort -n
