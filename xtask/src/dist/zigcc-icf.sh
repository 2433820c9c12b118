#!/bin/sh
# The linker of the distributed binary. zig rejects --icf (identical code folding), but the LLD in it accepts it, so
# this links with zig, and repeats the LLD command that zig prints. cargo-zigbuild sets the variable that
# CHRONIK_LINKER_VARIABLE names to its linker.
set -euf
output=$(ZIG_VERBOSE_LINK=1 "$(printenv "$CHRONIK_LINKER_VARIABLE")" "$@" 2>&1) || {
    printf '%s\n' "$output" >&2
    exit 1
}
command=$(printf '%s\n' "$output" | grep '^ld\.lld .* -pie ') || {
    printf 'zig printed no LLD command:\n%s\n' "$output" >&2
    exit 1
}
# zig does not quote the arguments, so a path with a space makes this fail.
# shellcheck disable=SC2086
exec python-zig $command --icf=all
