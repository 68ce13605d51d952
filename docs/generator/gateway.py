"""Page of the gateway's settings, limits and requests."""

import re

from kafka.protocol.api_key import ApiKey

from clusterlink_engine.gateway import clients, connection, exchange, pipeline, pool
from clusterlink_engine.gateway.patching import MAX_ELEMENTS
from clusterlink_engine.gateway.rules.addresses import MAX_COORDINATORS
from clusterlink_engine.gateway.rules.reads import MAX_PARTITIONS
from clusterlink_engine.gateway.rules.requests import APIS, NOT_OFFERED
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.model.route_rules import MAX_GATEWAYS, MAX_ROUTES, MAX_TOPICS
from clusterlink_engine.model.route_tables import MAX_TABLE_BYTES
from clusterlink_engine.model.routes import MAX_SERVED_IDS, MAX_TABLE_ENTRIES
from generator.markdown import paragraph, table_head, table_row
from generator.settings import sections

# Rows of the keys that a gateway refuses in its TLS settings for brokers, which are those of the engine.
_CLIENT_CERTIFICATE = re.compile(
    r"\| `tls\.\w+` \|.*(client certificate|replaces `(certificate|key)_pem`)", re.IGNORECASE
)
_KIB = 1024


def _settings() -> list[str]:
    """Return the tables of the settings, with the required keys first, and one table for both clusters."""
    text = "\n".join(line for line in sections(GatewaySettings) if not _CLIENT_CERTIFICATE.match(line))
    cluster, _, limits, http, top = re.split(
        r"\n(?=## )", text.replace("the engine's machine", "the gateway's machine")
    )
    return [top, "", cluster.replace("`[remote_cluster]`", "`[remote_cluster]` and `[local_cluster]`"), limits, http]


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = paragraph(
        """
        `clusterlink gateway serve --config gateway.toml` reads these settings at its start. `--route`, `--listen`,
        `--name`, `--workers` and `--http-listen` override the file. The address of the engine and the token are
        [options of the command](command-line.md#options-of-all-commands-that-ask-an-engine). A gateway has no login
        and no client certificate for the brokers. [Migrate without downtime](../how-to/migrate-without-downtime.md)
        describes how to use it.
        """
    )
    lines += _settings()
    lines += ["", "## Fixed limits", "", *table_head("what", "limit", "beyond it")]
    closed, refused = "The connection is closed.", "A switchover is refused."
    lines += [
        table_row(*row)
        for row in (
            ("routes of an engine", f"{MAX_ROUTES}", "Another route is refused."),
            (
                "gateways of all routes, where each worker counts",
                f"{MAX_GATEWAYS}",
                "Another gateway serves no client.",
            ),
            ("topics of a route", f"{MAX_TOPICS:,}", "The route is refused."),
            ("request before a client has logged in", f"{connection.MAX_FIRST_BYTES // _KIB} KiB", closed),
            ("requests in flight on one connection", f"{pipeline.MAX_IN_FLIGHT}", "The next one waits."),
            ("topics in a request, and partitions of each", f"{MAX_PARTITIONS:,}", closed),
            ("all topics and partitions in a request for metadata or offsets", f"{MAX_ELEMENTS:,}", closed),
            ("groups or transactional ids in a FindCoordinator request", f"{MAX_COORDINATORS:,}", closed),
            ("memory of a decoded request", f"{exchange._MAX_REQUEST_MEMORY // _KIB**2} MiB", closed),
            ("topics, groups and transactional ids of one connection", f"{clients._MAX_NAMES:,}", closed),
            ("the same of all connections", f"{pool.MAX_NAMES:,}", "The connections with the most are closed."),
            (
                "list of the clients of one gateway",
                f"{clients._MAX_REPORTED_CLIENTS:,} clients and {clients._MAX_REPORT_BYTES // _KIB} KiB",
                refused,
            ),
            (
                "producers of a route: one entry for each partition of each producer, and for each transactional id",
                f"{MAX_TABLE_ENTRIES:,} entries, or {MAX_TABLE_BYTES // 1000} KB after compression",
                refused,
            ),
            (
                "transactional ids that have not written to the topics, and have no connection",
                f"{MAX_SERVED_IDS:,}",
                "Others are not moved.",
            ),
        )
    ]
    lines += ["", "## Requests", ""]
    lines += paragraph(
        """
        The gateway offers these requests, as far as both clusters support them. It closes the connection of a client
        that sends another one.
        """
    )
    rows = (table_row(ApiKey(key).name, str(api.lowest), str(api.highest)) for key, api in APIS.items())
    lines += [*table_head("request", "lowest version", "highest version"), *sorted(rows), ""]
    lines += paragraph(
        """
        Later versions have real addresses or topic ids, or belong to the second version of transactions. For the same
        reason, ApiVersions lists no features. The settings of a broker are passed as they are, with its listeners. A
        delegation token is valid only on the cluster that has issued it. These requests are not offered:
        """
    )
    lines += table_head("requests", "reason")
    lines += [table_row(", ".join(ApiKey(key).name for key in keys), why) for keys, why in NOT_OFFERED.items()]
    return "Gateway", lines
