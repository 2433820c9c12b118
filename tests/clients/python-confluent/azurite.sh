#!/usr/bin/env bash
# Installs Azurite with the Node.js version that it needs, and runs the tests on it.
source "$(dirname "$0")/../common.sh"
command -v micromamba >/dev/null || die "needs micromamba, to install Node.js 22"
prefix=$CHRONIK_CLIENTS_DIR/azurite
export PATH=$prefix/bin:$PATH
if [ ! -x "$prefix/bin/azurite-blob" ]; then
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge nodejs=22
  npm install --global --prefix "$prefix" --ignore-scripts --no-audit --no-fund --loglevel=error azurite@3.37.0
fi
python_tests long_azurite.py "$@"
