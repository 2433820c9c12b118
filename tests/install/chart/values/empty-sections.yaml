# What remains after commenting out entries, and what OpenShift needs.
config:
podLabels:
podAnnotations:
resources:
extraEnv:
commonLabels:
service:
ingress:
apply:
sidecars:
metrics:
  dashboard:
    enabled: true
    labels:
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
