#!/usr/bin/env bash
# The Python wheel, installed with pip into a virtual environment outside the checkout.
# `run.sh --measure` prints the time from start() to a ready broker instead.
# shellcheck source=tests/install/kit.sh
source "$(dirname "$0")/../kit.sh"
need_python
need_to_package
once "$here/requirements.txt" <(python3 -V) -- install_python_packages
artifacts wheel
PACKAGE=$(echo "$DIST"/chronik-*_"$(uname -m)".whl)
export PACKAGE

virtual_environment "$project/venv" --no-index "$PACKAGE"
export PATH=$project/venv/bin:$PATH
cd "$project" || exit
if [ "${1:-}" = --measure ]; then
  python "$here/measure.py"
  exit
fi

build_twice wheel
# The clients and tools come from the suite's own environment, which is installed only once.
echo "$work"/venv/lib/python*/site-packages >"$(echo "$project"/venv/lib/python*/site-packages)/tools.pth"
# The prefix hides the standard library's bytecode: unless it is written again, every interpreter compiles its imports.
unset PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX=$work/bytecode MYPY_CACHE_DIR=$work/mypy RUFF_NO_CACHE=true
counted ' PASSED +\[' ' (FAILED|ERROR) +\[' python -m pytest -v --tb=short --color=no -rfEs --no-fold-skipped \
  -p no:cacheprovider "$here" "$@"
