#!/usr/bin/env bash
# Schemathesis: generates thousands of requests from a running node's OpenAPI document, and validates the responses against it.
source "$(dirname "$0")/../common.sh"
python_tests "$@"
