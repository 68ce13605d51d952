# Alert rules for Prometheus. Made by `make docs` from engine/deploy/monitoring; do not edit.
groups:
- name: clusterlink
  rules:
  - alert: ClusterlinkSourceSilent
    expr: max by (job, link) (clusterlink_link_last_heard_seconds) > 10
    for: 30s
    labels:
      severity: critical
    annotations:
      summary: The source of link {{ $labels.link }} has not responded for {{ $value | humanizeDuration }}.
      description: New records at the source are not copied, and a failover would lose them. `clusterlink status` shows whether all partitions are affected, or only some that have no leader.
      runbook_url: docs/operations/runbooks/source-is-down.md
  - alert: ClusterlinkLinkDown
    expr: |
      max by (job, link) (clusterlink_link_up) == 0
      unless on (job, link) (max by (job, link) (clusterlink_link_last_heard_seconds) > 10)
      unless on (job, link) (max by (job, link) (clusterlink_link_paused) == 1)
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: Link {{ $labels.link }} cannot use its remote cluster.
      description: The remote cluster does not respond, refuses the credentials, or is another cluster than before. `clusterlink link check {{ $labels.link }}` names the reason.
      runbook_url: docs/operations/runbooks/source-is-down.md
  - alert: ClusterlinkMirrorFailed
    expr: sum by (job, link, topic) (max by (job, link, topic, partition) (clusterlink_mirror_failed)) > 0
    for: 30s
    labels:
      severity: critical
    annotations:
      summary: 'Failed partitions of mirror topic {{ $labels.topic }} of link {{ $labels.link }}: {{ $value }}.'
      description: They cannot be copied exactly any more, and stay as they are until the mirror topic is repaired or failed over. `clusterlink status` shows the reason.
      runbook_url: docs/operations/runbooks/mirror-has-failed.md
  - alert: ClusterlinkRecordsLost
    expr: |
      sum by (job, link, topic) (increase(clusterlink_mirror_offsets_lost_total[30m])) > 0
      or max by (job, link, topic) (clusterlink_mirror_offsets_lost_recently) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: Mirror topic {{ $labels.topic }} of link {{ $labels.link }} lacks about {{ $value | printf "%.0f" }} offsets.
      description: The source deleted them before they were copied, because its retention is shorter than the lag. Raise the retention of the source topic until the mirror topic has caught up.
      runbook_url: docs/operations/runbooks/lag-grows.md
  - alert: ClusterlinkFormerSourceHasRecords
    expr: max by (job, link, topic) (clusterlink_former_source_unacknowledged_offsets) > 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: The former source of topic {{ $labels.topic }} of link {{ $labels.link }} has {{ $value | printf "%.0f" }} offsets that are not here.
      description: They were not copied before a failover, or a producer still writes to the old cluster. `clusterlink mirror describe {{ $labels.topic }}` shows whether more arrive.
      runbook_url: docs/operations/runbooks/former-source-has-records.md
  - alert: ClusterlinkNoSecondCopy
    expr: max by (job, link) (clusterlink_problems{code="NO_SECOND_COPY"}) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Topics of the link {{ $labels.link }} were failed over long ago, and nothing copies them.
      description: Fail back, or undo the failover after a drill. `clusterlink status` names the topics.
      runbook_url: docs/operations/runbooks/failback-after-a-disaster.md
  - alert: ClusterlinkWorkIsStuck
    expr: max by (job, link) (clusterlink_problems{code=~".*RETRYING|STALLED"}) > 0
    for: 2m
    labels:
      severity: critical
    annotations:
      summary: Some work keeps failing, or does not continue.
      description: '`clusterlink status` shows what it is, since when, and why.'
      runbook_url: docs/operations/runbooks/lag-grows.md
  - alert: ClusterlinkLagGrows
    expr: |
      max by (job, link) (
        max by (job, link, topic, partition) (clusterlink_mirror_lag_seconds) > 300
        and max by (job, link, topic, partition) (clusterlink_mirror_log_end_offset)
        and max by (job, link, topic, partition) (clusterlink_mirror_lag_offsets)
          >= max by (job, link, topic, partition) (clusterlink_mirror_lag_offsets offset 5m)
        unless max by (job, link, topic, partition) (clusterlink_mirror_failed) == 1
      )
      unless on (job, link) (max by (job, link) (clusterlink_link_last_heard_seconds) > 10)
      unless on (job, link) (max by (job, link) (clusterlink_link_up) == 0)
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Mirror topics of link {{ $labels.link }} are up to {{ $value | humanizeDuration }} behind, and do not catch up.
      description: A failover would lose the records of this time. `clusterlink mirror list --link {{ $labels.link }}` shows which mirror topics are behind, and why.
      runbook_url: docs/operations/runbooks/lag-grows.md
  - alert: ClusterlinkBufferFull
    expr: clusterlink_buffer_used_bytes / clusterlink_buffer_limit_bytes > 0.9
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: The buffer of {{ $labels.instance }} is {{ $value | humanizePercentage }} full.
      description: Several brokers of the local cluster take records more slowly than they arrive, so all links of this process wait for them.
      runbook_url: docs/operations/runbooks/lag-grows.md
  - alert: ClusterlinkMirrorDegraded
    expr: max by (job, link) (clusterlink_mirror_topics{state="DEGRADED"}) > 0
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: 'Mirror topics of link {{ $labels.link }} that may differ from their sources: {{ $value }}.'
      description: Records are still copied. `clusterlink status` shows what happened, and the command that compares the topics.
      runbook_url: docs/operations/runbooks/mirror-has-failed.md
  - alert: ClusterlinkSyncErrors
    expr: |
      max by (job, link, task) (clusterlink_task_errors) > 0
      unless on (job, link) (max by (job, link) (clusterlink_link_last_heard_seconds) > 10)
      unless on (job, link) (max by (job, link) (clusterlink_link_up) == 0)
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: 'Errors of {{ $labels.task }} of link {{ $labels.link }}: {{ $value }}.'
      description: Records are still copied, but topic settings, consumer offsets, ACLs or new topics are not. `clusterlink link task list {{ $labels.link }}` shows the errors.
      runbook_url: docs/operations/runbooks/sync-has-errors.md
  - alert: ClusterlinkEngineDown
    expr: |
      count by (job) (count_over_time(clusterlink_leads[1d]))
        unless on (job) clusterlink_leads
      or on () absent(clusterlink_leads)
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: No engine process responds{{ with $labels.job }} in job {{ . }}{{ end }}.
      description: Nothing is copied. The mirror topics continue where they are as soon as a process runs. If you have removed this engine, silence the alert for a day.
      runbook_url: docs/operations/runbooks/engine-is-down.md
  - alert: ClusterlinkProcessDown
    expr: |
      up == 0
      and on (job, instance) count_over_time(clusterlink_leads[1d])
      and on (job) clusterlink_leads
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Engine process {{ $labels.instance }} does not respond.
      description: The other processes have taken over its work. If one more fails, nothing may be copied any more.
      runbook_url: docs/operations/runbooks/engine-is-down.md
  - alert: ClusterlinkNotOneLeader
    expr: sum by (job) (clusterlink_leads) != 1
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: 'Leaders of the engine in job {{ $labels.job }}: {{ $value }} instead of 1.'
      description: Without a leader records are copied, but commands such as a failover are refused. More than one leader means that engines with different state topics are scraped as one job.
      runbook_url: docs/operations/runbooks/engine-is-down.md
  - alert: ClusterlinkStateNotWritable
    expr: min by (job) (clusterlink_state_writable) == 0
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: The engine in job {{ $labels.job }} cannot write to its state topic.
      description: Records are copied, but commands such as a failover are refused. Do not stop the engine before this is repaired.
      runbook_url: docs/operations/runbooks/state-topic-is-lost.md
  - alert: ClusterlinkCertificateExpires
    expr: |
      min by (job, link, route, use, kind, subject) (
        clusterlink_certificate_expiry_timestamp_seconds or clusterlink_gateway_certificate_expiry_timestamp_seconds
      ) < time() + 21 * 86400
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: The certificate {{ $labels.subject }} for {{ $labels.use }} is valid until {{ $value | humanizeTimestamp }}.
      description: New connections fail after that. `clusterlink status` shows where it is used.
      runbook_url: docs/operations/runbooks/certificate-expires.md
  - alert: ClusterlinkGatewaySilent
    expr: max by (job, link, route) (clusterlink_route_silent_gateways) > 0
    for: 2m
    labels:
      severity: warning
    annotations:
      summary: 'Silent gateways of route {{ $labels.route }}: {{ $value }}.'
      description: They have ended, or cannot reach the engine, and no switchover is possible. `clusterlink route describe {{ $labels.route }}` names them.
      runbook_url: docs/operations/runbooks/route-needs-attention.md
  - alert: ClusterlinkSwitchoverHoldsClients
    expr: max by (job, link, route) (clusterlink_route_phase{phase!~"READY|PREPARING|SETTLING"}) == 1
    for: 30s
    labels:
      severity: critical
    annotations:
      summary: A switchover of route {{ $labels.route }} keeps holding its clients.
      description: Producers wait, and soon reach their time limits. `clusterlink route describe {{ $labels.route }}` shows what the switchover waits for.
      runbook_url: docs/operations/runbooks/route-needs-attention.md
  - alert: ClusterlinkClientsWaitForStandby
    expr: max by (job, route) (clusterlink_gateway_sync_wait_seconds) > 5
    for: 30s
    labels:
      severity: critical
    annotations:
      summary: Clients of route {{ $labels.route }} keep waiting for the standby.
      description: They soon reach their time limits. `clusterlink route describe {{ $labels.route }}` names the cause.
      runbook_url: docs/operations/runbooks/route-needs-attention.md
  - alert: ClusterlinkRouteDegraded
    expr: max by (job, route) (clusterlink_route_protection{state="DEGRADED"} == 1 or clusterlink_gateway_released == 1)
    for: 2m
    labels:
      severity: warning
    annotations:
      summary: The synchronous route {{ $labels.route }} is DEGRADED.
      description: A disaster may lose acknowledged records. `clusterlink route describe {{ $labels.route }}` names the cause.
      runbook_url: docs/operations/runbooks/route-needs-attention.md
  - alert: ClusterlinkGatewayCannotReachCluster
    expr: count by (job, route) (min by (job, route, instance) (clusterlink_gateway_cluster_up{cluster="active"}) == 0)
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: 'Gateways of route {{ $labels.route }} that cannot connect to the active cluster: {{ $value }}.'
      description: Their clients cannot work. The log of each gateway names the reason.
      runbook_url: docs/operations/runbooks/gateway-turns-clients-away.md
  - alert: ClusterlinkGatewayAtLimit
    expr: |
      sum by (job, route, reason) (
        rate(clusterlink_gateway_errors_total{reason=~"connection_limit|memory_limit"}[2m])
      ) > 0
    for: 3m
    labels:
      severity: critical
    annotations:
      summary: Gateways of route {{ $labels.route }} keep closing connections at their {{ $labels.reason }}.
      description: Clients must connect again, and some may not get through. Add gateways or workers, or raise the limit.
      runbook_url: docs/operations/runbooks/gateway-turns-clients-away.md
  - alert: ClusterlinkGatewayOverloaded
    expr: |
      max by (job, route, instance) (
        rate(process_cpu_seconds_total[2m])
        * on (job, instance, worker) group_left (route) clusterlink_gateway_info
      ) > 0.9
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: A process of gateway {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its CPU core.
      description: It cannot use more, so its clients wait. Add gateways or workers.
      runbook_url: docs/operations/runbooks/gateway-turns-clients-away.md
