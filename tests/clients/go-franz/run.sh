#!/usr/bin/env bash
# franz-go with its admin client kadm and its registry client sr.
source "$(dirname "$0")/../common.sh"
secured
# TestGreetings starts its own broker.
go_tests ${BOOTSTRAP:+-test.skip=TestGreetings} "$@"
