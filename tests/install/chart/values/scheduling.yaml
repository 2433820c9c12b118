clusterDomain: corp.example
image: {repository: registry.invalid/chronik, tag: "1.0"}
imagePullSecrets: [{name: registry}]
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
podLabels: {team: billing}
podAnnotations: {example.com/note: "true"}
resources: {limits: {cpu: 2, memory: 4Gi}}
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /mnt/extra}]
scaling: {admissionPolicy: true, rebalance: false, podAnnotations: {example.com/sidecar: "false"}}
