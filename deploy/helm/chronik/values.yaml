# docs/guides/kubernetes.md explains these values.

# The number of nodes. Change it with `helm upgrade`, not `kubectl scale`. Up to five nodes vote; the others observe.
replicas: 3
# The default replication factor of topics, at most `replicas`.
replicationFactor: 3
# The cluster-wide min.insync.replicas, capped at `replicas`. 0 means a majority of three or more replicas, and otherwise 1.
minInsyncReplicas: 0

image:
  # Load or push the image that `cargo xtask dist` builds, and name it here.
  repository: chronik
  # The default is the chart's appVersion.
  tag: ""
  # sha256:..., which takes precedence over the tag.
  digest: ""
  # The default is Never for the repository `chronik`, which is not ours in public registries, and otherwise IfNotPresent.
  pullPolicy: ""
imagePullSecrets: []

fullnameOverride: ""
# For every object and pod. The volume claims have persistence.labels instead.
commonLabels: {}
# Fixed after installation.
clusterDomain: cluster.local

# Node settings by name, such as `log.retention.hours: 72`. Put secret settings in extraEnv.
config: {}

apply:
  # The text of a file for `chronik apply`, as from `--set-file apply.file=cluster.yaml`. Each node applies it at startup.
  file: ""

# One volume per pod. These values are fixed after installation.
persistence:
  # false uses an emptyDir, which is lost with its pod.
  enabled: true
  size: 20Gi
  # The default is the cluster's default class.
  storageClass: ""
  # For the volume claims.
  annotations: {}
  labels: {}

# A second volume per pod for the journal, which otherwise takes half of the first volume's bandwidth. It has the
# annotations and labels of persistence. A later change needs a new StatefulSet.
journalVolume:
  enabled: false
  size: 16Gi
  storageClass: ""

# The node sizes its memory pools and threads from the limits. Unused memory serves as page cache.
resources:
  # Kubernetes sets the memory request to the limit.
  requests: {cpu: 250m}
  limits: {memory: 1Gi}

rack:
  # Use each pod's zone as broker.rack. A pod whose zone is unknown does not start.
  enabled: false
  # node: read nodeLabel from the Kubernetes API. pod: use the pod's topology.kubernetes.io/zone (Kubernetes 1.35).
  source: node
  nodeLabel: topology.kubernetes.io/zone
  # For source: node. If false, allow the service account to get nodes yourself.
  createClusterRole: true

auth:
  # Require SASL/SCRAM and enforce ACLs. The first administrator is `admin`.
  enabled: false

secrets:
  # A Secret with the keys admin-password, cluster-secret and, for the ServiceMonitor, metrics-password.
  # Without it the chart generates one. Required with `helm template` and Argo CD.
  existingSecret: ""

tls:
  enabled: false
  # A Secret with tls.crt and tls.key; also ca.crt for clientAuth and the ServiceMonitor.
  existingSecret: ""
  certManager:
    # For example {name: my-issuer, kind: ClusterIssuer}.
    issuerRef: {}
    extraDnsNames: []
  # Client certificates: none, requested or required.
  clientAuth: none

# A protocol is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. By default it follows from tls.enabled and auth.enabled.
listeners:
  # For clients in the Kubernetes cluster.
  internal:
    port: 9092
    protocol: ""
  # For the other nodes, probes and scaling. The port is fixed after installation.
  peer:
    port: 9093
  # For clients outside the Kubernetes cluster, with one Service per pod.
  external:
    enabled: false
    port: 9094
    protocol: ""
    # LoadBalancer, NodePort or ClusterIP.
    type: LoadBalancer
    # The advertised host. {id}, {ordinal} and {pod} are replaced, as in "kafka-{id}.example.com".
    host: ""
    # Alternatively, one host or IP address per pod.
    hosts: []
    # For NodePort: the port of the first pod. Each further pod uses the next one.
    firstNodePort: 31090
    # For each Service. {id}, {ordinal}, {pod} and {host} are replaced.
    annotations: {}
    loadBalancerSourceRanges: []
    # Kubernetes cannot change the class of an existing Service.
    loadBalancerClass: ""
  # For Prometheus, if metrics.serviceMonitor is enabled.
  metrics:
    port: 9095

service:
  # Keep pods that are not ready in the bootstrap Service, so that clients can connect when all disks are full.
  publishNotReadyAddresses: true
  # For the bootstrap Service, NAME-http and NAME-headless.
  annotations: {}
  httpAnnotations: {}
  headlessAnnotations: {}

# For the console, the schema registry and the REST API. Kafka clients need listeners.external.
ingress:
  enabled: false
  className: ""
  hosts: []
  # A Secret with the certificate of these hosts.
  tlsSecret: ""
  annotations: {}
  # Allow an Ingress although the internal listener requires no password.
  allowAnonymous: false

# After each change, run a Job that replaces the outdated pods whose node does not run. It gets a Role to delete them.
replaceBrokenPods: true

# The Jobs that run before and after each upgrade and rollback.
scaling:
  # With fewer nodes than a topic has replicas: lower its replication factor, or (false) refuse to scale down.
  lowerReplicationFactor: true
  # Move replicas onto new nodes.
  rebalance: true
  # How long to wait for a stopped node before refusing to scale down.
  refuseAfter: 1m
  # How long to wait for pods to start or stop.
  waitForPods: 15m
  # Reject `kubectl scale`, with a cluster-scoped ValidatingAdmissionPolicy.
  admissionPolicy: false
  # For the pods of all Jobs.
  podAnnotations: {}

metrics:
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  # Requires the ServiceMonitor.
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Allow only this release's pods to reach the peer port.
  enabled: false
  # The NetworkPolicy peers that may reach the other ports. The default is all.
  from: []

serviceAccount:
  # Use this account instead of creating one.
  existingName: ""
  annotations: {}

# preferred or required: one pod per Kubernetes node. Ignored if `affinity` is set.
podAntiAffinity: preferred
affinity: {}
# The default spreads the pods over the zones.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
terminationGracePeriodSeconds: 60
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
extraEnv: []
# The node's envFrom, such as [{secretRef: {name: bucket}}]. It cannot override the chart's own settings.
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
# Further containers in each node's pod. Their securityContext defaults to the one above.
sidecars: []
