replicas: 1
persistence: {enabled: false}
podDisruptionBudget: {enabled: false}
