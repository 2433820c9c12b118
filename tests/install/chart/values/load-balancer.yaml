auth: {enabled: true}
tls:
  enabled: true
  certManager:
    issuerRef: {name: ca, kind: ClusterIssuer}
    extraDnsNames: [kafka.example.com]
listeners:
  external:
    enabled: true
    host: kafka-{id}.example.com
    annotations: {external-dns.alpha.kubernetes.io/hostname: "{host}"}
    loadBalancerSourceRanges: [192.0.2.0/24]
