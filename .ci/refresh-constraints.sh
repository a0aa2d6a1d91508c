#!/usr/bin/env bash
# Writes configs/constraints.txt, which fixes the versions that the image installs.
# It takes the newest versions that setup.cfg allows on the image's Python. It needs uv.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

version=$(sed -n 's/^FROM python:\([0-9.]*\)-slim$/\1/p' Dockerfile)
sed -n '/^install_requires/,/^$/{/^ /p}' setup.cfg |
  uv pip compile --quiet --upgrade --no-annotate --python-version "$version" --python-platform linux \
    --custom-compile-command .ci/refresh-constraints.sh --output-file configs/constraints.txt -
