#!/bin/bash
# Stands in for the scripts that start a broker in Kafka's images. The name under which it runs selects one.
set -euo pipefail
name=$(basename "$0" .sh)

die() {
  echo "$name: $*" >&2
  exit 1
}

# server_start FILE [--override NAME=VALUE]...
server_start() {
  local file=${1:-} variable
  [[ $file == [!-]* ]] || die "usage: $name FILE [--override NAME=VALUE]..."
  shift
  while [ $# -gt 0 ]; do
    [[ $1 == --override && ${2:-} == ?*=* ]] || die "expected --override NAME=VALUE after the file"
    variable=$(sed 's/_/__/g; s/-/___/g; s/\./_/g' <<<"${2%%=*}")
    unset "KAFKA_CFG_${variable^^}"
    export "KAFKA_${variable^^}=${2#*=}"
    shift 2
  done
  case $file in
    # Kafka's images generate these files from the variables.
    /etc/kafka/kafka.properties | /opt/kafka/config/server.properties | /opt/bitnami/kafka/config/server.properties)
      [ -e "$file" ] || exec chronik start
      ;;
  esac
  exec chronik start --config "$file"
}

storage() {
  case "$*" in
    random-uuid) head -c 16 /dev/urandom | base64 | tr '+/' 'A_' | tr -d = ;;
    format*--add-scram* | format*" -S"*) die "--add-scram is not supported: list the users in CHRONIK_SASL_USERS" ;;
    format*) echo "Chronik's storage needs no formatting." ;;
    *) die "only format and random-uuid are supported" ;;
  esac
}

case $name in
  run)
    # Users append their own commands to these two.
    /etc/confluent/docker/configure
    /etc/confluent/docker/ensure
    exec chronik start
    ;;
  launch | start-kafka) exec chronik start ;;
  entrypoint) exec "$@" ;;
  kafka-server-start) server_start "$@" ;;
  kafka-storage) storage "$@" ;;
  zookeeper-server-start) echo "Chronik needs no ZooKeeper, so none is started." ;;
  *) die "run this script under one of Kafka's names, such as /etc/kafka/docker/run" ;;
esac
