#!/usr/bin/env bash
# The metrics of a running node, the alert rules and the dashboard in deploy/, as Prometheus sees them: its promtool, and Prometheus
# itself, from Debian's package unless they are installed.
source "$(dirname "$0")/../common.sh"

need curl
if ! command -v promtool >/dev/null; then
  packages=$work/packages
  command -v apt-get >/dev/null || need promtool:prometheus
  if [ ! -x "$packages/root/usr/bin/promtool" ]; then
    echo "promtool: unpacking Debian's package prometheus into $packages"
    rm -rf "$packages"
    mkdir -p "$packages/root"
    (cd "$packages" && { apt-get download -qq prometheus || { apt-get update -qq && apt-get download -qq prometheus; }; }) \
      >"$packages/apt.log" 2>&1 || need promtool:prometheus
    for package in "$packages"/*.deb; do dpkg -x "$package" "$packages/root"; done
  fi
  export PATH=$packages/root/usr/bin:$PATH
fi
need prometheus

export repo
counted '^ok ' '^FAIL ' "$here/tests.sh" "$work"
