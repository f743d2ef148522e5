#!/usr/bin/env bash
# Packs the inputs in a folder into minimised/TARGET.tar.gz. The same inputs give the same archive. Needs GNU tar.
#
#   fuzz/pack.sh TARGET FOLDER
set -euo pipefail

archive=$(dirname "${BASH_SOURCE[0]}")/minimised/${1:?usage: fuzz/pack.sh TARGET FOLDER}.tar.gz
folder=${2:?usage: fuzz/pack.sh TARGET FOLDER}
trap 'rm -f "$archive.new"' EXIT
tar --create --directory="$folder" --format=ustar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner \
    --mode=u=rwX,go=rX . | gzip --no-name --best >"$archive.new"
mv "$archive.new" "$archive"
