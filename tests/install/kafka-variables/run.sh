#!/usr/bin/env bash
# Compose files that were written for Kafka's images, with only the image's name changed.
# shellcheck source=tests/install/common.sh
source "$(dirname "$0")/../common.sh"
need_python
need kcat ip:iproute2 openssl

# The files use fixed ports and host names, so the tests get their own network and /etc/hosts.
isolate=(unshare --user --map-root-user --net --mount)
if [ -z "${ISOLATED:-}" ] && "${isolate[@]}" ip link add name probe type veth 2>/dev/null; then
  once "$here/requirements.txt" <(python3 -V) -- install_python_packages
  exec env ISOLATED=1 CHRONIK_BIN="$BROKER" CHRONIK_CLIENTS_DIR="$CHRONIK_CLIENTS_DIR" "${isolate[@]}" "$0" "$@"
fi
python_tests "$@"
