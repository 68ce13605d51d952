"""Prometheus alerts of the engine and its gateways.

Every process reports what it knows, so each expression first combines the processes. A partition moves between
processes, and for a moment two of them report it: `max` counts it once. The label `job` keeps several engines apart.

Each alert waits for longer than the restart of an engine process, and ignores links and mirror topics that a user paused.
"""

from dataclasses import dataclass

from clusterlink_engine.security.validity import WARNING_DAYS

_PARTITION = "job, link, topic, partition"

# An idle source responds every half second.
_SILENT = "max by (job, link) (clusterlink_link_last_heard_seconds) > 10"
_DOWN = "max by (job, link) (clusterlink_link_up) == 0"


@dataclass(frozen=True)
class Alert:
    """Alert of Prometheus.

    Attributes:
        name: Name of the alert.
        severity: "critical" if an operator is needed now, else "warning".
        lasts: Time for which the expression must be true.
        expression: Query that returns a series for each problem.
        summary: One line with the numbers.
        description: Meaning of the alert, and the first thing to do.
        runbook: Name of the page in docs/operations/runbooks.
    """

    name: str
    severity: str
    lasts: str
    expression: str
    summary: str
    description: str
    runbook: str


ALERTS = [
    Alert(
        "ClusterlinkSourceSilent",
        "critical",
        "30s",
        _SILENT,
        "The source of link {{ $labels.link }} has not responded for {{ $value | humanizeDuration }}.",
        "New records at the source are not copied, and a failover would lose them. `clusterlink status` shows whether all "
        "partitions are affected, or only some that have no leader.",
        "source-is-down",
    ),
    Alert(
        "ClusterlinkLinkDown",
        "critical",
        "1m",
        f"""
        {_DOWN}
        unless on (job, link) ({_SILENT})
        unless on (job, link) (max by (job, link) (clusterlink_link_paused) == 1)
        """,
        "Link {{ $labels.link }} cannot use its remote cluster.",
        "The remote cluster does not respond, refuses the credentials, or is another cluster than before. "
        "`clusterlink link check {{ $labels.link }}` names the reason.",
        "source-is-down",
    ),
    Alert(
        "ClusterlinkMirrorFailed",
        "critical",
        "30s",
        f"sum by (job, link, topic) (max by ({_PARTITION}) (clusterlink_mirror_failed)) > 0",
        "Failed partitions of mirror topic {{ $labels.topic }} of link {{ $labels.link }}: {{ $value }}.",
        "They cannot be copied exactly any more, and stay as they are until the mirror topic is repaired or failed over. "
        "`clusterlink status` shows the reason.",
        "mirror-has-failed",
    ),
    Alert(
        "ClusterlinkRecordsLost",
        "critical",
        "1m",
        # The counter has no earlier value if the loss is found when an engine or a mirror topic continues. The other
        # metric begins again with each leader.
        """
        sum by (job, link, topic) (increase(clusterlink_mirror_offsets_lost_total[30m])) > 0
        or max by (job, link, topic) (clusterlink_mirror_offsets_lost_recently) > 0
        """,
        'Mirror topic {{ $labels.topic }} of link {{ $labels.link }} lacks about {{ $value | printf "%.0f" }} offsets.',
        "The source deleted them before they were copied, because its retention is shorter than the lag. Raise the "
        "retention of the source topic until the mirror topic has caught up.",
        "lag-grows",
    ),
    Alert(
        "ClusterlinkFormerSourceHasRecords",
        "critical",
        "1m",
        # This includes paused links, because users pause a link after a failover.
        "max by (job, link, topic) (clusterlink_former_source_unacknowledged_offsets) > 0",
        'The former source of topic {{ $labels.topic }} of link {{ $labels.link }} has {{ $value | printf "%.0f" }} '
        "offsets that are not here.",
        "They were not copied before a failover, or a producer still writes to the old cluster. "
        "`clusterlink mirror describe {{ $labels.topic }}` shows whether more arrive.",
        "former-source-has-records",
    ),
    Alert(
        "ClusterlinkNoSecondCopy",
        "warning",
        "5m",
        'max by (job, link) (clusterlink_problems{code="NO_SECOND_COPY"}) > 0',
        "Topics of the link {{ $labels.link }} were failed over long ago, and nothing copies them.",
        "Fail back, or undo the failover after a drill. `clusterlink status` names the topics.",
        "failback-after-a-disaster",
    ),
    Alert(
        "ClusterlinkWorkIsStuck",
        "critical",
        "2m",
        'max by (job, link) (clusterlink_problems{code=~".*RETRYING|STALLED"}) > 0',
        "Some work keeps failing, or does not continue.",
        "`clusterlink status` shows what it is, since when, and why.",
        "lag-grows",
    ),
    Alert(
        "ClusterlinkLagGrows",
        "warning",
        "5m",
        # Only partitions that are copied have a log end, so paused ones are left out. A mirror that catches up is not
        # a problem, however far it is behind. A failed partition has an alert of its own.
        f"""
        max by (job, link) (
          max by ({_PARTITION}) (clusterlink_mirror_lag_seconds) > 300
          and max by ({_PARTITION}) (clusterlink_mirror_log_end_offset)
          and max by ({_PARTITION}) (clusterlink_mirror_lag_offsets)
            >= max by ({_PARTITION}) (clusterlink_mirror_lag_offsets offset 5m)
          unless max by ({_PARTITION}) (clusterlink_mirror_failed) == 1
        )
        unless on (job, link) ({_SILENT})
        unless on (job, link) ({_DOWN})
        """,
        "Mirror topics of link {{ $labels.link }} are up to {{ $value | humanizeDuration }} behind, and do not catch up.",
        "A failover would lose the records of this time. `clusterlink mirror list --link {{ $labels.link }}` shows which "
        "mirror topics are behind, and why.",
        "lag-grows",
    ),
    Alert(
        "ClusterlinkBufferFull",
        "warning",
        "15m",
        "clusterlink_buffer_used_bytes / clusterlink_buffer_limit_bytes > 0.9",
        "The buffer of {{ $labels.instance }} is {{ $value | humanizePercentage }} full.",
        "Several brokers of the local cluster take records more slowly than they arrive, so all links of this process "
        "wait for them.",
        "lag-grows",
    ),
    Alert(
        "ClusterlinkMirrorDegraded",
        "warning",
        "5m",
        'max by (job, link) (clusterlink_mirror_topics{state="DEGRADED"}) > 0',
        "Mirror topics of link {{ $labels.link }} that may differ from their sources: {{ $value }}.",
        "Records are still copied. `clusterlink status` shows what happened, and the command that compares the topics.",
        "mirror-has-failed",
    ),
    Alert(
        "ClusterlinkSyncErrors",
        "warning",
        "10m",
        f"""
        max by (job, link, task) (clusterlink_task_errors) > 0
        unless on (job, link) ({_SILENT})
        unless on (job, link) ({_DOWN})
        """,
        "Errors of {{ $labels.task }} of link {{ $labels.link }}: {{ $value }}.",
        "Records are still copied, but topic settings, consumer offsets, ACLs or new topics are not. "
        "`clusterlink link task list {{ $labels.link }}` shows the errors.",
        "sync-has-errors",
    ),
    Alert(
        "ClusterlinkEngineDown",
        "critical",
        "1m",
        # A removed pod has no `up`, so each job that had an engine in the last day counts. Without one, only the absence does.
        """
        count by (job) (count_over_time(clusterlink_leads[1d]))
          unless on (job) clusterlink_leads
        or on () absent(clusterlink_leads)
        """,
        "No engine process responds{{ with $labels.job }} in job {{ . }}{{ end }}.",
        "Nothing is copied. The mirror topics continue where they are as soon as a process runs. "
        "If you have removed this engine, silence the alert for a day.",
        "engine-is-down",
    ),
    Alert(
        "ClusterlinkProcessDown",
        "warning",
        "5m",
        """
        up == 0
        and on (job, instance) count_over_time(clusterlink_leads[1d])
        and on (job) clusterlink_leads
        """,
        "Engine process {{ $labels.instance }} does not respond.",
        "The other processes have taken over its work. If one more fails, nothing may be copied any more.",
        "engine-is-down",
    ),
    Alert(
        "ClusterlinkNotOneLeader",
        "critical",
        "1m",
        "sum by (job) (clusterlink_leads) != 1",
        "Leaders of the engine in job {{ $labels.job }}: {{ $value }} instead of 1.",
        "Without a leader records are copied, but commands such as a failover are refused. More than one leader means "
        "that engines with different state topics are scraped as one job.",
        "engine-is-down",
    ),
    Alert(
        "ClusterlinkStateNotWritable",
        "critical",
        "1m",
        "min by (job) (clusterlink_state_writable) == 0",
        "The engine in job {{ $labels.job }} cannot write to its state topic.",
        "Records are copied, but commands such as a failover are refused. Do not stop the engine before this is repaired.",
        "state-topic-is-lost",
    ),
    Alert(
        "ClusterlinkCertificateExpires",
        "warning",
        "5m",
        f"""
        min by (job, link, route, use, kind, subject) (
          clusterlink_certificate_expiry_timestamp_seconds or clusterlink_gateway_certificate_expiry_timestamp_seconds
        ) < time() + {WARNING_DAYS} * 86400
        """,
        "The certificate {{ $labels.subject }} for {{ $labels.use }} is valid until {{ $value | humanizeTimestamp }}.",
        "New connections fail after that. `clusterlink status` shows where it is used.",
        "certificate-expires",
    ),
    Alert(
        "ClusterlinkGatewaySilent",
        "warning",
        "2m",
        "max by (job, link, route) (clusterlink_route_silent_gateways) > 0",
        "Silent gateways of route {{ $labels.route }}: {{ $value }}.",
        "They have ended, or cannot reach the engine, and no switchover is possible. "
        "`clusterlink route describe {{ $labels.route }}` names them.",
        "route-needs-attention",
    ),
    Alert(
        "ClusterlinkSwitchoverHoldsClients",
        "critical",
        "30s",
        'max by (job, link, route) (clusterlink_route_phase{phase!~"READY|PREPARING|SETTLING"}) == 1',
        "A switchover of route {{ $labels.route }} keeps holding its clients.",
        "Producers wait, and soon reach their time limits. `clusterlink route describe {{ $labels.route }}` shows what the "
        "switchover waits for.",
        "route-needs-attention",
    ),
    Alert(
        "ClusterlinkClientsWaitForStandby",
        "critical",
        "30s",
        # From the gateways, because the engine may be what they wait for.
        "max by (job, route) (clusterlink_gateway_sync_wait_seconds) > 5",
        "Clients of route {{ $labels.route }} keep waiting for the standby.",
        "They soon reach their time limits. `clusterlink route describe {{ $labels.route }}` names the cause.",
        "route-needs-attention",
    ),
    Alert(
        "ClusterlinkRouteDegraded",
        "warning",
        "2m",
        """
        max by (job, route) (clusterlink_route_protection{state="DEGRADED"} == 1 or clusterlink_gateway_released == 1)
        """,
        "The synchronous route {{ $labels.route }} is DEGRADED.",
        "A disaster may lose acknowledged records. `clusterlink route describe {{ $labels.route }}` names the cause.",
        "route-needs-attention",
    ),
    Alert(
        "ClusterlinkGatewayCannotReachCluster",
        "critical",
        "1m",
        'count by (job, route) (min by (job, route, instance) (clusterlink_gateway_cluster_up{cluster="active"}) == 0)',
        "Gateways of route {{ $labels.route }} that cannot connect to the active cluster: {{ $value }}.",
        "Their clients cannot work. The log of each gateway names the reason.",
        "gateway-turns-clients-away",
    ),
    Alert(
        "ClusterlinkGatewayAtLimit",
        "critical",
        "3m",
        # One closed connection stays in the range for less than the time of the alert.
        """
        sum by (job, route, reason) (
          rate(clusterlink_gateway_errors_total{reason=~"connection_limit|memory_limit"}[2m])
        ) > 0
        """,
        "Gateways of route {{ $labels.route }} keep closing connections at their {{ $labels.reason }}.",
        "Clients must connect again, and some may not get through. Add gateways or workers, or raise the limit.",
        "gateway-turns-clients-away",
    ),
    Alert(
        "ClusterlinkGatewayOverloaded",
        "warning",
        "10m",
        """
        max by (job, route, instance) (
          rate(process_cpu_seconds_total[2m])
          * on (job, instance, worker) group_left (route) clusterlink_gateway_info
        ) > 0.9
        """,
        "A process of gateway {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its CPU core.",
        "It cannot use more, so its clients wait. Add gateways or workers.",
        "gateway-turns-clients-away",
    ),
]
