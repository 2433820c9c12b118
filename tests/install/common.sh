# shellcheck shell=bash
# Sourced by the run.sh of every installation suite. It adds to the client suites' environment:
#   DIST    a directory with the artifacts of `cargo xtask dist`; without it, the suite packages CHRONIK_BIN
#   XTASK   the xtask binary (default: cargo xtask)
#   LONG    1 adds the tests that CI has no time for
# shellcheck source=tests/clients/common.sh
source "$(dirname "$0")/../../clients/common.sh"

# need_to_package PROGRAM[:DEBIAN_PACKAGE]...   like `need`, and adds what `cargo xtask dist` needs for any artifact.
need_to_package() {
  need git readelf:binutils lowdown "$@"
  git -C "$repo" rev-parse HEAD >/dev/null 2>&1 || skip_suite "needs the commit of the sources; run it in a \`git clone\`"
}

# package DIR KIND...   packages the broker binary into DIR.
package() {
  local out=$1 IFS=,
  shift
  local arguments=(dist --binary "$BROKER" --only "$*" --out "$out")
  rm -rf "$out"
  if [ -n "${XTASK:-}" ]; then "$XTASK" "${arguments[@]}"; else (cd "$repo" && cargo xtask "${arguments[@]}"); fi
}

# artifacts KIND...   exports DIST, a directory with these artifacts.
artifacts() {
  if [ -z "${DIST:-}" ]; then
    DIST=$work/dist
    package "$DIST" "$@" || die "packaging failed"
  fi
  export DIST
}
