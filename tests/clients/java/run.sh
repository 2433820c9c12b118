#!/usr/bin/env bash
# Apache's Java clients: producer, consumer, admin and Kafka Streams.
source "$(dirname "$0")/../common.sh"
secured
kerberized --connections-max-reauth-ms 3000
java_tests "-Dtest=${1:-!ConnectTest}"
