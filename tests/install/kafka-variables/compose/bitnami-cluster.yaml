# In the style of Bitnami's image: three combined nodes with SASL users.
x-common: &common
  KAFKA_KRAFT_CLUSTER_ID: dGVzdC1jbHVzdGVyLWlkMw
  KAFKA_CFG_PROCESS_ROLES: controller,broker
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_LISTENERS: CLIENT://:9092,CONTROLLER://:9093
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: CLIENT
  KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
  KAFKA_OPTS: -Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf
  KAFKA_CLIENT_USERS: alice,bob
  KAFKA_CLIENT_PASSWORDS: alice-secret,bob-secret
  KAFKA_INTER_BROKER_USER: node
  KAFKA_INTER_BROKER_PASSWORD: node-secret
services:
  kafka-0:
    image: chronik:0.3.0
    volumes: ["./secrets:/run/secrets:ro"]
    environment: { <<: *common, KAFKA_CFG_NODE_ID: 0, KAFKA_CFG_ADVERTISED_LISTENERS: "CLIENT://kafka-0:9092" }
  kafka-1:
    image: chronik:0.3.0
    volumes: ["./secrets:/run/secrets:ro"]
    environment: { <<: *common, KAFKA_CFG_NODE_ID: 1, KAFKA_CFG_ADVERTISED_LISTENERS: "CLIENT://kafka-1:9092" }
  kafka-2:
    image: chronik:0.3.0
    volumes: ["./secrets:/run/secrets:ro"]
    environment: { <<: *common, KAFKA_CFG_NODE_ID: 2, KAFKA_CFG_ADVERTISED_LISTENERS: "CLIENT://kafka-2:9092" }
