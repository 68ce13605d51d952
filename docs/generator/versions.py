"""Page of the supported versions, with those that the tests have passed with."""

import json
import tomllib

from generator.markdown import paragraph, table_head, table_row
from generator.sources import DOCS, ROOT

# Release lines that exist, for the list of those that were not tried.
_OLD_SOURCES = ("2.4", "2.5", "2.6", "2.7")
_KAFKA_LINES = ("2.8", *(f"3.{minor}" for minor in range(10)), *(f"4.{minor}" for minor in range(5)))
_PYTHON_LINES = ("3.11", "3.12", "3.13", "3.14")
_TERRAFORM_LINES = tuple(f"1.{minor}" for minor in range(18))
_OPENTOFU_LINES = tuple(f"1.{minor}" for minor in range(6, 13))
_KUBERNETES_LINES = tuple(f"1.{minor}" for minor in range(25, 35))
_HELM_LINES = (*(f"3.{minor}" for minor in range(14, 20)), *(f"4.{minor}" for minor in range(3)))

_SERVICES = {
    "Amazon MSK": "Runs Apache Kafka. Links and the engine can authenticate with SCRAM, client certificates or IAM "
    "(`AWS_MSK_IAM`; the image has what this needs, and `pip` installs it with the extra `msk`).",
    "Confluent Cloud": "Speaks Kafka's protocol, and authenticates with API keys (`PLAIN`) or OAuth. It has Cluster Linking "
    "of its own.",
    "Aiven for Apache Kafka": "Runs Apache Kafka. Authenticates with client certificates or SCRAM.",
    "Redpanda": "Offers the requests of a source, but not those of a local cluster.",
    "Azure Event Hubs": "Offers too old requests for either side of a link.",
}


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page. `tests/support/tried.py` records what the tests have passed with."""
    tried: dict[str, list[str]] = json.loads((DOCS / "tried-versions.json").read_text())
    project = tomllib.loads((ROOT / "engine/pyproject.toml").read_text())["project"]
    lines = paragraph(
        """
        A version in the third column has passed the project's tests. Those in the fourth column were not tried, and should
        work.
        """
    )
    lines += table_head("what", "supported", "tried", "not tried", "notes")
    for what, key, oldest, released, notes in (
        (
            "Kafka, remote cluster",
            "kafka as source",
            "2.4",
            (*_OLD_SOURCES, *_KAFKA_LINES),
            "2.8 for a reverse or restore. See [old sources](../explanation/exactness.md#old-sources).",
        ),
        ("Kafka, local cluster", "kafka as destination", "2.8", _KAFKA_LINES, "with KRaft or ZooKeeper"),
        (
            "Python",
            "python",
            project["requires-python"].removeprefix(">="),
            _PYTHON_LINES,
            "for the engine and the provider",
        ),
        (
            "Terraform",
            "terraform",
            "1.0",
            _TERRAFORM_LINES,
            "1.5 for `import` blocks, 1.11 for write-only passwords, 1.12 for import by identity. 1.16.0 to 1.16.2 cannot "
            "[generate configuration](../how-to/import.md).",
        ),
        ("OpenTofu", "opentofu", "1.6", _OPENTOFU_LINES, "1.11 for write-only passwords, 1.12 for import by identity"),
        ("Kubernetes", "kubernetes", "1.25", _KUBERNETES_LINES, "tried with its API server, without nodes"),
        ("Helm", "helm", "3.14", _HELM_LINES, ""),
    ):
        passed = tried.get(key, [])
        others = [line for line in released if line not in {".".join(version.split(".")[:2]) for version in passed}]
        lines.append(table_row(what, f"{oldest} or newer", ", ".join(passed), ", ".join(others), notes))
    lines.append(table_row("Operating system", "Linux, macOS", "Linux", "macOS", "not Windows"))
    lines += ["", "## Managed services", ""]
    lines += paragraph(
        """
        None of these has been tried. `clusterlink link check` shows what a cluster does not allow before anything is
        copied. As a local cluster, a service may not allow WriteTxnMarkers. The engine then fills gaps with empty transactions.
        That is slower, and the provider's maintenance can
        [make partitions FAILED](../explanation/exactness.md#clusters-that-do-not-allow-markers).
        """
    )
    lines += [*table_head("service", "what is known"), *(table_row(*service) for service in _SERVICES.items())]
    return "Supported versions", [*lines, *_profiles()]


def _profiles() -> list[str]:
    """Return the section with the results of `tests/profiles`."""
    rows = [json.loads(file.read_text()) for file in sorted((DOCS / "tried-profiles").glob("*.json"))]
    if not rows:
        return []
    lines = ["", "## Profiles", ""]
    lines += paragraph(
        """
        **A profile is not the service.** It is Apache Kafka with the limits that a service or a setup is known to have.
        The service itself may have further limits, and may change them. Run `clusterlink link check` against your
        clusters.
        """
    )
    lines += paragraph(
        """
        Unless a result says otherwise, it covers plain, transactional and compacted topics, a log that starts above 0,
        large records, the offsets of a group, and a promote.
        """
    )
    lines += table_head("profile", "cluster", "limits", "result")
    return lines + [table_row(row["name"], row["side"], row["limits"], row["result"]) for row in rows]
