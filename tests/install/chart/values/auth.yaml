auth: {enabled: true}
networkPolicy:
  enabled: true
  from:
    - namespaceSelector: {matchLabels: {team: billing}}
