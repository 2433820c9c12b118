config:
  log.retention.bytes: 107374182400
  log.retention.ms: 3d
  log.cleaner.min.cleanable.ratio: 0.25
  auto.create.topics.enable: false
  log.cleanup.policy: [compact, delete]
  super.users: 'User:CN="a\b" <c>;User:é'
  max.connections: 1000
  max.connections.per.ip: 100
  http.hosts: console.example.com
  audit.topic:
  log: {level: warn}
extraEnv:
  - {name: CHRONIK_LOG_FORMAT, value: json}
