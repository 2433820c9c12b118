# A cluster of three nodes. See docs/guides/containers.md.
#   from the host:         localhost:9092,localhost:9093,localhost:9094, and the console at http://localhost:9092
#   from other services:   chronik-1:9092,chronik-2:9092,chronik-3:9092
name: chronik-cluster

x-node: &node
  image: chronik:0.3.0
  # The image is loaded from a file. An image of this name in a registry is not Chronik's.
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, /usr/bin/chronik, health, --check, in-sync]
    interval: 2s
    timeout: 10s
    start_period: 60s
  restart: unless-stopped
  stop_grace_period: 60s

x-settings: &settings
  CHRONIK_PEERS: 1@chronik-1:9092,2@chronik-2:9092,3@chronik-3:9092
  CHRONIK_LISTENERS: INTERNAL://0.0.0.0:9092,HOST://0.0.0.0:19092
  # Lets the console make changes, as every Kafka client can.
  CHRONIK_HTTP_WRITES: "on"

# Clients do not authenticate, so the ports are published on loopback only.
services:
  chronik-1:
    <<: *node
    ports: ["127.0.0.1:9092:19092"]
    environment:
      <<: *settings
      CHRONIK_NODE_ID: "1"
      CHRONIK_ADVERTISED_LISTENERS: INTERNAL://chronik-1:9092,HOST://127.0.0.1:9092
    volumes: ["data-1:/var/lib/chronik"]

  chronik-2:
    <<: *node
    ports: ["127.0.0.1:9093:19092"]
    environment:
      <<: *settings
      CHRONIK_NODE_ID: "2"
      CHRONIK_ADVERTISED_LISTENERS: INTERNAL://chronik-2:9092,HOST://127.0.0.1:9093
    volumes: ["data-2:/var/lib/chronik"]

  chronik-3:
    <<: *node
    ports: ["127.0.0.1:9094:19092"]
    environment:
      <<: *settings
      CHRONIK_NODE_ID: "3"
      CHRONIK_ADVERTISED_LISTENERS: INTERNAL://chronik-3:9092,HOST://127.0.0.1:9094
    volumes: ["data-3:/var/lib/chronik"]

volumes:
  data-1:
  data-2:
  data-3:
