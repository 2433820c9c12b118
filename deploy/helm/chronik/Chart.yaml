apiVersion: v2
name: chronik
description: A Kafka-compatible streaming broker, from one node to many
type: application
version: 0.3.0
appVersion: "0.3.0"
kubeVersion: ">=1.30.0-0"
keywords: [kafka, streaming, broker]
