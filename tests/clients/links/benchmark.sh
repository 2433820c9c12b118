#!/usr/bin/env bash
# `cargo xtask link-test --benchmark` starts Kafka, and then this script.
source "$(dirname "$0")/../common.sh"
[ -n "${RUN_DIRECTORY:-}" ] || die "run the benchmark with \`cargo xtask link-test --benchmark\`"
need_python

confluent=$CHRONIK_CLIENTS_DIR/python-confluent
mkdir -p "$confluent"
here=$repo/tests/clients/python-confluent work=$confluent \
  once "$repo/tests/clients/python-confluent/requirements.txt" -- install_python_packages >&2
exec "$confluent/venv/bin/python" -B "$here/benchmark.py" "$@"
