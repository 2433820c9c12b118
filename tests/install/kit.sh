# shellcheck shell=bash
# Sourced by the suites of the packages for tests, wheel and npm. $project is an empty directory outside the checkout.
# shellcheck source=tests/install/common.sh
source "$(dirname "$0")/../common.sh"

project=$(mktemp -d)
trap 'rm -rf "$project"' EXIT

# build_twice KIND   exports FIRST_BUILD and SECOND_BUILD, two directories whose artifacts must be identical.
build_twice() {
  # Compressing the broker takes ten seconds each time, and any binary shows whether the packaging is reproducible.
  local binary=/bin/true
  [ "${LONG:-}" != 1 ] || binary=$BROKER
  export FIRST_BUILD=$project/first SECOND_BUILD=$project/second
  BROKER=$binary package "$FIRST_BUILD" "$1" >/dev/null || die "packaging failed"
  (umask 077 && BROKER=$binary package "$SECOND_BUILD" "$1" >/dev/null) || die "packaging failed"
}
