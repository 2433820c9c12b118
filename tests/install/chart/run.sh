#!/usr/bin/env bash
# The Helm chart against a real Kubernetes control plane, with its pods as local processes.
# shellcheck source=tests/install/common.sh
source "$(dirname "$0")/../common.sh"

# conda NAME PACKAGE...   installs packages from conda-forge into $work/NAME.
conda() {
  local prefix=$work/$1
  shift
  [ "$(cat "$prefix/installed" 2>/dev/null)" != "$*" ] || return 0
  command -v micromamba >/dev/null ||
    skip_suite "needs micromamba, to install Helm and Kubernetes; see https://mamba.readthedocs.io"
  echo "$suite: installing $* into $prefix"
  rm -rf "$prefix"
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "$@" >/dev/null ||
    die "installing $* failed"
  echo "$*" >"$prefix/installed"
}

need_python
for tool in helm:kubernetes-helm=4.2.0 etcd:etcd=3.4.16 kube-apiserver:kubernetes-server=1.34.3 \
  kube-controller-manager:kubernetes-server=1.34.3; do
  if ! command -v "${tool%%:*}" >/dev/null; then
    conda "${tool%%:*}" "${tool#*:}"
    PATH=$PATH:$work/${tool%%:*}/bin
  fi
done
if [ "${LONG:-}" = 1 ]; then
  if [ -z "${HELM3:-}" ]; then
    conda helm3 kubernetes-helm=3.19.0
    export HELM3=$work/helm3/bin/helm
  fi
  : "${CHRONIK_SUITE_TIMEOUT:=3600}"
fi
: "${CHRONIK_SUITE_TIMEOUT:=1200}"
python_tests "$@"
