#!/usr/bin/env bash
# Migrations from Apache Kafka. `cargo xtask link-test` starts Kafka, and then this script.
source "$(dirname "$0")/../common.sh"
[ -n "${RUN_DIRECTORY:-}" ] || die "run this suite with \`cargo xtask link-test\`"
need_java
source "$here/python.sh"

enter_go_module
GOGC=400 go build -gcflags=all=-dwarf=false -o "$RUN_DIRECTORY/worker" ./links
cd "$here"
javac -J-XX:TieredStopAtLevel=1 -proc:none -cp "${CLIENT_JARS:?}/*" -d "$RUN_DIRECTORY" Worker.java ${LONG:+Counter.java}

tests=(test_migration.py)
if [ -n "${SOURCE_JARS:-}" ]; then
  tests=(test_sources.py)
elif [ -n "${LONG:-}" ]; then
  tests+=(test_streams.py)
  # Later versions cannot write the old formats.
  [[ ${SOURCE_VERSION:?} != 2.* ]] || tests+=(test_old_formats.py)
fi
# librdkafka's threads may log in the middle of a result line.
counted '(^| )PASSED' ' (FAILED|ERROR) +\[' "$confluent/venv/bin/python" -m pytest -v --exitfirst --tb=short --color=no \
  --disable-warnings --show-capture=stdout -p no:cacheprovider "${tests[@]}"
