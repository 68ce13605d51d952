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
from generator.markdown import paragraph
from generator.settings import sections

# Keys that a gateway refuses in its TLS settings for brokers, which are those of the engine.
_CLIENT_CERTIFICATE = re.compile(r"\* `tls\.\w+`.*(client certificate|replaces `(certificate|key)_pem`)", re.IGNORECASE)
_KIB = 1024


def _settings() -> list[str]:
    """Return the lists of the settings, with the required keys first, and one list for both clusters."""
    text = "\n".join(line for line in sections(GatewaySettings) if not _CLIENT_CERTIFICATE.match(line))
    cluster, _, limits, http, top = re.split(
        r"\n(?=## )", text.replace("the engine's machine", "the gateway's machine")
    )
    return [top, "", cluster.replace("`[remote_cluster]`", "`[remote_cluster]` and `[local_cluster]`"), limits, http]


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = paragraph(
        """
        `clusterlink gateway serve --config gateway.toml` reads these settings at its start, and options override them.
        Defaults are in parentheses. The engine's address and the token are
        [options of the command](command-line.md#options-of-all-commands-that-ask-an-engine).
        A [gateway](../how-to/migrate-without-downtime.md#run-gateways-in-production) has no login and no
        client certificate for the brokers.
        """
    )
    lines += _settings()
    lines += ["", "## Fixed limits", ""]
    lines += paragraph(
        f"""
        An engine has at most {MAX_ROUTES} routes and {MAX_GATEWAYS} gateways, where each worker counts. A route has at most
        {MAX_TOPICS:,} topics. A connection has {pipeline.MAX_IN_FLIGHT} requests in flight, and further ones wait. It is closed
        beyond one of these:
        """
    )
    lines += [
        f"* {connection.MAX_FIRST_BYTES // _KIB} KiB in a request before the login",
        f"* {MAX_PARTITIONS:,} topics in a request, or partitions of one topic",
        f"* {MAX_ELEMENTS:,} topics and partitions together in a request for metadata or offsets",
        f"* {MAX_COORDINATORS:,} groups or transactional ids in a FindCoordinator request",
        f"* {exchange._MAX_REQUEST_MEMORY // _KIB**2} MiB of memory for a decoded request",
        f"* {clients._MAX_NAMES:,} topics, groups and transactional ids",
        f"* {pool.MAX_NAMES:,} of these in all connections, if it is among those with the most",
        "",
    ]
    lines += paragraph(
        f"""
        A switchover is refused if a gateway has more than {clients._MAX_REPORTED_CLIENTS:,} clients, or their list exceeds
        {clients._MAX_REPORT_BYTES // _KIB} KiB.
        It is also refused if the producers of a route need more than {MAX_TABLE_ENTRIES:,} entries, or
        {MAX_TABLE_BYTES // 1000} KB after compression. Each transactional id, and each partition of each producer, is an entry.
        At most {MAX_SERVED_IDS:,} transactional ids move that have no connection and have not written to the topics.
        """
    )
    lines += ["", "## Requests", ""]
    lines += paragraph(
        """
        The gateway offers these requests and versions, as far as both clusters support them.
        It closes the connection of a client that sends another one.
        """
    )
    offered = (f"{ApiKey(key).name} {api.lowest}-{api.highest}" for key, api in APIS.items())
    lines += paragraph(", ".join(sorted(offered)))
    lines += paragraph(
        """
        Later versions have real addresses or topic ids, or belong to the second version of transactions. For the same
        reason, ApiVersions lists no features. The settings of a broker are passed as they are, with its listeners. A
        delegation token is valid only on the cluster that has issued it. These requests are not offered:
        """
    )
    lines += [f"* {', '.join(ApiKey(key).name for key in keys)}: {why}" for keys, why in NOT_OFFERED.items()]
    return "Gateway", lines
