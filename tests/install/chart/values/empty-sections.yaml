# What remains after commenting out entries, and what OpenShift needs.
config:
podLabels:
podAnnotations:
resources:
extraEnv:
metrics:
  dashboard:
    enabled: true
    labels:
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
