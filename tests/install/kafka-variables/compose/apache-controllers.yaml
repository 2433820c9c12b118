# In the style of Apache's images: three dedicated controllers and two brokers.
x-common: &common
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller-1:9093,2@controller-2:9093,3@controller-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_NUM_PARTITIONS: 6
x-controller: &controller
  <<: *common
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093
x-broker: &broker
  <<: *common
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: HOST://:9092,PLAINTEXT://:19092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
services:
  controller-1: { image: "chronik:0.3.0", environment: { <<: *controller, KAFKA_NODE_ID: 1 } }
  controller-2: { image: "chronik:0.3.0", environment: { <<: *controller, KAFKA_NODE_ID: 2 } }
  controller-3: { image: "chronik:0.3.0", environment: { <<: *controller, KAFKA_NODE_ID: 3 } }
  broker-1:
    image: chronik:0.3.0
    ports: ["29092:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 4
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-1:19092,HOST://localhost:29092
  broker-2:
    image: chronik:0.3.0
    ports: ["39092:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 5
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-2:19092,HOST://localhost:39092
