# shellcheck shell=bash
# Runs shell functions as tests.

failures=0

# check FUNCTION [ARGUMENT...]   runs a test, which fails with its first failing command. Prints its trace if it fails.
check() {
  local trace status
  trace=$(mktemp)
  # Not in a condition, where bash would ignore `set -e`.
  (
    set -ex -o pipefail
    shopt -s inherit_errexit
    "$@"
  ) >"$trace" 2>&1 </dev/null
  status=$?
  if [ "$status" -eq 0 ]; then
    echo "ok ${group:+$group: }${*//_/ }"
  else
    echo "FAIL ${group:+$group: }${*//_/ }"
    tail -n 40 "$trace" | sed 's/^/    /'
    failures=$((failures + 1))
  fi
  rm -f "$trace"
  return "$status"
}

# fails COMMAND...   succeeds if the command fails. Unlike `!`, it ends the test otherwise.
fails() {
  if "$@"; then return 1; fi
}

# eventually COMMAND...   repeats the command until it succeeds, for at most two minutes.
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@"; do
    [ "$SECONDS" -lt "$deadline" ] || return 1
    sleep 0.1
  done
}
