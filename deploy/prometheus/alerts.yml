# Alert rules for Prometheus. What each means and what to do is in docs/operations.md, under its name.
# The job that scrapes the nodes is to be called "chronik".
groups:
  - name: chronik-availability
    rules:
      - alert: ChronikNodeDown
        expr: up{job="chronik"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} doesn't answer"
          description: "Its partitions have other leaders meanwhile, where they have replicas elsewhere."
      - alert: ChronikNotReady
        expr: chronik_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} doesn't serve everything"
          description: "GET /health/ready on it says why."
      - alert: ChronikOfflinePartitions
        expr: max(chronik_offline_partitions) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: "They can be neither written nor read until a replica that has everything is back."
      - alert: ChronikNoMetadataLeader
        expr: max(chronik_metadata_leader) < 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The metadata have no leader"
          description: "Topics, settings and partition leaders can't change; partitions whose leaders are up go on."
      - alert: ChronikStorageFull
        expr: chronik_storage_state{state="full"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: "Writes are refused, reads go on. Writes are taken again by themselves once there is space."
      - alert: ChronikStorageFailed
        expr: chronik_storage_state{state="failed"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A write or a flush failed on {{ $labels.instance }}"
          description: "Nothing is acknowledged there any more until the node is started again."
      - alert: ChronikDamagedLog
        expr: chronik_log_damaged_partitions > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have a damaged log on {{ $labels.instance }}"
          description: "No other replica has replaced them; the node's log names the files."
      - alert: ChronikUncleanable
        expr: chronik_log_uncleanable_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions can't be compacted on {{ $labels.instance }}"
          description: "They grow until they can; the node's log names them and says why."

  - name: chronik-durability
    rules:
      - alert: ChronikUnderMinIsr
        expr: sum(chronik_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have fewer replicas in sync than min.insync.replicas"
          description: "acks=all is refused there."
      - alert: ChronikUncleanElection
        expr: increase(chronik_cluster_unclean_leader_elections_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A replica that lacked records was made leader"
          description: "Acknowledged records may have been lost."
      - alert: ChronikUnderReplicated
        expr: sum(chronik_under_replicated_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have fewer replicas in sync than they have"
          description: "One more failure may make some unavailable."
      - alert: ChronikIsrFlapping
        expr: sum by (instance) (rate(chronik_isr_shrinks_total[10m])) * 600 > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Replicas keep leaving the ISR of what {{ $labels.instance }} leads"
          description: "A follower or the network between is too slow."
      - alert: ChronikFollowerLag
        expr: max by (instance, follower) (chronik_follower_max_lag_seconds) > 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.follower }} is {{ $value }} s behind {{ $labels.instance }}"
          description: "It leaves the ISR after replica.lag.time.max.ms."
      - alert: ChronikPeerUnreachable
        expr: chronik_peer_connected == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can't reach node {{ $labels.node }}"
          description: "chronik cluster status says why."
      - alert: ChronikMetadataUnstable
        expr: changes(chronik_metadata_term[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "The metadata leader changes again and again, says {{ $labels.instance }}"
          description: "Voters are overloaded, their disks slow, or the network between them fails."

  - name: chronik-performance
    rules:
      - alert: ChronikAckTimeouts
        expr: sum by (instance, cause) (rate(chronik_acknowledgement_timeouts_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Acknowledgements time out on {{ $labels.instance }}: {{ $labels.cause }}"
          description: "Producers with acks=all see REQUEST_TIMED_OUT."
      - alert: ChronikAckSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(chronik_acknowledgement_wait_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One of a hundred acknowledgements takes more than {{ $value }} s on {{ $labels.instance }}"
          description: "The log lines of slow requests say whether the disk or a follower is slow."
      - alert: ChronikSlowRequests
        expr: sum by (instance, api) (rate(chronik_slow_requests_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.api }} requests are slow on {{ $labels.instance }}"
          description: "The node's log says where their time goes."
      - alert: ChronikConsumerLag
        expr: sum by (group, topic) (chronik_consumer_lag) > 100000 and sum by (group, topic) (delta(chronik_consumer_lag[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value }} records behind on {{ $labels.topic }}, and falls behind further"
          description: "Its consumers are too slow or too few, or gone."

  - name: chronik-capacity
    rules:
      - alert: ChronikDiskFillsUp
        expr: chronik_disk_free_bytes / chronik_disk_size_bytes < 0.3 and predict_linear(chronik_disk_free_bytes[6h], 24 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full within a day, at this rate"
          description: "Lower the retention, or add disks or nodes."
      - alert: ChronikDiskNearlyFull
        expr: chronik_disk_free_bytes / chronik_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has less than a tenth free"
          description: "Writes are refused when it is full."
      - alert: ChronikCoordinatorLimit
        expr: chronik_coordinator_usage / chronik_coordinator_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The coordinators on {{ $labels.instance }} are close to their limit of {{ $labels.resource }}"
          description: "At the limit, requests that add more fail with POLICY_VIOLATION. Raise the limit, or delete unused groups."
      - alert: ChronikRequestMemory
        expr: chronik_queued_request_bytes / chronik_queued_request_limit_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests fill the memory that {{ $labels.instance }} has for them"
          description: "It reads no further ones until some are answered."
      - alert: ChronikFileDescriptors
        expr: process_open_fds{job="chronik"} / process_max_fds{job="chronik"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has nearly as many files and connections open as it may"
          description: "Raise `ulimit -n`, or find out who opens so many connections."
      - alert: ChronikChangesNotRecorded
        expr: increase(chronik_audit_records_total{outcome="dropped"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not write {{ $value }} changes to the topic of audit.topic"
          description: "They are in its log, which also says why."
      - alert: ChronikCertificateExpires
        expr: chronik_certificate_expiry_seconds - time() < 14 * 24 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate {{ $labels.subject }} of {{ $labels.instance }} expires within two weeks"
          description: "Replace its file; the node reads it again by itself."
