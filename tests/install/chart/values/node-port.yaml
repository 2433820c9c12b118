listeners:
  external: {enabled: true, type: NodePort, protocol: SASL_PLAINTEXT, host: 192.0.2.10}
