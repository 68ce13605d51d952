"""Page of the supported versions, with those that the tests have passed with."""

import json
import tomllib

from generator.markdown import paragraph, table_head, table_row
from generator.sources import DOCS, ROOT

_NO_MARKERS = "yes, but without markers"

_SERVICES = (
    ("Amazon MSK, provisioned", "yes", "yes; with IAM before Kafka 3.8, without markers", "the same"),
    ("Amazon MSK Express", "yes", "yes; replicas are fixed, and compaction starts at 256 MB a partition", "the same"),
    (
        "Amazon MSK Serverless",
        "yes",
        f"{_NO_MARKERS}; at most 120 compacted partitions, 250 new ones in 5 minutes, and 5 MB/s for each",
        _NO_MARKERS,
    ),
    ("Confluent Cloud", "yes", "yes, but probably without markers", "the same"),
    (
        "Aiven",
        "yes",
        f"{_NO_MARKERS} unless you add a Kafka-native ACL on the cluster; with tiering, new topics stay tiered; no "
        "diskless topics",
        "the same",
    ),
    ("Google Cloud", "yes", "unknown: it lists neither `producer` nor zstd as `compression.type`", "unknown"),
    (
        "Strimzi",
        "yes",
        "yes",
        "yes, if no `KafkaTopic` manages the topic meanwhile, because it would undo the engine's topic configs",
    ),
    (
        "AutoMQ",
        "yes",
        "yes, but without pipelined writes, and with one replica",
        "yes. Give mirrors of its topics their number of replicas",
    ),
    ("Redpanda", "yes; versions with topic ids are untried", "no: its version of the request Produce is too old", "no"),
    ("WarpStream", "unknown", "no: it lacks the requests DescribeProducers and DeleteRecords", "no"),
    ("Azure Event Hubs", "no", "no", "no"),
)


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page. `tests/support/tried.py` records what the tests have passed with."""
    tried: dict[str, list[str]] = json.loads((DOCS / "tried-versions.json").read_text())
    project = tomllib.loads((ROOT / "engine/pyproject.toml").read_text())["project"]
    lines = paragraph(
        """
        The tried versions have passed the project's tests. The other supported ones should work.
        """
    )
    lines += table_head("what", "supported", "tried", "notes")
    for what, key, oldest, notes in (
        (
            "Kafka, remote cluster",
            "kafka as source",
            "2.4",
            "2.8 for a reverse or restore. See [old sources](../contributing/exactness-in-detail.md#old-sources).",
        ),
        ("Kafka, local cluster", "kafka as destination", "2.8", "with KRaft or ZooKeeper"),
        (
            "Python",
            "python",
            project["requires-python"].removeprefix(">="),
            "on 3.14, only the gateway is tested",
        ),
        (
            "Terraform",
            "terraform",
            "1.0",
            "1.5 for `import` blocks, 1.11 for write-only passwords, 1.12 for import by identity, 1.14 for actions and "
            "`terraform query`. 1.16.0 to 1.16.2 cannot [generate configuration](../how-to/import.md).",
        ),
        ("OpenTofu", "opentofu", "1.6", "1.11 for write-only passwords, 1.12 for import by identity"),
        ("Kubernetes", "kubernetes", "1.25", "tried with its API server, without nodes"),
        ("Helm", "helm", "3.14", ""),
    ):
        lines.append(table_row(what, f"{oldest} or newer", ", ".join(tried.get(key, [])), notes))
    lines.append(
        table_row(
            "Operating system", "Linux", "Linux", "macOS is untried, and notices a lost broker later; not Windows"
        )
    )
    lines += ["", "## Managed services", ""]
    lines += paragraph(
        """
        No managed service has been tried, and neither has Confluent Platform.
        `clusterlink link check` shows what a cluster does not allow before anything is
        copied. The table follows the documentation of each service. A source is only read, so few of its limits matter.
        *Without markers* means that the service does not allow the request WriteTxnMarkers. The engine then fills gaps in the
        offsets with empty transactions, so maintenance of the brokers can
        [make transactional and compacted topics FAILED](../explanation/exactness.md#clusters-that-do-not-allow-markers).
        The engine has
        [the logins](../how-to/connect-securely.md) of Amazon MSK, Confluent Cloud and Aiven.
        """
    )
    lines += ["", table_row("service", "as a source", "as a destination", "failback to it"), "|---|---|---|---|"]
    lines += [table_row(*row) for row in _SERVICES]
    return "Supported versions", [*lines, *_profiles()]


def _profiles() -> list[str]:
    """Return the section with the results of `tests/profiles`."""
    rows = [json.loads(file.read_text()) for file in sorted((DOCS / "tried-profiles").glob("*.json"))]
    if not rows:
        return []
    lines = ["", "## Profiles", ""]
    lines += paragraph(
        """
        **A profile is not the service.** It is Apache Kafka with the known limits of a service, which may have further ones.
        Unless a result says otherwise, it covers plain, transactional and compacted topics, a log that starts above 0,
        large records, the offsets of a group, and a promote.
        """
    )
    return lines + [
        f"* **{row['name']}, {row['side']} cluster:** {row['limits'].rstrip('.')}. *{row['result']}*" for row in rows
    ]
