#!/usr/bin/env bash
# `cargo xtask link-test --benchmark` starts Kafka, and then this script.
source "$(dirname "$0")/../common.sh"
[ -n "${RUN_DIRECTORY:-}" ] || die "run the benchmark with \`cargo xtask link-test --benchmark\`"
source "$here/python.sh" >&2

# For the data of the idle source, which is killed.
export TMPDIR=$RUN_DIRECTORY
exec "$confluent/venv/bin/python" "$here/benchmark.py" "$@"
