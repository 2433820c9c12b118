# In the style of Apache's images: the only controller is also a broker, and a second broker joins it.
x-common: &common
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@first:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_NUM_PARTITIONS: 4
services:
  first:
    image: chronik:0.3.0
    environment:
      <<: *common
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://first:9092
  second:
    image: chronik:0.3.0
    environment:
      <<: *common
      KAFKA_NODE_ID: 2
      KAFKA_PROCESS_ROLES: broker
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://second:9092
