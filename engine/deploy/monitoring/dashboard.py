"""Grafana dashboard of the engine.

The first row shows whether everything is copied, how much is at risk, and what is wrong. The rows below are for the
search for the reason, from the links to the processes.
"""

from grafana_foundation_sdk.builders import dashboard as dashboards
from grafana_foundation_sdk.builders import stat, table, timeseries
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models.dashboard import (
    DashboardCursorSync,
    Threshold,
    VariableRefresh,
)

from engine.deploy.monitoring.panels import (
    BYTES,
    COUNT,
    GREEN,
    RED,
    SECONDS,
    SHARE,
    SOURCE,
    graph_panel,
    list_panel,
    number_panel,
)

_JOB = 'job=~"$job"'
_LINK = f'{_JOB}, link=~"$link"'
_GATEWAYS = 'job=~"$gateways"'
_ROUTE = f'{_GATEWAYS}, route=~"$route"'
_PARTITION = "job, link, topic, partition"
_PROCESS = "instance, worker"


def _each(metric: str, *labels: str) -> str:
    """Return a query for a metric of partitions. A partition that two processes report counts once."""
    return f"max by ({', '.join((_PARTITION, *labels))}) ({metric}{{{_LINK}}})"


def _overview() -> list[stat.Panel | table.Panel]:
    broken = "FAILED|LINK_FAILED|DEGRADED|SOURCE_UNAVAILABLE"
    states = f'max by (job, link, state) (clusterlink_mirror_topics{{{_LINK}, state=~"%s"}})'
    return [
        number_panel(
            "Furthest behind",
            "Time since the mirror topic that is furthest behind last had all records of its source. It also grows while "
            "the source does not respond. A failover now would lose the records of this time.",
            f"max(clusterlink_mirror_lag_seconds{{{_LINK}}})",
            SECONDS,
            orange=60,
            red=300,
        ),
        number_panel(
            "Records at risk",
            "Offsets that the sources have and the mirror topics do not, as far as the sources have responded.",
            f"sum({_each('clusterlink_mirror_lag_offsets')})",
        ),
        number_panel(
            "Silence of the source",
            "Time since a source last responded. 0 while all sources respond.",
            f"max(clusterlink_link_last_heard_seconds{{{_LINK}}})",
            SECONDS,
            orange=5,
            red=10,
        ),
        number_panel(
            "Mirror topics with a problem",
            "Mirror topics that have failed, may differ from their source, or cannot reach it.",
            f"sum({states % broken})",
            red=1,
        ),
        number_panel(
            "Paused mirror topics",
            "Mirror topics that a user paused. Their lag grows until they are resumed.",
            f"sum({states % '(LINK_)?PAUSED'})",
            orange=1,
        ),
        number_panel("Engine processes", "Processes that respond.", f"count(clusterlink_leads{{{_JOB}}})").thresholds(
            dashboards.ThresholdsConfig().steps([Threshold(value=None, color=RED), Threshold(value=1, color=GREEN)])
        ),
        list_panel(
            "What is wrong",
            "Alerts of the file alerts.yaml. An alert is pending until it has lasted long enough to call for help.",
            [("", "", 'ALERTS{alertname=~"Clusterlink.+"}')],
            [
                ("alertname", "Alert"),
                ("severity", "Severity"),
                ("alertstate", "State"),
                ("link", "Link"),
                ("topic", "Mirror topic"),
                ("route", "Route"),
                ("task", "Task"),
                ("instance", "Process"),
            ],
            nothing="Nothing. No alert is pending or firing.",
            width=24,
            height=6,
        ),
    ]


def _links() -> list[timeseries.Panel]:
    def rate(metric: str, by: str = "link", labels: str = _LINK) -> str:
        return f"sum by ({by}) (rate({metric}{{{labels}}}[$__rate_interval]))"

    return [
        graph_panel(
            "Behind",
            "Time since the mirror topics of a link last had all records of their sources: the worst of them.",
            [(f"max by (link) (clusterlink_mirror_lag_seconds{{{_LINK}}})", "{{link}}")],
            SECONDS,
        ),
        graph_panel(
            "Records at risk",
            "Offsets that the source has and the mirror topics do not. The number stays the same while the source is "
            "silent, because its new records are unknown.",
            [(f"sum by (link) ({_each('clusterlink_mirror_lag_offsets')})", "{{link}}")],
        ),
        graph_panel(
            "Silence of the source",
            "Time since the source last responded, for the partition for which this is longest ago.",
            [(f"max by (link) (clusterlink_link_last_heard_seconds{{{_LINK}}})", "{{link}}")],
            SECONDS,
        ),
        graph_panel(
            "Bytes written",
            "Size of the batches that were written to the mirror topics.",
            [(rate("clusterlink_mirror_written_bytes_total"), "{{link}}")],
            "Bps",
        ),
        graph_panel(
            "Records written",
            "Records that were written to the mirror topics.",
            [(rate("clusterlink_mirror_written_records_total"), "{{link}}")],
            "rowsps",
        ),
        graph_panel(
            "Slowed down by limits and quotas",
            "Share of the time in which fetches or writes had to wait, summed over the brokers.",
            [
                (rate("clusterlink_link_limited_seconds_total"), "{{link}}: bandwidth limit"),
                (rate("clusterlink_link_throttled_seconds_total"), "{{link}}: quota of the source"),
                (rate("clusterlink_link_slowed_seconds_total"), "{{link}}: clients of the destination"),
                (
                    rate("clusterlink_write_throttled_seconds_total", "cluster", _JOB),
                    "quota of the {{cluster}} cluster",
                ),
            ],
            SHARE,
        ),
    ]


def _mirror_topics() -> list[timeseries.Panel | table.Panel]:
    topic = [("link", "Link"), ("topic", "Mirror topic")]
    lost = f"sum by (link, topic) (increase(clusterlink_mirror_offsets_lost_total{{{_LINK}}}[$__range]))"
    recently = f"max by (link, topic) (clusterlink_mirror_offsets_lost_recently{{{_LINK}}})"
    return [
        list_panel(
            "Furthest behind",
            "The 20 mirror topics that are furthest behind.",
            [
                ("Behind", SECONDS, f"topk(20, max by (link, topic) (clusterlink_mirror_lag_seconds{{{_LINK}}}))"),
                (
                    "Records at risk",
                    COUNT,
                    f"sum by (link, topic) ({_each('clusterlink_mirror_lag_offsets')})"
                    f" and topk(20, max by (link, topic) (clusterlink_mirror_lag_seconds{{{_LINK}}}))",
                ),
            ],
            topic,
            nothing="No mirror topics are copied.",
        ),
        list_panel(
            "Failed partitions",
            "Partitions that cannot be copied exactly any more.",
            [("", "", f"{_each('clusterlink_mirror_failed')} == 1")],
            [*topic, ("partition", "Partition")],
            nothing="None",
            width=6,
        ),
        list_panel(
            "Lost offsets",
            "Offsets that the source deleted before they were copied, in the time range of the dashboard.",
            [("Offsets", COUNT, f"{lost} > 0 or {recently} > 0")],
            topic,
            nothing="None",
            width=6,
        ),
        graph_panel(
            "States",
            "Number of mirror topics in each state.",
            [
                (
                    f"sum by (state) (max by (job, link, state) (clusterlink_mirror_topics{{{_LINK}}})) > 0",
                    "{{state}}",
                )
            ],
            is_stacked=True,
        ),
        graph_panel(
            "Busiest mirror topics",
            "The ten mirror topics to which most bytes are written.",
            [
                (
                    "topk(10, sum by (link, topic) "
                    f"(rate(clusterlink_mirror_written_bytes_total{{{_LINK}}}[$__rate_interval])))",
                    "{{topic}}",
                )
            ],
            "Bps",
        ),
        graph_panel(
            "Blocked partitions",
            "Partitions that cannot continue at the moment, by reason. `clusterlink mirror list` explains each.",
            [(f"sum by (link, reason) ({_each('clusterlink_mirror_blocked', 'reason')})", "{{link}} {{reason}}")],
        ),
    ]


def _sync_tasks() -> list[timeseries.Panel]:
    def latest(metric: str) -> str:
        return f"max by (link, task) ({metric}{{{_LINK}}})"

    return [
        graph_panel(
            "Age of the last run without errors",
            "For ConsumerOffsetSync it is the age of the oldest offset. After a failover, groups repeat that much.",
            [(f"time() - {latest('clusterlink_task_last_success_timestamp_seconds')}", "{{link}}: {{task}}")],
            SECONDS,
        ),
        graph_panel(
            "Errors in the last run",
            "`clusterlink link task list LINK` shows them.",
            [(latest("clusterlink_task_errors"), "{{link}}: {{task}}")],
        ),
        graph_panel(
            "Duration of the last run",
            "Time that the last run of a task took.",
            [(latest("clusterlink_task_round_seconds"), "{{link}}: {{task}}")],
            SECONDS,
        ),
    ]


def _routes() -> list[timeseries.Panel | table.Panel]:
    def latest(metric: str, *labels: str) -> str:
        return f"max by ({', '.join(('link', 'route', *labels))}) ({metric}{{{_LINK}}})"

    return [
        list_panel(
            "Routes",
            "The cluster that the clients of each route use. The phase is READY unless a switchover runs.",
            [("", "", latest("clusterlink_route_phase", "active", "phase"))],
            [("route", "Route"), ("link", "Link"), ("active", "Active cluster"), ("phase", "Phase")],
            nothing="There are no routes.",
            width=8,
        ),
        graph_panel(
            "Active cluster",
            "1 for the cluster that the clients of a route use. It changes with each completed switchover.",
            [(latest("clusterlink_route_phase", "active"), "{{route}}: {{active}}")],
        ),
        graph_panel(
            "Silent gateways",
            "Gateways that have ended or cannot reach the engine. They prevent a switchover. "
            "`clusterlink route describe ROUTE` names them.",
            [(latest("clusterlink_route_silent_gateways"), "{{route}}")],
        ),
    ]


def _gateways() -> list[timeseries.Panel | table.Panel]:
    def now(metric: str, labels: str = "") -> str:
        return f"clusterlink_gateway_{metric}{{{_ROUTE}{labels}}}"

    def rate(metric: str, by: str = "route") -> str:
        return f"sum by ({by}) (rate({now(metric)}[$__rate_interval]))"

    def reaches(cluster: str) -> str:
        only = f', cluster="{cluster}"'
        return f"min by (route, instance) ({now('cluster_up', only)})"

    def latency(share: float) -> str:
        return f"histogram_quantile({share}, {rate('added_latency_seconds_bucket', 'route, le')})"

    name = "{{instance}} {{worker}}"
    is_gateway = f" and on (job, {_PROCESS}) {now('info')}"
    return [
        list_panel(
            "Gateways",
            "Gateways that respond. 1 means that all workers of a gateway reach the engine or the cluster.",
            [
                ("Workers", COUNT, f"count by (route, instance) ({now('info')})"),
                ("Engine", COUNT, f"min by (route, instance) ({now('engine_up')})"),
                ("Active cluster", COUNT, reaches("active")),
                ("Standby cluster", COUNT, reaches("standby")),
                ("Connections", COUNT, f"sum by (route, instance) ({now('connections')})"),
            ],
            [("route", "Route"), ("instance", "Gateway")],
            nothing="No gateway is scraped.",
            width=16,
        ),
        graph_panel(
            "Connections",
            "Open connections of clients, by their state.",
            [(f"sum by (route, state) ({now('connections')})", "{{route}}: {{state}}")],
            is_stacked=True,
        ),
        graph_panel(
            "Requests", "Requests of clients.", [(rate("requests_total", "route, api"), "{{route}}: {{api}}")], "reqps"
        ),
        graph_panel(
            "Bytes",
            "Bytes between the clients and the gateways, without TLS.",
            [
                (rate("received_bytes_total"), "{{route}}: from clients"),
                (rate("sent_bytes_total"), "{{route}}: to clients"),
            ],
            "Bps",
        ),
        graph_panel(
            "Added latency",
            "Time that a request and its response spend in a gateway, without holds and without the broker's time.",
            [(latency(0.5), "{{route}}: median"), (latency(0.99), "{{route}}: 99th percentile")],
            SECONDS,
        ),
        graph_panel(
            "Errors",
            "Connections that the gateways have closed, by reason. Their logs name the clients.",
            [(rate("errors_total", "route, reason"), "{{route}}: {{reason}}")],
            "cps",
            width=6,
        ),
        graph_panel(
            "Held requests",
            "Requests that wait for a switchover.",
            [(f"sum by (route) ({now('held_requests')})", "{{route}}")],
            width=6,
        ),
        graph_panel(
            "CPU use",
            "A process uses at most one core. If it does so all the time, add workers or gateways.",
            [(f"rate(process_cpu_seconds_total{{{_GATEWAYS}}}[$__rate_interval]){is_gateway}", name)],
            SHARE,
            width=6,
        ),
        graph_panel(
            "Memory",
            "Resident memory, and the part of it that buffers take.",
            [
                (f"process_resident_memory_bytes{{{_GATEWAYS}}}{is_gateway}", name),
                (now("buffered_bytes"), f"{name}: buffers"),
            ],
            BYTES,
            width=6,
        ),
    ]


def _processes() -> list[timeseries.Panel | table.Panel]:
    name = "{{instance}} {{worker}}"
    is_engine = f" and on (job, {_PROCESS}) clusterlink_leads{{{_JOB}}}"
    return [
        list_panel(
            "Processes",
            "Processes that respond. Exactly one of them leads.",
            [
                ("Leads", COUNT, f"max by ({_PROCESS}) (clusterlink_leads{{{_JOB}}})"),
                ("Partitions", COUNT, f"count by ({_PROCESS}) (clusterlink_mirror_log_end_offset{{{_JOB}}})"),
                (
                    "Up",
                    SECONDS,
                    f"max by ({_PROCESS}) (time() - process_start_time_seconds{{{_JOB}}}{is_engine})",
                ),
                ("", "", f"max by ({_PROCESS}, version, python) (clusterlink_build_info{{{_JOB}}})"),
            ],
            [("instance", "Process"), ("worker", "Worker"), ("version", "Version"), ("python", "Python")],
            nothing="No engine process responds.",
            width=16,
        ),
        graph_panel(
            "State topic writable",
            "1 while the engine can store changes. At 0, commands such as a failover are refused.",
            [(f"min by (job) (clusterlink_state_writable{{{_JOB}}})", "{{job}}")],
        ),
        graph_panel(
            "CPU use",
            "A process uses at most one core. If it does so all the time, add workers.",
            [(f"rate(process_cpu_seconds_total{{{_JOB}}}[$__rate_interval]){is_engine}", name)],
            SHARE,
        ),
        graph_panel(
            "Memory",
            "Resident memory.",
            [(f"process_resident_memory_bytes{{{_JOB}}}{is_engine}", name)],
            BYTES,
        ),
        graph_panel(
            "Use of the buffer",
            "Fetched records that the mirror topics have not acknowledged yet. One slow broker can fill half of the buffer. "
            "The rest is kept for the others.",
            [(f"clusterlink_buffer_used_bytes{{{_JOB}}} / clusterlink_buffer_limit_bytes{{{_JOB}}}", name)],
            SHARE,
        ),
    ]


def render() -> str:
    """Return the dashboard as JSON."""
    board = (
        dashboards.Dashboard("clusterlink")
        .uid("clusterlink")
        .description("Mirror topics between Apache Kafka clusters: is everything copied, and what is at risk?")
        .tags(["kafka", "clusterlink"])
        .time("now-1h", "now")
        .refresh("10s")
        .tooltip(DashboardCursorSync.CROSSHAIR)
        .with_variable(dashboards.DatasourceVariable("datasource").label("Data source").type("prometheus"))
    )
    for name, label, query in (
        ("job", "Engine", "label_values(clusterlink_leads, job)"),
        ("link", "Link", f"label_values(clusterlink_link_up{{{_JOB}}}, link)"),
        ("gateways", "Gateways", "label_values(clusterlink_gateway_info, job)"),
        ("route", "Route", f"label_values(clusterlink_gateway_info{{{_GATEWAYS}}}, route)"),
    ):
        board = board.with_variable(
            dashboards.QueryVariable(name)
            .label(label)
            .datasource(SOURCE)
            .query(query)
            .refresh(VariableRefresh.ON_TIME_RANGE_CHANGED)
            .multi(True)
            .include_all(True)
            .all_value(".*")
        )
    number = 0
    for title, panels in (
        ("Is everything copied?", _overview()),
        ("Links", _links()),
        ("Mirror topics", _mirror_topics()),
        ("Sync tasks", _sync_tasks()),
        ("Engine processes", _processes()),
        ("Routes", _routes()),
        ("Gateways", _gateways()),
    ):
        board = board.with_row(dashboards.Row(title))
        for panel in panels:
            number += 1
            board = board.with_panel(panel.id(number))
    return JSONEncoder(sort_keys=True, indent=2).encode(board.build()) + "\n"
