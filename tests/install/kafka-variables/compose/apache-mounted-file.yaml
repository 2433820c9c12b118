# In the style of Apache's images: a mounted server.properties, and a variable that overrides it.
services:
  broker:
    image: chronik:0.3.0
    ports: ["19092:9092"]
    volumes: ["./config:/mnt/shared/config"]
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:19092
