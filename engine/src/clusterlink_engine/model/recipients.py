"""Check whether an update would send the stored secrets of a link to a new recipient.

The secrets were meant for particular servers, so an update must not redirect them. Pure.
"""

from clusterlink_engine.model.links import LinkSpec, RemoteCluster
from clusterlink_engine.model.schema_sync import SchemaSync


def new_recipient(stored: RemoteCluster, wanted: RemoteCluster) -> str | None:
    """Return who would receive the stored secret of a link for the first time because of an update.

    The mechanism and the token endpoint belong to `sasl`, which can only be changed together with
    its secret. The same is true for the proxy and its password.

    Args:
        stored: Stored remote cluster. Its secret is also the one in `wanted`.
        wanted: Remote cluster after the update.

    Returns:
        Words that follow "would send it", or None if there is no new recipient.
    """
    if stored.sasl is None or wanted.sasl is None or stored.sasl.aws_role_arn:  # A role has no stored secret.
        return None
    if added := sorted({*wanted.bootstrap_servers} - {*stored.bootstrap_servers}):
        return f"to {', '.join(added)}"
    if stored.security.uses_tls and not wanted.security.uses_tls:
        return f"without TLS ({wanted.security_protocol})"
    if stored.security.uses_tls and _trusted(stored) != _trusted(wanted):
        return "to servers with certificates of other CAs or with other names"
    return new_way(stored, wanted)


def new_way(stored: RemoteCluster, wanted: RemoteCluster) -> str | None:
    """Return how an update changes the way to the remote site, in the words of `new_recipient`."""
    # A proxy decides which server a name leads to, so it also matters if one is removed.
    if (stored.proxy and stored.proxy.url) != (wanted.proxy and wanted.proxy.url):
        return f"through the proxy {wanted.proxy.url}" if wanted.proxy is not None else "without its proxy"
    if stored.connector_token_sha256 != wanted.connector_token_sha256:
        return "through other connectors" if wanted.connector_token_sha256 else "without its connectors"
    return None


def _trusted(remote: RemoteCluster) -> tuple[str, bool]:
    return (remote.tls.ca_pem, remote.tls.accept_any_server_name) if remote.tls is not None else ("", False)


def with_registry_secrets(stored: LinkSpec, wanted: LinkSpec) -> SchemaSync | None:
    """Return the schema sync of an update, with the stored secrets that it lacks and that reach no new recipient.

    So a client can change a filter without knowing the passwords.
    """
    before, after = stored.schema_sync, wanted.schema_sync
    if before is None or after is None:
        return after
    remote = after.remote if new_way(stored.remote, wanted.remote) else after.remote.with_secrets_of(before.remote)
    return after.model_copy(update={"remote": remote, "local": after.local.with_secrets_of(before.local)})
