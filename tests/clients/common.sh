# shellcheck shell=bash
# Sourced by the run.sh of every client suite, from the suite's own folder:
#   source "$(dirname "$0")/../common.sh"
# Environment:
#   CHRONIK_BIN           the broker binary; each suite starts one of its own
#   BOOTSTRAP             use this running broker instead (HOST:PORT)
#   CHRONIK_CLIENTS_DIR   where installs and caches go (default target/clients of this repository)
#   CHRONIK_SUITE_TIMEOUT seconds that the tests of a suite may take, installs not counted (default 1200)
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
suite=$(basename "$here")
repo=$(cd "$here/../../.." && pwd)
mkdir -p "${CHRONIK_CLIENTS_DIR:=$repo/target/clients}"
CHRONIK_CLIENTS_DIR=$(cd "$CHRONIK_CLIENTS_DIR" && pwd -P)
work=$CHRONIK_CLIENTS_DIR/$suite
mkdir -p "$work"
export BROKER_LOG=$work/broker.log

die() {
  echo "$suite: $*" >&2
  exit 2
}

# skip_suite REASON   ends a suite that this machine cannot run. The reason names what is missing and how to add it.
# A single test prints such a line too: "SKIPPED test - reason".
skip_suite() {
  echo "SKIPPED all tests - $1"
  echo "0 passed, 0 failed, 1 skipped"
  exit 0
}

# need PROGRAM[:DEBIAN_PACKAGE]...   skips the suite unless all programs are installed.
need() {
  local tool programs='' packages=''
  for tool; do
    command -v "${tool%%:*}" >/dev/null || programs+=" ${tool%%:*}" packages+=" ${tool#*:}"
  done
  [ -z "$programs" ] || skip_suite "needs$programs; run \`sudo apt-get install$packages\`"
}

need_python() {
  python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null ||
    skip_suite "needs Python 3.14 or later with venv; run \`pyenv install 3.14\`, or see https://www.python.org/downloads"
  need flock:util-linux
}

need_node() {
  { command -v npm && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; } >/dev/null 2>&1 ||
    skip_suite "needs Node.js 26 or later with npm; see https://nodejs.org/en/download"
}

need_java() {
  [[ $(javac -version 2>&1) =~ javac\ ([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge 25 ] ||
    skip_suite "needs JDK 25 or later; see https://adoptium.net/installation"
  [[ $(mvn -B -v 2>&1) =~ Apache\ Maven\ ([0-9]+)\.([0-9]+) ]] && ((BASH_REMATCH[1] > 3 || BASH_REMATCH[2] >= 10)) ||
    skip_suite "needs Maven 3.10 or later; run \`sudo .ci/install\`, or see https://maven.apache.org/install.html"
}

need timeout:coreutils
if [ -z "${BOOTSTRAP:-}" ]; then
  [ -n "${CHRONIK_BIN:-}" ] || die "set CHRONIK_BIN to the broker binary, or BOOTSTRAP to a running broker"
  [ -x "$CHRONIK_BIN" ] || die "CHRONIK_BIN=$CHRONIK_BIN is not an executable file"
  BROKER=$(cd "$(dirname "$CHRONIK_BIN")" && pwd)/$(basename "$CHRONIK_BIN")
  export BROKER
fi
# The broker treats every CHRONIK_… environment variable as a setting.
export -n CHRONIK_BIN CHRONIK_CLIENTS_DIR CHRONIK_SUITE_TIMEOUT

# secured   starts a second broker, with TLS, that requires authentication. Its tests find in their environment
#   SECURED_BOOTSTRAP  its address
#   SECURED_FOLDER     ca.pem, client.pem and client.key; a test may write jwks.json, the keys of an identity provider (audience chronik)
# User alice (password alice-secret) and the client of the certificate (User:CN=client) may use the topics and groups whose names begin with "alice-".
secured() {
  [ -n "${BROKER:-}" ] || return 0
  export SECURED_FOLDER=$work/secured
  rm -rf "$SECURED_FOLDER"
  "$BROKER" tls dev --out "$SECURED_FOLDER" >/dev/null
  echo admin-secret >"$SECURED_FOLDER/admin.pw"
  echo alice-secret >"$SECURED_FOLDER/alice.pw"
  # The broker exits with this shell, because then the coprocess' standard input closes.
  coproc SECURED {
    exec "$BROKER" standalone --ephemeral --listen 127.0.0.1:0 --until-stdin-closes --security required \
      --tls-certificate "$SECURED_FOLDER/node.pem" --tls-key "$SECURED_FOLDER/node.key" --tls-required \
      --ssl-truststore-location "$SECURED_FOLDER/ca.pem" --ssl-client-auth requested \
      --sasl-enabled-mechanisms SCRAM-SHA-256,SCRAM-SHA-512,PLAIN,OAUTHBEARER \
      --sasl-oauthbearer-jwks-endpoint-url "file://$SECURED_FOLDER/jwks.json" --sasl-oauthbearer-expected-audience chronik \
      --admin-password-file "$SECURED_FOLDER/admin.pw" 2>"$SECURED_FOLDER/broker.log"
  }
  local ready admin
  read -r -t 30 ready <&"${SECURED[0]}" || die "the secured broker did not become ready; see $SECURED_FOLDER/broker.log"
  SECURED_BOOTSTRAP=$(sed -n 's/.*"bootstrap": *"\([^"]*\)".*/\1/p' <<<"$ready")
  export SECURED_BOOTSTRAP
  admin=(--bootstrap-server "$SECURED_BOOTSTRAP" --ca "$SECURED_FOLDER/ca.pem" --user admin --user-password-file "$SECURED_FOLDER/admin.pw")
  "$BROKER" user create alice --password-file "$SECURED_FOLDER/alice.pw" "${admin[@]}" >/dev/null
  "$BROKER" acl allow User:alice all --topic 'alice-*' --group 'alice-*' "${admin[@]}" >/dev/null
  "$BROKER" acl allow User:CN=client all --topic 'alice-*' --group 'alice-*' "${admin[@]}" >/dev/null
}

# kerberized FLAG...   starts the realm of realm.sh, and a broker that requires GSSAPI, if a KDC is installed. Its tests find
#   KERBEROS_BOOTSTRAP  the broker's address; alice is a super user
#   KERBEROS_FOLDER     krb5.conf and the keytabs
kerberized() {
  local tool ready
  [ -n "${BROKER:-}" ] || return 0
  for tool in krb5kdc kadmin.local kinit; do PATH=$PATH:/usr/sbin command -v "$tool" >/dev/null || return 0; done
  export KERBEROS_FOLDER=$work/kerberos
  rm -rf "$KERBEROS_FOLDER"
  mkdir "$KERBEROS_FOLDER"
  mkfifo "$KERBEROS_FOLDER/ready"
  # Both exit with this shell, because then their standard input closes.
  exec 7> >(exec "$repo/tests/clients/realm.sh" "$KERBEROS_FOLDER" >"$KERBEROS_FOLDER/ready")
  read -r ready <"$KERBEROS_FOLDER/ready" || die "the KDC did not become ready; see $KERBEROS_FOLDER"
  rm "$KERBEROS_FOLDER/ready"
  mkfifo "$KERBEROS_FOLDER/ready"
  exec 8> >(KRB5_CONFIG=$KERBEROS_FOLDER/krb5.conf KRB5RCACHEDIR=$KERBEROS_FOLDER exec "$BROKER" standalone --ephemeral \
    --listen 127.0.0.1:0 --until-stdin-closes --security required --super-users User:alice --sasl-enabled-mechanisms GSSAPI \
    --sasl-kerberos-keytab "$KERBEROS_FOLDER/node.keytab" "$@" >"$KERBEROS_FOLDER/ready" 2>"$KERBEROS_FOLDER/broker.log")
  read -r -t 30 ready <"$KERBEROS_FOLDER/ready" || die "the Kerberos broker did not become ready; see $KERBEROS_FOLDER/broker.log"
  KERBEROS_BOOTSTRAP=$(sed -n 's/.*"bootstrap": *"\([^"]*\)".*/\1/p' <<<"$ready")
  export KERBEROS_BOOTSTRAP
}

# install_or_skip COMMAND...   runs a command that installs packages. If it fails, the suite is skipped with its first error.
install_or_skip() {
  local log=$work/install.log cause
  "$@" >"$log" 2>&1 && return
  cat "$log"
  # Maven compiles our tests as it installs.
  ! grep -q 'COMPILATION ERROR' "$log" || die "the tests do not compile"
  cause=$(grep -m1 -E 'ERR|[Ee]rror.* .* .* ' "$log" || tail -n 1 "$log")
  skip_suite "its packages could not be installed (${cause:0:200}); see $log"
}

# once FILE... -- COMMAND...   installs packages with COMMAND unless it already succeeded with the same FILEs.
once() {
  local files=() stamp=$work/installed expected
  while [ "$1" != -- ]; do
    files+=("$1")
    shift
  done
  shift
  expected=$(cat "${files[@]}")
  if [ -f "$stamp" ] && [ "$(<"$stamp")" = "$expected" ]; then return; fi
  rm -f "$stamp"
  install_or_skip "$@"
  echo "$expected" >"$stamp"
}

# counted PASS_PATTERN FAIL_PATTERN COMMAND...   runs the tests and closes with "N passed, N failed" (and ", N skipped" if any).
# The patterns pick the lines of the test runner that stand for one test each.
counted() {
  local pass=$1 fail=$2 output=$work/output-$$.log status=0 passed failed skipped
  shift 2
  : >"$BROKER_LOG"
  timeout --kill-after=10 "${CHRONIK_SUITE_TIMEOUT:-1200}" "$@" 2>&1 | tee "$output" || status=$?
  passed=$(grep -Ec "$pass" "$output" || true)
  failed=$(grep -Ec "$fail" "$output" || true)
  # Go's test runner has its own line for a skipped test.
  skipped=$(sed -n 's/^ *--- SKIP: \([^ ]*\).*/SKIPPED \1 - see the output of the suite/p' "$output")
  [ -z "$skipped" ] || echo "$skipped" | tee -a "$output"
  skipped=$(grep -Ec '^ *SKIPPED ' "$output" || true)
  if [ "$status" -ne 0 ] && [ "$failed" -eq 0 ]; then
    echo "$suite: the test command ended with exit code $status"
    failed=1
  fi
  mv "$output" "$work/output.log"
  if [ "$failed" -gt 0 ] && [ -s "$BROKER_LOG" ]; then
    echo "$suite: the last lines of the broker's log ($BROKER_LOG):"
    tail -n 20 "$BROKER_LOG"
  fi
  [ "$skipped" -eq 0 ] && skipped= || skipped=", $skipped skipped"
  echo "$passed passed, $failed failed$skipped"
  [ "$failed" -eq 0 ] && { [ "$passed" -gt 0 ] || [ -n "$skipped" ]; }
}

# python_tests   installs requirements.txt into a virtual environment and runs the suite's pytest files.
python_tests() {
  need_python
  once "$here/requirements.txt" <(python3 -V) -- install_python_packages
  export PYTHONPATH=$repo/tests/clients PYTHONDONTWRITEBYTECODE=1
  run_pytest "$work/venv" "$@"
}

# run_pytest VIRTUAL_ENVIRONMENT ARGUMENT...   runs the suite's pytest files.
run_pytest() {
  cd "$here"
  counted ' PASSED +\[' ' (FAILED|ERROR) +\[' "$1/bin/python" -m pytest -v --tb=short --color=no --disable-warnings --show-capture=no \
    -rfEs --no-fold-skipped -p no:cacheprovider -p chronik_pytest "${@:2}"
}

# use_confluent_packages   installs the packages of python-confluent into $confluent/venv, and makes its helpers importable.
use_confluent_packages() {
  need_python
  confluent=$CHRONIK_CLIENTS_DIR/python-confluent
  mkdir -p "$confluent"
  here=$repo/tests/clients/python-confluent work=$confluent \
    once "$repo/tests/clients/python-confluent/requirements.txt" <(python3 -V) -- install_python_packages
  export PYTHONPATH=$repo/tests/clients:$repo/tests/clients/python-confluent PYTHONDONTWRITEBYTECODE=1
}

install_python_packages() {
  echo "$suite: installing Python packages into $work/venv"
  rm -rf "$work/venv"
  virtual_environment "$work/venv" -r "$here/requirements.txt"
}

# virtual_environment DIR PIP_ARGUMENT...   creates a virtual environment, and installs packages into it.
# All suites share one pip, because installing it takes several seconds.
virtual_environment() {
  local pip
  pip=$CHRONIK_CLIENTS_DIR/pip-$(python3 -c 'import sys; print(sys.implementation.cache_tag)')
  (flock 9 && { [ -x "$pip/bin/pip" ] || python3 -m venv "$pip"; }) 9>"$pip.lock" &&
    python3 -m venv --without-pip "$1" &&
    "$pip/bin/pip" --python "$1/bin/python" --quiet --disable-pip-version-check install --no-compile "${@:2}"
}

# enter_go_module   changes to the Go module in tests/clients, and selects the caches that the suites share.
enter_go_module() {
  export GOMODCACHE=$CHRONIK_CLIENTS_DIR/go/modules GOCACHE=$CHRONIK_CLIENTS_DIR/go/build
  export GOFLAGS="-buildvcs=false -modcacherw -mod=readonly"
  cd "$repo/tests/clients"
  # Inside the module, an older Go downloads and reports the version that go.mod names, if GOTOOLCHAIN allows it.
  [[ $(go version 2>/dev/null) =~ go1\.([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge 27 ] ||
    skip_suite "needs Go 1.27 or later; see https://go.dev/dl"
  install_or_skip go mod download
}

# go_tests   compiles and runs the suite's package of that module.
go_tests() {
  enter_go_module
  echo "$suite: compiling"
  # Debug information and garbage collection are a sixth of the compile time. Stack traces keep their lines.
  GOGC=400 go test -c -gcflags=all=-dwarf=false -o "$work/$suite.test" "./$suite" || die "go test -c failed"
  counted '^ *--- PASS: ' '^ *--- FAIL: ' "$work/$suite.test" -test.v -test.timeout 580s "$@"
}

# rust_tests   compiles and runs the test rdkafka_client of tools/chaos-harness.
rust_tests() {
  cd "$repo"
  # Of the whole workspace, whose other tests use the same build of librdkafka: a crate alone would get one of its own.
  local build=(cargo --quiet test --workspace --test rdkafka_client)
  echo "$suite: compiling"
  "${build[@]}" --no-run || die "cargo test --no-run failed"
  counted '^test .* ok$' '^test .* FAILED$' "${build[@]}" -- --format pretty --color never "$@"
}

# node_tests INSTALL_SETTING…   installs package-lock.json, with the given environment, and runs the suite's tests.js.
node_tests() {
  need_node
  once "$here/package.json" "$here/package-lock.json" <(node -v) -- install_node_packages "$@"
  export NODE_PATH=$work/node_modules
  cd "$here"
  counted '^ *ok ' '^ *FAIL ' node --test-reporter="$repo/tests/clients/reporter.mjs" \
    --test-reporter-destination=stdout tests.js
}

install_node_packages() {
  echo "$suite: installing npm packages into $work/node_modules"
  cp "$here/package.json" "$here/package-lock.json" "$work/"
  (cd "$work" && env "$@" npm ci --no-audit --no-fund --loglevel=error)
}

# java_tests SETTING…   runs the Maven project in tests/clients/java with these settings.
java_tests() {
  need_java
  project=$repo/tests/clients/java
  packages=$CHRONIK_CLIENTS_DIR/maven
  export project packages work
  export -f maven
  # Running no test at all fetches nearly everything that running them takes.
  once "$project/pom.xml" -- install_java_packages "$@"
  counted '^ok ' '^FAIL ' bash -o pipefail -c 'maven test "$@" 2>&1 | sed -u "s/\x1b\[[0-9;]*m//g"' maven "$@"
}

# The JVMs run briefly, so the optimising compiler would cost more than it saves.
maven() {
  MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC ${MAVEN_OPTS:-}" mvn -B -ntp -q -Dstyle.color=never -f "$project/pom.xml" -Dwork="$work/target" \
    -Dmaven.repo.local="$packages" "$@"
}

install_java_packages() {
  echo "$suite: installing packages into $packages"
  maven test "$@" -Dtest=None -Dsurefire.failIfNoSpecifiedTests=false
}
