#!/usr/bin/env bash
# The tarball, the .deb and the .rpm, installed and started as their users would.
# shellcheck source=tests/install/common.sh
source "$(dirname "$0")/../common.sh"

need_to_package dpkg-deb:dpkg rpmbuild:rpm systemd-analyze:systemd man:man-db curl ip:iproute2 pgrep:procps

# Artifacts that the suite is given were built from another binary, so it cannot build them again.
rm -rf "$work/built again"
if [ -z "${DIST:-}" ]; then
  artifacts tarball deb rpm
  again=(deb rpm)
  [ "${LONG:-}" != 1 ] || again+=(tarball)
  (umask 077 && TZ=Asia/Tokyo package "$work/built again" "${again[@]}" >/dev/null) || die "packaging again failed"
fi
DIST=$(cd "$DIST" && pwd)
export DIST

counted '^ok ' '^FAIL ' "$here/tests.sh" "$repo" "$work"
