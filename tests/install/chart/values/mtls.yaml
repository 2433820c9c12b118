auth: {enabled: true}
tls: {enabled: true, existingSecret: certificate, clientAuth: required}
listeners:
  internal: {protocol: SSL}
metrics:
  serviceMonitor: {enabled: true}
