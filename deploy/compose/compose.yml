# One node. See docs/guides/containers.md.
#   from the host:         localhost:9092, and the console at http://localhost:9092
#   from other services:   chronik:9092
name: chronik

services:
  chronik:
    image: chronik:0.3.0
    # The image is loaded from a file. An image of this name in a registry is not Chronik's.
    pull_policy: never
    # Clients do not authenticate, so the port is published on loopback only.
    ports: ["127.0.0.1:9092:19092"]
    environment:
      CHRONIK_LISTENERS: INTERNAL://0.0.0.0:9092,HOST://0.0.0.0:19092
      CHRONIK_ADVERTISED_LISTENERS: INTERNAL://chronik:9092,HOST://127.0.0.1:9092
      # Lets the console make changes, as every Kafka client can.
      CHRONIK_HTTP_WRITES: "on"
    volumes: ["data:/var/lib/chronik"]
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck:
      test: [CMD, /usr/bin/chronik, health]
      interval: 2s
      timeout: 10s
      start_period: 60s
    restart: unless-stopped
    stop_grace_period: 60s

volumes:
  data:
