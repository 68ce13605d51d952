"""The page about Kafka REST v3."""

from clusterlink_engine.settings import Http
from clusterlink_engine.web.rest.app import routes

_BEFORE = """\
The engine serves Confluent's routes for links and mirror topics under `/kafka/v3`, at the address
`http.listen`. Confluent's Terraform provider, its SDKs, `kcp` and your scripts work with it. Set their
REST endpoint to the engine, and the cluster id to that of the local cluster.

```sh
curl http://127.0.0.1:7172/kafka/v3/clusters
```

The API key is the name of a [token](../how-to/connect-securely.md#open-the-api-to-other-machines), and the API
secret is the token.
Bearer tokens of the engine and client certificates work too. An engine without tokens accepts any
key. Roles, limits and the [history](../operations/monitoring.md#history-and-audit-log) are those of the API.

## Routes

Paths are below `/kafka/v3`. Other routes return 501. A viewer can read, an operator can use the
`mirrors:` actions, and other changes need an admin. The list of topics has only their names.
"""

_AFTER = """
With `validate_only=true`, a request changes nothing, and a viewer may send it. For a new link, a
viewer must add `validate_link=false`, because the engine would connect to the source.

## Differences from Cluster Linking

* `DELETE /topics/TOPIC` deletes only mirrors. It refuses a topic that was promoted or failed over,
  unless [`http.rest_deletes_stopped_topics`](settings.md) is set. To keep such a topic, use a `removed`
  block in Terraform. It also refuses a topic that the link would create again automatically.
* The engine opens no file and reads no variable that a request names. Send certificates and
  unencrypted keys as PEM text. `${...}` is ordinary text.
* Properties without effect are accepted, and listed in the engine's log. An unknown name is an
  error. See [link properties](link-properties.md) for the defaults.
* A change of `bootstrap.servers` needs `sasl.jaas.config` in the same request. A sync that is enabled
  needs filters, and keeps them while it is disabled.
* Source-initiated links are refused. See [firewalls and proxies](../how-to/cross-a-firewall.md).
* A new link needs a source that responds, also with `validate_link=false`. `force=true` does not
  delete a link that has live mirror topics.
* `mirror_topic_name_pattern` can only be `.*`. A `lag` of -1 means that it is unknown.
* A mirror topic that is CREATING or SEEDING is shown as PENDING_MIRROR, and a DEGRADED one as ACTIVE.
  `include_state_transition_errors=true` adds its warnings.

## Bidirectional links

Create one link, at the local cluster. The engine then also responds for the id of the remote
cluster. Send each action to the cluster that has the mirror. After a reverse, the topic is STOPPED
under the local id, and has its real state under the remote id.

Send `truncate-and-restore` to the cluster of the former source. If that topic has records which the
other one lacks, the engine deletes it and copies it again; see [failback](../how-to/survive-a-disaster.md#3-fail-back).
Add `?differences=refuse` or `?differences=keep` for [another choice](recovery.md#topics-that-differ-recopy-keep-or-trim).

## Confluent's Terraform provider

Set `rest_endpoint` and `credentials` of the destination to the engine and its token.

* The provider always asks for SASL_SSL with PLAIN, and cannot send a CA. The engine's machine must
  trust the certificates of the source. The provider's `oauth` block is not supported.
* The provider knows only five states, so it is shown ACTIVE or PAUSED also while the source is
  unavailable. That lets it fail over. Use `clusterlink status` for the real state.
* It cannot fail over a FAILED mirror topic. Use `clusterlink mirror failover`.
"""


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    methods: dict[str, list[str]] = {}
    for method, path in map(str.split, routes(Http())):
        methods.setdefault(path, []).append(method)
    items = [f"* `{path}`: {', '.join(names)}" for path, names in methods.items()]
    return "Kafka REST v3", [_BEFORE, *items, _AFTER]
