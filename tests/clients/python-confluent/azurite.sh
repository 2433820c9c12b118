#!/usr/bin/env bash
# Installs Azurite, and runs the tests on it.
source "$(dirname "$0")/../common.sh"
need_node
version=3.38.0
prefix=$CHRONIK_CLIENTS_DIR/azurite-$version
export PATH=$prefix/bin:$PATH
if [ ! -x "$prefix/bin/azurite-blob" ]; then
  npm install --global --prefix "$prefix" --ignore-scripts --no-audit --no-fund --loglevel=error "azurite@$version"
fi
python_tests long_azurite.py "$@"
