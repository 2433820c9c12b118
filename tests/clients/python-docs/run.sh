#!/usr/bin/env bash
# The `sh` code blocks of the README and the guides, run as pasted.
source "$(dirname "$0")/../common.sh"
need curl openssl
python_tests "$@"
