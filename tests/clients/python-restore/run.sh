#!/usr/bin/env bash
# Recovery points, restores and read replicas, with the packages and helpers of python-confluent.
source "$(dirname "$0")/../common.sh"
use_confluent_packages
run_pytest "$confluent/venv" "$@"
