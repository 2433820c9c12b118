#!/usr/bin/env bash
# The container images, their Dockerfile and the Compose files. runc runs the containers, which needs root.
# shellcheck source=tests/install/common.sh
source "$(dirname "$0")/../common.sh"
need_python
need_to_package umoci kcat
command -v dpkg-query >/dev/null || skip_suite "needs the libraries of Debian or Ubuntu for the image; run it there"
artifacts image compat-image

# Two packagings of one binary, for the comparison of their bytes. Artifacts that were given may have another binary.
export FIRST_BUILD=$work/dist SECOND_BUILD=$work/again
[ "$DIST" = "$FIRST_BUILD" ] || package "$FIRST_BUILD" image compat-image || die "packaging failed"
(umask 077 && TZ=Asia/Tokyo GOMAXPROCS=1 package "$SECOND_BUILD" image compat-image) || die "packaging failed"

python_tests "$@"
