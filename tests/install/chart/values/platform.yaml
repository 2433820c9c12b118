auth: {enabled: true}
commonLabels: {team: billing, cost-centre: "42"}
podLabels: {team: streaming}
metrics:
  dashboard: {enabled: true, labels: {team: grafana}}
rack: {enabled: true}
persistence:
  annotations: {example.com/backup: daily}
  labels: {tier: gold}
journalVolume: {enabled: true, storageClass: fast}
service:
  annotations: {example.com/for: chronik}
  httpAnnotations: {example.com/for: chronik-http}
  headlessAnnotations: {example.com/for: chronik-headless}
listeners:
  external: {enabled: true, host: "kafka-{id}.example.com", loadBalancerClass: example.com/internal}
ingress: {enabled: true, className: traefik, hosts: [chronik.example.com], tlsSecret: web, annotations: {a: b}}
extraEnvFrom: [{secretRef: {name: bucket}}]
sidecars: [{name: agent, image: registry.invalid/agent}]
