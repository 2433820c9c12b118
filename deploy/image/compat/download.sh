#!/usr/bin/env bash
# Downloads the packages whose programs the compatible image adds, from this machine's distribution. Needs no root.
#   download.sh amd64|arm64 PACKAGE_DIR [SOURCE_DIR]
# SOURCE_DIR gets the source packages of Bash, BusyBox and keyutils, which the GPL and LGPL require from a distributor.
set -euo pipefail

[ $# -ge 2 ] || { echo "usage: download.sh amd64|arm64 PACKAGE_DIR [SOURCE_DIR]" >&2 && exit 1; }
architecture=$1 package_dir=$2 source_dir=${3:-}
# Debian's BusyBox has no `nc -z`.
packages=(bash libtinfo6 busybox netcat-openbsd libbsd0 libmd0)
# Chronik loads these for Kerberos.
packages+=(libgssapi-krb5-2 libkrb5-3 libk5crypto3 libkrb5support0 libcom-err2 libkeyutils1)

# Own package lists, because the machine's may be outdated, and lack the other architecture and the sources.
state=$(mktemp -d)
trap 'rm -rf "$state"' EXIT
chmod 755 "$state"
mkdir -p "$state/lists/partial" "$state/sources" "$package_dir"
for list in /etc/apt/sources.list /etc/apt/sources.list.d/{debian,ubuntu}.sources; do
  [ ! -f "$list" ] || cat "$list" >"$state/sources/${list##*/}"
done
if [ -n "$source_dir" ]; then
  sed -i -E 's/^Types: deb$/& deb-src/; s/^deb( .*)/&\ndeb-src\1/' "$state"/sources/*
fi
if [ "$architecture" = arm64 ] && [ -f "$state/sources/ubuntu.sources" ]; then
  sed -i 's|^URIs:.*|URIs: http://ports.ubuntu.com/ubuntu-ports|' "$state/sources/ubuntu.sources"
fi

apt_get() {
  apt-get -qq -o Dir::State="$state" -o Dir::State::status=/dev/null -o Dir::Cache="$state" \
    -o Dir::Etc::SourceList=/dev/null -o Dir::Etc::SourceParts="$state/sources" -o Acquire::Languages=none \
    -o APT::Architecture="$architecture" -o APT::Architectures="$architecture" "$@"
}

apt_get update --error-on=any
(cd "$package_dir" && apt_get download "${packages[@]}")
[ -n "$source_dir" ] || exit 0
sources=()
for package in "$package_dir"/{bash,busybox,libkeyutils1}_*.deb; do
  sources+=("$(dpkg-deb --show --showformat '${source:Package}=${source:Version}' "$package")")
done
mkdir -p "$source_dir"
(cd "$source_dir" && apt_get source --download-only --only-source "${sources[@]}")
