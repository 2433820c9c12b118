replicas: 7
replicationFactor: 5
podAntiAffinity: required
persistence: {size: 1.5Ti, storageClass: fast}
