# shellcheck shell=bash
# Sourced after common.sh. This suite shares the packages of python-confluent, and starts its nodes with that suite's nodes.py.
use_confluent_packages
# A node treats every CHRONIK_… environment variable as a setting, also xtask's CHRONIK_KAFKA.
export -n "${!CHRONIK_@}"
